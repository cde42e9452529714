//! `quorate cluster bench --http`: sends the payments over the HTTP API, with TLS and one connection per
//! concurrent request.

use std::{collections::HashMap, fmt::Display, net::SocketAddr, sync::Arc};

use ed25519_dalek::SigningKey;
use futures_util::future::try_join_all;
use http_body_util::BodyExt as _;
use hyper::{Request, StatusCode, header, http::request::Builder};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use prost::bytes::Bytes;
use quorate_client::{Options, Prepared, Status};
use quorate_coordinator::state::State;
use quorate_node_cli::clock::now_ms;
use quorate_policy::{
    intent::SignedIntent,
    token::{self, Call, Token},
};
use quorate_proto::v1;
use quorate_tls::{
    config::{client_config, now},
    identity::{RoleKind, SpkiPin},
    reload::Reloader,
};
use rustls::pki_types::ServerName;
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;

use super::REQUEST_TIMEOUT;
use crate::{
    DemoError, Result,
    local::{LocalCluster, free_address},
};

/// Client for the HTTP listener of a temporary cluster.
#[derive(Debug)]
pub(super) struct Http {
    address: SocketAddr,
    host: String,
    /// Whether calls authenticate with tokens instead of a client certificate.
    tokens: bool,
    client: Client<HttpsConnector<HttpConnector>, String>,
}

fn failed(error: impl Display) -> DemoError {
    DemoError::failed(format_args!("over http: {error}"))
}

impl Http {
    /// Adds an HTTP listener, using the coordinator's certificate, to a cluster that has not
    /// started.
    pub(super) fn configure(cluster: &LocalCluster, tokens: bool) -> Result<Self> {
        let file = &cluster.made().cluster;
        let address = free_address()?;
        let host = file.coordinator.server_name.clone();
        cluster.configure_coordinator(&format!(
            "[http]\nlisten = \"{address}\"\norigin = \"https://{host}\"\nconnections = 2048\nclient_timeout = \"10m\"\n\
             tls = \"files\"\ncert = \"tls.pem\"\nkey = \"tls.key\"\nclient_certificates = {}\n",
            !tokens
        ))?;

        let files = Options::beside(&cluster.layout().cluster(), "client").tls;
        let files = Reloader::load(files, file.cluster_id.clone(), &[RoleKind::Client], now())
            .map_err(failed)?;
        let pins: Vec<_> = file.coordinator.pins.iter().copied().map(SpkiPin::from_bytes).collect();
        let verifier = files.trust().server_verifier(&file.cluster_id, &pins).map_err(failed)?;
        let mut tls = client_config(files.credential(), verifier).map_err(failed)?;
        Arc::make_mut(&mut tls).alpn_protocols.clear();

        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        // The name in the coordinator's certificate does not resolve.
        let name =
            FixedServerNameResolver::new(ServerName::try_from(host.clone()).map_err(failed)?);
        let connector = HttpsConnector::new(tcp, tls, true, Arc::new(name));
        let client = Client::builder(TokioExecutor::new()).pool_idle_timeout(None).build(connector);
        Ok(Self { address, host, tokens, client })
    }

