//! Ends rounds with retries, observations and non-signing commitments.
//!
//! Observations and non-signing commitments prove that a round can never pay. A retry only permits
//! the next round: the attempts of the round that it ends still count as payable.
//!
//! A *round* is a transfer's attempts that share a *conflict key*, such as a nonce, so the chain
//! confirms at most one. An *observation* is an observer's signed statement about the chain. A
//! *non-signing commitment* is a node's signed promise that it has released no signature share in
//! the round, and never will. A *retry* is a request for permission to begin the next round without
//! such proof.

use prost::bytes::Bytes;
use quorate_policy::payload::{Claim, MAX_ROUNDS, RoundEnd, SignedObservation};
use serde_json::json;

use super::{
    EndedBy, ReportOutcome, StoreWrite, TransferRecord, Transition, TransitionError, is_ready,
};
use crate::store::RequestId;

/// The current policy's rules for the observations of one round.
#[derive(Clone, Copy)]
pub(crate) struct ObserverRules<'a> {
    /// Selects the stored observations that still count.
    pub(crate) is_valid: &'a dyn Fn(&SignedObservation) -> bool,
    /// Decides whether these observations end the round.
    pub(crate) is_enough: &'a dyn Fn(&[SignedObservation]) -> bool,
}

/// The store's knowledge of whether a node has released a signature share in a round.
#[derive(Debug, PartialEq, Eq)]
pub enum RoundSigning {
    Unsigned,
    /// Only these attempts may be signed. They failed, and count as unsigned once their
    /// reservations under the limits are refunded.
    AwaitingRefunds(Vec<RequestId>),
    MayBeSigned,
}

impl TransferRecord {
    /// Returns whether a node may have released a signature share in a round.
    #[must_use]
    pub fn round_signing(&self, round: u8) -> RoundSigning {
        let attempts: Vec<_> =
            self.possibly_signed().filter(|attempt| attempt.round == round).collect();
        if attempts.is_empty() {
            RoundSigning::Unsigned
        } else if attempts.iter().all(|attempt| self.has_failed_unsigned(attempt)) {
            RoundSigning::AwaitingRefunds(attempts.iter().map(|attempt| attempt.id).collect())
        } else {
            RoundSigning::MayBeSigned
        }
    }

    /// Returns the previous round if its retry was withdrawn before any attempt relied on it.
    fn round_to_reopen(&self) -> Option<u8> {
        let round = self.round();
        let withdrawn = self.used_retries().find(|retry| retry.state.is_final())?;
        let is_unused = self.possibly_signed().all(|attempt| attempt.round < round);
        let is_previous = withdrawn.round.saturating_add(1) == round;
        if is_unused && is_previous { Some(withdrawn.round) } else { None }
    }
}

impl Transition {
    /// Binds the claim's round to its conflict key.
    pub(super) fn fix_conflict_key(&mut self, claim: &Claim) {
        self.transfer.update_round(claim.round(), |round| {
            round.conflict_key = Some(claim.conflict_key);
        });
        self.writes.push(StoreWrite::Progress);
    }

    /// Stores one observation for each observer, and ends the round once there are enough.
    pub(super) fn on_observation(
        &mut self,
        signed: &SignedObservation,
        ObserverRules { is_valid, is_enough }: ObserverRules<'_>,
    ) -> Result<(), TransitionError> {
        let transfer = &self.transfer;
        let new = &signed.observation;
        let round = transfer.round_at(new.round).ok_or(TransitionError::OtherConflictKey)?;
        if round.conflict_key != Some(new.conflict_key) {
            return Err(TransitionError::OtherConflictKey);
        }

        let mut observations: Vec<_> = round.decoded_observations().filter(is_valid).collect();
        if transfer.state.is_terminal() {
            return if round.is_unpaid { Ok(()) } else { Err(TransitionError::Ended) };
        }

        // A round that is proven unpaid needs no more observations, with one exception. The nodes
        // commit never to sign a stopped transfer only on those that their current policy accepts,
        // and a new policy may no longer accept the stored ones.
        let is_proof_outdated = !round.observations.is_empty() && !is_enough(&observations);
        let needs_new_proof = is_proof_outdated && transfer.needs_closing();
        if round.is_unpaid && !needs_new_proof {
            return Ok(());
        }

        let is_new = observations.iter().all(|known| known.observation.observer != new.observer);
        if is_new {
            observations.push(signed.clone());
            let detail =
                json!({ "observer": new.observer, "round": new.round, "block": new.block });
            self.log("transfer-observation", detail);
        }
        let encoded = observations.iter().map(|observation| observation.encode().into()).collect();
        self.transfer.update_round(new.round, |round| round.observations = encoded);

        // A repeated observation can be enough, if a new policy asks for fewer.
        if is_enough(&observations) {
            self.end_unpaid(new.round, &RoundEnd::Observed(observations));
        } else if !is_new {
            return Ok(());
        }
        self.update_state()
    }

