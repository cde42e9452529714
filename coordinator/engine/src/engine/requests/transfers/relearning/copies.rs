//! Decides which of the nodes' copies of transfers and attempts a restored store adopts.
//!
//! Invariant: only what an initiator or relayer has signed is adopted. A *former key*, which is
//! suspended or has left the policy, may be stolen. What it has signed is adopted only if it may
//! have been accepted before the restore, and then only to follow it on the chain.
//!
//! An *attempt* is the relayer's request to sign a transaction. Its *claim* names the transfer and
//! the *round*: the attempts that share a *conflict key*, such as a nonce, so that at most one
//! pays.
//!
//! A copy *may be acknowledged* unless so many nodes deny having seen it that the others are no
//! majority; that proves nothing. It has an *honest witness* if a threshold of nodes has returned
//! it; that proves that it was authenticated.

use std::collections::BTreeSet;

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    ids::request_id_of,
    store::NewRequest,
    transfer_machine::{RelearntAttempt, TransferRecord, payload_of},
};
use quorate_policy::{
    evaluate::MAX_SKEW_MS,
    intent::SignedIntent,
    payload::{Claim, Payload},
    records::book::closing_terms::was_authentic,
};
use quorate_proto::v1::Failure;

use super::histories::Histories;
use crate::{
    engine::requests::Requests,
    intake::{self, Intake},
};

/// A node's copy of a transfer or attempt that its initiator has signed.
pub(super) struct AuthenticCopy {
    pub(super) signed: SignedIntent,
    /// The request as the store takes it.
    pub(super) row: NewRequest,
    /// The validated request, or the reason why the policy in force no longer accepts it.
    pub(super) intake: Result<Intake, Failure>,
}

/// An attempt to adopt, with the facts that order it among the others.
struct CandidateAttempt {
    attempt: RelearntAttempt,
    /// Whether a former key has signed it, and only dishonest nodes may have it.
    is_doubtful: bool,
    created_ms: u64,
}

/// Returns the claims that an encoded attempt makes about a transfer.
pub(super) fn claims_about(transfer: &TransferRecord, attempt: &[u8]) -> Vec<Claim> {
    let Some(Payload::Attempt(mut attempt)) = payload_of(attempt) else { return Vec::new() };
    attempt.claims.retain(|claim| claim.transfer == transfer.signed);
    attempt.claims
}

