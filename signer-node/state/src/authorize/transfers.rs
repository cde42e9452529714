//! The rules for transfers that depend on who holds the key and the quota.
//!
//! Initiators choose a transfer's creation time. Back-dating gains nothing: it only adds sets of
//! quota holders that must all acknowledge, and changes of the committee that cause a refusal.
//!
//! An *attempt* is a request that embeds the transfers which it pays, and any *retries*: approved
//! requests to try a transfer again. An *acknowledgement* is a node's signed statement of when it
//! first saw a request. A signer needs them from a quorum of the *quota holders*, the nodes that
//! enforce the limits. A key's *committee* is the nodes that have its shares.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_clock::Now;
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::evaluate::Approved;
use quorate_policy::evaluate::attempt::FirstSeen;
use quorate_policy::evaluate::entry::obligations;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::payload::{Claim, RetryIntent, RoundEnd};
use quorate_policy::statement::SignedStatement;
use quorate_policy::transfers::initiator::embedded_intents;
use quorate_proto::link::FirstSeenAcknowledgement;
use quorate_proto::v1::FailureCode;

use crate::State;
use crate::effects::PeerTimes;
use crate::id::{TransferId, key_id_of};
use crate::keyring::known_key::KnownKey;
use crate::refusal::NodeRefusal;
use crate::requests::attempts::claims_of;
use crate::requests::idempotency::Quorum;
use crate::time::{IntentExt as _, MAX_SKEW, NowExt as _, TimeSpan, WallTime};

/// Returns the earliest time, by this node's clock, at which any node may have acted on a transfer.
///
/// The skew counts twice: the transfer may be dated ahead of its signer's clock, and that clock may
/// be ahead of this node's.
pub(super) fn earliest_use(transfer: &Intent) -> WallTime {
    transfer.created_at() - MAX_SKEW - MAX_SKEW
}

impl<S> State<S> {
    /// Returns the first-seen times of a request's transfers, retries and approvals. Each is the
    /// earlier of this node's own and the acknowledged one, because a node that missed a transfer
    /// first sees it in an attempt, after its delay.
    pub(super) fn embedded_first_seen(
        &self,
        now: Now,
        signed: &SignedIntent,
        approvals: &[SignedStatement],
        acknowledgements: &[Bytes],
        public: &PublicKeyPackage,
        peer_times: &mut PeerTimes,
    ) -> FirstSeen {
        // The caller is not authenticated yet, so each acknowledgement is verified at most once,
        // however often the request repeats an intent.
        let embedded = embedded_intents(signed.intent());
        let subjects = embedded.iter().map(SignedIntent::digest);
        let subjects = subjects.chain(self.approval_time_keys(now, approvals));
        let mut by_subject: BTreeMap<[u8; 32], Vec<Bytes>> =
            subjects.map(|subject| (subject, Vec::new())).collect();
        for bytes in acknowledgements {
            if let Some((_, subject)) = FirstSeenAcknowledgement::about(bytes)
                && let Some(group) = by_subject.get_mut(&subject)
            {
                group.push(bytes.clone());
            }
        }

        let mut first_seen = FirstSeen::new();
        for (digest, acknowledgements) in by_subject {
            let acknowledged =
                self.acknowledged_time(now, &digest, &acknowledgements, public, peer_times);
            let own = self.requests.own_first_seen(now, &digest);
            if let Some(earliest) = own.into_iter().chain(acknowledged).min() {
                first_seen.insert(digest, earliest.as_ms());
            }
        }
        first_seen
    }

