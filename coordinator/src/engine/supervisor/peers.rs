//! Coordinators that use the same database: what one of them stores the others take in, and what one leaves behind others finish.

use std::sync::Arc;

use quorate_core::id::PartyIndex;
use quorate_proto::v1::Failure;

use super::Supervisor;
use crate::{error::from_store, store::News};

impl Supervisor {
    /// Takes in what other coordinators do, until shutdown.
    pub(super) async fn follow_peers(self: Arc<Self>) {
        loop {
            let news = tokio::select! {
                news = self.store.news() => news,
                () = self.stopping.cancelled() => return,
            };
            let taken = match news {
                News::Step { kind, request: Some(id) } if kind != "alert" => {
                    self.requests.follow_request(id).await
                }
                News::Step { kind, .. } => self.follow_step(&kind).await,
                News::Gone => {
                    self.take_over().await;
                    Ok(())
                }
            };
            if let Err(failure) = taken {
                tracing::error!(
                    reason = failure.message,
                    "what another coordinator did was not taken in"
                );
            }
        }
    }

    async fn follow_step(&self, kind: &str) -> Result<(), Failure> {
        match kind {
            "policy" | "freeze" | "unfreeze" | "suspend" | "retire" => {
                self.governance.follow_records().await
            }
            "key-order" => self.key_lifecycle.follow_operations().await,
            "node-drained" | "node-resumed" => {
                let drained = self.store.drained().await.map_err(from_store)?;
                let nodes = self.links.roster().by_index();
                for number in nodes.map(|(index, _)| PartyIndex::get(index)) {
                    self.signing.drain(number, drained.contains(&number));
                }
                Ok(())
            }
            "alert" => self.key_lifecycle.follow_alerts().await,
            _ if kind.starts_with("key-") => self.key_lifecycle.follow_keys().await,
            _ => Ok(()),
        }
    }

    /// Goes on with what a coordinator has left that says nothing any more.
    async fn take_over(&self) {
        tracing::warn!("another coordinator has gone; its requests go on here");
        self.requests.take_over_requests();
        if self.store.leads() {
            self.key_lifecycle.resume_ceremonies();
            self.key_lifecycle.resume_orders().await;
        }
    }
}
