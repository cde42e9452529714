//! Lets approvers end a round of a stopped transfer, so that the nodes can close it.
//!
//! An *ending* is a request by which approvers declare that a round has not paid and never will. It
//! is stored like a retry. It counts as proof only while it is open and approved, because the nodes
//! verify it again when they close the transfer.

use quorate_policy::payload::{Payload, round_id};

use super::{LinkedRequest, TransferRecord, Transition, TransitionError, is_ready};
use crate::store::RequestId;

impl LinkedRequest {
    /// Returns whether it is an ending that was open when it was loaded.
    pub(super) fn is_ending(&self) -> bool {
        let Some(signed) = &self.signed_retry else { return false };
        let payload = Payload::decode(&signed.intent().raw_tx);
        matches!(payload, Ok(Some(Payload::Retry(retry))) if retry.is_ending)
    }
}

impl TransferRecord {
    pub(super) fn approved_endings(&self) -> impl Iterator<Item = &LinkedRequest> {
        self.retries.iter().filter(|retry| is_ready(&retry.status) && retry.is_ending())
    }

    /// Returns the requests whose approvals the nodes need to close the transfer.
    #[must_use]
    pub fn approved_ending_ids(&self) -> Vec<RequestId> {
        self.approved_endings().map(|ending| ending.id).collect()
    }

    /// Returns the round of each attempt that lacks proof of being unpaid. An unsigned one counts
    /// too: the nodes that acknowledged it need that proof, and a lost or restored node never gives
    /// its non-signing commitment.
    pub(super) fn unproven_rounds(&self) -> impl Iterator<Item = u8> {
        let evidence = self.round_evidence();
        let all = self.attempts.iter().map(|attempt| attempt.round);
        let unproven = all.filter(move |round| !evidence.contains_key(round));

        // The evidence in a relearnt attempt is unverified, so it does not outweigh a signature.
        unproven.chain(self.payable().map(|attempt| attempt.round))
    }

    /// Returns the round that approvers would look up on the chain: the current one for a retry,
    /// and for an ending the first that is not proven unpaid.
    #[must_use]
    pub fn round_in_question(&self) -> u8 {
        if self.accepts_attempts() {
            return self.round();
        }
        self.unproven_rounds().min().unwrap_or_else(|| self.round())
    }

    /// Returns whether a round's conflict key is a marker, whose absence shows nothing. Such a round
    /// has its own id as its key.
    pub(super) fn has_marker(&self, round: u8) -> bool {
        self.conflict_key(round) == Some(round_id(self.id().as_bytes(), round))
    }
}

impl Transition {
    /// Makes closing due at once if an ending is approved, since its back-off can last an hour.
    pub(super) fn on_request_changed(&mut self) -> Result<(), TransitionError> {
        if self.transfer.approved_endings().next().is_some() {
            self.transfer.closing.due_ms = None;
        }
        self.update_state()
    }

    /// Keeps the effect of the endings on which the nodes have closed the transfer, since their
    /// requests now end. Returns whether there are any.
    pub(super) fn keep_endings(&mut self) -> bool {
        let rounds: Vec<u8> = self.transfer.approved_endings().map(|ending| ending.round).collect();
        for round in &rounds {
            self.transfer.update_round(*round, |round| round.is_unpaid = true);
        }
        !rounds.is_empty()
    }
}
