//! The task that sends and tracks the transfers of one *account*, which is one sending address.
//!
//! The worker runs in *steps*. A step checks the mined transfers against the chain's *tracker*,
//! which follows the blocks for all accounts, and reports to the coordinator. If the
//! [schedule](self::schedule) says so, it also [polls](self::poll): it reads the state of every
//! transfer from the chain, and the chain's *driver* plans the next transactions. Slow calls run as
//! [tasks](self::tasks) beside the steps.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! nonce or coin, so that the chain confirms at most one. A *job* is a transfer's active round. The
//! worker *closes* a round by writing its outcome to the *journal*, the relayer's database. A
//! *cancellation* is an attempt that pays no transfer and only uses up a nonce or coin. A *top-up*
//! is a transfer of gas from the main address to a deposit address.

mod admission;
mod balances;
mod broadcast;
mod commitments;
mod consolidation;
mod funding;
mod poll;
mod report;
mod round;
mod schedule;
mod signing;
mod state;
mod status;
mod tasks;
#[cfg(test)]
mod tests;
mod throttle;
mod tracking;
mod transfer;
mod updates;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_policy::{document::relayer::relayer_of, wallet_selector::wallet_id};
use tokio::{sync::Notify, task::JoinSet, time::sleep};

use self::{
    admission::PermitState, broadcast::LastBroadcast, consolidation::Consolidation,
    funding::Funding, schedule::PollSchedule, state::AccountState, tasks::TaskResult,
    throttle::Throttle,
};
pub(crate) use self::{report::move_stored_detail, transfer::record_of};
use quorate_chain_access::{
    configured::OpenAccount,
    driver::{Blocked, Digest, Job, Progress},
    time::now_ms,
};
use quorate_chain_common::database::JournalError;

use crate::relayer::Relayer;

/// The shortest time between two steps, unless `poll_interval` is shorter.
const MIN_STEP_INTERVAL: Duration = Duration::from_millis(250);
/// The pause before an account that could not be opened is tried again.
const OPEN_PAUSE: Duration = Duration::from_secs(10);
/// The number of failed steps in a row after which transfers are reported as blocked.
const TOLERATED_FAILURES: u32 = 3;
/// The shortest interval of rebroadcasts and top-ups, in poll intervals.
const REPEAT_INTERVALS: u32 = 5;
/// The interval of balance reports and of looking up due cleanups, in poll intervals.
const BALANCE_INTERVALS: u32 = 15;

/// The sender of one account's transfers.
struct Worker {
    relayer: Arc<Relayer>,
    /// The account: a wallet's id, or `ID/7` for its deposit address 7.
    name: String,
    /// The account's key, settings, endpoints and driver.
    open: OpenAccount,
    state: AccountState,
    throttle: Throttle,
    tasks: JoinSet<TaskResult>,
    schedule: PollSchedule,
    /// A deposit address's permit to start rounds. Each chain has a limited number.
    permit: PermitState,
    funding: Funding,
    consolidation: Consolidation,
    broadcasts: HashMap<Digest, LastBroadcast>,
    /// The attempts that need no rebroadcast before the next plan.
    skipped_broadcasts: Vec<Digest>,
    /// The jobs that the last poll found blocked.
    blocked: Vec<Blocked>,
    /// The due *cleanups*, in the driver's own encoding: work that remains after a transfer has
    /// ended, such as reclaiming rent.
    due_cleanups: Vec<Vec<u8>>,
    /// The number of failed reads of the chain since the last successful poll.
    failures: u32,
    cleanup_timer: Timer,
    balance_timer: Timer,
}

/// The time of a periodic action's last run.
#[derive(Debug, Default)]
struct Timer(Option<Instant>);

impl Timer {
    /// Returns whether the action is due, and if so restarts the timer.
    fn fire(&mut self, interval: Duration) -> bool {
        let is_due = self.0.is_none_or(|last| last.elapsed() >= interval);
        if is_due {
            self.0 = Some(Instant::now());
        }
        is_due
    }
}

/// Runs an account's worker. A deposit address's worker ends when it has no work.
///
/// `inbox_filled` is notified when the coordinator has sent an update for the account.
pub(crate) async fn run(
    relayer: Arc<Relayer>,
    name: String,
    inbox_filled: Arc<Notify>,
) -> Result<(), JournalError> {
    let open = open_account(&relayer, &name).await;
    let mut worker = Worker::new(relayer, name, open);
    worker.restore().await?;

    loop {
        let started = Instant::now();
        worker.apply_updates().await?;
        if worker.relayer.is_standby() {
            worker.stand_by();
        } else {
            worker.step(started).await?;
        }

        if worker.is_idle() && !worker.is_main_address() && worker.relayer.retire(&worker.name) {
            return Ok(());
        }

        worker.wait_for_next_step(started, &inbox_filled).await?;
        worker.finish_tasks(None).await?;
    }
}

