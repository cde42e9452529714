//! Keeps a strict transfer waiting while too few quota holders can acknowledge its attempts.
//!
//! An *attempt* is the relayer's request to sign a transaction. One for a *strict* transfer needs
//! the acknowledgements of so many quota holders that any two quorums share an honest node. Without
//! them it could not be signed, but it would take a nonce, and the nodes that acknowledged it could
//! not commit to never signing the transfer without the missing one. So none is accepted.

use std::{collections::BTreeSet, sync::Arc};

use quorate_coordinator_store::store::{Case, Decision, Judge, Record};
use quorate_policy::{
    evaluate::MAX_SKEW_MS, governance::Installed, intent::SignedIntent, payload::PayloadKind,
    transfers::rounds::acknowledgement_quorum,
};
use quorate_proto::v1;

use super::next_check_at;
use crate::{
    clock,
    engine::requests::Requests,
    intake::{Intake, TOO_FEW_HOLDERS},
};

const REMEDY: &str = "wait; it continues when enough of these nodes are back; if they are lost, restored or retired, cancel it with `quorate transfer cancel`, and send it again only once it is void";

fn lacks_acknowledgers(record: &Record) -> bool {
    record.status.reasons.iter().any(|reason| reason.code == TOO_FEW_HOLDERS)
}

/// Returns the earliest time at which any node may have acted on a transfer.
const fn earliest_use_ms(created_ms: u64) -> u64 {
    created_ms.saturating_sub(MAX_SKEW_MS.saturating_mul(2))
}

impl Requests {
    /// Returns an evaluator under which a transfer that meets the policy waits for missing nodes.
    pub(in crate::engine::requests) fn wait_for_acknowledgers(
        &self,
        policy: &Installed,
        intake: &Intake,
        evaluator: Judge,
    ) -> Judge {
        if intake.kind != Some(PayloadKind::Transfer) {
            return evaluator;
        }
        // The nodes may be about to connect, or be connected to another coordinator.
        let is_waiting = self.peek(intake.id).is_some_and(|record| lacks_acknowledgers(&record));
        if !is_waiting && !self.signing.has_quorum(&intake.key) {
            return evaluator;
        }
        let Some(reason) = self.missing_acknowledgers(policy, &intake.signed) else {
            return evaluator;
        };

        Arc::new(move |case: &Case<'_>| {
            let mut judgement = evaluator(case);
            // A transfer that meets the policy waits without a reason, only for its relayer.
            if let Decision::Wait(reasons, _) = &mut judgement.decision
                && reasons.is_empty()
            {
                reasons.push(reason.clone());
            }
            judgement
        })
    }

    /// Evaluates the waiting transfers again whose nodes are back. Never returns.
    pub(in crate::engine::requests) async fn follow_acknowledgers(self: Arc<Self>) {
        loop {
            let mut waiting = Vec::new();
            for live in self.live().values() {
                if live.is_transfer && lacks_acknowledgers(&live.record) {
                    waiting.push(Arc::clone(&live.record));
                }
            }

            let resumed =
                waiting.iter().filter(|record| self.missing_acknowledgers_now(record).is_none());
            let resumed: Vec<_> = resumed.map(|record| record.id).collect();
            Arc::clone(&self).reevaluate_all(resumed).await;
            tokio::time::sleep_until(next_check_at(waiting.len()).into()).await;
        }
    }

    /// Like [`Self::missing_acknowledgers`], for a stored transfer under the policy in force.
    pub(super) fn missing_acknowledgers_now(&self, transfer: &Record) -> Option<v1::Reason> {
        let policy = self.governance.policy_at(clock::now_ms()).ok()?;
        let signed = SignedIntent::decode(&transfer.status.signed_intent).ok()?;
        self.missing_acknowledgers(&policy, &signed)
    }

    /// Names the nodes without which an attempt for a transfer gets no strict quorum. Signers demand
    /// one of each set of quota holders since the earliest time at which it may have been used.
    fn missing_acknowledgers(
        &self,
        policy: &Installed,
        transfer: &SignedIntent,
    ) -> Option<v1::Reason> {
        if !policy.document().has_strict_transfers() {
            return None;
        }
        let key = self.key_lifecycle.keys().of_intent(transfer)?;
        let threshold = key.package.params().threshold().max(self.cluster.threshold);
        let created_ms = transfer.intent().created_ms;

        let shortage = |holders: &BTreeSet<u16>| {
            let needed = acknowledgement_quorum(holders.len(), threshold, true);
            let mut reasons = Vec::new();
            for node in holders {
                if let Some(why) = self.why_unable_to_acknowledge(*node, created_ms) {
                    reasons.push(format!("node {node} {why}"));
                }
            }
            if holders.len().saturating_sub(reasons.len()) >= needed {
                return None;
            }
            let all = holders.len();
            reasons.insert(0, format!("{needed} of {all} quota holders must acknowledge it"));
            Some(reasons.join("; "))
        };

        let earliest_ms = earliest_use_ms(created_ms);
        let history = self.governance.quota_holders();
        let message = history.sets(earliest_ms, clock::now_ms()).find_map(shortage)?;
        Some(v1::Reason {
            code: TOO_FEW_HOLDERS.to_owned(),
            rule: String::new(),
            message,
            remedy: REMEDY.to_owned(),
        })
    }

    /// Returns the reason why a node cannot acknowledge attempts for a transfer of this age.
    fn why_unable_to_acknowledge(&self, node: u16, created_ms: u64) -> Option<&'static str> {
        if self.links.is_retired(node) {
            return Some("is retired");
        }
        let Some(link) = self.links.get(node) else { return Some("is offline") };
        if !self.signing.is_available(node) {
            return Some("does not answer");
        }

        let history = self.governance.quota_holders();
        let now_ms = clock::now_ms();
        // The capacity of a former quota holder says nothing about its acknowledgements.
        if let Some(removed_ms) = history.removed_at(node, now_ms) {
            let is_too_new = earliest_use_ms(created_ms) >= removed_ms.saturating_add(MAX_SKEW_MS);
            return is_too_new.then_some("was removed, and never acknowledges so new a transfer");
        }
        let Some(holder_since_ms) = history.since(node, now_ms) else {
            return Some(
                "is new, and counts only once the earlier holders have attested the change",
            );
        };
        let Some(capacity) = link.capacity().filter(|capacity| capacity.knows_all_keys) else {
            return Some("is catching up");
        };

        // A node's quota starts later than its time as a holder only if it has lost its store.
        let was_restored = capacity.quota_since_ms > holder_since_ms.saturating_add(MAX_SKEW_MS);
        if was_restored && created_ms <= capacity.quota_since_ms.saturating_add(MAX_SKEW_MS) {
            return Some("was restored, and never acknowledges a transfer of this age");
        }
        None
    }
}
