//! Request and signing metrics.

use std::{collections::BTreeMap, time::Instant};

use quorate_coordinator_store::{state::State, store::Record};
use quorate_core::id::Purpose;
use quorate_proto::v1::{Failure, FailureCode};
use quorate_service::metrics::{MetricDescriptor, Milliseconds, Scrape, Tally, Timings};

use super::Requests;
use crate::{clock, engine::key_lifecycle::SCHEMES, signing::Outcome};

const ENDED: MetricDescriptor = MetricDescriptor::counter(
    "requests_ended",
    "Requests that this process accepted, by final state",
);
const EVALUATIONS: MetricDescriptor =
    MetricDescriptor::counter("request_evaluations", "Evaluations of requests that were waiting");
const LIVE: MetricDescriptor =
    MetricDescriptor::gauge("requests_live", "Requests that have not ended");
const LIVE_LIMIT: MetricDescriptor = MetricDescriptor::gauge(
    "requests_live_limit",
    "Maximum number of live requests; further ones are refused",
);
const STUCK: MetricDescriptor = MetricDescriptor::gauge(
    "signature_wait_seconds",
    "Waiting time of the oldest approved request that has no signature yet",
);
const WAIT: MetricDescriptor = MetricDescriptor::histogram(
    "time_to_signature_seconds",
    "From submission to release, approvals and delays included",
);
const SIGNING: MetricDescriptor = MetricDescriptor::histogram(
    "signing_duration_seconds",
    "Time from asking the nodes to having all signatures of a request",
);
const SIGNERS: MetricDescriptor =
    MetricDescriptor::counter("signer_turns", "Signing requests sent to a node, by result");
/// The results of asking a node to sign. `unused` means that it was late or another signer failed.
const SIGNER_RESULTS: [&str; 5] = ["signed", "no_room", "refused", "alarm", "unused"];

/// Counters and histograms updated as requests progress.
#[derive(Debug)]
pub(super) struct RequestMetrics {
    ended: Tally<State>,
    evaluations: Tally<()>,
    waits: Timings,
    signing: [(Purpose, Timings); 3],
    signer_results: Tally<(u16, &'static str)>,
}

impl Default for RequestMetrics {
    fn default() -> Self {
        Self {
            ended: Tally::default(),
            evaluations: Tally::default(),
            waits: Timings::of_waits(),
            signing: SCHEMES.map(|scheme| (scheme, Timings::default())),
            signer_results: Tally::default(),
        }
    }
}

impl RequestMetrics {
    /// Counts an ended request. Only the coordinator where it `arrived` does, so that coordinators
    /// sharing a store count it once.
    pub(super) fn count_ended(&self, record: &Record, arrived: Option<Instant>) {
        let Some(arrived) = arrived else { return };
        self.ended.count(record.state);
        // A transfer's request has no signature of its own.
        if record.state == State::Released && !record.status.signatures.is_empty() {
            self.waits.note(arrived.elapsed());
        }
    }

    pub(super) fn count_evaluation(&self) {
        self.evaluations.count(());
    }

    pub(super) fn count_run(&self, scheme: Purpose, begun: Instant, outcome: &Outcome) {
        let Outcome { result, observations } = outcome;
        if result.is_ok()
            && let Some((_, timings)) = self.signing.iter().find(|(other, _)| *other == scheme)
        {
            timings.note(begun.elapsed());
        }

        for node in observations.asked.union(&observations.refused) {
            let label =
                if result.as_ref().is_ok_and(|signed| signed.signers.contains(&u32::from(*node))) {
                    "signed"
                } else if observations.alarms.contains(node) {
                    "alarm"
                } else if observations.out_of_quota.contains(node) {
                    "no_room"
                } else if observations.refused.contains(node) {
                    "refused"
                } else {
                    "unused"
                };
            self.signer_results.count((*node, label));
        }
    }
}

impl Requests {
    pub(in crate::engine) fn report_requests(&self, scrape: &mut Scrape) {
        let mut live = BTreeMap::<State, u64>::new();
        let mut longest_wait_ms = 0;
        let now_ms = clock::now_ms();
        for request in self.live().values().filter(|request| !request.is_transfer) {
            let record = &request.record;
            let count = live.entry(record.state).or_default();
            *count = count.saturating_add(1);
            // The hours can end between a request's approval and its signature.
            let failure_code = request.status.borrow().failure.as_ref().map(Failure::code);
            let waits_for_time = failure_code == Some(FailureCode::NotYet);
            if matches!(record.state, State::Reserved | State::Signing) && !waits_for_time {
                longest_wait_ms =
                    now_ms.saturating_sub(record.status.updated_ms).max(longest_wait_ms);
            }
        }

        for state in State::ALL {
            let labels = [("state", state.as_str())];
            if state.is_final() {
                scrape.put(&ENDED, &labels, self.metrics.ended.of(&state));
            } else {
                let count = live.get(&state).copied().unwrap_or_default();
                scrape.put(&LIVE, &labels, count);
            }
        }

        self.report_budgets(scrape);
        scrape.put(&EVALUATIONS, &[], self.metrics.evaluations.of(&()));
        scrape.put(&LIVE_LIMIT, &[], self.config.limits.live_requests);
        scrape.put(&STUCK, &[], Milliseconds(longest_wait_ms));
        self.metrics.waits.report(scrape, &WAIT, &[]);
        for (scheme, timings) in &self.metrics.signing {
            timings.report(scrape, &SIGNING, &[("scheme", scheme.as_str())]);
        }
    }

    /// Reports how often a node was asked to sign, by result.
    pub(in crate::engine) fn report_signer_results(&self, scrape: &mut Scrape, node: u16) {
        let number = node.to_string();
        for result in SIGNER_RESULTS {
            let labels = [("node", number.as_str()), ("result", result)];
            scrape.put(&SIGNERS, &labels, self.metrics.signer_results.of(&(node, result)));
        }
    }

    pub(in crate::engine) fn report_risk_gate(&self, scrape: &mut Scrape) {
        self.gate.report(scrape);
    }
}
