//! The risk gate's HTTP server.
//!
//! A *question* is the text by which the gate is asked about one request. Only the request id is
//! taken from it. The request is fetched and decoded here, so the answer does not depend on the
//! rest of the text. Nodes rebuild the question, so a signature over any other text is useless.

pub(super) mod question;
mod tracker;

use std::{io, net::SocketAddr, sync::Arc};

use ed25519_dalek::{Signer as _, SigningKey};
use futures_util::future::BoxFuture;
use hyper::{Method, Request, StatusCode, body::Incoming, header::ORIGIN};
use quorate_chain_access::text::printable;
use quorate_chain_common::loopback::{self, JsonResponse};
use quorate_client::Client;
use quorate_policy::gate::{Answer, signed_bytes};
use serde_json::json;
use tokio::net::TcpListener;

use self::tracker::Tracker;
use super::settings::RiskRules;

/// The maximum size of a question, which holds a transaction of up to 1 MiB in hex.
const MAX_QUESTION: usize = 4 << 20;

/// The settings of a [`RiskGate`].
#[derive(Debug)]
pub struct RiskGateSettings {
    /// The loopback address to listen on.
    pub listen: SocketAddr,
    /// The key that signs the answers.
    pub key: SigningKey,
    /// The rules.
    pub rules: RiskRules,
    /// The period for which requests are remembered.
    pub history_ms: u64,
}

/// The error of starting a [`RiskGate`].
#[derive(Debug, thiserror::Error)]
pub enum RiskGateError {
    /// A setting is invalid.
    #[error("{0}")]
    Settings(String),
    /// A call to the coordinator failed.
    #[error(transparent)]
    Cluster(#[from] quorate_client::Error),
    /// The address cannot be bound.
    #[error("failed to listen on {0}: {1}")]
    Listen(SocketAddr, io::Error),
}

/// A risk gate that applies the anomaly rules.
#[derive(Debug)]
pub struct RiskGate {
    listener: TcpListener,
    address: SocketAddr,
    responder: Arc<Responder>,
}

#[derive(Debug)]
struct Responder {
    key: SigningKey,
    tracker: Tracker,
}

impl RiskGate {
    /// Loads the history, then binds the address. `progress` receives the number of requests read
    /// so far.
    ///
    /// # Errors
    /// [`RiskGateError`].
    pub fn bind(
        client: Client,
        settings: RiskGateSettings,
        progress: &(dyn Fn(usize) + Sync),
    ) -> BoxFuture<'_, Result<Self, RiskGateError>> {
        Box::pin(async move {
            let RiskGateSettings { listen, key, rules, history_ms } = settings;
            loopback::check_address(listen).map_err(RiskGateError::Settings)?;
            let tracker = Tracker::load(client, rules, history_ms, progress).await?;

            let failure = |error| RiskGateError::Listen(listen, error);
            let listener = TcpListener::bind(listen).await.map_err(failure)?;
            let address = listener.local_addr().map_err(failure)?;
            Ok(Self { listener, address, responder: Arc::new(Responder { key, tracker }) })
        })
    }

    /// Returns the address that it listens on.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns whether the active policy names its key as the risk gate's.
    #[must_use]
    pub fn is_in_policy(&self) -> bool {
        let own = self.responder.key.verifying_key();
        let decoder = self.responder.tracker.decoder();
        decoder.policy.gate().is_some_and(|gate| gate.key() == own.as_bytes())
    }

    /// Answers questions and follows new requests until the future is dropped.
    pub fn serve(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let responder = Arc::clone(&self.responder);
            let respond = move |request| {
                let responder = Arc::clone(&responder);
                async move { responder.respond(request).await }
            };
            tokio::select! {
                _ = loopback::serve(self.listener, respond) => {}
                _ = self.responder.tracker.follow() => {}
            }
        })
    }
}

impl Responder {
    async fn respond(&self, request: Request<Incoming>) -> JsonResponse {
        match self.answer(request).await {
            Ok(body) => loopback::response(StatusCode::OK, body),
            Err((status, message)) => {
                let error = printable(&message);
                tracing::warn!(error, "question not answered");
                loopback::response(status, json!({ "error": error }).to_string())
            }
        }
    }

    /// Returns the signed answer to a question, as JSON.
    async fn answer(&self, request: Request<Incoming>) -> Result<String, (StatusCode, String)> {
        if request.method() != Method::POST {
            return Err((StatusCode::METHOD_NOT_ALLOWED, "send the question with POST".to_owned()));
        }
        if request.headers().contains_key(ORIGIN) {
            return Err((StatusCode::FORBIDDEN, "requests from browsers are refused".to_owned()));
        }

        let invalid = |message| (StatusCode::BAD_REQUEST, message);
        let body = loopback::read_body(request, MAX_QUESTION).await.map_err(invalid)?;
        let id = question::request_id(&body, self.tracker.decoder().policy.cluster_id());
        let id = id.map_err(invalid)?;

        let reason = self.tracker.reason_to_ask(id).await;
        let reason = reason.map_err(|error| {
            (StatusCode::SERVICE_UNAVAILABLE, format!("failed to assess request {id}: {error}"))
        })?;

        let answer = if reason.is_some() { Answer::Ask } else { Answer::Go };
        let signature = hex::encode(self.key.sign(&signed_bytes(answer, &body)).to_bytes());
        let reason = reason.unwrap_or_default();
        Ok(json!({ "answer": answer.as_str(), "signature": signature, "reason": reason })
            .to_string())
    }
}
