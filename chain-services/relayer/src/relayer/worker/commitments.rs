//! Asks the nodes to commit never to sign a round.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! *conflict key*, such as a nonce, so that the chain confirms at most one. A *job* is a transfer's
//! active round.
//!
//! If the nodes have refused all attempts of a round, it still holds its conflict key. Their
//! *non-signing commitments* end the round, and free that key for another transfer.

use std::sync::Arc;

use quorate_chain_access::{
    driver::Job,
    time::{MonotonicTime, to_ms},
};
use quorate_client::{Error, Fix};

use super::{
    Worker, report,
    round::{CommitmentRequest, REFUSAL_BACKOFF, Round, RoundId},
    tasks::TaskResult,
};

/// The pause after a request for non-signing commitments that failed for a temporary reason.
const COMMITMENT_PAUSE_MS: u64 = 5_000;

impl Worker {
    /// Asks the nodes to end the rounds whose attempts were all refused, to free their conflict
    /// keys.
    pub(super) fn request_commitments(&mut self, jobs: &[Job]) {
        for job in jobs {
            if !self.state.can_end_unsigned(job) {
                continue;
            }
            let Some(round) = self.state.round_mut(job.id, job.round) else { continue };
            let CommitmentRequest::DueAt(due_at) = round.commitments else { continue };
            if MonotonicTime::now() < due_at {
                continue;
            }

            round.commitments = CommitmentRequest::Requested;
            let relayer = Arc::clone(&self.relayer);
            let id = RoundId { transfer: job.id, number: job.round };
            // The request carries a report on the round. No problem code fits a refusal.
            let blocked = report::blocked(job, None, "the attempt was refused");
            self.tasks.spawn(async move {
                let has_ended = relayer.cluster.request_commitments(blocked).await;
                TaskResult::Commitments { round: id, has_ended }
            });
        }
    }

    pub(super) fn on_commitments(&mut self, id: RoundId, has_ended: &Result<bool, Error>) {
        let may_cancel = self.may_cancel();
        let Some(round) = self.state.round_mut(id.transfer, id.number) else { return };
        round.on_commitments(id.number, has_ended, may_cancel);

        if let Err(error) = has_ended {
            tracing::warn!(
                transfer = hex::encode(id.transfer),
                %error,
                "failed to waive a round"
            );
        }
    }
}

impl Round {
    /// Applies the answer to a request for commitments. `Ok(true)` means that the round has ended.
    /// `Ok(false)` means that the coordinator has ignored the request, because it is ending the
    /// whole transfer.
    pub(super) fn on_commitments(
        &mut self,
        number: u8,
        has_ended: &Result<bool, Error>,
        may_cancel: bool,
    ) {
        match has_ended {
            // To end the transfer, the coordinator may need proof that the conflict key is used up.
            // The round stays open to report that, or keeps the key for a cancellation, which uses
            // it and pays nothing.
            Ok(false) if self.is_unpaid || may_cancel => {
                self.commitments = CommitmentRequest::Refused;
            }
            // The key is freed. That is right for an ignored request too: without cancellations,
            // only the next transfer can use the key up.
            Ok(_) => {
                // A transfer has few rounds, so each one waits longer before it starts.
                let pause = REFUSAL_BACKOFF.nth(number.into());
                self.commitments = CommitmentRequest::Granted;
                self.resume_at = MonotonicTime::now().plus_ms(to_ms(pause));
            }
            // The nodes do not commit, because they may have signed. They are reachable, so another
            // attempt is made at once, to learn whether they sign this round.
            Err(Error::Fix(Fix::Conflict { .. })) => {
                self.commitments = CommitmentRequest::Refused;
                self.resume_at = MonotonicTime::START;
            }
            Err(_) => {
                let retry_at = MonotonicTime::now().plus_ms(COMMITMENT_PAUSE_MS);
                self.commitments = CommitmentRequest::DueAt(retry_at);
            }
        }
    }
}
