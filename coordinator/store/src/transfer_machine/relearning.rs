//! Adds the attempts that the nodes have and a restored store has lost.
//!
//! A store that was restored from a backup may lack an attempt that has paid. The coordinator
//! cannot tell a restore from a restart, so it compares transfers that predate its start with the
//! nodes' copies, and *relearns* what it lacks. In this file, `started_ms` is the time of that start.
//!
//! An *attempt* is the relayer's request to sign a transaction. Those of one *round* share a
//! *conflict key*, such as a nonce, so that at most one pays.
//!
//! Nodes return no signature. A round in which they may have signed therefore has a *lost
//! signature*: the round counts as signed, and the relayer finds its transaction on the chain.
//! A relearnt round without one is *unconfirmed*, because a signer may still answer later.
//!
//! The store may also have lost a whole transfer, and with it a cancellation. Such a transfer gets
//! no new attempt until its initiator submits the payment again, which is its *repetition*.

use quorate_policy::{
    approval::Decision,
    payload::{Claim, RoundEnd},
};
use serde_json::json;

use super::{EndedBy, LinkedRequest, StoreWrite, TransferRecord, Transition, TransitionError};
use crate::{
    state::{Event, State},
    store::{NewRequest, RequestId},
};

/// An authentic attempt that a node has returned for a transfer.
#[derive(Clone, Debug)]
pub struct RelearntAttempt {
    pub request: NewRequest,
    /// The part of the attempt that names the transfer, its conflict key and its earlier rounds.
    pub claim: Claim,
    /// Whether the node may have released a share in its round.
    pub may_be_signed: bool,
}

impl TransferRecord {
    /// Returns whether the transfer predates the coordinator's start and has not been relearnt
    /// since. Its relayer must then make no attempt, because an earlier one may have paid.
    #[must_use]
    pub fn needs_relearning(&self, started_ms: u64) -> bool {
        self.request.status.created_ms < started_ms
            && self.progress.relearnt_ms.is_none_or(|relearnt_ms| relearnt_ms < started_ms)
    }

    /// Returns whether the nodes may have signed an attempt without this store's knowledge.
    #[must_use]
    pub fn may_lack_signature(&self, attempt: RequestId, started_ms: u64) -> bool {
        let Some(known) = self.attempt(attempt) else { return true };

        // Relearnt attempts are stored as failed, so that proves nothing in an unconfirmed round.
        let is_round_unconfirmed = self
            .round_at(known.round)
            .is_some_and(|round| round.is_relearnt && !round.has_lost_signature);
        if known.state == State::Failed && is_round_unconfirmed {
            return true;
        }

        // An attempt that was in progress at the time of the backup may have been signed after it.
        let existed_at_start = known.status.created_ms < started_ms;
        let had_finished_at_start = known.state.is_final() && known.status.updated_ms < started_ms;
        existed_at_start && !had_finished_at_start
    }

    /// Returns whether the transfer is only tracked until its initiator submits it again.
    #[must_use]
    pub fn awaits_repetition(&self) -> bool {
        self.progress.is_unrepeated && self.accepts_attempts()
    }

    /// Returns whether a lost transfer with the same idempotency key may take this one's
    /// place. That requires that this one has no attempt, is not closed, and that no majority of
    /// the nodes has bound the key to it.
    #[must_use]
    pub const fn is_replaceable(&self) -> bool {
        !self.progress.is_announced && self.attempts.is_empty() && !self.is_closed()
    }

    /// Returns whether its initiator has cancelled it, or an approver has rejected it.
    pub(crate) fn is_withdrawn(&self) -> bool {
        let mut votes = self.request.status.approvals.iter();
        self.closing.stop_cause() == Some(Event::Cancel)
            || votes.any(|vote| vote.decision == Decision::Reject.as_str())
    }

