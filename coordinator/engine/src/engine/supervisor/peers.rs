//! Coordinators that share a database: each loads what the others store, and takes over the work of
//! one that stops.

use std::sync::Arc;

use quorate_coordinator_store::{failure::from_store, store::News};
use quorate_proto::v1::Failure;

use super::Supervisor;

impl Supervisor {
    /// Applies the changes of other coordinators until shutdown.
    pub(super) async fn follow_peers(self: Arc<Self>) {
        loop {
            let news = tokio::select! {
                news = self.store.news() => news,
                () = self.stopping.cancelled() => return,
            };
            let loaded = match news {
                News::Step { kind, request: Some(id) } if kind != "alert" => {
                    self.requests.load_request(id).await
                }
                News::Step { kind, .. } => self.on_peer_event(&kind).await,
                News::Gone => {
                    self.take_over().await;
                    Ok(())
                }
            };
            if let Err(failure) = loaded {
                tracing::error!(
                    reason = failure.message,
                    "failed to load a change made by another coordinator"
                );
            }
        }
    }

    async fn on_peer_event(&self, kind: &str) -> Result<(), Failure> {
        match kind {
            "policy" | "policy-in-force" | "freeze" | "unfreeze" | "suspend" | "retire" => {
                self.governance.on_records_stored().await
            }
            "key-order" => self.key_lifecycle.reload_operations().await,
            "node-drained" | "node-resumed" => {
                let drained = self.store.drained().await.map_err(from_store)?;
                for (index, _) in self.links.roster().by_index() {
                    self.signing.drain(index.get(), drained.contains(&index.get()));
                }
                Ok(())
            }
            "alert" => self.key_lifecycle.reload_evidence().await,
            _ if kind.starts_with("key-") => self.key_lifecycle.reload_keys().await,
            _ => Ok(()),
        }
    }

    /// Takes over the work of a coordinator that has stopped responding.
    async fn take_over(&self) {
        tracing::warn!("another coordinator has stopped; taking over its requests");
        self.requests.take_over_requests();
        if self.store.leads() {
            self.key_lifecycle.resume_ceremonies();
            self.key_lifecycle.resume_operations().await;
        }
    }
}