/// Opens an account, and retries until that succeeds.
async fn open_account(relayer: &Relayer, name: &str) -> OpenAccount {
    loop {
        match relayer.chains.open(&relayer.cluster.client, name).await {
            Ok(open) => return open,
            Err(error) => tracing::warn!(account = name, error, "cannot send from this account"),
        }
        sleep(OPEN_PAUSE).await;
    }
}

const fn is_included(job: &Job) -> bool {
    matches!(job.progress, Progress::Included(_))
}

impl Worker {
    fn new(relayer: Arc<Relayer>, name: String, open: OpenAccount) -> Self {
        let account = &open.account;
        let schedule = PollSchedule::new(account.settings.poll_interval, account.longest_pause());
        Self {
            relayer,
            name,
            open,
            state: AccountState::default(),
            throttle: Throttle::default(),
            tasks: JoinSet::new(),
            schedule,
            permit: PermitState::None,
            funding: Funding::default(),
            consolidation: Consolidation::default(),
            broadcasts: HashMap::new(),
            skipped_broadcasts: Vec::new(),
            blocked: Vec::new(),
            due_cleanups: Vec::new(),
            failures: 0,
            cleanup_timer: Timer::default(),
            balance_timer: Timer::default(),
        }
    }

    /// Closes the rounds that have ended, polls the chain if that is due, and reports.
    async fn step(&mut self, now: Instant) -> Result<(), JournalError> {
        // A round that the nodes will never sign ends without a look at the chain.
        self.close(self.state.unsigned_rounds()).await?;

        // After a failure only polls read the chain, so that the retries back off.
        if self.failures == 0 {
            match self.inspect(is_included).await {
                Ok(settled) => self.close(settled).await?,
                Err(error) => self.on_failure(&error),
            }
        }
        self.poll_if_due(now).await?;

        let jobs = self.state.jobs(now_ms());
        self.request_commitments(&jobs);
        let stalled_at = self.stalled_at(&jobs).await;
        self.report_jobs(jobs, stalled_at);
        self.state.forget_idle(now_ms());

        if self.is_main_address() && self.balance_timer.fire(self.poll_intervals(BALANCE_INTERVALS))
        {
            self.report_balances().await;
        }
        self.report_quotes().await;
        Ok(())
    }

    /// Replaces a step while another instance of this relayer does the work. The first step after
    /// a takeover polls at once.
    fn stand_by(&mut self) {
        self.relayer.cluster.metrics.set_load(&self.name, None);
        self.release_permit();
        self.schedule.restart();
    }

    /// Waits for one poll interval after `started`. An update or a finished task shortens the wait.
    async fn wait_for_next_step(
        &mut self,
        started: Instant,
        inbox_filled: &Notify,
    ) -> Result<(), JournalError> {
        let mut pause = self.poll_intervals(1);
        while let Some(rest) = pause.checked_sub(started.elapsed()) {
            tokio::select! {
                () = sleep(rest) => break,
                () = inbox_filled.notified() => {}
                Some(Ok(first)) = self.tasks.join_next() => self.finish_tasks(Some(first)).await?,
            }
            // There is news. The remaining short wait lets one step handle a burst of it.
            pause = pause.min(MIN_STEP_INTERVAL);
        }
        Ok(())
    }

    fn is_idle(&self) -> bool {
        // A cleanup is sent as a cancellation, so it is work only if the policy allows those.
        let has_cleanup = !self.due_cleanups.is_empty() && self.may_cancel();
        self.state.transfers.is_empty()
            && self.state.cancellations.is_empty()
            && !has_cleanup
            && self.tasks.is_empty()
    }

    fn is_main_address(&self) -> bool {
        wallet_id(&self.name) == self.name
    }

    /// Returns whether the policy allows cancellations.
    fn may_cancel(&self) -> bool {
        let policy = self.relayer.cluster.policy();
        relayer_of(&policy, &self.name).is_some_and(|relayer| relayer.cancellations.is_some())
    }

    /// Returns the duration of `count` poll intervals.
    fn poll_intervals(&self, count: u32) -> Duration {
        self.open.account.settings.poll_interval.saturating_mul(count)
    }
}
