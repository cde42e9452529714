//! Polls the chain for one sending address, and acts on what it shows:
//!
//! 1. Reads the progress of each *job*, which is the current try to pay one transfer. A job's
//!    *attempts* are transactions with one nonce or coin, so the chain confirms at most one.
//! 2. Asks the chain's driver for a plan: the next attempts, and the gas that the address lacks.
//! 3. Has those attempts signed, and broadcasts the earlier ones again.
//!
//! A *cancellation* is an attempt that pays nothing, and only uses up a nonce or coin.

use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

use quorate_chain_access::{
    decimals,
    driver::{Digest, Job, MAX_POLL_PAUSE, Plan, Workload},
    rpc::RpcError,
    time::{MonotonicTime, now_ms},
};
use quorate_chain_common::database::JournalError;
use quorate_policy::{
    amount::Amount, document::Document, id::WalletId, wallet_selector::wallet_id,
};

use super::{BALANCE_INTERVALS, Worker, funding::funded_account, is_included};

impl Worker {
    /// Polls if the work has changed, or if the schedule's pause has passed.
    pub(super) async fn poll_if_due(&mut self, now: Instant) -> Result<(), JournalError> {
        let jobs = self.note_work();

        // Where blocks are rare, each one is worth a poll.
        let has_unmined_job = !jobs.iter().all(is_included);
        let awaits_block = has_unmined_job || !self.state.cancellations.is_empty();
        if self.open.factory.head.has_rare_blocks
            && awaits_block
            && let Ok(height) = self.open.account.tracker.height().await
        {
            self.schedule.note_height(height);
        }

        if !self.schedule.is_due(now, self.min_pause(&jobs)) {
            return Ok(());
        }
        self.request_permit(&jobs);
        if self.must_wait_to_start(&jobs) {
            return Ok(());
        }
        self.poll(now).await
    }

    /// Returns the jobs, and has the schedule make a poll due if they have changed.
    fn note_work(&mut self) -> Vec<Job> {
        let jobs = self.state.jobs(now_ms());
        self.schedule.note_work(&jobs, &self.state.cancellation_records());
        jobs
    }

    /// Returns the shortest pause between polls. It is long while every job only waits for an event
    /// that causes a poll by itself.
    fn min_pause(&self, jobs: &[Job]) -> Duration {
        let has_other_work = !self.state.cancellations.is_empty() || !self.due_cleanups.is_empty();
        let are_all_waiting = !jobs.is_empty() && jobs.iter().all(|job| self.awaits_event(job));
        if self.failures > 0 || has_other_work || !are_all_waiting {
            return Duration::ZERO;
        }

        // Mined transfers are followed without polls, and there can be thousands of deposit
        // addresses. Those therefore stop polling altogether.
        if !self.is_main_address() && jobs.iter().all(is_included) {
            return Duration::MAX;
        }
        MAX_POLL_PAUSE
    }

    /// Returns whether a job waits for gas, for its first attempt to be sent, or for finality.
    fn awaits_event(&self, job: &Job) -> bool {
        match job.attempts.as_slice() {
            [] => self.funding.is_waiting(),
            [first] if job.is_signing() || self.is_broadcasting(first) => true,
            _ => is_included(job),
        }
    }

    /// Inspects every job that has attempts, closes the settled ones, and executes a new plan.
    async fn poll(&mut self, started: Instant) -> Result<(), JournalError> {
        let planned = match self.inspect(has_attempts).await {
            Ok(settled) => {
                self.close(settled).await?;
                self.plan().await
            }
            Err(error) => Err(error),
        };

        // A plan can set a deadline for the next poll.
        let mut max_pause = None;
        match planned {
            Ok(plan) => {
                let next_plan_at = plan.next_plan_at;
                self.failures = 0;
                self.execute(plan).await?;
                max_pause = next_plan_at.map(|next_plan_at| time_between(started, next_plan_at));
            }
            Err(error) => self.on_failure(&error),
        }
        self.schedule.note_poll(started, max_pause);

        // A broadcast needs only one working endpoint, so it also follows a failed poll.
        self.rebroadcast_pending(&self.state.jobs(now_ms()));
        Ok(())
    }

