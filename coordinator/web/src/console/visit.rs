//! Wrappers for the console's pages, which a browser gets, and calls, which a page's script posts.
//! Every handler is reached through one of them.

use std::sync::Arc;

use axum::{
    extract::{Request, State},
    http::{
        HeaderMap, Uri,
        header::{self, AsHeaderName},
    },
    response::{IntoResponse as _, Redirect, Response},
    routing::{MethodRouter, get, post},
};
use futures_util::future::BoxFuture;
use quorate_coordinator_engine::{
    api::{Api, Caller, Calls},
    clock,
    intake::limit::Account,
};
use quorate_policy::{
    credential::CredentialKey, document::Document, governance::Installed, labels::Labels,
};
use quorate_proto::v1::FailureCode;
use serde::{Deserialize, de::DeserializeOwned};
use subtle::ConstantTimeEq as _;

use super::{
    Console, forbid, refuse,
    sessions::{self, Holder},
    text::Text,
};
use crate::http::{Problem, Remote, SignedIn, hexadecimal, input};

/// Maximum body size without a session, in bytes.
const OPEN_BODY: usize = 16 << 10;
/// Maximum body size with a session: the largest policy with every character escaped.
const BODY: usize = 2 * quorate_policy::document::MAX_DOCUMENT + OPEN_BODY;

pub(super) type Outcome = Result<Response, Problem>;
type Endpoint = MethodRouter<Arc<Console>>;
type Shared = State<Arc<Console>>;

// Handlers are trait objects, so that the checks below and axum's services are compiled once and
// not for each route.
type PendingOutcome = BoxFuture<'static, Outcome>;
type PageHandler = Arc<dyn Fn(Arc<Visit>) -> PendingOutcome + Send + Sync>;
type CallHandler<C> = Arc<dyn Fn(C, Vec<u8>) -> Result<PendingOutcome, Problem> + Send + Sync>;

/// The passkeys that an endpoint admits.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Admits {
    InForce,
    SuspendedToo,
}

/// The body of a call without arguments.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EmptyBody {}

/// A request that may have no session.
pub(super) struct Guest {
    pub(super) console: Arc<Console>,
    pub(super) t: Text,
    pub(super) uri: Uri,
    pub(super) remote: Option<Remote>,
    headers: HeaderMap,
}

/// A request from a signed-in user, with the policy under which it is handled.
pub(super) struct Visit {
    pub(super) guest: Guest,
    pub(super) session: sessions::TokenHash,
    pub(super) me: Holder,
    pub(super) policy: Arc<Installed>,
    pub(super) calls: Calls,
}

impl Guest {
    fn new(console: Arc<Console>, request: &Request) -> Self {
        let headers = request.headers().clone();
        let preferences = cookie(&headers, "quorate-language")
            .or_else(|| headers.get(header::ACCEPT_LANGUAGE)?.to_str().ok());
        Self {
            console,
            t: Text::choose(preferences.unwrap_or_default()),
            uri: request.uri().clone(),
            remote: request.extensions().get().copied(),
            headers,
        }
    }

    pub(super) fn api(&self) -> &Api {
        &self.console.site.api
    }

    pub(super) fn header(&self, name: impl AsHeaderName) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Returns whether the page's script is refreshing it, without an action of the user.
    pub(super) fn is_background(&self) -> bool {
        !self.header("x-background").is_empty()
    }

    /// Returns the session cookie's name and attributes. The `__Host-` prefix keeps sibling domains
    /// from setting it.
    pub(super) fn session_cookie(&self) -> (&'static str, &'static str) {
        if self.console.site.origin.is_https() {
            ("__Host-quorate-session", "Path=/; HttpOnly; SameSite=Strict; Secure")
        } else {
            ("quorate-session", "Path=/; HttpOnly; SameSite=Strict")
        }
    }

    /// Returns the session that the cookie names, whether or not it is valid.
    pub(super) fn session(&self) -> Option<sessions::TokenHash> {
        let (name, _) = self.session_cookie();
        cookie(&self.headers, name).map(sessions::token_hash)
    }

