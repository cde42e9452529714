//! HTTP error responses: RFC 9457 problem documents with a failure code and a hint.

use std::fmt::Display;

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use quorate_coordinator_engine::error::SubmitError;
use quorate_coordinator_store::store::RequestId;
use quorate_formats::{address_book::entry::FieldError, statement::ScopeError};
use quorate_policy::token::SCHEME;
use quorate_proto::{
    convert::MAX_TEXT,
    v1::{Failure, FailureCode},
};
use serde::Serialize;
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::hexadecimal::Hex;

pub(super) const MEDIA_TYPE: &str = "application/problem+json";

/// An HTTP error response.
#[derive(Clone, Debug)]
pub(crate) struct Problem {
    status: StatusCode,
    failure: Box<Failure>,
    field: Option<String>,
    key_holder: Option<RequestId>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, code: FailureCode, detail: impl Into<String>) -> Self {
        Self { status, ..Self::from(Failure::new(code, detail)) }
    }

    /// Reports an invalid body member, parameter or header.
    pub(crate) fn malformed(field: &str, detail: impl Display) -> Self {
        let problem =
            Self::new(StatusCode::BAD_REQUEST, FailureCode::Malformed, detail.to_string());
        problem.field(field).hint(format!("correct `{field}`; retrying unchanged will not work"))
    }

    /// Returns a converter from an error in parsing `field`.
    pub(crate) fn invalid<E: Display>(field: &str) -> impl Fn(E) -> Self {
        move |error| Self::malformed(field, error)
    }

    /// Returns a converter that attributes a `MALFORMED` failure to `field`, for calls with a
    /// single input.
    pub(crate) fn about(field: &'static str) -> impl Fn(Failure) -> Self {
        move |failure| match failure.code() {
            FailureCode::Malformed => Self::from(failure).field(field),
            _ => failure.into(),
        }
    }

    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.failure.hint = hint.into();
        self
    }

    pub(crate) fn field(mut self, field: &str) -> Self {
        self.field = Some(field.to_owned());
        self
    }

    pub(crate) const fn status(&self) -> StatusCode {
        self.status
    }

    pub(crate) fn detail(&self) -> &str {
        &self.failure.message
    }
}

/// Refuses a call, with the HTTP status that the code implies.
pub(crate) fn refuse(code: FailureCode, message: impl Into<String>, hint: &str) -> Problem {
    Failure::new(code, message).hint(hint).into()
}

/// Refuses a caller who lacks the authority for a call.
pub(crate) fn forbid(message: impl Into<String>, hint: &str) -> Problem {
    refuse(FailureCode::NotAuthorised, message, hint)
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Self {
        Self {
            status: meaning(failure.code()).0,
            failure: Box::new(failure),
            field: None,
            key_holder: None,
        }
    }
}

impl From<FieldError> for Problem {
    fn from(error: FieldError) -> Self {
        Self::malformed(error.field, error.message)
    }
}

impl From<ScopeError> for Problem {
    fn from(error: ScopeError) -> Self {
        Self::malformed(error.field(), error)
    }
}

impl From<SubmitError> for Problem {
    fn from(SubmitError { failure, key_holder }: SubmitError) -> Self {
        let field = key_holder.map(|_| "intent.idempotency_key".to_owned());
        Self { field, key_holder, ..Self::from(*failure) }
    }
}

/// The caller's next step: `ask` approvers or wait, `fix` the call, `retry` the same bytes later,
/// or `stop` and investigate.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Action {
    Ask,
    Fix,
    Retry,
    Stop,
}

const fn meaning(code: FailureCode) -> (StatusCode, Action) {
    use FailureCode as Code;
    match code {
        Code::Malformed | Code::Version => (StatusCode::BAD_REQUEST, Action::Fix),
        Code::NotAuthorised => (StatusCode::FORBIDDEN, Action::Fix),
        Code::Unknown => (StatusCode::NOT_FOUND, Action::Fix),
        // `Stale` here means a vote on a different summary or policy, which must be signed again.
        Code::Conflict | Code::Replayed | Code::Stale => (StatusCode::CONFLICT, Action::Fix),
        Code::NotYet | Code::Frozen => (StatusCode::CONFLICT, Action::Ask),
        Code::Denied => (StatusCode::UNPROCESSABLE_ENTITY, Action::Fix),
        // Not a 5xx status, which proxies and libraries retry automatically.
        Code::Aborted | Code::SecurityAbort | Code::Unspecified => {
            (StatusCode::CONFLICT, Action::Stop)
        }
        Code::Limit => (StatusCode::TOO_MANY_REQUESTS, Action::Retry),
        Code::Internal => (StatusCode::INTERNAL_SERVER_ERROR, Action::Retry),
        Code::TimedOut => (StatusCode::GATEWAY_TIMEOUT, Action::Retry),
        Code::Unavailable
        | Code::NeedCertificate
        | Code::StaleSharing
        | Code::ShareLost
        | Code::CatchingUp => (StatusCode::SERVICE_UNAVAILABLE, Action::Retry),
    }
}

/// Returns a failure code's name in JSON.
pub(super) fn code_name(code: FailureCode) -> String {
    code.as_str_name().trim_start_matches("FAILURE_CODE_").to_ascii_lowercase()
}

/// The reason why a call was refused (RFC 9457).
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
#[schema(as = Problem)]
pub(super) struct Document {
    /// `urn:quorate:problem:` and the code.
    r#type: String,
    /// The code in words.
    title: String,
    /// The HTTP status.
    status: u16,
    /// A human-readable description of the error.
    detail: String,
    /// A stable, machine-readable code, such as `malformed`, `not_authorised` or `conflict`.
    code: String,
    action: Action,
    /// A human-readable next step.
    hint: Option<String>,
    /// The member of the body (`intent.note`), parameter or header at fault.
    field: Option<String>,
    /// The request that already has the idempotency key.
    request: Option<Hex>,
    reasons: Vec<String>,
    /// Numbers of the nodes at fault.
    culprits: Vec<u32>,
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let failure = &self.failure;
        let code = code_name(failure.code());
        let (_, action) = meaning(failure.code());
        let document = Document {
            r#type: format!("urn:quorate:problem:{code}"),
            title: code.replace('_', " "),
            status: self.status().as_u16(),
            detail: sanitised(self.detail()),
            code,
            action,
            hint: (!failure.hint.is_empty()).then(|| sanitised(&failure.hint)),
            field: self.field.as_deref().map(sanitised),
            request: self.key_holder.map(|id| Hex::of(id.as_bytes())),
            reasons: failure.reasons.iter().map(|reason| sanitised(reason)).collect(),
            culprits: failure.culprits.clone(),
        };

        let body = serde_json::to_vec(&document).unwrap_or_default();
        let mut answer = (self.status, [(header::CONTENT_TYPE, MEDIA_TYPE)], body).into_response();
        let headers = answer.headers_mut();
        if action == Action::Retry {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(SCHEME));
        }
        answer
    }
}

/// Sanitises a text that may quote the caller: truncates it, and escapes terminal and bidirectional
/// control characters.
fn sanitised(text: &str) -> String {
    let mut sanitised = String::new();
    for character in text.chars() {
        if sanitised.len() >= MAX_TEXT {
            sanitised.push_str(" ...");
            break;
        }
        match character {
            ' '..='~' | '\n' => sanitised.push(character),
            _ => sanitised.extend(character.escape_debug()),
        }
    }
    sanitised
}
