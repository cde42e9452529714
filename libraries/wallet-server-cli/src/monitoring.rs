//! The routes of the separate listener for metrics and health.

use std::time::Duration;

use hyper::StatusCode;
use quorate_service::metrics::prometheus_text;
use tokio::time::timeout;

use crate::http::{Request, Response, response};
use crate::metrics::{CONNECTIONS, ISSUER_KEYS, RESERVED_MEMORY};
use crate::routes::Routes;

const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) struct Monitoring(pub(crate) Routes);

impl Monitoring {
    pub(crate) async fn handle(self, request: Request) -> Response {
        let text = |status, text: &str| response(status, "text/plain", format!("{text}\n"));
        match request.uri().path() {
            "/health" if self.databases_answer().await => text(StatusCode::OK, "ok"),
            "/health" => text(StatusCode::SERVICE_UNAVAILABLE, "a database failed; see the log"),
            "/metrics" => match self.metrics() {
                Some((content_type, body)) => response(StatusCode::OK, content_type, body),
                None => text(StatusCode::INTERNAL_SERVER_ERROR, "failed to encode the metrics"),
            },
            _ => text(StatusCode::NOT_FOUND, "not found; use /metrics or /health"),
        }
    }

    async fn databases_answer(&self) -> bool {
        let storage = &self.0.storage;
        // Opening any wallet's store reads the vault, and writes nothing.
        let reads = async { tokio::try_join!(storage.wallets(None, 1), storage.store("health")) };

        let error = match timeout(HEALTH_TIMEOUT, reads).await {
            Ok(Ok(_)) => return true,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no answer in time".to_owned(),
        };
        tracing::warn!(error, "health check failed; check both databases");
        false
    }

    fn metrics(&self) -> Option<(&'static str, String)> {
        let Routes { server, backend, .. } = &self.0;
        let mut scrape = backend.metrics.scrape();
        scrape.put(&ISSUER_KEYS, &[], backend.tokens.issuer.key_count());
        scrape.put(&CONNECTIONS, &[], server.open_connections());
        scrape.put(&RESERVED_MEMORY, &[], server.reserved_memory());
        prometheus_text(scrape)
    }
}
