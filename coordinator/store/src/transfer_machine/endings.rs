//! Lets approvers end a round of a stopped transfer, so that the nodes can close it.
//!
//! An *ending* is a request by which approvers declare that a round has not paid and never will. It
//! is stored like a retry. It counts as proof only while it is open and approved, because the nodes
//! verify it again when they close the transfer.

use quorate_policy::payload::{Payload, round_id};

use super::{LinkedRequest, TransferRecord, Transition, is_ready};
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

    /// Returns the round that approvers would look up on the chain: the current one for a retry,
    /// and for an ending the first that may have paid.
    #[must_use]
    pub fn round_in_question(&self) -> u8 {
        if self.accepts_attempts() {
            return self.round();
        }
        self.payable().map(|attempt| attempt.round).min().unwrap_or_else(|| self.round())
    }

    /// Returns whether a round's conflict key is a marker, whose absence shows nothing. Such a round
    /// has its own id as its key.
    pub(super) fn has_marker(&self, round: u8) -> bool {
        self.conflict_key(round) == Some(round_id(self.id().as_bytes(), round))
    }
}

impl Transition {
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
