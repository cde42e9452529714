//! Follows the rounds of one sending address on the chain, and closes those that are settled.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! nonce or coin, so that the chain confirms at most one. A *job* is a transfer's active round. A
//! round is *settled* once a final block shows that it is paid or unpaid. The *journal* is the
//! relayer's database.

use std::mem::discriminant;

use quorate_chain_access::{
    driver::{Blocked, Digest, Job, Problem, Progress},
    rpc::RpcError,
    time::now_ms,
};
use quorate_chain_common::{database::JournalError, metrics::Event};
use quorate_policy::{amount::Amount, chain::Asset};
use quorate_proto::{states::ReportOutcome, v1};
use tokio::time::sleep;

use super::{
    MIN_STEP_INTERVAL, TOLERATED_FAILURES, Worker, funding::funded_account, is_included, report,
};

impl Worker {
    /// Reads the progress of the selected jobs from the chain, and returns the closing reports of
    /// the settled ones.
    pub(super) async fn inspect(
        &mut self,
        select: fn(&Job) -> bool,
    ) -> Result<Vec<v1::ChainReport>, RpcError> {
        let mut jobs = self.state.jobs(now_ms());
        jobs.retain(select);
        let progress = self.open.driver.inspect(&jobs).await?;

        let mut settled = Vec::new();
        for (job, progress) in jobs.into_iter().zip(progress) {
            if is_included(&job) && progress == Progress::Pending {
                self.on_reorg(&job);
            }

            // If the job sends gas to a deposit address, that address waits for news of it.
            let has_changed = discriminant(&job.progress) != discriminant(&progress);
            if has_changed && let Some(account) = funded_account(&job) {
                self.relayer.send_top_up_news(&account);
            }

            let received = self.received(&job, &progress).await;
            if let Some(closing) = self.state.set_progress(job, progress) {
                settled.push(report::with_received(closing, received));
            }
        }
        Ok(settled)
    }

    fn on_reorg(&mut self, job: &Job) {
        tracing::warn!(transfer = hex::encode(job.id), "a reorg removed the transaction");
        self.relayer.cluster.metrics.count(Event::Reorg);

        // Forgetting an attempt's last broadcast makes the next one due at once.
        for attempt in &job.attempts {
            self.broadcasts.remove(&attempt.id);
        }
    }

    /// Returns the amount of a token that a final job's recipient got, if it differs from the
    /// amount sent. The transfer is reported as final even if the amount cannot be read.
    async fn received(&mut self, job: &Job, progress: &Progress) -> Option<Amount> {
        let Progress::Final(inclusion) = progress else { return None };
        if job.payment.asset == Asset::Native {
            return None;
        }

        for tries in 1..=TOLERATED_FAILURES {
            match self.open.driver.received(job, &inclusion.hash).await {
                Ok(Some(amount)) if amount != job.payment.amount => return Some(amount),
                Ok(_) => return None,
                Err(_) if tries < TOLERATED_FAILURES => sleep(MIN_STEP_INTERVAL).await,
                Err(error) => tracing::warn!(
                    transfer = hex::encode(job.id),
                    %error,
                    "failed to read the amount received; look it up on the chain"
                ),
            }
        }
        None
    }

    /// Closes rounds with these reports, in memory and in the journal.
    pub(super) async fn close(
        &mut self,
        reports: Vec<v1::ChainReport>,
    ) -> Result<(), JournalError> {
        if reports.is_empty() {
            return Ok(());
        }

        for report in &reports {
            self.log_closed_round(report);
        }
        let unclaimed_attempts = self.state.close(&reports);
        self.relayer.journal.close(reports, unclaimed_attempts).await
    }

    fn log_closed_round(&self, report: &v1::ChainReport) {
        let event = match ReportOutcome::parse(&report.outcome) {
            Some(ReportOutcome::Final) => Event::Final,
            Some(ReportOutcome::Unpaid) => Event::Unpaid,
            // A round in which nothing was signed has an empty outcome.
            _ => Event::Waived,
        };
        self.relayer.cluster.metrics.count(event);

        let outcome = if event == Event::Waived { "waived" } else { report.outcome.as_str() };
        tracing::info!(
            transfer = hex::encode(&report.transfer_id),
            round = report.round,
            outcome,
            transaction_hash = report.transaction_hash,
            problem = report.problem,
            "round closed"
        );
    }

    /// Counts a failed read of the chain. A few in a row block all transfers.
    pub(super) fn on_failure(&mut self, error: &RpcError) {
        self.failures = self.failures.saturating_add(1);
        // The retries back off from the shortest interval.
        if self.failures == 1 {
            self.schedule.restart();
        }

        if self.failures == TOLERATED_FAILURES {
            tracing::warn!(
                account = self.name,
                %error,
                "cannot read the chain; retrying"
            );
        }
        if self.failures >= TOLERATED_FAILURES {
            let problem = Problem::of_rpc_error(error);
            let block = |id: &Digest| Blocked { id: *id, problem, detail: error.to_string() };
            self.blocked = self.state.transfers.keys().map(block).collect();
        }
    }
}
