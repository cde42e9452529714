//! Key operations that end a key's use: retirement and export.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_core::id::{KeyId, PartyIndex};
use quorate_policy::statement::{KeyExport, Retirement};
use quorate_proto::{
    states::{OperationStage, OperationState, Stateful as _},
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
};
use tokio_util::sync::CancellationToken;

use super::{OperationId, key_id_of};
use crate::{
    clock,
    engine::key_lifecycle::KeyLifecycle,
    keys::Key,
    links::{CallError, Link},
    tasks::join_all,
};

/// Interval between export requests to nodes whose operators have not consented.
const EXPORT_PAUSE: Duration = Duration::from_secs(2);
/// Timeout for a node to verify and store a retirement or export.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends a key's retirement to a node. Returns true if the node acknowledged it.
async fn send_retirement(link: &Link, statements: Vec<Bytes>) -> bool {
    let retire = coordinator_frame::Body::Retire(v1::Retire { statements });
    match link.call(retire, NODE_TIMEOUT).await {
        Ok(node_frame::Body::KeyState(_)) => true,
        Ok(_) => false,
        Err(error) => {
            tracing::warn!(node = link.index(), %error, "failed to send a key retirement");
            false
        }
    }
}

impl KeyLifecycle {
    /// Marks retired and exported keys as ended.
    pub(in crate::engine::key_lifecycle) fn mark_ended_keys(&self) {
        let mut key_ids: BTreeSet<KeyId> = self.operations.retired_keys().into_keys().collect();
        key_ids.extend(self.operations.exported_keys());
        for key_id in key_ids {
            if let Some(key) = self.keys.get(&key_id)
                && !key.ended
            {
                let ended = Key { ended: true, ..Key::clone(&key) };
                self.keys.insert(Arc::new(ended));
            }
        }
    }

    /// Sends a retirement to the key's members. The operation fails if a threshold of them lack it;
    /// the key stays retired, and they get it when they return.
    pub(super) async fn run_retirement(self: Arc<Self>, id: OperationId, retirement: Retirement) {
        self.mark_ended_keys();

        let key_id = key_id_of(&retirement.key);
        let statements = self.operations.inspect(&id, |status| status.statements.clone());
        let members = self.keys.get(&key_id).map(|key| self.links.connected_members(&key.package));
        let sent = members.unwrap_or_default().into_iter().map(|link| {
            let statements = statements.clone().unwrap_or_default();
            async move { send_retirement(&link, statements).await.then(|| link.index()) }
        });
        let acked = join_all(sent).await.into_iter().flatten().collect();

        let (nodes, failure) = self.retirement_progress(&key_id, &acked);
        let (stage, state) = if failure.is_none() {
            (OperationStage::Done, OperationState::Done)
        } else {
            (OperationStage::Failed, OperationState::Failed)
        };
        self.update_key_status(&id, &key_id, |key| {
            key.set_state(stage);
            key.nodes = nodes;
            key.ended_ms = clock::now_ms();
        });
        self.end_operation(&id, state, failure).await;
    }

    /// Returns the state of each member of a retired key, and a failure if those that have not
    /// acknowledged the retirement can still sign.
    fn retirement_progress(
        &self,
        key_id: &KeyId,
        acked: &BTreeSet<u16>,
    ) -> (Vec<v1::OrderNode>, Option<Failure>) {
        let key = self.keys.get(key_id);
        let is_member = |index: &PartyIndex| match (&key, self.links.roster().node_id(*index)) {
            (Some(key), Some(node)) => key.package.index_of(&node).is_some(),
            _ => true,
        };
        let nodes = self.links.members().filter(is_member).map(|index| v1::OrderNode {
            node: u32::from(index.get()),
            member: true,
            connected: self.links.get(index.get()).is_some(),
            acked: acked.contains(&index.get()),
            ..Default::default()
        });
        let nodes: Vec<v1::OrderNode> = nodes.collect();

        let lacking: Vec<String> =
            nodes.iter().filter(|node| !node.acked).map(|node| node.node.to_string()).collect();
        let threshold = key.map_or(self.cluster.threshold, |key| key.package.params().threshold());
        if lacking.len() < usize::from(threshold) {
            return (nodes, None);
        }

        let message = format!(
            "the key is retired at the coordinator and its other members, but nodes {} lack the retirement and {threshold} can sign",
            lacking.join(", ")
        );
        let hint = "they get it when they return; then retire the key again to confirm that";
        (nodes, Some(Failure::new(FailureCode::Unavailable, message).hint(hint)))
    }

