//! The operator's other services on one port: a login provider, an event receiver and a hook.

use parking_lot::{Mutex, MutexGuard};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ed25519_dalek::{Signer as _, SigningKey};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;

pub(crate) const AUDIENCE: &str = "wallet";
pub(crate) const DISCOVERY: &str = "/.well-known/openid-configuration";

#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
}

impl Call {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }
}

#[derive(Default)]
pub(crate) struct ServiceState {
    pub(crate) keys: Vec<Value>,
    pub(crate) hook_answer: Value,
    pub(crate) calls: Vec<Call>,
    /// These paths never answer.
    pub(crate) hanging: Vec<&'static str>,
    /// These paths answer with status 500.
    pub(crate) failing: Vec<&'static str>,
}

#[derive(Clone)]
pub(crate) struct Services {
    pub(crate) url: String,
    state: Arc<Mutex<ServiceState>>,
}

impl Services {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let services = Self { url, state: Arc::default() };
        services.state().keys = vec![public_jwk(1)];

        let shared = services.clone();
        tokio::spawn(async move {
            loop {
                let socket = TokioIo::new(listener.accept().await.unwrap().0);
                let services = shared.clone();
                let service = service_fn(move |request| services.clone().answer(request));
                tokio::spawn(http1::Builder::new().serve_connection(socket, service));
            }
        });
        services
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, ServiceState> {
        self.state.lock()
    }

    pub(crate) fn claims(&self, subject: &str) -> Value {
        let now = jiff::Timestamp::now().as_second();
        json!({"iss": self.url, "aud": AUDIENCE, "sub": subject, "exp": now + 3600})
    }

    pub(crate) fn token(&self, subject: &str) -> String {
        signed_token(1, &self.claims(subject))
    }

    pub(crate) fn calls_to(&self, path: &str) -> usize {
        self.state().calls.iter().filter(|call| call.path == path).count()
    }

    /// Waits for the calls of this type, until there are `count` of them.
    pub(crate) async fn received(&self, kind: &str, count: usize) -> Vec<Call> {
        let wait = async {
            loop {
                let mut calls = self.state().calls.clone();
                calls.retain(|call| call.json()["type"] == kind);
                if calls.len() >= count {
                    return calls;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_mins(1), wait).await.unwrap()
    }

    async fn answer(self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
        let (head, body) = request.into_parts();
        let body = String::from_utf8(body.collect().await.unwrap().to_bytes().into()).unwrap();
        let path = head.uri.path();
        self.state().calls.push(Call { path: path.to_owned(), headers: head.headers, body });
        if self.state().hanging.contains(&path) {
            std::future::pending::<()>().await;
        }

        let state = self.state();
        let answer = match (head.method.as_str(), path) {
            ("GET", DISCOVERY) => {
                json!({"issuer": self.url, "jwks_uri": format!("{}/keys", self.url)})
            }
            ("GET", "/keys") => json!({"keys": state.keys}),
            ("POST", "/hook") => state.hook_answer.clone(),
            ("POST", "/events") => json!({}),
            other => panic!("unexpected call {other:?}"),
        };
        let status = if state.failing.contains(&path) { 500 } else { 200 };
        Ok(Response::builder().status(status).body(answer.to_string().into()).unwrap())
    }
}

pub(crate) fn base64url(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// The provider's Ed25519 key with this number, in the form of RFC 8037.
pub(crate) fn public_jwk(number: u8) -> Value {
    let x = base64url(SigningKey::from_bytes(&[number; 32]).verifying_key());
    json!({"kty": "OKP", "crv": "Ed25519", "kid": number.to_string(), "x": x})
}

/// Builds a JWT without the library that the server verifies it with.
pub(crate) fn jwt(header: &Value, claims: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let message = format!("{}.{}", base64url(header.to_string()), base64url(claims.to_string()));
    format!("{message}.{}", base64url(sign(message.as_bytes())))
}

pub(crate) fn signer(number: u8) -> impl Fn(&[u8]) -> Vec<u8> {
    move |message| SigningKey::from_bytes(&[number; 32]).sign(message).to_vec()
}

pub(crate) fn signed_token(number: u8, claims: &Value) -> String {
    jwt(&json!({"alg": "EdDSA", "kid": number.to_string()}), claims, signer(number))
}