    /// Authenticates the request. Returns `None` without a valid session.
    fn signed_in(self) -> Result<Option<Visit>, Problem> {
        let Some(session) = self.session() else { return Ok(None) };
        let active = !self.is_background();
        let me = self.console.sessions.find(&session, active, clock::now_ms());
        let Some(me) = me else { return Ok(None) };
        let Ok(policy) = self.api().active_policy() else { return Ok(None) };
        if !me.is_valid(policy.document()) {
            self.console.sessions.end(&session);
            return Ok(None);
        }

        let calls = self.api().admit(&Caller::client(Account::Session(session), &me.person))?;
        Ok(Some(Visit { guest: self, session, me, policy, calls }))
    }

    fn check_origin(&self) -> Result<(), Problem> {
        let origin = self.console.site.origin.as_str();
        if self.header(header::ORIGIN) == origin {
            return Ok(());
        }
        let message = "the call does not come from the console's own pages";
        Err(forbid(message, &format!("open {origin}")).field("Origin"))
    }

    fn target(&self) -> &str {
        self.uri.path_and_query().map_or("/", |target| target.as_str())
    }
}

impl Visit {
    pub(super) fn api(&self) -> &Api {
        self.guest.api()
    }

    pub(super) fn document(&self) -> &Document {
        self.policy.document()
    }

    /// Returns the labels of addresses in the policy and the address book.
    pub(super) fn labels(&self) -> Labels<'_> {
        Labels::new(self.document()).with_address_book(clock::now_ms())
    }

    /// The id in a path such as `/console/requests/{id}`.
    pub(super) fn id(&self) -> Result<[u8; 32], Problem> {
        hexadecimal::array("id", self.guest.uri.path().split('/').nth(3).unwrap_or_default())
    }

    /// Refuses once the session has ended, so that a long download ends with it.
    pub(super) fn check_session(&self) -> Result<(), Problem> {
        let console = &self.guest.console;
        let policy = self.api().active_policy()?;
        let me = console.sessions.find(&self.session, true, clock::now_ms());
        let is_valid = me.is_some_and(|me| me.is_valid(policy.document()));
        if !is_valid || console.site.stopping.is_cancelled() {
            return Err(forbid("the session has ended", "sign in again"));
        }
        Ok(())
    }

    pub(super) fn check_not_suspended(&self) -> Result<(), Problem> {
        if !self.me.suspended {
            return Ok(());
        }
        Err(forbid("your passkey is suspended", "reinstate or replace it through a policy change"))
    }
}

/// Returns the accounts against which the listener counts a call, if it has a valid session.
pub(super) fn account(console: &Arc<Console>, request: &Request) -> Option<SignedIn> {
    let guest = Guest::new(Arc::clone(console), request);
    let session = guest.session()?;
    let holder = console.sessions.find(&session, false, clock::now_ms())?;
    let policy = guest.api().active_policy().ok()?;
    holder.is_valid(policy.document()).then(|| SignedIn {
        session: Account::Session(session),
        passkey: Account::Passkey(sessions::token_hash(
            &CredentialKey::from(&holder.passkey).material(),
        )),
    })
}

fn cookie<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let lines = headers.get_all(header::COOKIE).into_iter();
    let mut pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.find_map(|pair| str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.strip_prefix('='))
}

pub(super) fn json(value: &serde_json::Value) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], value.to_string()).into_response()
}

/// Wraps a page that needs a session.
pub(super) fn page<F>(show: fn(Arc<Visit>) -> F) -> Endpoint
where
    F: Future<Output = Outcome> + Send + 'static,
{
    page_for(Admits::InForce, Arc::new(move |visit| Box::pin(show(visit))))
}

/// Like [`page`], and also admits a suspended passkey that a quorum needs.
pub(super) fn governing_page<F>(show: fn(Arc<Visit>) -> F) -> Endpoint
where
    F: Future<Output = Outcome> + Send + 'static,
{
    page_for(Admits::SuspendedToo, Arc::new(move |visit| Box::pin(show(visit))))
}

