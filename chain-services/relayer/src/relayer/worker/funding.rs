//! Requests gas for a deposit address, and tells it when the gas arrives.
//!
//! A *top-up* is a transfer of gas from the wallet's main address. The deposit address's worker
//! requests it from the *gas station*, which submits it as an initiator. The main address's worker
//! then sends it like any other transfer.
//!
//! A *job* is the active round of a transfer: its transactions (*attempts*) that share a nonce or
//! coin. The chain's *driver* plans the attempts, and finds the jobs that lack gas.

use std::{sync::Arc, time::Duration};

use quorate_chain_access::{
    driver::{Blocked, Digest, Job, Problem},
    text::printable,
};
use quorate_chain_common::{cluster::RETRY_PAUSE, metrics::Event};
use quorate_client::Error;
use quorate_policy::{amount::Amount, document::Document, wallet_selector::WalletSelector};

use super::{REPEAT_INTERVALS, Timer, Worker, status::JobStatus, tasks::TaskResult};
use crate::relayer::top_up::{TopUp, can_raise_cap};

/// The pause after a top-up that failed.
const FAILURE_PAUSE: Duration = Duration::from_secs(30);
/// The pause between cancellations of top-ups.
const CANCELLATION_PAUSE: Duration = Duration::from_secs(5);

/// The state of a deposit address's top-ups.
#[derive(Debug, Default)]
pub(super) struct Funding {
    /// The jobs for which the last plan asked for a top-up, oldest first.
    unfunded: Vec<Digest>,
    /// The transfer for which the last top-up was requested.
    requested_for: Option<Digest>,
    is_requesting: bool,
    /// Whether a top-up is submitted, and the main address's worker has yet to report on it.
    pub(super) is_under_way: bool,
    /// The reason that the last top-up failed.
    failure: Option<String>,
    request_timer: Timer,
    /// Paces a main address's cancellations of top-ups.
    cancellation_timer: Timer,
}

impl Funding {
    pub(super) const fn is_needed(&self) -> bool {
        !self.unfunded.is_empty()
    }

    /// Replaces the driver's request for gas with the state of the top-up, if the job gets one.
    pub(super) fn with_top_up_state(&self, blocked: Blocked) -> Blocked {
        if blocked.problem != Problem::NoGas || !self.unfunded.contains(&blocked.id) {
            return blocked;
        }

        match &self.failure {
            Some(failure) => {
                let detail = format!("the gas top-up failed: {failure}");
                Blocked { id: blocked.id, problem: Problem::TopUpFailed, detail }
            }
            None => {
                let detail = "waiting for a gas top-up from the wallet's main address".to_owned();
                Blocked { id: blocked.id, problem: Problem::Queued, detail }
            }
        }
    }

    /// Returns the oldest job without gas if a request for its top-up is due, and notes the
    /// request.
    fn start_request(&mut self, min_pause: Duration) -> Option<Digest> {
        let oldest = *self.unfunded.first()?;
        self.forget_other_failure();

        let pause = if self.failure.is_some() { FAILURE_PAUSE } else { RETRY_PAUSE };
        if self.is_requesting || !self.request_timer.fire(pause.max(min_pause)) {
            return None;
        }

        self.requested_for = Some(oldest);
        self.is_requesting = true;
        Some(oldest)
    }

    /// Notes the end of a request, with the reason if it has failed.
    fn finish_request(&mut self, failure: Option<String>) {
        self.is_requesting = false;
        self.failure = failure;
        self.forget_other_failure();
    }

    /// Forgets a failure if another job is now the oldest without gas. Each transfer has top-ups of
    /// its own, so an earlier one's failure says nothing about them.
    fn forget_other_failure(&mut self) {
        if self.is_needed() && self.unfunded.first() != self.requested_for.as_ref() {
            self.failure = None;
        }
    }

    /// Returns whether the address waits for a top-up that is requested or on its way.
    pub(super) const fn is_waiting(&self) -> bool {
        self.is_needed() && (self.is_requesting || self.is_under_way)
    }
}

/// Returns the selector of the wallet's own deposit address that a job pays, as a top-up does.
pub(super) fn funded_account(job: &Job) -> Option<String> {
    let selector = WalletSelector::parse(&job.transfer.intent().wallet).ok()?;
    let child = selector.to_child?;
    Some(format!("{}/{child}", selector.wallet))
}

impl Worker {
    pub(super) const fn expects_top_up(&self) -> bool {
        self.funding.is_needed() && self.funding.failure.is_none()
    }

