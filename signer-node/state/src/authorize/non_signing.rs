//! Decides when this node gives a non-signing commitment, and when those of others end a round.
//!
//! A *non-signing commitment* is a node's signed promise that it has released no signature share
//! for a subject, and never will. The subject is a request, a whole transfer, or one *round* of a
//! transfer: a set of attempts of which the chain accepts at most one. Nodes refund quota and start
//! a new round on such promises.
//!
//! **Commitments prove that nothing was signed only if they cover everybody who has held the key
//! since the transfer was made.** A removed member that never learned of its removal still holds
//! the key, and so do the members of a superseded reshare. If the policy's rule is *strict*, or the
//! transfer is being closed, they must therefore cover every node that is not retired.

use std::collections::BTreeSet;

use quorate_clock::Now;
use quorate_core::id::NodeId;
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::intent::Intent;
use quorate_policy::transfers::rounds::UnsignedRound;
use quorate_proto::cause::Cause;
use quorate_proto::link::NonSigningCommitment;
use quorate_proto::non_signing::{NonSigningSubject, signer_of};
use quorate_proto::v1::{self, FailureCode};

use super::transfers::earliest_use;
use crate::State;
use crate::effects::{Capacity, Effects};
use crate::id::{RequestDigest, SubjectId, TransferId, key_id_of};
use crate::keyring::known_key::{KnownKey, position_of};
use crate::limits::ledger::ENTRY_RETENTION;
use crate::limits::ledger::row::LedgerRow;
use crate::refusal::NodeRefusal;
use crate::requests::Requests;
use crate::time::{IntentExt as _, NowExt as _};

impl<S> State<S> {
    /// Stops signing a request, a transfer or a round, unless this node may have signed it. Returns
    /// the row to record once the effects are durable; `None` if it is already durable.
    pub fn begin_non_signing(
        &mut self,
        subject: &NonSigningSubject,
        sharing: &v1::Sharing,
        now: Now,
        capacity: &Capacity<'_>,
    ) -> Result<Option<(LedgerRow, Effects)>, NodeRefusal> {
        let signed = &subject.signed;
        let id = SubjectId::of(subject);
        let intent = signed.intent();
        // The commitments of this sharing's members must together cover every possible signer.
        let transfer_key = match subject.round {
            Some(_) => self.keyring.get(&key_id_of(intent)),
            None if subject.is_transfer() => Some(self.key_of(intent)?),
            None => None,
        };
        if let Some(key) = transfer_key {
            self.public_key_of(now, signed, Some(sharing), None)?;
            members_since(key, intent)?;
        }

        self.check_non_signing_key(subject)?;
        if self.limits.ledger().is_non_signing_durable(&id) {
            return Ok(None);
        }

        // Quota is refunded on these commitments, so no signer may issue one (specification, 9.4).
        self.check_unsigned(subject, now)?;
        if let Some(key) = transfer_key {
            check_no_pending_reshare(key)?;
        }
        if subject.is_transfer() {
            self.check_transfer_origin(signed, now)?;
        } else if self.requests.intents().get(&RequestDigest::of(signed)).is_none() {
            self.governance.check_origin(&self.local, now, signed)?;
        }

        // A request dated in the future gets no commitment. After losing its store, this node keeps
        // its commitments only by refusing requests that predate the restore.
        if intent.created_at() > now.wall_time() {
            let message = "the request's creation time is ahead of this node's clock";
            return Err(NodeRefusal::new(FailureCode::NotYet, message, "ask again later"));
        }

        let commitments = self.limits.ledger().non_signing_count();
        if u64::try_from(commitments).unwrap_or(u64::MAX) >= capacity.live_intents {
            return Err(NodeRefusal::unavailable(
                "too many requests are waived",
                "wait until some have expired, or raise limits.live_intents",
            ));
        }
        (capacity.check_space)()?;

        self.limits.begin_non_signing(id, intent.expires_at());
        let row = LedgerRow::NonSigning { subject: id, expires_at: intent.expires_at() };
        let mut rows = vec![row.append()];
        if is_whole_transfer(subject) {
            rows.push(Requests::key_row(signed, false));
        }
        Ok(Some((row, rows.into())))
    }

    /// Checks that this node has released no share for the subject, and would remember one.
    fn check_unsigned(&self, subject: &NonSigningSubject, now: Now) -> Result<(), NodeRefusal> {
        let intent = subject.signed.intent();
        let is_round = subject.round.is_some();
        let is_forgotten = intent.expires_at() + ENTRY_RETENTION <= now.wall_time()
            || self.limits.may_have_missed(intent.created_at(), now)
            || now.forgotten.may_have(intent.created_ms, intent.expires_ms);
        let mut may_be_signed = self.requests.may_be_signed(&self.limits, SubjectId::of(subject));
        if !may_be_signed && let Some(round) = subject.round {
            may_be_signed =
                self.requests.has_signed_round(TransferId::of(&subject.signed), round)?;
        }

        let cause = match (may_be_signed, is_forgotten) {
            (true, _) => Cause::MayBeSigned,
            // The shares of a round are remembered beyond the transfer's expiry.
            (false, true) if is_round => return self.check_history(&subject.signed, now),
            (false, true) => Cause::HistoryLost,
            (false, false) => return Ok(()),
        };
        let message = "a share for this request may have been released";
        let hint = "its reservation counts until it is outside every limit window";
        Err(NodeRefusal::new(FailureCode::Conflict, message, hint).with_cause(cause))
    }

