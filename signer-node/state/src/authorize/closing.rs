//! Closes a transfer, so that nothing can pay under its idempotency key any more.
//!
//! A transfer is paid in *rounds*. A node *binds* each round to one *conflict key*, such as an
//! account nonce, that the chain lets only one transaction use. A round has ended unpaid if the
//! policy's *observers* report that it can no longer pay, if its approvers have declared that in an
//! *ending*, or if every possible signer has given a *non-signing commitment* for it.
//!
//! **Once a quorum has signed closing commitments, no attempt can pay.** Every signed attempt was
//! acknowledged by a quorum of the *quota holders*, the nodes that enforce the limits. That quorum
//! shares a node with the closing quorum. The shared node commits only if every round that it has
//! bound has ended unpaid, and it binds no round afterwards.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clock::Now;
use quorate_policy::evaluate::endings::approved_ending;
use quorate_policy::intent::SignedIntent;
use quorate_policy::payload::{MAX_ROUNDS, PayloadKind, RetryIntent, RoundEnd, round_id};
use quorate_policy::records::book::closing_terms::{ClosingTerms, closing_terms, was_authentic};
use quorate_policy::statement::SignedStatement;
use quorate_policy::transfers::closing::{ClosingCommitment, HolderQuorum, MAX_HOLDER_SETS};
use quorate_policy::transfers::rounds::{UnsignedRound, observations_end_round};
use quorate_proto::cause::Cause;
use quorate_proto::convert::wallet_keys::PackageKeys;
use quorate_proto::v1::{FailureCode, KeyRecord};

use super::transfers::earliest_use;
use crate::State;
use crate::effects::{Capacity, Effects};
use crate::id::{RequestDigest, TransferId, key_id_of};
use crate::identity::IdentitySigner;
use crate::refusal::NodeRefusal;
use crate::requests::history::ClosedTransfer;
use crate::retention::effective_key_retention;
use crate::time::{IntentExt as _, MAX_SKEW, NowExt as _, TimeSpan};

/// What a coordinator presents to show that a transfer's rounds have ended.
#[derive(Debug, Default)]
pub struct ClosingEvidence<'a> {
    /// The evidence for each round.
    pub ends: BTreeMap<u8, RoundEnd>,
    /// The approvals of the endings among `ends`.
    pub approvals: Vec<SignedStatement>,
    /// The record of the wallet's key, for a node that holds no share of it.
    pub key: Option<&'a KeyRecord>,
}

impl<S> State<S> {
    /// Refuses a transfer from now on, if the evidence shows that every round which this node has
    /// bound has ended. Call [`Self::closing_commitment`] once the effects are durable.
    pub fn begin_closing(
        &mut self,
        transfer: &SignedIntent,
        evidence: &ClosingEvidence<'_>,
        now: Now,
        capacity: &Capacity<'_>,
    ) -> Result<Effects, NodeRefusal> {
        if PayloadKind::of(&transfer.intent().raw_tx) != Some(PayloadKind::Transfer) {
            return Err(NodeRefusal::malformed("only a transfer can be closed"));
        }
        self.check_closing_key(transfer, now)?;

        let closed = if let Some(closed) = self.requests.closed(transfer)? {
            closed
        } else {
            self.check_transfer_origin(transfer, now)?;
            self.check_history(transfer, now)?;
            (capacity.check_space)()?;
            self.check_rounds_ended(transfer, evidence, now)?
        };
        // The rows are repeated, because their first write may have failed.
        Ok(self.requests.close(transfer, closed, now).into())
    }

    /// Signs the commitment for a transfer whose closing is durable.
    pub fn closing_commitment(
        &self,
        signer: &dyn IdentitySigner,
        transfer: &SignedIntent,
        now: Now,
    ) -> Result<Vec<u8>, NodeRefusal> {
        // Another request can take the key during the write.
        self.check_closing_key(transfer, now)?;
        let closed = self.requests.closed(transfer)?;
        let closed = closed.ok_or_else(|| NodeRefusal::internal("a closing was not recorded"))?;

        let commitment = ClosingCommitment {
            transfer: transfer.digest(),
            signer: *signer.public_key().as_bytes(),
            is_observed: closed.is_observed,
            quorums: self.closing_quorums(transfer, now)?,
        };
        Ok(commitment.sign(|hash| signer.sign(hash)))
    }

