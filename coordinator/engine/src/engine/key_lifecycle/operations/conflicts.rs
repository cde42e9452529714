//! Raises alerts about certificates that contradict a key's lineage, and shows a conflict to every
//! node.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use prost::bytes::Bytes;
use quorate_core::{
    id::KeyId,
    lineage::{LineageRefusal, Sharing},
};
use quorate_proto::v1::{self, coordinator_frame};

use super::sharings::NODE_TIMEOUT;
use crate::{clock, engine::key_lifecycle::KeyLifecycle, keys::Key};

/// The conflicts reported since the process started. A node on a fork shows its chain every second.
#[derive(Debug, Default)]
pub(super) struct ReportedConflicts {
    /// The keys for which a conflicting certificate was sent to the nodes.
    broadcast: Mutex<BTreeSet<KeyId>>,
    /// The keys that a node has stopped using, each with that node.
    stopped: Mutex<BTreeSet<(KeyId, u16)>>,
    /// For each key, the active sharing at the last alert about a fork.
    forks: Mutex<BTreeMap<KeyId, Sharing>>,
}

impl KeyLifecycle {
    /// Reports a certificate that the key's lineage has refused, if it is a sign of a fork.
    pub(super) async fn report_refusal(
        &self,
        key: &Key,
        certificate: &Bytes,
        refusal: &LineageRefusal,
    ) {
        let reported = &self.operations.conflicts;
        match refusal {
            LineageRefusal::Conflict { .. } => {
                self.alert_contradiction(key, refusal).await;
                if reported.broadcast.lock().insert(key.id()) {
                    self.broadcast_conflict(&key.id(), certificate);
                }
            }
            LineageRefusal::Fork { .. } | LineageRefusal::Unproven { .. } => {
                let last_alerted = reported.forks.lock().insert(key.id(), key.sharing());
                if last_alerted != Some(key.sharing()) {
                    self.alert_contradiction(key, refusal).await;
                }
            }
            _ => {}
        }
    }

    /// Sends every node a certificate that conflicts with the active one. Each verifies it and
    /// stops using the key.
    fn broadcast_conflict(&self, key_id: &KeyId, certificate: &Bytes) {
        for link in self.links.all() {
            let activate = v1::Activate {
                key_id: Bytes::copy_from_slice(key_id.as_bytes()),
                certificate: certificate.clone(),
                ..Default::default()
            };
            self.tasks.spawn(async move {
                let body = coordinator_frame::Body::Activate(activate);
                if let Err(error) = link.call(body, NODE_TIMEOUT).await {
                    tracing::warn!(node = link.index(), %error, "the node returned an error for a conflicting certificate");
                }
            });
        }
    }

    /// Raises an alert, once, for a node that has stopped using a key because of conflicting
    /// sharings.
    pub(super) async fn alert_key_stopped(&self, key: &Key, node: u16) {
        if !self.operations.conflicts.stopped.lock().insert((key.id(), node)) {
            return;
        }

        tracing::error!(key = %key.row.name, node, "alert: a node has two conflicting certified sharings and has stopped signing with the key");
        let detail = serde_json::json!({
            "what": "conflict",
            "key": hex::encode(key.id()),
            "node": node,
        });
        self.store_conflict_alert(detail).await;
    }

    async fn alert_contradiction(&self, key: &Key, refusal: &LineageRefusal) {
        tracing::error!(key = %key.row.name, %refusal, "alert: a certificate conflicts with the key's lineage; follow docs/runbooks/key-fork.md");
        let detail = serde_json::json!({
            "what": "contradicting certificate",
            "key": hex::encode(key.id()),
            "why": refusal.to_string(),
        });
        self.store_conflict_alert(detail).await;
    }

    async fn store_conflict_alert(&self, detail: serde_json::Value) {
        if let Err(error) = self.store.note("alert", None, detail, clock::now_ms()).await {
            tracing::error!(%error, "failed to store an alert");
        }
    }
}
