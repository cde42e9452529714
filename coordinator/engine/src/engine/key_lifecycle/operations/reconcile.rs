//! Periodic reconciliation: nodes that are behind or ahead, retired keys, expired operations, due
//! refreshes, and nodes restored from a backup.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_core::id::KeyId;
use quorate_proto::{
    convert::protocol,
    states::{OperationState, ShareState, Stateful as _},
    v1::{self, coordinator_frame, node_frame},
};

use super::delivery::reported_sharing;
use crate::{clock, engine::key_lifecycle::KeyLifecycle, links::Link, tasks::join_all};

/// Interval between reconciliation passes.
const PAUSE: Duration = Duration::from_secs(1);
/// Interval between checks for keys missing from the store and certificates missing from nodes.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout for a node to attest another node's state, or to process such attestations.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);

impl KeyLifecycle {
    /// Reconciles keys and nodes until shutdown.
    pub(in crate::engine::key_lifecycle) async fn reconcile(self: Arc<Self>) {
        let mut last_recovery = tokio::time::Instant::now();
        loop {
            tokio::select! {
                () = tokio::time::sleep(PAUSE) => {}
                () = self.signing.certificate_missing() => {}
                () = self.stopping.cancelled() => return,
            }

            for (number, key_id) in self.signing.take_missing_certificates() {
                if let (Some(link), Some(key)) = (self.links.get(number), self.keys.get(&key_id)) {
                    self.repair_node(&link, &key).await;
                }
            }
            for link in self.links.all() {
                self.reconcile_node(&link).await;
            }

            if last_recovery.elapsed() > RECOVERY_INTERVAL {
                for link in self.links.all() {
                    self.send_certificates(&link).await;
                }
                self.recover_keys().await;
                last_recovery = tokio::time::Instant::now();
            }

            if self.store.leads() {
                self.expire_operations().await;
                self.start_due_refreshes().await;
            }
        }
    }

    /// Brings a node up to date with the coordinator, or the coordinator with the node.
    pub(in crate::engine) async fn reconcile_node(self: &Arc<Self>, link: &Arc<Link>) {
        let Some(status) = link.status() else { return };
        if !status.catching_up.is_empty() {
            self.attest(link, &status.catching_up).await;
        }

        let retired = self.operations.retired_keys();
        let begun = tokio::time::Instant::now();
        for state in &status.keys {
            // An unresponsive node must not delay the others, however many keys it reports. The
            // next pass continues with it.
            if begun.elapsed() > NODE_TIMEOUT {
                return;
            }

            let Ok(key_id) = protocol::key_id("key_id", &state.key_id) else {
                continue;
            };
            let Some(key) = self.keys.get(&key_id) else {
                continue;
            };

            if state.is(ShareState::Conflict) {
                self.alert_key_stopped(&key, link.index()).await;
            }

            let Some(reported) = reported_sharing(link, &key_id) else {
                continue;
            };
            if reported > key.sharing().epoch_and_attempt() {
                if let Err(failure) = self.catch_up_from(link, &key_id).await {
                    tracing::warn!(node = link.index(), key = %key.row.name, reason = failure.message, "failed to fetch the key history from a node that is ahead");
                }
            } else {
                self.update_node(link, &key).await;
            }

            if retired.contains_key(&key_id)
                && matches!(state.state(), Some(ShareState::Active | ShareState::Lost))
            {
                self.retire_at(link, &key_id).await;
            }
        }
    }

    /// Recovers keys that enough nodes have but the store lacks.
    pub(in crate::engine) async fn recover_keys(self: &Arc<Self>) {
        let mut reporters: BTreeMap<KeyId, Vec<Arc<Link>>> = BTreeMap::new();
        for link in self.links.all() {
            let status = link.status();
            let states = status.iter().flat_map(|status| &status.keys);
            for state in states.filter(|state| !state.is(ShareState::Pending)) {
                let Ok(key_id) = protocol::key_id("key_id", &state.key_id) else {
                    continue;
                };
                let generation = protocol::request_id("request_id", &state.request_id);
                let known = generation.is_ok_and(|id| self.ceremonies.needs_no_recovery(&id));
                if self.keys.get(&key_id).is_none() && !known {
                    reporters.entry(key_id).or_default().push(Arc::clone(&link));
                }
            }
        }

        for (key_id, links) in reporters {
            if links.len() < usize::from(self.cluster.threshold) {
                continue;
            }
            if let Err(failure) = self.recover_unknown_key(&key_id, &links).await {
                tracing::warn!(
                    key = hex::encode(key_id),
                    reason = failure.message,
                    "failed to recover a key from the nodes"
                );
            }
        }
    }

    /// Collects the other nodes' attestations about a node restored from a backup, and sends them
    /// to it.
    async fn attest(&self, link: &Arc<Link>, challenge: &Bytes) {
        let others = self.links.all().into_iter().filter(|other| other.index() != link.index());
        let asked = others.map(|other| {
            let query = v1::AttestQuery {
                about: Bytes::copy_from_slice(link.node().as_bytes()),
                challenge: challenge.clone(),
            };
            async move {
                let body = coordinator_frame::Body::AttestQuery(query);
                match other.call(body, NODE_TIMEOUT).await {
                    Ok(node_frame::Body::Attestation(answer)) => Some(answer.signed),
                    Ok(_) => None,
                    Err(error) => {
                        tracing::warn!(node = other.index(), %error, "failed to get an attestation about another node");
                        None
                    }
                }
            }
        });
        let attestations: Vec<Bytes> = join_all(asked).await.into_iter().flatten().collect();
        if attestations.is_empty() {
            return;
        }

        let body = coordinator_frame::Body::CatchUp(v1::CatchUp { attestations });
        match link.call(body, NODE_TIMEOUT).await {
            Ok(node_frame::Body::Status(status)) => link.note_status(status),
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(node = link.index(), %error, "catch-up failed; the node restored from a backup stays locked");
            }
        }
    }

    async fn expire_operations(&self) {
        let now_ms = clock::now_ms();
        for (id, status) in self.operations.statuses() {
            if status.is(OperationState::Waiting) && status.expires_ms <= now_ms {
                self.end_operation(&id, OperationState::Expired, None).await;
            }
        }
    }
}
