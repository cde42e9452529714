//! The HTTP handler and its access checks.

use std::net::{IpAddr, SocketAddr};

use hyper::{
    Method, Request, StatusCode,
    body::Incoming,
    header::{AUTHORIZATION, HOST, HeaderValue, ORIGIN},
    http::uri::Authority,
};
use quorate_chain_common::loopback::{self, JsonResponse, response_of};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::{
    body::ResponseBody,
    methods::Methods,
    protocol::{self, CallError, INVALID_REQUEST, UNAUTHORIZED},
};

/// The maximum size of a request body, in bytes.
const MAX_BODY: usize = 1 << 20;

pub(super) struct Service {
    pub(super) token: Zeroizing<String>,
    pub(super) methods: Methods,
}

/// Refuses settings that would expose the initiator's key.
pub(super) fn check_settings(listen: SocketAddr, token: &str) -> Result<(), String> {
    loopback::check_address(listen)?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if !(32..=256).contains(&token.len()) || !token.bytes().all(is_allowed) {
        return Err("the token must have 32 to 256 letters, digits, hyphens or underscores".into());
    }
    Ok(())
}

impl Service {
    pub(super) async fn respond(&self, request: Request<Incoming>) -> JsonResponse<ResponseBody> {
        if let Err((status, message)) = admit(&request, &self.token) {
            return refusal(status, CallError::new(UNAUTHORIZED, message));
        }
        let body = match loopback::read_body(request, MAX_BODY).await {
            Ok(body) => body,
            Err(message) => {
                return refusal(StatusCode::BAD_REQUEST, CallError::new(INVALID_REQUEST, message));
            }
        };

        match protocol::respond(&body, |call| self.methods.call(call)).await {
            Some(body) => response_of(StatusCode::OK, body),
            None => {
                response_of(StatusCode::NO_CONTENT, ResponseBody::new(String::new(), Vec::new()))
            }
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
    let given = match header {
        Some((scheme, bearer_token)) if scheme.eq_ignore_ascii_case("bearer") => bearer_token,
        _ => request.uri().path().trim_matches('/'),
    };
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
        let is_local = name.eq_ignore_ascii_case("localhost")
            || address.is_ok_and(|address| address.is_loopback());
        is_local && !authority.as_str().contains('@')
    })
}

fn refusal(status: StatusCode, error: CallError) -> JsonResponse<ResponseBody> {
    response_of(status, protocol::error_without_id(error))
}