    /// Asks the driver for the next attempts, within the bounds of the current policy.
    async fn plan(&mut self) -> Result<Plan, RpcError> {
        let now_ms = now_ms();
        let policy = self.relayer.cluster.policy();
        let id = WalletId::parse(wallet_id(&self.name)).ok();
        let wallet = id.as_ref().and_then(|id| policy.wallets().get(id));
        let max_fee = wallet.map(|wallet| wallet.max_fee);
        // Nodes refuse an attempt that pays several transfers under a `count` limit.
        let may_batch = !has_count_limit(&policy, id.as_ref());

        let mut jobs = self.note_work();
        self.request_permit(&jobs);

        // A job that is blocked here keeps its earlier attempts, which can still pay.
        let blocked = decimals::blocked_jobs(&self.open.account, &jobs).await;
        let blocked_ids: HashSet<Digest> = blocked.iter().map(|blocked| blocked.id).collect();
        for job in jobs.iter_mut().filter(|job| blocked_ids.contains(&job.id)) {
            job.may_attempt = false;
        }
        jobs.retain(|job| !self.is_queued(job) && (job.may_attempt || !job.attempts.is_empty()));

        // Withdrawals go before gas for deposit addresses. The sort is stable, so each group stays oldest first.
        jobs.sort_by_cached_key(|job| funded_account(job).is_some());
        self.request_sources(&jobs);

        let work = Workload {
            jobs,
            cancellations: self.state.cancellation_records(),
            cancellation_fee_cap: if self.may_cancel() { max_fee } else { None },
            max_fee: max_fee.unwrap_or(Amount::ZERO),
            may_batch,
            due_cleanups: self.due_cleanups.clone(),
            deposit_sources: self.consolidation.sources.clone(),
            now_ms,
            monotonic_now: MonotonicTime::now(),
        };
        let mut plan = self.open.driver.plan(&work).await?;
        plan.blocked.extend(blocked);
        Ok(plan)
    }

    /// Stores a plan's changes, submits its attempts and requests the gas that it asks for.
    async fn execute(&mut self, mut plan: Plan) -> Result<(), JournalError> {
        // A cleanup is work that remains after a transfer, such as reclaiming rent. It also becomes
        // due with time, so the journal is asked now and then in any case.
        let has_cleanup_changes = !plan.cleanups.is_empty() || !plan.finished_cleanups.is_empty();
        if has_cleanup_changes || self.cleanup_timer.fire(self.poll_intervals(BALANCE_INTERVALS)) {
            let journal = &self.relayer.journal;
            self.due_cleanups = journal
                .update_cleanups(&self.name, plan.cleanups, plan.finished_cleanups, now_ms())
                .await?;
        }
        self.close_cancellations(plan.finished_cancellations).await?;

        plan.drafts.truncate(self.max_new_attempts());
        let unrecorded = self.submit(plan.drafts).await?;

        self.blocked = plan.blocked;
        self.blocked.extend(unrecorded);
        self.skipped_broadcasts = plan.skipped_broadcasts;
        self.fund(plan.top_up, plan.unfunded);
        Ok(())
    }

    /// Removes finished cancellations from memory and from the journal.
    async fn close_cancellations(&mut self, finished: Vec<Digest>) -> Result<(), JournalError> {
        if finished.is_empty() {
            return Ok(());
        }
        self.state.remove_cancellations(&finished);
        let closed_rounds = Vec::new();
        self.relayer.journal.close(closed_rounds, finished).await
    }
}

/// Returns whether this job or an earlier one of its transfer has an attempt that the chain may confirm.
fn has_attempts(job: &Job) -> bool {
    !job.attempts.is_empty() || !job.earlier_attempts.is_empty()
}

/// Returns the time from `start` until `end`, or until now if `end` has passed.
fn time_between(start: Instant, end: MonotonicTime) -> Duration {
    let remaining = Duration::from_millis(end.ms_since(MonotonicTime::now()));
    remaining.saturating_add(start.elapsed())
}

/// Returns whether a rule that can match the wallet has a `count` limit.
fn has_count_limit(policy: &Document, wallet: Option<&WalletId>) -> bool {
    policy.rules().iter().any(|rule| {
        let matches_wallet = match &rule.matches.wallets {
            Some(named) => wallet.is_some_and(|id| named.contains(id)),
            None => true,
        };
        matches_wallet && rule.limits.iter().any(|limit| limit.count.is_some())
    })
}