    /// Checks that no other request has the transfer's idempotency key, and that this node would
    /// know of one.
    fn check_closing_key(&self, transfer: &SignedIntent, now: Now) -> Result<(), NodeRefusal> {
        self.governance.active(&now)?;
        self.requests.unused_key(&self.limits, transfer)?;
        if self.knows_all_keys(now) || self.is_former_holder(transfer, now) {
            return Ok(());
        }
        let message = "this node is not a quota holder, or has not copied all idempotency keys";
        let hint = "ask other nodes, or ask again when this one has caught up";
        Err(NodeRefusal::new(FailureCode::NotYet, message, hint).with_cause(Cause::KeysUnknown))
    }

    /// Returns whether this node has ceased to be a quota holder since a transfer was made. Its
    /// commitment then covers only its rounds; the present holders' quorum covers the key.
    fn is_former_holder(&self, transfer: &SignedIntent, now: Now) -> bool {
        let first_use = now.to_witnessed(earliest_use(transfer.intent()));
        self.limits.removed_at(now).is_some_and(|removed_at| first_use < removed_at)
    }

    /// Authenticates a transfer, so that the coordinator alone cannot use up idempotency keys. Its
    /// initiator may have been removed or suspended since.
    pub(super) fn check_transfer_origin(
        &self,
        transfer: &SignedIntent,
        now: Now,
    ) -> Result<(), NodeRefusal> {
        let was_authentic = || {
            was_authentic(self.governance.book(), transfer, earliest_use(transfer.intent()).as_ms())
        };
        match self.governance.check_origin(&self.local, now, transfer) {
            Err(refusal)
                if refusal.code() == FailureCode::NotAuthorised
                    && (self.requests.has_key(transfer) || was_authentic()) =>
            {
                Ok(())
            }
            checked => checked,
        }
    }

    /// Checks that this node remembers all that it has done for a transfer, and that it would still
    /// refuse the transfer after losing its store.
    pub(super) fn check_history(
        &self,
        transfer: &SignedIntent,
        now: Now,
    ) -> Result<(), NodeRefusal> {
        let intent = transfer.intent();
        if intent.created_at() > now.wall_time() + MAX_SKEW {
            let message = "the transfer's creation time is ahead of this node's clock";
            let hint = "check the clocks of the initiator and of this node; then ask again";
            return Err(NodeRefusal::new(FailureCode::NotYet, message, hint));
        }

        let predates_store = self.limits.may_have_missed(intent.created_at(), now);
        let age = now.wall_time() - earliest_use(intent);
        let (message, cause) = if predates_store {
            ("the transfer predates this node's store", Cause::HistoryLost)
        } else if age >= self.key_retention_for(transfer) {
            ("the transfer is older than this node's idempotency keys", Cause::HistoryLost)
        } else if self.requests.expired_before_upgrade(intent) {
            ("the transfer expired before this node was upgraded", Cause::PredatesUpgrade)
        } else {
            return Ok(());
        };
        let hint = "ask other nodes; this one cannot tell whether it was signed";
        Err(NodeRefusal::new(FailureCode::Conflict, message, hint).with_cause(cause))
    }

    /// Returns how long this node keeps a transfer's idempotency key and history.
    fn key_retention_for(&self, transfer: &SignedIntent) -> TimeSpan {
        effective_key_retention(TimeSpan::from_ms(self.closing_terms(transfer).key_retention_ms))
    }

    /// Returns the kind of quorum and the key retention that the policy's history sets for a
    /// transfer.
    fn closing_terms(&self, transfer: &SignedIntent) -> ClosingTerms {
        closing_terms(self.governance.book(), transfer, earliest_use(transfer.intent()).as_ms())
    }

    /// Checks that no round which this node has bound can pay.
    fn check_rounds_ended(
        &self,
        transfer: &SignedIntent,
        evidence: &ClosingEvidence<'_>,
        now: Now,
    ) -> Result<ClosedTransfer, NodeRefusal> {
        let mut closed = ClosedTransfer { is_observed: false };
        for round in 0..MAX_ROUNDS {
            let Some(conflict_key) = self.requests.conflict_key(TransferId::of(transfer), round)?
            else {
                continue;
            };
            if !self.proves_unpaid(evidence, transfer, round, conflict_key, now) {
                let message = format!("round {round} of the transfer may have paid, or may pay");
                let hint = "present observations or an approved ending of its conflict key, or non-signing commitments";
                let refusal = NodeRefusal::new(FailureCode::Conflict, message, hint);
                return Err(refusal.with_cause(Cause::RoundOpen { round }));
            }
            closed.is_observed |= !matches!(evidence.ends.get(&round), Some(RoundEnd::Waived(_)));
        }
        Ok(closed)
    }