    /// Returns the transport name for the report.
    pub(super) const fn name(&self) -> &'static str {
        if self.tokens { "http-tokens" } else { "http" }
    }

    /// Opens connections before the measurement starts, as the gRPC client does.
    pub(super) async fn open(&self, connections: u32) -> Result<()> {
        // The pool connects once for each request that finds no idle connection.
        let requests = (0..connections)
            .map(|_| self.exchange(self.request("GET", "/v1/openapi.json"), String::new()));
        try_join_all(requests).await.map(drop)
    }

    /// Submits a request and waits for its release. Only the ID of the result is verified here.
    pub(super) async fn pay(&self, prepared: &Prepared, key: &SigningKey) -> Result<Status> {
        let signed = SignedIntent::decode(prepared.as_bytes()).map_err(failed)?;
        let intent = signed.intent();
        let id = prepared.id();
        let call = |method, target| Call { cluster_id: &intent.cluster_id, method, target };
        let signer = (intent.initiator.as_str(), key);

        let mut answer =
            self.send(call("POST", "/v1/requests"), submission(&signed), signer).await?;
        let target = format!("/v1/requests/{id}?wait_ms=25000");
        if answer.signed_tx.is_none() {
            answer = self.send(call("GET", &target), String::new(), signer).await?;
        }

        let status = Status::try_from(answer.released()?)?;
        if status.id != id {
            return Err(failed("the answer is about another request"));
        }
        Ok(status)
    }

    async fn send(
        &self,
        call: Call<'_>,
        body: String,
        (name, key): (&str, &SigningKey),
    ) -> Result<Answer> {
        let mut request = self.request(call.method, call.target);
        if self.tokens {
            let expires_ms = now_ms()?.saturating_add(token::MAX_LIFETIME_MS / 2);
            let token = Token::sign(name, expires_ms, &call, body.as_bytes(), key);
            request = request.header(header::AUTHORIZATION, format!("{} {token}", token::SCHEME));
        }

        let (status, bytes) = self.exchange(request, body).await?;
        if !status.is_success() {
            return Err(failed(String::from_utf8_lossy(&bytes)));
        }
        serde_json::from_slice(&bytes).map_err(failed)
    }

    fn request(&self, method: &str, target: &str) -> Builder {
        Request::builder()
            .method(method)
            .uri(format!("https://{}{target}", self.address))
            .header(header::HOST, &self.host)
            .header(header::CONTENT_TYPE, "application/json")
    }

    async fn exchange(&self, request: Builder, body: String) -> Result<(StatusCode, Bytes)> {
        let exchange = async {
            let answer = self.client.request(request.body(body)?).await?;
            anyhow::Ok((answer.status(), answer.collect().await?.to_bytes()))
        };
        let answer = timeout(REQUEST_TIMEOUT, exchange).await.map_err(failed)?;
        answer.map_err(|error| failed(error.root_cause()))
    }
}

fn submission(signed: &SignedIntent) -> String {
    let intent = signed.intent();
    let body = json!({
        "intent": {
            "cluster_id": intent.cluster_id, "key_id": hex::encode(intent.key_id), "wallet": intent.wallet, "chain": intent.chain,
            "raw_tx": hex::encode(&intent.raw_tx), "initiator": intent.initiator, "idempotency_key": intent.idempotency_key,
            "created_ms": intent.created_ms, "expires_ms": intent.expires_ms, "note": intent.note,
        },
        "signature": hex::encode(signed.signature()),
    });
    body.to_string()
}

/// The response fields that are verified or measured.
#[derive(Deserialize)]
struct Answer {
    id: String,
    state: String,
    wallet: String,
    signed_intent: String,
    signatures: Vec<String>,
    signed_tx: Option<String>,
    timings_us: HashMap<String, u64>,
}

impl Answer {
    /// Converts the response to its gRPC form, so that the same code verifies it.
    fn released(self) -> Result<v1::RequestStatus> {
        let (Some(State::Released), Some(signed_tx)) = (State::parse(&self.state), &self.signed_tx)
        else {
            return Err(failed(format_args!("the request is {}", self.state)));
        };
        let bytes = |text: &String| hex::decode(text).map(Bytes::from).map_err(failed);
        Ok(v1::RequestStatus {
            request_id: bytes(&self.id)?,
            state: v1::RequestState::Released.into(),
            signed_intent: bytes(&self.signed_intent)?,
            signatures: self.signatures.iter().map(bytes).collect::<Result<_, _>>()?,
            signed_tx: bytes(signed_tx)?,
            wallet: self.wallet,
            timings_us: self.timings_us.into_iter().collect(),
            ..Default::default()
        })
    }
}
