//! Endpoints that answer from memory, so that tests and fuzz targets can use a paused clock.
#![expect(clippy::expect_used, clippy::indexing_slicing, reason = "a panic is a failed test")]
#![expect(missing_docs, clippy::missing_panics_doc, reason = "test support")]

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use quorate_http::CallError;
use quorate_policy::chain::Chain;
use serde_json::Value;

use super::{Endpoint, Endpoints, IdentityCheck, reply::Reply, transport::Transport};
use crate::settings::{ChainSettings, RpcSettings};

/// The time that each call takes.
const LATENCY: Duration = Duration::from_millis(10);
/// The secret in the URL of each endpoint.
pub(super) const API_KEY: &str = "scripted-api-key";

/// Answers a call, given the endpoint's index, the method or path, and the parameters or body.
type Script = dyn Fn(usize, &str, &Value) -> Reply + Send + Sync;

struct ScriptedTransport(usize, Arc<Script>);

impl Transport for ScriptedTransport {
    fn post<'a>(
        &'a self,
        path: Option<&'a str>,
        body: &'a str,
    ) -> BoxFuture<'a, Result<Reply, CallError>> {
        let body: Value = serde_json::from_str(body).expect("JSON");
        let reply = match path {
            Some(path) => self.1(self.0, path, &body),
            None => self.1(self.0, body["method"].as_str().expect("a method"), &body["params"]),
        };
        Box::pin(async {
            tokio::time::sleep(LATENCY).await;
            Ok(reply)
        })
    }
}

pub fn reply(status: u16, body: impl Into<Vec<u8>>) -> Reply {
    Reply { status, retry_after: None, body: body.into() }
}

/// Returns a chain with one endpoint for each `calls_per_second`. All pass the identity check.
pub fn chain(
    id: &str,
    rates: &[u32],
    script: impl Fn(usize, &str, &Value) -> Reply + Send + Sync + 'static,
) -> (ChainSettings, Endpoints) {
    let (chain, script): (_, Arc<Script>) = (Chain::parse(id).expect("a chain"), Arc::new(script));
    let urls = vec![format!("https://rpc.example/{API_KEY}"); rates.len()];
    let mut rpc = RpcSettings::from_urls(&urls).expect("URLs");
    for (endpoint, rate) in rpc.endpoints.iter_mut().zip(rates) {
        endpoint.calls_per_second = Some(*rate);
    }
    let identify: IdentityCheck = |_, _| Box::pin(async { Ok(true) });
    let all = rpc.endpoints.iter().enumerate().map(|(index, settings)| {
        let transport = Box::new(ScriptedTransport(index, Arc::clone(&script)));
        Endpoint::new(chain, &rpc, settings, identify, transport)
    });
    let endpoints = Endpoints { all: all.collect(), quorum: rpc.quorum };
    (ChainSettings::with_defaults(chain, rpc), endpoints)
}