    /// Returns whether the evidence proves that a round with this conflict key has not paid and
    /// cannot pay.
    fn proves_unpaid(
        &self,
        evidence: &ClosingEvidence<'_>,
        transfer: &SignedIntent,
        round: u8,
        conflict_key: [u8; 32],
        now: Now,
    ) -> bool {
        let Some(end) = evidence.ends.get(&round) else { return false };
        match end {
            // A restored coordinator can have observers confirm a conflict key that no node signed.
            RoundEnd::Observed(observations) => self.governance.active(&now).is_ok_and(|policy| {
                let observed =
                    observations_end_round(policy.document(), transfer, round, observations);
                observed == Some(conflict_key)
            }),
            RoundEnd::Waived(commitments) => {
                let unsigned_round = UnsignedRound {
                    transfer: transfer.clone(),
                    round,
                    round_id: round_id(&transfer.digest(), round),
                    waivers: commitments.clone(),
                };
                // A closing needs the commitment of every node that is not retired.
                self.check_round_unsigned(now, &unsigned_round, true).is_ok()
            }
            // Unlike an ending, a retry proves nothing: its approvers accepted that the round may
            // have paid.
            RoundEnd::Retry(signed) => {
                self.ending_in(signed, evidence, now).is_some_and(|ending| {
                    ending.transfer.digest() == transfer.digest()
                        && ending.round == round
                        && ending.conflict_digest() == Some(conflict_key)
                })
            }
        }
    }

    /// Returns the ending in a request, if it is approved under this node's policy and has not been
    /// withdrawn.
    fn ending_in(
        &self,
        signed: &SignedIntent,
        evidence: &ClosingEvidence<'_>,
        now: Now,
    ) -> Option<RetryIntent> {
        if self.requests.is_void(&self.limits, RequestDigest::of(signed).into()) {
            return None;
        }
        let policy = self.governance.active(&now).ok()?;
        self.governance.check_no_due_tightening(now).ok()?;
        let public = self.public_key_of(now, signed, None, evidence.key).ok()?;
        let frozen = self.governance.frozen(now);
        let keys = PackageKeys(&public);
        approved_ending(policy, &keys, signed, &evidence.approvals, now.wall_ms, frozen)
    }

    /// Returns the quorum of each set of quota holders since a transfer was made.
    fn closing_quorums(
        &self,
        transfer: &SignedIntent,
        now: Now,
    ) -> Result<Vec<HolderQuorum>, NodeRefusal> {
        let intent = transfer.intent();
        let cluster = &self.local.cluster;
        let terms = self.closing_terms(transfer);
        let since = now.to_witnessed(earliest_use(intent));
        let key = self.keyring.get(&key_id_of(intent));
        let threshold = key.map_or(0, |key| key.lineage.active().params().threshold());
        let threshold = threshold.max(cluster.threshold);

        let retired = self.governance.book().retired_nodes(&now.into());
        let quorum_of = |holders: &BTreeSet<u16>| {
            let needed = terms.quorum(holders.len(), threshold);
            let nodes = cluster.nodes.iter().filter(|node| !retired.contains(&node.index));
            let nodes = nodes.filter(|node| holders.contains(&node.index));
            HolderQuorum {
                needed: u8::try_from(needed).unwrap_or(u8::MAX),
                holders: nodes.map(|node| node.identity).collect(),
            }
        };

        // Any of these sets may have acknowledged an attempt (specification, 13.4).
        let sets = self.limits.holder_sets(since, now.witnessed_time());
        if sets.len() > usize::from(MAX_HOLDER_SETS) {
            let message = format!(
                "the transfer has outlived more than {MAX_HOLDER_SETS} sets of quota holders"
            );
            let refusal = NodeRefusal::new(FailureCode::Conflict, message, "check the chain");
            return Err(refusal.with_cause(Cause::HistoryLost));
        }
        Ok(sets.into_iter().map(quorum_of).collect())
    }
}