    /// Sends a key's retirement to a node that has missed it.
    pub(super) async fn retire_at(&self, link: &Link, key_id: &KeyId) {
        if let Some(statements) = self.operations.retired_keys().remove(key_id) {
            send_retirement(link, statements).await;
        }
    }

    /// Collects the shares of the nodes whose operators consent. Waits for the others until the
    /// operation expires or is cancelled.
    pub(super) async fn run_export(
        self: Arc<Self>,
        id: OperationId,
        export: KeyExport,
        stop: CancellationToken,
    ) {
        let key_id = key_id_of(&export.key);
        let needed =
            self.keys.get(&key_id).map_or(u16::MAX, |key| key.package.params().threshold());
        loop {
            let Some(status) = self.operations.status(&id) else {
                return;
            };
            let mut exported = status.exported;
            let reasons =
                self.collect_exports(&id, &key_id, &status.statements, &mut exported).await;
            self.mark_ended_keys();

            if exported.len() >= usize::from(needed) {
                self.update_key_status(&id, &key_id, |key| {
                    key.set_state(OperationStage::Done);
                    key.failure = None;
                    key.ended_ms = clock::now_ms();
                });
                return self.end_operation(&id, OperationState::Done, None).await;
            }

            let failure = Failure::new(
                FailureCode::NotYet,
                format!(
                    "{} of {needed} nodes have given their share; {}",
                    exported.len(),
                    reasons.join("; ")
                ),
            )
            .hint("two operators of each node must consent, on that node's machine");
            if status.expires_ms <= clock::now_ms() {
                self.update_key_status(&id, &key_id, |key| {
                    key.set_state(OperationStage::Failed);
                    key.failure = Some(failure.clone());
                    key.ended_ms = clock::now_ms();
                });
                return self.end_operation(&id, OperationState::Expired, Some(failure)).await;
            }

            self.update_key_status(&id, &key_id, |key| key.failure = Some(failure));
            tokio::select! {
                () = tokio::time::sleep(EXPORT_PAUSE) => {}
                () = stop.cancelled() => return,
                () = self.stopping.cancelled() => return,
            }
        }
    }

    /// Asks each member that has not exported yet, and stores new shares before acting on them.
    /// Returns the reasons of the members that gave none.
    async fn collect_exports(
        &self,
        id: &OperationId,
        key_id: &KeyId,
        statements: &[Bytes],
        exported: &mut Vec<v1::Exported>,
    ) -> Vec<String> {
        let Some(key) = self.keys.get(key_id) else {
            return vec!["key not found in the cluster".to_owned()];
        };

        let index = |link: &Link| {
            let index = key.package.index_of(&link.node());
            index.map_or(0, |index| u32::from(index.get()))
        };
        let links = self.links.connected_members(&key.package).into_iter();
        let asked = links.filter(|link| exported.iter().all(|share| share.index != index(link)));
        let calls = asked.map(|link| {
            let export = v1::Export { statements: statements.to_vec() };
            async move {
                let answer = link.call(coordinator_frame::Body::Export(export), NODE_TIMEOUT).await;
                (link, answer)
            }
        });

        let exported_before = exported.len();
        let mut reasons = Vec::new();
        for (link, answer) in join_all(calls).await {
            let number = link.index();
            match answer {
                Ok(node_frame::Body::Exported(part))
                    if part.key_id.as_ref() == key_id.as_bytes() && part.index == index(&link) =>
                {
                    tracing::error!(node = number, key = %key.row.name, "alert: a node has exported its share of a key");
                    exported.push(part);
                }
                Ok(_) => reasons.push(format!("node {number}: {}", CallError::WrongKind)),
                Err(error) => reasons.push(format!("node {number}: {error}")),
            }
        }

        if exported.len() > exported_before {
            self.store_exports(id, key_id, exported).await;
        }
        reasons
    }

    /// Stores the exported shares with their operation, and an alert.
    async fn store_exports(&self, id: &OperationId, key_id: &KeyId, exported: &[v1::Exported]) {
        self.update_status(id, |status| status.exported = exported.to_vec());
        if let Err(error) = self.store_operation(id).await {
            tracing::error!(order = hex::encode(id), %error, "failed to store an exported share; will request it again");
        }

        let detail = serde_json::json!({
            "what": "export",
            "key": hex::encode(key_id),
            "order": hex::encode(id),
            "given": exported.len(),
        });
        if let Err(error) = self.store.note("alert", None, detail, clock::now_ms()).await {
            tracing::error!(%error, "failed to store an alert");
        }
    }
}
