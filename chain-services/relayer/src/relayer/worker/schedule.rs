//! Decides when a sending address polls the chain: at once after a change, then at doubling
//! intervals.
//!
//! A change is detected by comparing hashes of the address's work.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! nonce or coin, so that the chain confirms at most one. A *job* is a transfer's active round. A
//! *cancellation* is an attempt that pays no transfer and only uses up a nonce or coin. An attempt
//! is *accepted* once an RPC endpoint has taken its broadcast.

use std::{
    hash::{DefaultHasher, Hash as _, Hasher as _},
    mem::discriminant,
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_chain_access::driver::{AttemptRecord, AttemptState, Job};
use quorate_io::backoff::Backoff;

/// The time of an account's next poll.
#[derive(Debug)]
pub(super) struct PollSchedule {
    backoff: Backoff,
    /// The pause that will follow the next poll.
    next_pause: Duration,
    /// `None` if a poll is due.
    last: Option<LastPoll>,
    /// Hashes of the rounds' and of the attempts' states. A collision only delays a poll.
    rounds_hash: u64,
    attempts_hash: u64,
    /// The chain's height when it was last noted.
    height: u64,
}

/// The start of the latest poll, and the pause after it.
#[derive(Debug)]
struct LastPoll {
    started: Instant,
    pause: Duration,
}

impl PollSchedule {
    pub(super) const fn new(shortest: Duration, longest: Duration) -> Self {
        Self {
            backoff: Backoff::new(shortest, longest),
            next_pause: shortest,
            last: None,
            rounds_hash: 0,
            attempts_hash: 0,
            height: 0,
        }
    }

    /// Makes a poll due if the work has changed. Only a change of a round restarts the intervals,
    /// so a stuck account stays cheap although its attempts are replaced.
    pub(super) fn note_work(&mut self, jobs: &[Job], cancellations: &[Arc<AttemptRecord>]) {
        let rounds_hash = hash_rounds(jobs, cancellations);
        let attempts_hash = hash_attempts(jobs, cancellations);
        if rounds_hash != self.rounds_hash {
            self.restart();
        } else if attempts_hash != self.attempts_hash {
            self.poll_now();
        }
        self.rounds_hash = rounds_hash;
        self.attempts_hash = attempts_hash;
    }

    /// Makes a poll due if the chain's height has changed.
    pub(super) const fn note_height(&mut self, height: u64) {
        if self.height != height {
            self.height = height;
            self.poll_now();
        }
    }

    /// Makes a poll due, and starts again from the shortest interval.
    pub(super) fn restart(&mut self) {
        self.last = None;
        self.next_pause = self.backoff.first();
    }

    pub(super) const fn poll_now(&mut self) {
        self.last = None;
    }

    /// Returns whether a poll is due. Without a change, it waits at least `min_pause`.
    pub(super) fn is_due(&self, now: Instant, min_pause: Duration) -> bool {
        let Some(last) = &self.last else { return true };
        now.duration_since(last.started) >= last.pause.max(min_pause)
    }

    /// Notes a poll. The next one follows within `max_pause`, if there is one.
    pub(super) fn note_poll(&mut self, started: Instant, max_pause: Option<Duration>) {
        let pause = self.next_pause.min(max_pause.unwrap_or(Duration::MAX));
        self.last = Some(LastPoll { started, pause });
        self.next_pause = self.backoff.after(self.next_pause);
    }
}

/// Hashes the facts whose change restarts the intervals.
fn hash_rounds(jobs: &[Job], cancellations: &[Arc<AttemptRecord>]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for job in jobs {
        let progress = discriminant(&job.progress);
        (job.id, job.round, progress, job.is_abandoned, job.is_stopped).hash(&mut hasher);
        is_any_accepted(&job.attempts).hash(&mut hasher);
    }
    is_any_accepted(cancellations).hash(&mut hasher);
    hasher.finish()
}

fn is_any_accepted(attempts: &[Arc<AttemptRecord>]) -> bool {
    attempts.iter().any(|attempt| attempt.is_accepted)
}

/// Hashes the facts whose change causes a single poll.
fn hash_attempts(jobs: &[Job], cancellations: &[Arc<AttemptRecord>]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for job in jobs {
        // Submitting an attempt turns one of these into the other, which is no reason to poll.
        let is_active = job.may_attempt || job.is_signing();
        (is_active, job.is_unsignable).hash(&mut hasher);
    }

    for attempt in jobs.iter().flat_map(|job| &job.attempts).chain(cancellations) {
        // A signed attempt counts only once its broadcast is answered. Otherwise the signature and
        // the answer would each cause a poll.
        let is_refused = matches!(attempt.state, AttemptState::Refused { .. });
        let is_answered = attempt.is_accepted || attempt.rejection.is_some();
        if is_refused || is_answered {
            (attempt.id, is_refused, attempt.is_accepted).hash(&mut hasher);
        }
    }
    hasher.finish()
}
