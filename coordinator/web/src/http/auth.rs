//! Authenticates API callers: by their token if there is one, otherwise by the connection's
//! certificate.

use std::sync::Arc;

use axum::{
    extract::Request,
    http::{HeaderValue, StatusCode, header},
};
use quorate_coordinator_engine::{api::Caller, clock, intake::limit::Account};
use quorate_policy::token::{Call, SCHEME, Token, TokenError};
use quorate_proto::v1::FailureCode;

use super::{Problem, Site, listener::Connection};

/// A caller whose body has not been read yet.
pub(super) struct Authenticated {
    pub(super) caller: Caller,
    token: Option<Token>,
}

impl Authenticated {
    pub(super) fn check_body(&self, body: &[u8]) -> Result<(), Problem> {
        if self.token.as_ref().is_none_or(|token| token.covers(body)) {
            return Ok(());
        }
        Err(refuse("the token was made for another body")
            .hint("hash exactly the bytes that are sent"))
    }
}

pub(super) fn authenticate(site: &Site, request: &Request) -> Result<Authenticated, Problem> {
    let connection = request.extensions().get::<Arc<Connection>>().ok_or_else(unauthenticated)?;
    let authenticated = match request.headers().get(header::AUTHORIZATION) {
        Some(value) => by_token(site, request, value),
        // A browser presents its certificate for calls from any page, so it proves nothing here.
        None if request.headers().contains_key(header::ORIGIN) => Err(unauthenticated()),
        None => by_certificate(connection),
    }?;
    *connection.account.lock() = authenticated.caller.account;
    Ok(authenticated)
}

fn by_token(site: &Site, request: &Request, value: &HeaderValue) -> Result<Authenticated, Problem> {
    let token: Token = match value.to_str().ok().and_then(|text| text.split_once(' ')) {
        Some((scheme, text)) if scheme.eq_ignore_ascii_case(SCHEME) => {
            text.trim_start().parse().map_err(bad_token)?
        }
        _ => return Err(unauthenticated()),
    };

    let call = Call {
        cluster_id: site.api.cluster_file().cluster_id.as_str(),
        method: request.method().as_str(),
        target: request.uri().path_and_query().map_or("", |target| target.as_str()),
    };
    let policy =
        site.api.active_policy().map_err(|failure| refuse(failure.message).hint(failure.hint))?;
    let mut keys = policy.document().initiator_keys(token.name());
    keys.extend(policy.document().guardian_key(token.name()));
    let key = token.verify(&call, &keys, clock::now_ms()).map_err(bad_token)?;

    let mut operators = site.api.config().http.iter().flat_map(|http| &http.operators);
    let mut caller = Caller::client(Account::Key(key), token.name());
    if operators.any(|name| name == token.name()) {
        caller = caller.into_operator();
    }
    Ok(Authenticated { caller, token: Some(token) })
}

fn by_certificate(connection: &Connection) -> Result<Authenticated, Problem> {
    let presented = connection.certificate.get().ok_or_else(unauthenticated)?;
    let mut presented = presented.lock();
    let holder = presented.holder();
    let leaf = presented.admitted().map_err(|why| {
        let problem = refuse(format!("the certificate is no longer admitted: {why:?}"));
        problem.field("certificate").hint("ask the cluster's operator, then connect again")
    })?;
    Ok(Authenticated { caller: Caller::certified(leaf.role, leaf.pin, holder), token: None })
}

fn refuse(detail: impl Into<String>) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, FailureCode::NotAuthorised, detail)
        .field("Authorization")
}

fn unauthenticated() -> Problem {
    refuse("the call is not authenticated").hint(
        "send `Authorization: Quorate <token>`; outside browsers a client certificate also works",
    )
}

fn bad_token(error: TokenError) -> Problem {
    refuse(error.to_string()).hint(match error {
        TokenError::Time { .. } => "sign a fresh token that lives for a minute, and check the clock",
        TokenError::Signature => "check cluster, method and target, and that the active policy has this Ed25519 key, not suspended",
        _ => "sign a token of that form",
    })
}