    /// Refuses a commitment for a whole transfer whose idempotency key belongs to another request.
    /// A void transfer may be sent again under a new key, so its own key must never pay. Repeat the
    /// check after the write, during which another request can take the key.
    pub fn check_non_signing_key(&self, subject: &NonSigningSubject) -> Result<(), NodeRefusal> {
        if is_whole_transfer(subject) {
            self.requests.unused_key(&self.limits, &subject.signed)?;
        }
        Ok(())
    }

    /// Checks that every possible signer has committed not to sign in a round.
    pub(super) fn check_round_unsigned(
        &self,
        now: Now,
        round: &UnsignedRound,
        needs_all_nodes: bool,
    ) -> Result<(), NodeRefusal> {
        let local = &self.local;
        let transfer = round.transfer.intent();
        let key = self.keyring.get(&key_id_of(transfer));
        let retired = self.retired_nodes(now);
        let mut missing = match key {
            Some(key) => members_since(key, transfer)?,
            None => BTreeSet::new(),
        };
        if needs_all_nodes || key.is_none() {
            missing.extend(local.roster.nodes().filter(|node| !retired.contains(node)));
        }

        // A commitment counts only if it names the active sharing (epoch, attempt) or an earlier
        // one: a later one may have members that this node does not know. For an unknown key any
        // sharing counts, because all nodes must commit.
        let active = key.map_or((u32::MAX, u32::MAX), |key| position_of(key.lineage.active()));
        let is_known = |bytes: &&Vec<u8>| {
            NonSigningCommitment::decode(bytes)
                .is_some_and(|commitment| commitment.sharing <= active)
        };
        let cluster = local.cluster.cluster_id.as_str();
        let identity_of =
            |node: &[u8; 32]| Some(&local.roster.get(&NodeId::from_bytes(*node))?.identity);

        for commitment in round.waivers.iter().filter(is_known) {
            let signer =
                signer_of(commitment, cluster, &round.round_id, &transfer.key_id, identity_of);
            let signer = signer.map(NodeId::from_bytes);
            if let Some(signer) = signer.filter(|node| !retired.contains(node)) {
                missing.remove(&signer);
            }
        }

        if missing.is_empty() {
            return Ok(());
        }
        let missing: Vec<NodeId> = missing.into_iter().collect();
        let message = format!(
            "{} nodes have given no valid non-signing commitment for round {}",
            missing.len(),
            round.round
        );
        let refusal = NodeRefusal::new(FailureCode::NotYet, message, "ask every node for one");
        Err(refusal.with_reasons(vec![format!("missing nodes: {:?}", local.indices(&missing))]))
    }
}

fn is_whole_transfer(subject: &NonSigningSubject) -> bool {
    subject.is_transfer() && subject.round.is_none()
}

fn members_of(sharing: &PublicKeyPackage) -> BTreeSet<NodeId> {
    sharing.nodes().values().copied().collect()
}

/// Returns the members of a transfer's key, if nobody else has held it since the transfer was made.
fn members_since(key: &KnownKey, transfer: &Intent) -> Result<BTreeSet<NodeId>, NodeRefusal> {
    let members = members_of(key.lineage.active());
    let since = key.unbroken_since(|sharing| members_of(sharing) == members);
    if since.is_some_and(|since| earliest_use(transfer) <= since) {
        return Err(NodeRefusal::new(
            FailureCode::Conflict,
            "the key's members have changed since the transfer was made, so earlier ones may have signed it",
            "check the chain; only a retry or observers can end this round",
        ).with_cause(Cause::MembersChanged));
    }
    Ok(members)
}

/// Refuses while this node has voted for a reshare that may have other members. The coordinator can
/// withhold its certificate while they sign. Every reshare has an honest dealer, which either
/// refuses here or knows the new sharing.
fn check_no_pending_reshare(key: &KnownKey) -> Result<(), NodeRefusal> {
    let members = members_of(key.lineage.active());
    let mut pending = key.prepared.values().map(|prepared| prepared.package.as_ref());
    if pending.all(|sharing| sharing.is_some_and(|sharing| members_of(sharing) == members)) {
        return Ok(());
    }
    let message = "a reshare of the key is unfinished at this node, and its new members may sign";
    let hint = "complete the reshare, or refresh the key; then ask again";
    Err(NodeRefusal::new(FailureCode::NotYet, message, hint))
}