    /// Notes the jobs that lack gas, and requests a top-up for the oldest if one is due. `amount`
    /// is the gas that the plan asks for, if any.
    pub(super) fn fund(&mut self, amount: Option<Amount>, unfunded: Vec<Digest>) {
        let may_top_up = !self.is_main_address() && self.relayer.gas_station.is_some();
        let amount = match amount {
            Some(amount) if may_top_up => amount,
            _ => {
                self.funding.unfunded.clear();
                return;
            }
        };
        self.funding.unfunded = unfunded;

        let min_pause = self.poll_intervals(REPEAT_INTERVALS);
        let Some(transfer) = self.funding.start_request(min_pause) else { return };
        let relayer = Arc::clone(&self.relayer);
        let account = self.name.clone();
        self.tasks.spawn(async move {
            let result = match &relayer.gas_station {
                Some(station) => station.top_up(&relayer.cluster, &account, transfer, amount).await,
                // `may_top_up` has ruled this out.
                None => Ok(TopUp::Pending),
            };
            TaskResult::TopUp(result)
        });
    }

    /// Cancels the relayer's own top-ups whose fee cap is below the current fee. A signed one would
    /// hold up the main address's withdrawals. The deposit address then requests another, with a
    /// higher cap.
    pub(super) fn cancel_outpriced_top_ups(&mut self, jobs: &[JobStatus]) {
        let policy = self.relayer.cluster.policy();
        let mut outpriced = Vec::new();
        for JobStatus { job, problem } in jobs {
            if *problem == Some(Problem::FeeAboveCap)
                && self.can_replace_top_up(&policy, job)
                && let Some(account) = funded_account(job)
            {
                outpriced.push((job.id, account));
            }
        }
        if outpriced.is_empty() || !self.funding.cancellation_timer.fire(CANCELLATION_PAUSE) {
            return;
        }

        let relayer = Arc::clone(&self.relayer);
        self.tasks.spawn(async move {
            for (transfer, account) in outpriced {
                if let Some(station) = &relayer.gas_station {
                    station.cancel(&relayer.cluster.client, transfer).await;
                }
                relayer.send_top_up_news(&account);
            }
            TaskResult::TopUpCancelled
        });
    }

    /// Returns whether a job is one of the relayer's own top-ups, and one with a higher fee cap
    /// could take its place.
    fn can_replace_top_up(&self, policy: &Document, job: &Job) -> bool {
        let Some(station) = &self.relayer.gas_station else { return false };
        let is_own = job.transfer.intent().initiator == station.initiator;
        // An attempt holds a nonce or coin. Only a cancellation frees that: a transaction that uses
        // it and pays nothing, if the policy allows those.
        let can_stop = job.attempts.is_empty() || self.may_cancel();
        let is_still_wanted = !job.is_abandoned;
        is_own && can_stop && is_still_wanted && can_raise_cap(policy, &self.name, job.fee_cap)
    }

    /// Notes the gas station's answer, and logs a failure unless it repeats the last one.
    pub(super) fn on_top_up(&mut self, result: Result<TopUp, Error>) {
        let failure = match result {
            Ok(TopUp::Submitted) => {
                self.funding.is_under_way = true;
                self.relayer.cluster.metrics.count(Event::TopUp);
                None
            }
            Ok(TopUp::Pending) => None,
            Ok(TopUp::Unavailable(reason)) => Some(printable(&reason)),
            Err(error) => Some(printable(&error.to_string())),
        };

        if let Some(reason) = &failure
            && failure != self.funding.failure
        {
            tracing::warn!(account = self.name, reason, "gas top-up failed");
        }
        self.funding.finish_request(failure);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Digest = [1; 32];
    const SECOND: Digest = [2; 32];

    /// Applies a plan in which only this transfer lacks gas.
    fn plan(funding: &mut Funding, id: Digest) {
        funding.unfunded = vec![id];
        funding.start_request(Duration::ZERO);
    }

    fn reported_problem(funding: &Funding, id: Digest) -> Problem {
        funding
            .with_top_up_state(Blocked { id, problem: Problem::NoGas, detail: String::new() })
            .problem
    }

    #[test]
    fn a_failed_top_up_is_not_reported_for_a_later_transfer() {
        let mut funding = Funding::default();
        plan(&mut funding, FIRST);
        funding.finish_request(Some("a limit denies it".to_owned()));
        plan(&mut funding, FIRST);
        assert_eq!(reported_problem(&funding, FIRST), Problem::TopUpFailed);

        plan(&mut funding, SECOND);
        assert_eq!(reported_problem(&funding, SECOND), Problem::Queued);
    }

    #[test]
    fn a_failure_that_arrives_late_is_not_reported_for_a_later_transfer() {
        let mut funding = Funding::default();
        plan(&mut funding, FIRST);
        plan(&mut funding, SECOND);
        funding.finish_request(Some("a limit denies it".to_owned()));
        assert_eq!(reported_problem(&funding, SECOND), Problem::Queued);
    }
}