    /// Ends the current round with the nodes' non-signing commitments.
    pub(super) fn on_round_unsigned(
        &mut self,
        round: u8,
        commitments: &[Bytes],
    ) -> Result<(), TransitionError> {
        if round != self.transfer.round() {
            return Err(TransitionError::OtherRound);
        }
        if self.transfer.state.is_terminal() {
            return Err(TransitionError::Ended);
        }

        let evidence =
            RoundEnd::Waived(commitments.iter().map(|commitment| commitment.to_vec()).collect());
        self.end_unpaid(round, &evidence);
        self.update_state()
    }

    /// Ends the current round if its retry is approved, or undoes the effect of a withdrawn retry.
    pub(super) fn apply_retries(&mut self) -> Result<(), TransitionError> {
        let transfer = &mut self.transfer;
        if !transfer.accepts_attempts() {
            return Ok(());
        }
        if let Some(previous) = transfer.round_to_reopen() {
            self.reopen(previous);
            return Ok(());
        }

        // A reorg or a late inclusion can replace the report on which the retry was based.
        if transfer.chain_outcome() != Some(ReportOutcome::Unpaid) {
            return Ok(());
        }

        let round = transfer.round();
        let approved =
            transfer.retries.iter().find(|retry| retry.round == round && is_ready(&retry.status));
        let Some(retry) = approved else { return Ok(()) };

        let signed = retry.signed_retry.clone().ok_or(TransitionError::UnreadableRetry)?;
        let ended_by =
            EndedBy::Retry { id: retry.id, evidence: RoundEnd::Retry(signed).encode().into() };
        transfer.update_round(round, |round| round.ended_by = Some(ended_by));
        self.log_round("retry");
        Ok(())
    }

    /// Makes a round current again, because the retry that ended it was withdrawn.
    fn reopen(&mut self, round: u8) {
        self.transfer.update_round(round, |round| round.ended_by = None);
        self.log_round("retry-withdrawn");

        // Observers may have confirmed that round since, and they do not repeat it.
        if let Some(observed) = self.transfer.round_at(round)
            && observed.is_unpaid
        {
            let evidence = RoundEnd::Observed(observed.decoded_observations().collect());
            self.end_unpaid(round, &evidence);
        }
    }

    /// Records that a round can never pay. If it is the current one and not the last, the next
    /// begins.
    fn end_unpaid(&mut self, round: u8, evidence: &RoundEnd) {
        let transfer = &mut self.transfer;
        transfer.update_round(round, |round| {
            round.is_unpaid = true;
            // New proof replaces old proof. A retry stays, because later attempts embed it.
            if let Some(EndedBy::Proof(proof)) = &mut round.ended_by {
                *proof = evidence.encode().into();
            }
        });

        // The nodes may have lacked this proof, so a stopped transfer is scheduled anew for them.
        transfer.closing.due_ms = None;
        // The proof overrides what the relayer has reported about the round.
        transfer.progress.chain_report.take_if(|report| report.round == u32::from(round));

        let is_last = round.saturating_add(1) >= MAX_ROUNDS;
        if round != transfer.round() || is_last {
            return;
        }

        // The evidence opens the next round, so a retry that still waits is no longer needed.
        if let Some(retry_id) = transfer.open_retry(round).map(|retry| retry.id) {
            self.end_retry(retry_id);
        }

        self.transfer.update_round(round, |round| round.ended_by = Some(EndedBy::new(evidence)));
        let cause =
            if matches!(evidence, RoundEnd::Waived(_)) { "waivers" } else { "observations" };
        self.log_round(cause);
    }

    fn log_round(&mut self, cause: &str) {
        self.log("transfer-round", json!({ "round": self.transfer.round(), "cause": cause }));
    }
}
