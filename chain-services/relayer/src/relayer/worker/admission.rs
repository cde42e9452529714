//! Limits the deposit addresses of a chain that have unmined work, so that sweeps leave the RPC
//! endpoints and the signer nodes free for withdrawals.
//!
//! A deposit address starts a round only with a permit. It can track a started round without one,
//! so an address that is stuck passes its permit on.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! nonce or coin, so that the chain confirms at most one. A *job* is a transfer's active round. A
//! *top-up* is a transfer of gas to a deposit address.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use quorate_chain_access::driver::{Job, Problem, Progress};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Worker, status::JobStatus, tasks::TaskResult};

pub(super) const MAX_ACTIVE_ADDRESSES: usize = 64;
/// The size of a full *backlog*, which is the attempts of all accounts that wait for a signature.
/// Deposit addresses then add none, so that none expires while it waits. A main address is limited
/// by its setting `max_in_flight` instead.
const MAX_BACKLOG: usize = 128;
/// The time after which an address with a blocked attempt is stuck.
const BLOCKED_LIMIT: Duration = Duration::from_secs(60);
/// The time after which an address is stuck although nothing is known to block it.
const UNMINED_LIMIT: Duration = Duration::from_secs(600);

/// The permits of one chain, which are granted in the order of the requests.
struct DepositPermits(Arc<Semaphore>);

impl Default for DepositPermits {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_ACTIVE_ADDRESSES)))
    }
}

/// The state of a deposit address's permit.
pub(super) enum PermitState {
    None,
    Queued,
    Granted { _permit: OwnedSemaphorePermit, since: Instant },
}

impl PermitState {
    pub(super) fn of(permit: Option<OwnedSemaphorePermit>) -> Self {
        match permit {
            Some(permit) => Self::Granted { _permit: permit, since: Instant::now() },
            None => Self::None,
        }
    }
}

impl Worker {
    /// Takes a permit, or joins the queue for one, if a job needs it.
    pub(super) fn request_permit(&mut self, jobs: &[Job]) {
        let starts_round = jobs.iter().any(|job| job.attempts.is_empty());
        let has_asked = !matches!(self.permit, PermitState::None);
        if self.is_main_address() || !starts_round || has_asked {
            return;
        }

        // All workers of a chain share its tracker, which therefore holds the permits.
        let permits = Arc::clone(&self.open.account.tracker.shared::<DepositPermits>().0);
        if let Ok(permit) = Arc::clone(&permits).try_acquire_owned() {
            self.permit = PermitState::of(Some(permit));
        } else {
            self.permit = PermitState::Queued;
            self.tasks.spawn(async { TaskResult::Permit(permits.acquire_owned().await.ok()) });
        }
    }

    /// Returns whether a job waits for the address's permit.
    pub(super) const fn is_queued(&self, job: &Job) -> bool {
        matches!(self.permit, PermitState::Queued) && job.attempts.is_empty()
    }

    /// Returns whether this is a deposit address that has nothing to track, and may not start a
    /// round yet: it is queued for a permit, or the backlog is full.
    pub(super) fn must_wait_to_start(&self, jobs: &[Job]) -> bool {
        if jobs.is_empty() || !self.state.cancellations.is_empty() {
            return false;
        }
        jobs.iter().all(|job| {
            let waits_for_backlog = job.attempts.is_empty() && self.is_backlog_full();
            self.is_queued(job) || waits_for_backlog
        })
    }

    /// Returns how many of a plan's attempts may be submitted. The backlog may have filled during
    /// the poll. An address with a permit then still submits one, which is cheaper than a new poll.
    pub(super) fn max_new_attempts(&self) -> usize {
        if !self.is_backlog_full() {
            return usize::MAX;
        }
        match self.permit {
            PermitState::Granted { .. } => 1,
            PermitState::None | PermitState::Queued => 0,
        }
    }

    /// Returns whether a full backlog holds this address back. It never holds a main address back.
    fn is_backlog_full(&self) -> bool {
        !self.is_main_address() && self.relayer.backlog.load(Ordering::Relaxed) >= MAX_BACKLOG
    }

    /// Passes the permit on, if the address has it. A place in the queue is kept.
    pub(super) fn release_permit(&mut self) {
        if matches!(self.permit, PermitState::Granted { .. }) {
            self.permit = PermitState::None;
        }
    }

    /// Passes the permit on if the address has no unmined work, or is stuck.
    pub(super) fn release_unused_permit(&mut self, jobs: &[JobStatus]) {
        if let PermitState::Granted { since, .. } = self.permit
            && !keeps_permit(jobs, self.expects_top_up(), since.elapsed())
        {
            self.release_permit();
        }
    }
}

/// Returns whether an address has unmined work and is not stuck. `held` is its permit's age.
pub(super) fn keeps_permit(jobs: &[JobStatus], expects_top_up: bool, held: Duration) -> bool {
    let mut can_proceed = false;
    for JobStatus { job, problem } in jobs {
        let is_unmined = job.progress == Progress::Pending;
        if !is_unmined {
            continue;
        }

        // A blocked job without an attempt holds no nonce, so the other jobs decide. One with an
        // attempt holds up all later nonces, and so the whole address.
        let is_blocked = blocks_address(*problem, expects_top_up);
        if is_blocked && !job.attempts.is_empty() {
            return held < BLOCKED_LIMIT;
        }
        if !is_blocked {
            can_proceed = true;
        }
    }
    can_proceed && held < UNMINED_LIMIT
}

/// Returns whether a problem blocks this address while another one could send.
const fn blocks_address(problem: Option<Problem>, expects_top_up: bool) -> bool {
    match problem {
        // The next address would have the same problem, so passing the permit on gains nothing.
        None | Some(Problem::RateLimited | Problem::ChainStalled) => false,
        // Gas that is on its way blocks nothing for long.
        Some(Problem::NoGas) => !expects_top_up,
        Some(_) => true,
    }
}