fn page_for(admits: Admits, show: PageHandler) -> Endpoint {
    get(move |State(console): Shared, request: Request| async move {
        let guest = Guest::new(console, &request);
        let next: String = form_urlencoded::byte_serialize(guest.target().as_bytes()).collect();
        let Some(visit) = guest.signed_in()? else {
            return Ok(Redirect::to(&format!("/console/sign-in?next={next}")).into_response());
        };
        let visit = Arc::new(visit);
        if visit.me.suspended && admits == Admits::InForce {
            return Ok(Redirect::to("/console/policy").into_response());
        }
        match show(Arc::clone(&visit)).await {
            Ok(page) => Ok(page),
            Err(problem) => visit.explain(problem).await,
        }
    })
}

/// Wraps a page that needs no session.
pub(super) fn open_page(show: fn(&Guest) -> Outcome) -> Endpoint {
    get(move |State(console): Shared, request: Request| async move {
        let guest = Guest::new(console, &request);
        let origin = &guest.console.site.origin;
        // Browsers do not support passkeys on 127.0.0.1.
        if !origin.is_https() && !guest.header(header::HOST).starts_with(origin.host()) {
            return Ok(
                Redirect::to(&format!("{}{}", origin.as_str(), guest.target())).into_response()
            );
        }
        show(&guest).or_else(|problem| guest.explain(problem))
    })
}

/// Wraps a call that needs a session and its CSRF token.
pub(super) fn call<T, F>(act: fn(Visit, T) -> F) -> Endpoint
where
    T: DeserializeOwned + Send + 'static,
    F: Future<Output = Outcome> + Send + 'static,
{
    call_for(Admits::InForce, with_json_body(act))
}

/// Like [`call`], and also admits a suspended passkey that a quorum needs.
pub(super) fn governing_call<T, F>(act: fn(Visit, T) -> F) -> Endpoint
where
    T: DeserializeOwned + Send + 'static,
    F: Future<Output = Outcome> + Send + 'static,
{
    call_for(Admits::SuspendedToo, with_json_body(act))
}

/// Returns a handler that parses the body and passes it to `act`.
fn with_json_body<C: 'static, T, F>(act: fn(C, T) -> F) -> CallHandler<C>
where
    T: DeserializeOwned + 'static,
    F: Future<Output = Outcome> + Send + 'static,
{
    Arc::new(move |caller, body| Ok(Box::pin(act(caller, input::parse(&body)?))))
}

fn call_for(admits: Admits, act: CallHandler<Visit>) -> Endpoint {
    post(move |State(console): Shared, request: Request| async move {
        let refused = |field, message| forbid(message, "load the page again").field(field);
        let guest = Guest::new(console, &request);
        guest.check_origin()?;
        let visit = guest.signed_in()?.ok_or_else(|| refused("Cookie", "the session has ended"))?;
        let expected = sessions::csrf_token(&visit.session);
        let given = visit.guest.header("x-csrf-token");
        if !bool::from(expected.as_bytes().ct_eq(given.as_bytes())) {
            return Err(refused("X-CSRF-Token", "the CSRF token does not belong to this session"));
        }
        if admits == Admits::InForce {
            visit.check_not_suspended()?;
        }
        act(visit, input::json_body(request, BODY).await?)?.await
    })
}

/// Wraps a call that needs no session.
pub(super) fn open_call<T, F>(act: fn(Guest, T) -> F) -> Endpoint
where
    T: DeserializeOwned + Send + 'static,
    F: Future<Output = Outcome> + Send + 'static,
{
    open_call_for(with_json_body(act))
}

fn open_call_for(act: CallHandler<Guest>) -> Endpoint {
    post(move |State(console): Shared, request: Request| async move {
        let guest = Guest::new(console, &request);
        guest.check_origin()?;
        act(guest, input::json_body(request, OPEN_BODY).await?)?.await
    })
}

pub(super) async fn not_found(State(console): Shared, request: Request) -> Outcome {
    let problem = refuse(
        FailureCode::Unknown,
        "no such path",
        "the console is at /, and /v1/openapi.json lists the calls",
    );
    Guest::new(console, &request).explain(problem)
}