impl Requests {
    /// Returns the authentic transfers that the nodes have returned, the most frequent first.
    pub(super) fn authentic_transfers<'a>(
        &'a self,
        histories: &'a Histories,
    ) -> impl Iterator<Item = AuthenticCopy> {
        histories.transfers().into_iter().filter_map(|bytes| {
            let Some(Payload::Transfer(_)) = payload_of(bytes) else { return None };
            let transfer = SignedIntent::decode(bytes).ok()?;
            self.authenticate_copy(bytes, &transfer, histories)
        })
    }

    /// Returns the authentic attempts that tell the store something new about a transfer, in the
    /// order in which they must be stored.
    pub(super) fn attempts_to_adopt(
        &self,
        transfer: &TransferRecord,
        histories: &Histories,
    ) -> Vec<RelearntAttempt> {
        let mut candidates = Vec::new();
        for (bytes, signed_rounds) in histories.attempts(transfer.id()) {
            let candidate = self.adoptable_attempt(transfer, bytes, &signed_rounds, histories);
            if let Some(candidate) = candidate {
                candidates.push(candidate);
            }
        }

        // The first attempt of a round fixes its conflict key. So those that may be signed come
        // first, then the trustworthy ones, then the oldest.
        candidates.sort_by_key(|candidate| {
            let is_unsigned = !candidate.attempt.may_be_signed;
            (is_unsigned, candidate.is_doubtful, candidate.created_ms)
        });
        candidates.into_iter().map(|candidate| candidate.attempt).collect()
    }

    /// Returns a node's copy of an attempt if it must be adopted. `signed_rounds` are those in
    /// which a node that has it may have signed.
    fn adoptable_attempt(
        &self,
        transfer: &TransferRecord,
        bytes: &Bytes,
        signed_rounds: &BTreeSet<u32>,
        histories: &Histories,
    ) -> Option<CandidateAttempt> {
        let attempt = SignedIntent::decode(bytes).ok()?;
        let claim = claims_about(transfer, bytes).into_iter().next()?;
        let adds_information =
            transfer.may_lack_signature(request_id_of(&attempt), self.relearning.started_ms);
        let is_same_wallet = attempt.intent().wallet == transfer.signed.intent().wallet;
        if !adds_information || !is_same_wallet {
            return None;
        }

        let copy = self.authenticate_copy(bytes, &transfer.signed, histories)?;
        let is_by_former_key = copy.intake.is_err();
        let is_doubtful = is_by_former_key && !self.has_honest_witness(bytes, histories);

        // A doubtful attempt may come from a dishonest node with a stolen key. It must not stop the
        // transfer with another conflict key, nor end the current round if most nodes lack it.
        let stops_transfer = transfer.has_other_conflict_key(claim.round(), &claim.conflict_key);
        let ends_round = claim.round() > transfer.round();
        let is_unknown_to_most = !histories.may_be_acknowledged(bytes);
        if is_doubtful && (stops_transfer || (ends_round && is_unknown_to_most)) {
            return None;
        }

        let may_be_signed = signed_rounds.contains(&claim.round().into());
        Some(CandidateAttempt {
            attempt: RelearntAttempt { request: copy.row, claim, may_be_signed },
            is_doubtful,
            created_ms: attempt.intent().created_ms,
        })
    }

    /// Authenticates `bytes`, a node's copy of `transfer` or of one of its attempts.
    fn authenticate_copy(
        &self,
        bytes: &Bytes,
        transfer: &SignedIntent,
        histories: &Histories,
    ) -> Option<AuthenticCopy> {
        let policy = self.governance.policy().ok()?;
        let keys = self.key_lifecycle.keys();
        let signed = SignedIntent::decode(bytes).ok()?;

        match self.read_intake(&policy, bytes.clone()) {
            Ok(intake) => {
                // It was accepted before, so the bound on open requests does not apply.
                let row = intake.row(&policy, usize::MAX);
                Some(AuthenticCopy { signed, row, intake: Ok(intake) })
            }
            Err(failure) if self.may_have_been_accepted(&signed, bytes, transfer, histories) => {
                let id = request_id_of(&signed);
                let mut row = intake::bare_row(id, signed.intent(), bytes.clone(), &policy);
                if let Some(key) = keys.of_intent(&signed) {
                    // The lines are the summary that people read.
                    row.lines = intake::describe(policy.document(), signed.intent(), &key).lines;
                }
                Some(AuthenticCopy { signed, row, intake: Err(failure) })
            }
            Err(_) => None,
        }
    }

    /// Returns whether a copy that the policy in force refuses may have been accepted before a
    /// restore, which requires that it can have been lost and that its key was valid. `copy`,
    /// encoded as `copy_bytes`, is either `transfer` itself or one of its attempts.
    fn may_have_been_accepted(
        &self,
        copy: &SignedIntent,
        copy_bytes: &Bytes,
        transfer: &SignedIntent,
        histories: &Histories,
    ) -> bool {
        if copy.intent().cluster_id != self.cluster.cluster_id.as_str() {
            return false;
        }

        // An accepted transfer is on a majority of the nodes, but an attempt only on its signers.
        // So an attempt also passes if its transfer is older than this process.
        let transfer_created_ms = transfer.intent().created_ms;
        let is_attempt = copy != transfer;
        let may_be_lost = histories.may_be_acknowledged(copy_bytes)
            || (is_attempt && transfer_created_ms < self.relearning.started_ms);
        if !may_be_lost {
            return false;
        }

        // The key was valid if an honest witness has checked it, or a policy since the transfer's
        // creation lists it. An attempt's own time is not used, because a thief could back-date it.
        let since_ms = transfer_created_ms.saturating_sub(MAX_SKEW_MS);
        self.has_honest_witness(copy_bytes, histories)
            || was_authentic(&self.governance.records(), copy, since_ms)
    }

    /// Returns whether a threshold of nodes has a copy. Fewer are dishonest, so an honest one has
    /// authenticated it.
    fn has_honest_witness(&self, copy: &Bytes, histories: &Histories) -> bool {
        histories.witnesses(copy) >= self.cluster.threshold.into()
    }
}