    /// Checks what a signer must verify about an attempt beyond the policy, and returns the
    /// acknowledgements that the request needs. `threshold` exceeds the number of dishonest nodes.
    pub(super) fn check_signer_obligations(
        &self,
        now: Now,
        approved: &Approved,
        threshold: u16,
    ) -> Result<Quorum, NodeRefusal> {
        let mut quorum = Quorum { since: now.witnessed_time(), threshold, is_strict: false };
        let Some(obligations) = obligations(approved) else {
            return Ok(quorum);
        };
        quorum.is_strict = obligations.is_strict;

        // Any set of quota holders since the oldest transfer may have acknowledged a rival attempt.
        for claim in claims_of(approved.signed_intent())? {
            let transfer = claim.transfer.intent();
            self.check_member_since(transfer)?;
            self.check_not_leaving(transfer)?;
            self.check_retries_name_keys(&claim)?;
            quorum.since = quorum.since.min(now.to_witnessed(earliest_use(transfer)));
        }

        // The attempt claims that nobody signed these earlier rounds.
        for round in &obligations.waived {
            self.check_round_unsigned(now, round, obligations.is_strict)?;
        }
        Ok(quorum)
    }

    /// Returns whether a request is an attempt that still needs the list from which this node has
    /// been removed, and whether the node knew all idempotency keys while it was in that list.
    pub(crate) fn acknowledges_as_former_holder(&self, signed: &SignedIntent, now: Now) -> bool {
        let Some(removed_at) = self.limits.removed_at(now) else { return false };
        let informed_since = self.limits.informed_since_at(removed_at - TimeSpan::from_ms(1));
        let knew_keys = informed_since
            .is_some_and(|since| self.requests.knows_keys_before(&self.governance, since, now));

        // The signers close the list shortly after this node's removal. Its own closing is no bound:
        // the coordinator could put that off, and use its acknowledgements for a later list.
        let needed_until = now.to_wall(removed_at) + MAX_SKEW;
        let needs_list = |claim: &Claim| earliest_use(claim.transfer.intent()) < needed_until;
        knew_keys && claims_of(signed).is_ok_and(|claims| claims.iter().any(needs_list))
    }

    /// Refuses a claim that relies on a retry without a conflict key: its approvers may have been
    /// shown only some of the transactions that could have paid.
    fn check_retries_name_keys(&self, claim: &Claim) -> Result<(), NodeRefusal> {
        let names_key = |end: &RoundEnd| match end {
            RoundEnd::Retry(signed) => RetryIntent::decode(&signed.intent().raw_tx)
                .is_ok_and(|retry| retry.conflict_key.is_some()),
            RoundEnd::Observed(_) | RoundEnd::Waived(_) => true,
        };
        // An earlier build may have signed in this round. A further attempt has the same conflict
        // key, so it adds no payment, and the relayer needs it to raise the fee.
        let round = TransferId::of(&claim.transfer).round(claim.round());
        if claim.ended.iter().all(names_key) || self.requests.may_be_signed(&self.limits, round) {
            return Ok(());
        }

        let message = "the attempt relies on a retry that names no conflict key";
        let hint = "cancel that retry, and request another with `quorate transfer retry`";
        Err(NodeRefusal::new(FailureCode::Denied, message, hint))
    }

    /// Refuses a transfer from before this node joined the key's committee: the members of that
    /// time may all have committed not to sign it.
    fn check_member_since(&self, transfer: &Intent) -> Result<(), NodeRefusal> {
        let key = self.key_of(transfer)?;
        let since = key.unbroken_since(|sharing| sharing.index_of(&self.local.node).is_some());
        if since.is_some_and(|since| earliest_use(transfer) <= since) {
            let message = "a transfer predates this node's membership of the key's committee";
            return Err(NodeRefusal::new(FailureCode::Denied, message, "choose other signers"));
        }
        Ok(())
    }

    /// Refuses while this node has voted for a reshare that removes it. The coordinator can
    /// withhold the certificate from it, while the new members commit not to sign what it signs.
    fn check_not_leaving(&self, transfer: &Intent) -> Result<(), NodeRefusal> {
        if self.key_of(transfer)?.prepared.values().all(|prepared| prepared.holds) {
            return Ok(());
        }
        Err(NodeRefusal::unavailable(
            "an unfinished reshare removes this node from the key's committee",
            "choose other signers; complete the reshare, or refresh the key",
        ))
    }

    pub(super) fn key_of(&self, transfer: &Intent) -> Result<&KnownKey, NodeRefusal> {
        self.keyring.get(&key_id_of(transfer)).ok_or_else(|| NodeRefusal::unknown("the key"))
    }
}