    /// Returns whether any round has a lost signature.
    #[must_use]
    pub fn has_lost_signature(&self) -> bool {
        self.progress.rounds.iter().any(|round| round.has_lost_signature)
    }

    pub(super) fn is_signature_lost(&self, round: u8) -> bool {
        self.round_at(round).is_some_and(|round| round.has_lost_signature)
    }

    /// Returns whether an attempt has a signature, which this store may have lost.
    pub(super) fn is_signed(&self, attempt: &LinkedRequest) -> bool {
        attempt.state == State::Released || self.is_signature_lost(attempt.round)
    }

    /// Returns whether an attempt has failed, and no restore has lost a signature of its round.
    pub(super) fn has_failed_unsigned(&self, attempt: &LinkedRequest) -> bool {
        attempt.state == State::Failed && !self.is_signed(attempt)
    }
}

impl Transition {
    /// Records the rounds, the conflict key and any lost signature that a relearnt attempt shows.
    pub(super) fn on_attempt_relearnt(
        &mut self,
        attempt: &RelearntAttempt,
    ) -> Result<(), TransitionError> {
        let RelearntAttempt { request, claim, may_be_signed } = attempt;
        if self.transfer.state.is_terminal() {
            return Err(TransitionError::Ended);
        }
        if self.transfer.has_other_conflict_key(claim.round(), &claim.conflict_key) {
            return Err(TransitionError::OtherConflictKey);
        }

        // Answers from nodes that did not sign add nothing to a stored attempt. They only make its
        // round unconfirmed, so that `may_lack_signature` still admits a signer's later answer.
        let is_known = self.transfer.attempt(request.id).is_some();
        if is_known && !may_be_signed {
            self.transfer.update_round(claim.round(), |round| round.is_relearnt = true);
            self.writes.push(StoreWrite::Progress);
            return Ok(());
        }

        // A claim that an earlier round ended unsigned is false if this store has a signature from
        // that round.
        let contradicts_claim = |known: &LinkedRequest| {
            let end = claim.ended.get(usize::from(known.round));
            known.state == State::Released && matches!(end, Some(RoundEnd::Waived(_)))
        };
        if self.transfer.attempts.iter().any(contradicts_claim) {
            return Err(TransitionError::OtherRound);
        }

        self.end_rounds_before(claim);
        self.transfer.update_round(claim.round(), |round| {
            round.is_relearnt = true;
            round.has_lost_signature |= may_be_signed;
        });
        self.fix_conflict_key(claim);

        let detail = json!({ "attempt": request.id.to_string(), "may_be_signed": may_be_signed });
        self.log("transfer-recalled", detail);
        Ok(())
    }

    /// Ends the rounds from the current one up to the claim's, with the claim's evidence. The
    /// coordinator has not verified that evidence, so they are not marked as unpaid.
    fn end_rounds_before(&mut self, claim: &Claim) {
        let current = usize::from(self.transfer.round());
        for (number, end) in (0..).zip(&claim.ended).skip(current) {
            self.transfer.update_round(number, |round| round.ended_by = Some(EndedBy::new(end)));
        }
    }

    /// Makes a transfer that was stored from a node's copy wait for its repetition.
    pub(super) fn on_relearnt_unrepeated(&mut self) -> Result<(), TransitionError> {
        self.transfer.progress.is_unrepeated = true;
        self.update_state()
    }

    /// Ends the wait for a repetition.
    pub(super) fn on_repeated(&mut self) -> Result<(), TransitionError> {
        if !self.transfer.awaits_repetition() {
            return Ok(());
        }
        self.transfer.progress.is_unrepeated = false;
        self.update_state()
    }

    /// Records that the nodes' attempts are stored. Without `started_ms`, relearning remains due.
    pub(super) fn on_relearnt(&mut self, started_ms: Option<u64>) -> Result<(), TransitionError> {
        self.transfer.progress.relearnt_ms = started_ms.max(self.transfer.progress.relearnt_ms);
        self.update_state()
    }
}
