//! The HTTP server and its access checks.

use std::{
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Bytes, Incoming},
    header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, ORIGIN},
    http::uri::Authority,
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use subtle::ConstantTimeEq as _;
use tokio::{
    net::TcpListener,
    task::JoinSet,
    time::{sleep, timeout},
};
use zeroize::Zeroizing;

use super::{
    methods::Methods,
    protocol::{self, CallError, INVALID_REQUEST, UNAUTHORIZED},
};

/// The maximum size of a request body, in bytes.
const MAX_BODY: usize = 1 << 20;
/// The maximum number of open connections.
const MAX_CONNECTIONS: usize = 512;
/// The time in which a request's head, and then its body, must arrive.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a failed `accept`, such as for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Service {
    pub(super) token: Zeroizing<String>,
    pub(super) methods: Methods,
}

/// Refuses settings that would expose the initiator's key.
pub(super) fn check_settings(listen: SocketAddr, token: &str) -> Result<(), String> {
    if !listen.ip().is_loopback() {
        return Err(format!(
            "{listen} is not a loopback address; listen on 127.0.0.1 or [::1], and use an SSH tunnel for remote access"
        ));
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if !(32..=256).contains(&token.len()) || !token.bytes().all(is_allowed) {
        return Err("the token must have 32 to 256 letters, digits, hyphens or underscores".into());
    }
    Ok(())
}

pub(super) async fn serve(listener: TcpListener, service: Arc<Service>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= MAX_CONNECTIONS {
            connections.join_next().await;
        }
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let service = Arc::clone(&service);
        let handler = service_fn(move |request| {
            let service = Arc::clone(&service);
            async move { Ok::<_, Infallible>(service.respond(request).await) }
        });
        // When the caller disconnects, hyper drops the call, so its answer counts as not delivered.
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT).half_close(false);
        connections.spawn(builder.serve_connection(TokioIo::new(stream), handler));
    }
}

impl Service {
    async fn respond(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        if let Err((status, message)) = admit(&request, &self.token) {
            return refusal(status, CallError::new(UNAUTHORIZED, message));
        }
        let body = Limited::new(request.into_body(), MAX_BODY).collect();
        let Ok(Ok(body)) = timeout(READ_TIMEOUT, body).await else {
            let message = format!("the body is incomplete or has more than {MAX_BODY} bytes");
            return refusal(StatusCode::BAD_REQUEST, CallError::new(INVALID_REQUEST, message));
        };
        match protocol::respond(&body.to_bytes(), |call| self.methods.call(call)).await {
            Some(json) => response(StatusCode::OK, json),
            None => response(StatusCode::NO_CONTENT, String::new()),
        }
    }
}

/// Checks that a request comes from a local program that knows the token, not from a web page.
pub(super) fn admit<B>(
    request: &Request<B>,
    token: &str,
) -> Result<(), (StatusCode, &'static str)> {
    let headers = request.headers();
    let hosts: Vec<_> = headers.get_all(HOST).iter().collect();
    if !matches!(hosts.as_slice(), [host] if is_loopback(host)) {
        return Err((
            StatusCode::FORBIDDEN,
            "the Host header must be localhost or a loopback address",
        ));
    }
    if headers.contains_key(ORIGIN) {
        return Err((StatusCode::FORBIDDEN, "requests from web pages are refused"));
    }
    let header = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.split_once(' '));
    let bearer = header.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    let given = bearer.map_or_else(|| request.uri().path().trim_matches('/'), |(_, token)| token);
    if !bool::from(given.as_bytes().ct_eq(token.as_bytes())) {
        let message = "missing or wrong token; send it as the URL's path or as a bearer token";
        return Err((StatusCode::UNAUTHORIZED, message));
    }
    if request.method() != Method::POST {
        return Err((StatusCode::METHOD_NOT_ALLOWED, "only POST is supported"));
    }
    Ok(())
}

fn is_loopback(host: &HeaderValue) -> bool {
    Authority::try_from(host.as_bytes()).is_ok_and(|authority| {
        let name = authority.host();
        let address = name.trim_matches(['[', ']']).parse::<IpAddr>();
        let is_local =
            name.eq_ignore_ascii_case("localhost") || address.is_ok_and(|it| it.is_loopback());
        is_local && !authority.as_str().contains('@')
    })
}

fn refusal(status: StatusCode, error: CallError) -> Response<Full<Bytes>> {
    response(status, protocol::error_without_id(error))
}

fn response(status: StatusCode, json: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::from(json));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
