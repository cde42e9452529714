//! The rules for transfers that depend on who holds the key and the quota.
//!
//! Initiators choose a transfer's creation time. Back-dating gains nothing: it only adds sets of
//! quota holders that must all acknowledge, and changes of the committee that cause a refusal.

use std::collections::BTreeSet;

use quorate_core::id::NodeId;
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::evaluate::{Approved, MAX_SKEW_MS};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::internal::transfers::{FirstSeen, WaivedRound, embedded_intents, obligations};
use quorate_proto::internal::waivers::signer_of;
use quorate_proto::v1::FailureCode;
use tonic::codegen::Bytes;

use crate::clock::Now;
use crate::engine::state::State;
use crate::engine::state::effects::PeerTimes;
use crate::engine::state::requests::attempts::claims_of;
use crate::engine::state::requests::idempotency::Quorum;
use crate::failure::Refusal;
#[cfg(test)]
use crate::simulator::mutant::{TransferRule, broken};

/// The time before its creation at which a transfer may have been signed, by this node's clock: it
/// may be dated ahead of the signer's clock, and that clock may be ahead of this one.
const CREATION_MARGIN_MS: u64 = 2 * MAX_SKEW_MS;

/// Returns the earliest time at which any node may have acted on a transfer, in Unix milliseconds.
const fn earliest_use_ms(transfer: &Intent) -> u64 {
    transfer.created_ms.saturating_sub(CREATION_MARGIN_MS)
}

impl State {
    /// Returns the first-seen times of a request's transfers and retries. Each is the earlier of this
    /// node's own and the acknowledged one, because a node that missed a transfer first sees it in an
    /// attempt, after its delay.
    pub(super) fn embedded_first_seen(
        &self,
        now: Now,
        signed: &SignedIntent,
        receipts: &[Bytes],
        public: &PublicKeyPackage,
        peer_times: &mut PeerTimes,
    ) -> FirstSeen {
        let first_seen = |embedded: &SignedIntent| {
            let digest = embedded.digest();
            let acknowledged = self.acknowledged_time(now, &digest, receipts, public, peer_times);
            let own = self.requests.own_first_seen(now, &digest);
            Some((digest, own.into_iter().chain(acknowledged).min()?))
        };
        embedded_intents(signed.intent()).iter().filter_map(first_seen).collect()
    }

    /// Checks what a signer must verify about an attempt beyond the policy, and returns the
    /// acknowledgements that the request needs. `threshold` exceeds the number of dishonest nodes.
    pub(super) fn check_signer_obligations(
        &self,
        now: Now,
        approved: &Approved,
        threshold: u16,
    ) -> Result<Quorum, Refusal> {
        let mut quorum = Quorum { since_ms: now.witnessed_ms, threshold, is_strict: false };
        let Some(obligations) = obligations(approved) else {
            return Ok(quorum);
        };
        quorum.is_strict = obligations.is_strict;
        for claim in claims_of(approved.signed_intent())? {
            let transfer = claim.transfer.intent();
            self.check_member_since(transfer)?;
            #[cfg(test)]
            if broken(TransferRule::EarlierHolders) {
                continue;
            }
            quorum.since_ms = quorum.since_ms.min(now.witnessed(earliest_use_ms(transfer)));
        }
        obligations.waived.iter().try_for_each(|round| self.check_waived_round(now, round))?;
        Ok(quorum)
    }

    /// Refuses a transfer from before this node joined the key's committee: the members of that
    /// time may all have waived it.
    fn check_member_since(&self, transfer: &Intent) -> Result<(), Refusal> {
        #[cfg(test)]
        if broken(TransferRule::NewMembersAbstain) {
            return Ok(());
        }
        let key = self.keyring.get(&transfer.key_id).ok_or_else(|| Refusal::unknown("the key"))?;
        let since_ms =
            key.unbroken_since_ms(|sharing| sharing.index_of(&self.local.node).is_some());
        if since_ms.is_some_and(|since_ms| earliest_use_ms(transfer) <= since_ms) {
            let message = "a transfer predates this node's membership of the key's committee";
            return Err(Refusal::new(FailureCode::Denied, message, "choose other signers"));
        }
        Ok(())
    }

    /// Returns the members of a transfer's key, if nobody else has held it since the transfer was
    /// made.
    pub(super) fn members_since(&self, transfer: &Intent) -> Result<BTreeSet<NodeId>, Refusal> {
        let key = self.keyring.get(&transfer.key_id).ok_or_else(|| Refusal::unknown("the key"))?;
        let members_of =
            |sharing: &PublicKeyPackage| sharing.nodes().values().copied().collect::<BTreeSet<_>>();
        let members = members_of(key.lineage.active());
        let since_ms = key.unbroken_since_ms(|sharing| members_of(sharing) == members);
        #[cfg(test)]
        let since_ms = since_ms.filter(|_| !broken(TransferRule::SameCommittee));
        if since_ms.is_some_and(|since_ms| earliest_use_ms(transfer) <= since_ms) {
            return Err(Refusal::new(
                FailureCode::Conflict,
                "the key's members have changed since the transfer was made, so earlier ones may have signed it",
                "check the chain; only a retry or observers can end this round",
            ));
        }
        Ok(members)
    }

    /// Checks that every member has committed not to sign in a round.
    fn check_waived_round(&self, now: Now, round: &WaivedRound) -> Result<(), Refusal> {
        let (local, transfer) = (&self.local, round.transfer.intent());
        let (mut missing, retired) = (self.members_since(transfer)?, self.retired_nodes(now));
        let cluster = local.cluster.cluster_id.as_str();
        let identity_of =
            |node: &[u8; 32]| Some(&local.roster.get(&NodeId::from_bytes(*node))?.identity);
        for waiver in &round.waivers {
            let signer = signer_of(waiver, cluster, &round.round_id, &transfer.key_id, identity_of);
            let signer = signer.map(NodeId::from_bytes);
            if let Some(signer) = signer.filter(|node| !retired.contains(node)) {
                missing.remove(&signer);
            }
        }
        #[cfg(test)]
        if broken(TransferRule::AllMembersWaive) && missing.len() < local.cluster.threshold.into() {
            return Ok(());
        }
        if missing.is_empty() {
            return Ok(());
        }
        let missing: Vec<NodeId> = missing.into_iter().collect();
        let message = format!(
            "{} members have given no valid non-signing commitment for round {}",
            missing.len(),
            round.round
        );
        let refusal = Refusal::new(FailureCode::NotYet, message, "ask every member for one");
        Err(refusal.with_reasons(vec![format!("missing nodes: {:?}", local.indices(&missing))]))
    }
}
