//! Accounts and jobs on a loopback endpoint whose answers a test scripts.
#![expect(clippy::expect_used, clippy::indexing_slicing, reason = "a panic is a failed test")]
#![expect(missing_docs, clippy::missing_panics_doc, reason = "test support")]

use std::{convert::Infallible, sync::Arc, time::Duration};

use ed25519_dalek::SigningKey;
use http_body_util::{BodyExt as _, Full};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use quorate_client::admin::Wallet;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    intent::{Intent, SignedIntent},
    payload::TransferIntent,
};
use quorate_proto::keys::DerivationPath;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{
    driver::{Account, AttemptRecord, AttemptState, Draft, Job, Progress, Workload},
    families, fixtures,
    rpc::{Endpoints, ErrorClass, IdentityCheck, RpcError},
    settings::{ChainSettings, RpcSettings},
    time::{MonotonicTime, now_ms},
    tracker::ChainTracker,
};

pub const MINUTE_MS: u64 = 60_000;
pub const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

/// Serves `script`, which gets a JSON-RPC method and its parameters, or else a path and its body. A
/// result with a `code` is sent as a JSON-RPC error, and one with `raw` as that whole response.
async fn serve(script: impl Fn(&str, &Value) -> Value + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (url, script) =
        (format!("http://{}", listener.local_addr().expect("a port")), Arc::new(script));

    let handler = service_fn(move |request: Request<Incoming>| {
        let script = Arc::clone(&script);
        async move {
            let path = request.uri().path().to_owned();
            let body = request.into_body().collect().await.expect("a body").to_bytes();
            let body: Value = serde_json::from_slice(&body).expect("JSON");
            let answer = match body["method"].as_str().map(|it| script(it, &body["params"])) {
                Some(error) if error.get("code").is_some() => json!({"error": error}),
                Some(result) if result.get("raw").is_some() => result["raw"].clone(),
                Some(result) => json!({"result": result}),
                None => script(&path, &body),
            };
            Ok::<_, Infallible>(Response::new(Full::new(Bytes::from(answer.to_string()))))
        }
    });

    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(
                http1::Builder::new().serve_connection(TokioIo::new(stream), handler.clone()),
            );
        }
    });
    url
}

/// Returns a wallet's main address on a chain with one endpoint.
pub async fn account(
    chain: &str,
    (address, public_key): (Address, &[u8]),
    script: impl Fn(&str, &Value) -> Value + Send + Sync + 'static,
) -> Account {
    let wallet = Wallet {
        id: "hot".to_owned(),
        chain: chain.to_owned(),
        key_id: [1; 32],
        scheme: if public_key.len() == 32 { "ed25519" } else { "ecdsa" }.to_owned(),
        path: DerivationPath::default(),
        key: None,
        public_key: public_key.to_vec(),
        address: address.to_string(),
        ready: true,
    };

    let chain = Chain::parse(chain).expect("a chain");
    let rpc = RpcSettings::from_urls(&[serve(script).await]).expect("a URL");
    let identify: IdentityCheck = |_, _| Box::pin(async { Ok(true) });
    let endpoints = Endpoints::new(chain, &rpc, identify).expect("endpoints");

    // Without a poll interval nothing is cached, so each step sees the script's latest answers.
    let (poll_interval, replace_after) = (Duration::ZERO, Duration::from_secs(60));
    let defaults = ChainSettings::with_defaults(chain, rpc);
    let settings = Arc::new(ChainSettings { poll_interval, replace_after, ..defaults });
    let head = families::factory(chain).expect("a family").head;
    let tracker = Arc::new(ChainTracker::new(endpoints.clone(), head, poll_interval));
    Account { main: wallet.clone(), wallet, chain, endpoints, settings, tracker }
}

/// Returns a job without attempts that pays 10,000 units. Its transfer lasts an hour.
pub fn job(asset: Asset, recipient: Address, age_ms: u64) -> Job {
    let amount = Amount::from_u64(10_000);
    let payment = TransferIntent { amount, recipient, ..fixtures::payment(asset) };
    let created_ms = now_ms().saturating_sub(age_ms);
    let expires_ms = created_ms.saturating_add(60 * MINUTE_MS);
    let intent = Intent { created_ms, expires_ms, ..fixtures::transfer().intent().clone() };
    let transfer =
        SignedIntent::sign(intent, &SigningKey::from_bytes(&[2; 32])).expect("an intent");

    Job {
        id: transfer.digest(),
        round: 0,
        transfer: Arc::new(transfer),
        payment: Arc::new(payment),
        created_ms,
        expires_ms,
        fee_cap: Amount::from_u64(100_000),
        unit: None,
        may_attempt: true,
        is_abandoned: false,
        is_stopped: false,
        is_unsignable: false,
        has_lost_signature: false,
        is_on_hold: false,
        conflict_key: None,
        attempts: Vec::new(),
        earlier_attempts: Vec::new(),
        reported_hash: None,
        progress: Progress::Pending,
    }
}

/// Returns the job, abandoned after one attempt that is as old as its transfer.
pub fn abandoned(job: &Job, draft: &Draft, state: AttemptState) -> Job {
    let attempt = AttemptRecord {
        id: [3; 32],
        transaction: draft.transaction.clone(),
        number: 0,
        claims: draft.claims.clone(),
        created_ms: job.created_ms,
        state,
        is_accepted: false,
        rejection: None,
    };
    Job {
        may_attempt: false,
        is_abandoned: true,
        conflict_key: Some(draft.claims[0].1),
        attempts: vec![Arc::new(attempt)],
        ..job.clone()
    }
}

pub fn workload(jobs: Vec<Job>) -> Workload {
    let max_fee = Amount::from_u64(100_000);
    Workload {
        jobs,
        cancellations: Vec::new(),
        cancellation_fee_cap: Some(max_fee),
        max_fee,
        may_batch: true,
        due_cleanups: Vec::new(),
        deposit_sources: None,
        now_ms: now_ms(),
        monotonic_now: MonotonicTime::now(),
    }
}

pub const fn rejection(class: ErrorClass) -> RpcError {
    RpcError::Rejected { class, code: 0, message: String::new(), data: None }
}
