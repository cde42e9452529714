//! Sends signed attempts to all RPC endpoints, and repeats that at doubling intervals.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! nonce or coin, so that the chain confirms at most one. A *job* is a transfer's active round. A
//! *cancellation* is an attempt that pays no transfer and only uses up a nonce or coin. A *stopped*
//! transfer, such as a cancelled one, should no longer be paid.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_chain_access::{
    driver::{AttemptRecord, Digest, Job, Progress},
    rpc::{ErrorClass, Priority, RpcError, too_few},
};
use quorate_io::backoff::Backoff;

use super::{REPEAT_INTERVALS, Worker, round::Delivery, tasks::TaskResult};

/// The latest broadcast of an attempt.
#[derive(Debug, Default)]
pub(super) struct LastBroadcast {
    /// `None` while it is running.
    ended: Option<Instant>,
    /// The time from its end until the next broadcast.
    pause: Duration,
}

impl LastBroadcast {
    fn is_next_due(&self) -> bool {
        self.ended.is_some_and(|ended| ended.elapsed() >= self.pause)
    }
}

/// The endpoints' combined answer to a broadcast.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BroadcastOutcome {
    /// An endpoint has the transaction, and no quorum rejects it.
    Accepted,
    /// A quorum rejects it for the same reason. Another endpoint may have it.
    Rejected(RpcError),
    Failed(RpcError),
}

impl BroadcastOutcome {
    /// Combines the answers, of which `quorum` must agree. `earlier` is the attempt's last
    /// rejection.
    pub(super) fn of(
        answers: Vec<Result<(), RpcError>>,
        quorum: usize,
        earlier: Option<&RpcError>,
    ) -> Self {
        let count = answers.len();
        let mut errors = Vec::new();
        for error in answers.into_iter().filter_map(Result::err) {
            // A duplicate counts as accepted, unless the attempt was rejected before: an endpoint
            // may remember a transaction that it has rejected, and then call it a duplicate.
            match (error.class(), earlier) {
                (ErrorClass::Duplicate, None) => {}
                (ErrorClass::Duplicate, Some(rejection)) => errors.push(rejection.clone()),
                _ => errors.push(error),
            }
        }

        let accepted = count.saturating_sub(errors.len());
        if accepted >= quorum {
            return Self::Accepted;
        }

        // The combined error is a rejection only if a quorum has rejected the transaction.
        // Otherwise one endpoint that has it suffices to get it mined.
        match too_few(accepted, quorum, errors) {
            error @ RpcError::Rejected { .. } => Self::Rejected(error),
            _ if accepted > 0 => Self::Accepted,
            error => Self::Failed(error),
        }
    }
}

impl Worker {
    pub(super) fn is_broadcasting(&self, attempt: &AttemptRecord) -> bool {
        self.broadcasts.get(&attempt.id).is_some_and(|last| last.ended.is_none())
    }

    /// Broadcasts the newest signed attempt of each unmined job, and the cancellations, if due.
    pub(super) fn rebroadcast_pending(&mut self, jobs: &[Job]) {
        // Forget the attempts that are no longer tracked.
        self.broadcasts.retain(|id, _| self.state.record(*id).is_some());

        let mut attempts = Vec::new();
        for job in jobs {
            if job.progress == Progress::Pending
                && let Some(newest) =
                    job.attempts.iter().rfind(|attempt| attempt.signed().is_some())
            {
                attempts.push(Arc::clone(newest));
            }
        }
        attempts.extend(self.state.cancellation_records());

        // The chain's driver names the attempts that need no rebroadcast for now.
        for attempt in attempts {
            if !self.skipped_broadcasts.contains(&attempt.id) {
                self.broadcast(&attempt);
            }
        }
    }

    /// Starts a broadcast of a signed attempt, if one is due.
    pub(super) fn broadcast(&mut self, attempt: &AttemptRecord) {
        let Some(signed) = attempt.signed() else { return };
        let id = attempt.id;
        let is_due = self.broadcasts.get(&id).is_none_or(LastBroadcast::is_next_due);
        if !is_due || self.is_withheld(attempt) {
            return;
        }
        // Mark the broadcast as running.
        self.broadcasts.entry(id).or_default().ended = None;

        let bytes = signed.bytes.clone();
        let earlier = attempt.rejection.clone();
        let endpoints = self.open.account.endpoints.with_priority(Priority::Broadcast);
        let send = self.open.factory.broadcast;
        self.tasks.spawn(async move {
            let answers = endpoints.all(|endpoint| send(endpoint, bytes.clone())).await;
            let outcome = BroadcastOutcome::of(answers, endpoints.quorum(), earlier.as_ref());
            TaskResult::Broadcast { attempt: id, outcome }
        });
    }

    /// Returns whether to keep an attempt off the chain because it pays only stopped transfers.
    ///
    /// Its nonce or coin must still become free, so it is withheld only if it will expire or can be
    /// cancelled.
    fn is_withheld(&self, attempt: &AttemptRecord) -> bool {
        if !self.state.is_unwanted(attempt) {
            return false;
        }
        let can_cancel = self.may_cancel() && !self.state.is_cancellation_denied(attempt);
        self.open.factory.has_expiring_attempts || can_cancel
    }

    /// Notes the result of a broadcast in the attempt and in each round that it belongs to.
    pub(super) fn on_broadcast(&mut self, id: Digest, outcome: BroadcastOutcome) {
        self.schedule_rebroadcast(id, &outcome);

        self.state.change_rounds(id, |round| match &outcome {
            BroadcastOutcome::Accepted => round.delivery = Delivery::Sent,
            // A round that was sent once can be paid, whatever becomes of later broadcasts.
            _ if round.delivery == Delivery::Sent => {}
            BroadcastOutcome::Rejected(error) | BroadcastOutcome::Failed(error) => {
                round.delivery = Delivery::Failed(error.clone());
            }
        });

        match outcome {
            BroadcastOutcome::Accepted => self.state.set_rejection(id, None),
            BroadcastOutcome::Rejected(error) => self.state.set_rejection(id, Some(error)),
            BroadcastOutcome::Failed(_) => {}
        }
    }

    /// Notes the end of an attempt's broadcast, and doubles the pause before the next one.
    fn schedule_rebroadcast(&mut self, id: Digest, outcome: &BroadcastOutcome) {
        // A broadcast that no endpoint has accepted is repeated sooner.
        let intervals = if *outcome == BroadcastOutcome::Accepted { REPEAT_INTERVALS } else { 1 };
        let shortest = self.poll_intervals(intervals);
        // A rebroadcast starts only when the worker polls the chain. Its pause stays well below the
        // longest one between polls, so that it cannot just miss a poll and wait twice as long.
        let longest = self.open.account.longest_pause().checked_div(2).unwrap_or_default();

        let last = self.broadcasts.entry(id).or_default();
        last.ended = Some(Instant::now());
        last.pause = Backoff::new(shortest, longest.max(shortest)).after(last.pause);

        // Only another broadcast shows whether a top-up was large enough, so each poll makes one.
        if let BroadcastOutcome::Rejected(error) = outcome
            && error.class() == ErrorClass::InsufficientFunds
        {
            last.pause = Duration::ZERO;
        }
    }
}
