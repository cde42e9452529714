//! Forwards approvals to the nodes, which time a delay from approval by their own clocks.
//!
//! A node answers with a first-seen acknowledgement of the approval. A signer that was offline
//! needs a threshold of them, and otherwise waits the whole delay from when it saw the approval.
//!
//! # Invariants
//!
//! 1. **Every valid approval of a waiting request is forwarded until each connected member of its
//!    key has acknowledged it.**
//! 2. **The acknowledgements are only a cache.** A node repeats its first answer, so they are
//!    collected again after a restart or a takeover. A missing one can only lengthen a wait.

use std::{collections::BTreeMap, sync::Arc};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    state::State,
    store::{Record, RequestId},
};
use quorate_policy::{
    evaluate::{
        MAX_SKEW_MS,
        approval_times::{has_approval_delay, time_key_of},
    },
    governance::Installed,
    intent::SignedIntent,
    statement::{SignedStatement, Statement},
};
use quorate_proto::v1::{self, coordinator_frame, node_frame};

use super::{Requests, announce::ANNOUNCE_TIMEOUT, expiry::next_recheck};
use crate::{clock, engine::deadlines::Wake, keys::Key, links::Link, tasks::join_all};

/// The most requests whose approvals are forwarded in the background at once.
pub(super) const BACKGROUND_REQUESTS: usize = 32;

/// The acknowledgements of one approval, by node number.
pub(super) type ApprovalAcknowledgements = BTreeMap<u16, Bytes>;

/// Returns the approvals of a request that a node can accept now, by the key of their time.
fn current_approvals(policy: &Installed, record: &Record) -> BTreeMap<[u8; 32], Bytes> {
    let now_ms = clock::now_ms();
    let current = |bytes: &Bytes| {
        let signed = SignedStatement::decode(bytes).ok()?;
        let Statement::Approval(approval) = signed.statement() else { return None };
        let is_current = approval.policy == *policy.hash().as_bytes()
            && approval.common.check_time(now_ms, MAX_SKEW_MS).is_ok()
            && signed.person() != record.initiator
            && policy.document().credential(signed.person(), signed.credential()).is_some();
        if !is_current {
            return None;
        }
        Some((time_key_of(&signed)?, bytes.clone()))
    };
    record.approvals.iter().filter_map(current).collect()
}

impl Requests {
    /// Returns the policy in force if it has a delay from approval.
    fn policy_with_approval_delay(&self) -> Option<Arc<Installed>> {
        let policy = self.governance.policy_at(clock::now_ms()).ok();
        policy.filter(|policy| has_approval_delay(policy.document()))
    }

    /// Forwards the approvals of a waiting request in the background (invariant 1).
    pub(super) fn forward_approvals(self: &Arc<Self>, record: &Arc<Record>) {
        if record.state != State::Announced || record.approvals.is_empty() {
            return;
        }
        let Some(policy) = self.policy_with_approval_delay() else { return };
        let Ok(signed) = SignedIntent::decode(&record.status.signed_intent) else { return };
        let Some(key) = self.key_lifecycle.keys().of_intent(&signed) else { return };

        let requests = Arc::clone(self);
        let record = Arc::clone(record);
        self.spawn_until_shutdown(async move {
            let _slot = requests.approval_calls.acquire().await;
            let mut is_complete = true;
            for (time_key, approval) in current_approvals(&policy, &record) {
                let links = requests.links.connected_members(&key.package);
                let known = requests.forward_approval(&record, time_key, &approval, &links).await;
                is_complete &= links.iter().all(|link| known.contains_key(&link.index()));
            }

            if !is_complete {
                let at_ms = next_recheck(record.id, requests.live().len(), clock::now_ms());
                requests.deadlines.add(at_ms, Wake::Request(record.id));
            }
        });
    }

    /// Returns the acknowledgements of these requests' approvals, for signers that were offline.
    pub(super) async fn approval_acknowledgements(
        &self,
        records: &[&Record],
        key: &Key,
    ) -> Vec<Bytes> {
        if records.iter().all(|record| record.approvals.is_empty()) {
            return Vec::new();
        }
        let Some(policy) = self.policy_with_approval_delay() else { return Vec::new() };

        // A signature must not wait for a silent node.
        let mut links = self.links.connected_members(&key.package);
        links.retain(|link| self.signing.is_available(link.index()));

        let mut acknowledgements = Vec::new();
        for record in records {
            for (time_key, approval) in current_approvals(&policy, record) {
                let known = self.forward_approval(record, time_key, &approval, &links).await;
                acknowledgements.extend(known.into_values());
            }
        }
        acknowledgements
    }

    /// Forwards an approval to those of `links` that have not acknowledged it, and returns all its
    /// acknowledgements.
    async fn forward_approval(
        &self,
        record: &Record,
        time_key: [u8; 32],
        approval: &Bytes,
        links: &[Arc<Link>],
    ) -> ApprovalAcknowledgements {
        let cached =
            self.live().get(&record.id).and_then(|live| live.approvals.get(&time_key).cloned());
        let mut known = cached.unwrap_or_default();

        let calls = links
            .iter()
            .filter(|link| !known.contains_key(&link.index()))
            .map(|link| self.request_approval_acknowledgement(link, record, time_key, approval));
        let answers = join_all(calls).await;
        known.extend(answers.into_iter().flatten());

        if let Some(live) = self.live().get_mut(&record.id) {
            live.approvals.entry(time_key).or_default().extend(known.clone());
        }
        known
    }

    /// Forwards an approval to a node, and returns the node's number and verified acknowledgement.
    async fn request_approval_acknowledgement(
        &self,
        link: &Link,
        record: &Record,
        time_key: [u8; 32],
        approval: &Bytes,
    ) -> Option<(u16, Bytes)> {
        let announce = v1::Announce {
            signed_intent: record.status.signed_intent.clone(),
            approvals: vec![approval.clone()],
            ..v1::Announce::default()
        };
        let node = link.index();
        match link.call(coordinator_frame::Body::Announce(announce), ANNOUNCE_TIMEOUT).await {
            Ok(node_frame::Body::Receipt(answer)) => {
                let subject = RequestId::from_bytes(time_key);
                Some((node, self.verify_acknowledgement(link, subject, answer)?))
            }
            Ok(_) => {
                tracing::warn!(node, "unexpected response type to a forwarded approval");
                None
            }
            Err(error) => {
                tracing::info!(request = %record.id, node, %error, "failed to forward an approval");
                None
            }
        }
    }
}
