//! Middleware for every call: checks host, origin, rate and time, and sets the response headers.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use axum::{
    Router,
    extract::Request,
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, uri::Authority},
    response::{IntoResponse as _, Response},
};
use quorate_coordinator_engine::{
    config::{Http, HttpTls, is_this_machine},
    intake::{
        limit::{Account, CallLimit},
        unread::Unread,
    },
};
use quorate_proto::v1::FailureCode;
use tokio::time::{sleep, timeout};
use tower::ServiceExt as _;

use super::{
    Pages, Problem, Remote, Site, budget::BodyMemory, forbid, listener::Connection, refuse, route,
};
use crate::console;

/// Maximum size of the request target, and of all headers together, in bytes.
const HEAD_BYTES: usize = 16 << 10;

/// Rate limit for calls without a certificate or valid token, per session or else per address.
const UNSIGNED_PER_SECOND: u32 = 50;
const UNSIGNED_BURST: u32 = 200;

/// Delay for a bad token or a sign-in step once the rate limit is exceeded.
const PENALTY: Duration = Duration::from_secs(1);

/// Default headers of every response.
const SECURITY_HEADERS: [(&str, &str); 7] = [
    ("cache-control", "no-store"),
    ("content-security-policy", "default-src 'none'; frame-ancestors 'none'"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// The requests allowed from `cors_origins`. Browser credentials are never allowed: such pages sign
/// tokens.
const PREFLIGHT_HEADERS: [(&str, &str); 3] = [
    ("access-control-allow-headers", "authorization, content-type"),
    ("access-control-allow-methods", "GET, POST"),
    ("access-control-max-age", "600"),
];

/// The middleware in front of the API and the console.
pub(super) struct Guard {
    site: Site,
    config: Http,
    api: Router,
    pages: Pages,
    bodies: Arc<BodyMemory>,
    unsigned: CallLimit,
}

impl Guard {
    pub(super) fn new(site: Site, config: Http, unread: &Arc<Unread>) -> Self {
        Self {
            api: route::router(site.clone(), unread),
            pages: if config.console {
                console::pages(&site)
            } else {
                Pages { router: Router::new(), session: Box::new(|_| None) }
            },
            bodies: Arc::default(),
            unsigned: CallLimit::new(UNSIGNED_PER_SECOND, UNSIGNED_BURST),
            site,
            config,
        }
    }

    pub(super) async fn answer(
        self: Arc<Self>,
        connection: Arc<Connection>,
        request: Request,
    ) -> Response {
        let cors_origin = self.cors_origin(&request).cloned();
        let mut answer = match self.check_and_route(connection, request).await {
            Ok(answer) => with_problem_document(answer),
            Err(problem) => problem.into_response(),
        };

        let headers = answer.headers_mut();
        for (name, value) in SECURITY_HEADERS {
            headers.entry(name).or_insert_with(|| HeaderValue::from_static(value));
        }
        if self.site.origin.is_https() {
            let one_year = || HeaderValue::from_static("max-age=31536000");
            headers.entry(header::STRICT_TRANSPORT_SECURITY).or_insert_with(one_year);
        }
        if let Some(origin) = cors_origin {
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, header::RETRY_AFTER.into());
            headers.append(header::VARY, header::ORIGIN.into());
        }
        answer
    }

    async fn check_and_route(
        &self,
        connection: Arc<Connection>,
        mut request: Request,
    ) -> Result<Response, Problem> {
        check_size(&request)?;
        // Load balancers call by IP address and from any network.
        if matches!(request.uri().path(), route::HEALTH | route::ADMIN_HEALTH) {
            return self.run(&self.api, request).await;
        }

        let remote = self.remote(connection.address, request.headers())?;
        let anonymous = Account::from(remote);
        *connection.account.lock() = anonymous;
        self.check_host(request.headers())?;
        if self.cors_origin(&request).is_none() {
            if is_api(&request) {
                self.check_own_origin(request.headers())?;
            }
            check_site(request.headers())?;
        } else if request.method() == Method::OPTIONS {
            return Ok((StatusCode::NO_CONTENT, PREFLIGHT_HEADERS).into_response());
        }

        // Held until the response, because the body stays in memory that long.
        let permit = self.bodies.permit(Arc::clone(&connection), self.config.client_timeout);
        let extensions = request.extensions_mut();
        extensions.insert(remote);
        extensions.insert(Arc::clone(&connection));
        extensions.insert(Arc::clone(&permit));

        if is_api(&request) {
            self.run_api(anonymous, request).await
        } else {
            self.run_page(&connection, anonymous, request).await
        }
    }

    /// Runs a call outside `/v1`. It counts against its session, or else against its address.
    async fn run_page(
        &self,
        connection: &Connection,
        anonymous: Account,
        request: Request,
    ) -> Result<Response, Problem> {
        let mut caller = anonymous;
        if let Some(signed_in) = (self.pages.session)(&request) {
            caller = signed_in.session;
            *connection.account.lock() = signed_in.passkey;
        }
        if let Err(failure) = self.unsigned.check(&caller) {
            // Another user of this address may have used up the rate. The delay still allows each
            // connection one sign-in call per second.
            if !self.config.console || !console::is_sign_in_path(request.uri().path()) {
                return Err(failure.into());
            }
            sleep(PENALTY).await;
        }
        self.run(&self.pages.router, request).await
    }

    async fn run_api(&self, anonymous: Account, request: Request) -> Result<Response, Problem> {
        if request.uri().path() == route::DESCRIPTION {
            self.unsigned.check(&anonymous)?;
        }
        let answer = self.run(&self.api, request).await?;
        // Counted afterwards, so that bad tokens do not lock out a good one from the same address.
        if answer.status() == StatusCode::UNAUTHORIZED
            && let Err(failure) = self.unsigned.check(&anonymous)
        {
            sleep(PENALTY).await;
            return Err(failure.into());
        }
        Ok(answer)
    }

    async fn run(&self, router: &Router, request: Request) -> Result<Response, Problem> {
        let patience = self.site.api.config().limits.call_timeout;
        let Ok(Ok(answer)) = timeout(patience, router.clone().oneshot(request)).await else {
            let message = "the call took too long, and may still take effect";
            return Err(refuse(FailureCode::TimedOut, message, "send the same bytes again"));
        };
        Ok(answer)
    }

    /// Determines the caller's address. Each proxy appends its client to `X-Forwarded-For`, so the
    /// last entry that is not a proxy is the caller; earlier entries are the caller's own claims.
    fn remote(&self, mut address: IpAddr, headers: &HeaderMap) -> Result<Remote, Problem> {
        let HttpTls::Proxy(proxies) = &self.config.tls else {
            return Ok(Remote::of(address));
        };
        if !proxies.contains(address) {
            return Err(forbid(
                format!("{address} is not in `http.proxies`"),
                "call through the proxy",
            ));
        }

        let lines = headers.get_all("x-forwarded-for").iter().rev();
        let hops = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        for hop in hops.map_while(forwarded) {
            address = hop;
            if !proxies.contains(hop) {
                break;
            }
        }
        Ok(Remote::of(address))
    }

    /// Checks the `Host` header, to prevent DNS rebinding.
    fn check_host(&self, headers: &HeaderMap) -> Result<(), Problem> {
        let mut hosts = headers.get_all(header::HOST).iter();
        let authority = match (hosts.next(), hosts.next()) {
            (Some(host), None) => Authority::try_from(host.as_bytes()).ok(),
            _ => None,
        };
        let authority = authority.ok_or_else(|| {
            Problem::malformed("Host", "a call must have exactly one Host header")
        })?;

        let host = authority.host();
        let origin = &self.site.origin;
        if host.eq_ignore_ascii_case(origin.host()) || (!origin.is_https() && is_this_machine(host))
        {
            return Ok(());
        }
        let problem = Problem::new(
            StatusCode::MISDIRECTED_REQUEST,
            FailureCode::Malformed,
            "this host is not served here",
        );
        Err(problem
            .field("Host")
            .hint("call the address in `http.origin`; a proxy must pass the header on unchanged"))
    }

    fn check_own_origin(&self, headers: &HeaderMap) -> Result<(), Problem> {
        if headers.get(header::ORIGIN).is_none_or(|origin| origin == self.site.origin.as_str()) {
            return Ok(());
        }
        let hint = "ask the operator to add the origin to `http.cors_origins`";
        Err(forbid("pages of this origin may not call the API", hint).field("Origin"))
    }

    /// Returns the origin of an API call if it is listed in `cors_origins`.
    fn cors_origin<'r>(&self, request: &'r Request) -> Option<&'r HeaderValue> {
        let origin = request.headers().get(header::ORIGIN)?;
        let is_listed = self.config.cors_origins.iter().any(|listed| origin == listed.as_str());
        (is_listed && is_api(request)).then_some(origin)
    }
}

