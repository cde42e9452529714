//! Tells the coordinator and the metrics the state of one sending address's transfers.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! nonce or coin, so that the chain confirms at most one. A *job* is a transfer's active round. A
//! *top-up* is a transfer of gas to a deposit address.

use std::collections::HashMap;

use quorate_chain_access::{
    driver::{Blocked, Digest, Job, Problem, Progress},
    time::{now_ms, to_ms},
};
use quorate_chain_common::metrics::AccountLoad;
use quorate_proto::v1;

use super::{
    TOLERATED_FAILURES, Worker, admission::MAX_ACTIVE_ADDRESSES, funding::funded_account, report,
};

/// A job, and the problem that blocks it.
pub(super) struct JobStatus {
    pub(super) job: Job,
    /// A job that waits for a top-up has `NoGas` here, unlike in its report.
    pub(super) problem: Option<Problem>,
}

impl Worker {
    /// Returns the height at which the chain has stalled, if a job waits for a block.
    pub(super) async fn stalled_at(&mut self, jobs: &[Job]) -> Option<u64> {
        if !jobs.iter().any(|job| self.awaits_block(job)) {
            return None;
        }

        let tracker = &self.open.account.tracker;
        let height = tracker.height().await.ok()?;
        if tracker.status().is_stalled { Some(height) } else { None }
    }

    /// Returns whether a job was broadcast so long ago that a block should have followed. Only that
    /// shows a stall, because some chains make no blocks while idle.
    fn awaits_block(&self, job: &Job) -> bool {
        let stall_after_ms = to_ms(self.open.factory.head.stall_after);
        let before_ms = now_ms().saturating_sub(stall_after_ms);
        let has_old_attempt = job
            .attempts
            .iter()
            .any(|attempt| attempt.is_accepted && attempt.created_ms <= before_ms);
        job.progress == Progress::Pending && has_old_attempt
    }

    /// Returns the reason that a job waits although nothing on the chain blocks it.
    fn wait_reason(&self, job: &Job, stalled_at: Option<u64>) -> Option<Blocked> {
        if job.is_unsignable && !job.is_abandoned {
            let detail = "the nodes neither sign this round nor end it".to_owned();
            return Some(Blocked { id: job.id, problem: Problem::Unsignable, detail });
        }

        if self.is_queued(job) {
            let detail =
                format!("{MAX_ACTIVE_ADDRESSES} deposit addresses are sending; this one follows");
            return Some(Blocked { id: job.id, problem: Problem::Queued, detail });
        }

        if let Some(height) = stalled_at
            && self.awaits_block(job)
        {
            let detail = format!("no block after {height}; compare the endpoints with an explorer");
            return Some(Blocked { id: job.id, problem: Problem::ChainStalled, detail });
        }
        None
    }

    /// Queues every report that the coordinator lacks, acts on the jobs' problems, and updates the
    /// metrics.
    pub(super) fn report_jobs(&mut self, jobs: Vec<Job>, stalled_at: Option<u64>) {
        self.report_settled_rounds();

        let polled: HashMap<Digest, Blocked> =
            self.blocked.iter().map(|blocked| (blocked.id, blocked.clone())).collect();
        let mut load = AccountLoad { open: jobs.len(), ..AccountLoad::default() };
        let mut statuses = Vec::new();
        for job in jobs {
            let Some(transfer) = self.state.transfers.get(&job.id) else { continue };
            let delivery = transfer.delivery(job.round);
            let mut blocked = report::why_blocked(&job, delivery, polled.get(&job.id));
            if transfer.is_limited(job.round) {
                blocked = report::why_blocked_by_limit(&job, blocked);
            }
            let blocked = blocked.or_else(|| self.wait_reason(&job, stalled_at));
            let problem = blocked.as_ref().map(|blocked| blocked.problem);

            // A lack of gas is shown as the state of its top-up.
            let shown = blocked.map(|blocked| self.funding.with_top_up_state(blocked));
            if let Some(shown) = &shown {
                let count = load.blocked.entry(shown.problem).or_default();
                *count = count.saturating_add(1);
            }
            if let Some(report) = report::open_round(&job, delivery, shown.as_ref(), transfer.state)
                && self.should_send(&report, transfer.reported.as_ref())
            {
                self.report_open_round(&job, report);
            }

            statuses.push(JobStatus { job, problem });
        }

        self.cancel_outpriced_top_ups(&statuses);
        self.release_unused_permit(&statuses);
        self.relayer.cluster.metrics.set_load(&self.name, Some(load));
    }

    /// Queues the reports of paid and unpaid rounds that the coordinator lacks.
    fn report_settled_rounds(&mut self) {
        for transfer in self.state.transfers.values_mut() {
            let Some(settled) = transfer.settled_report().cloned() else { continue };
            if report::is_news(&settled, transfer.reported.as_ref()) {
                transfer.reported = Some(settled.clone());
                self.relayer.reports.add_transfer(settled);
            }
        }
    }

    /// Returns whether to send the report of an open round. `last` is the coordinator's.
    fn should_send(&self, report: &v1::ChainReport, last: Option<&v1::ChainReport>) -> bool {
        // The first few failed reads of the chain are not reported, and neither is anything else
        // meanwhile: after a restart, the round's progress is unknown until a read succeeds.
        let is_failure_tolerated = (1..TOLERATED_FAILURES).contains(&self.failures);
        if is_failure_tolerated {
            return false;
        }

        // A change of wording is usually no news, but only the wording says why a top-up has
        // failed.
        let is_reworded = last.is_some_and(|last| last.detail != report.detail);
        report::is_news(report, last) || (is_reworded && self.funding.is_needed())
    }

    /// Queues a report, and logs it if the transfer is blocked.
    fn report_open_round(&mut self, job: &Job, report: v1::ChainReport) {
        let is_blocked = !report.problem.is_empty() && report.problem != Problem::Queued.as_str();
        if is_blocked {
            // If this is a top-up, the deposit address that waits for it must learn of the problem.
            if let Some(account) = funded_account(job) {
                self.relayer.send_top_up_news(&account);
            }
            tracing::warn!(
                transfer = hex::encode(job.id),
                problem = report.problem,
                detail = report.detail,
                "transfer blocked"
            );
        }

        if let Some(transfer) = self.state.transfers.get_mut(&job.id) {
            transfer.reported = Some(report.clone());
        }
        self.relayer.reports.add_transfer(report);
    }
}