fn is_api(request: &Request) -> bool {
    request.uri().path().split('/').nth(1) == Some("v1")
}

/// Parses an entry of `X-Forwarded-For`. Some proxies add the port.
fn forwarded(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry).ok()?.trim();
    text.parse().or_else(|_| text.parse().map(|both: SocketAddr| both.ip())).ok()
}

/// Refuses cross-site requests other than navigation. Runs before rate limiting, so that a
/// third-party page cannot use up its visitor's calls.
fn check_site(headers: &HeaderMap) -> Result<(), Problem> {
    let says = |name, word: &str| headers.get(name).is_some_and(|value| value == word);
    let is_third_party =
        says("sec-fetch-site", "cross-site") || says("sec-fetch-site", "same-site");
    if !is_third_party || says("sec-fetch-dest", "document") {
        return Ok(());
    }
    let problem = forbid("pages of other sites may not load this", "open it through a link");
    Err(problem.field("Sec-Fetch-Site"))
}

fn check_size(request: &Request) -> Result<(), Problem> {
    let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
    let headers =
        request.headers().iter().flat_map(|(name, value)| [name.as_str().len(), value.len()]);
    for (field, size, status) in [
        ("target", target, StatusCode::URI_TOO_LONG),
        ("headers", headers.sum(), StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE),
    ] {
        if size > HEAD_BYTES {
            let problem =
                Problem::new(status, FailureCode::Malformed, format!("{size} bytes of {field}"));
            return Err(problem.field(field).hint(format!("send at most {HEAD_BYTES}")));
        }
    }
    Ok(())
}

/// Adds a problem document to the router's bare 404 and 405 responses.
fn with_problem_document(answer: Response) -> Response {
    let (code, detail, hint) = match answer.status() {
        _ if answer.headers().contains_key(header::CONTENT_TYPE) => return answer,
        StatusCode::NOT_FOUND => {
            (FailureCode::Unknown, "no such path", "/v1/openapi.json lists the calls")
        }
        StatusCode::METHOD_NOT_ALLOWED => (
            FailureCode::Malformed,
            "this method is not allowed for this path",
            "use a method listed in the `Allow` header",
        ),
        _ => return answer,
    };
    let mut problem = Problem::new(answer.status(), code, detail).hint(hint).into_response();
    if let Some(allowed) = answer.headers().get(header::ALLOW) {
        problem.headers_mut().insert(header::ALLOW, allowed.clone());
    }
    problem
}
