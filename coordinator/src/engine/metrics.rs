//! The figures of a coordinator, and of the cluster as it sees it. Nothing here asks the store or a node.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_core::id::Purpose;
use quorate_service::metrics::{
    Exporter, Figure, Milliseconds, Scrape, Tally, Timings, host, record,
};

use super::{Engine, readiness::PaymentBlocker};
use crate::{clock, signing::Outcome, state::State, store::Record};

const ENDED: Figure =
    Figure::counter("requests_ended", "Requests that this process took in, by how they ended");
const LIVE: Figure = Figure::gauge("requests_live", "Requests that have not ended");
const LIVE_LIMIT: Figure = Figure::gauge(
    "requests_live_limit",
    "With so many requests that have not ended no more are taken in",
);
const STUCK: Figure = Figure::gauge(
    "signature_wait_seconds",
    "How long the request has waited that was allowed first and has no signature yet",
);
const WAIT: Figure = Figure::histogram(
    "time_to_signature_seconds",
    "From submission to release, approvals and delays included",
);
const SIGNING: Figure = Figure::histogram(
    "signing_duration_seconds",
    "From asking the nodes to all signatures of a request",
);
const SIGNERS: Figure = Figure::counter(
    "signer_turns",
    "How often a node was asked to sign a request, by what came of it",
);
const CONNECTED: Figure = Figure::gauge("node_connected", "1 while the node has a link here");
const DRAINED: Figure =
    Figure::gauge("node_drained", "1 while operators keep the node from signing");
const BEHIND: Figure = Figure::gauge(
    "node_behind",
    "1 if the node follows another policy or freeze than this coordinator",
);
const ROUND_TRIP: Figure = Figure::gauge(
    "node_round_trip_seconds",
    "Smoothed time for a question to the node and its answer",
);
const OFFSET: Figure = Figure::gauge(
    "node_clock_offset_seconds",
    "How far the node's clock is ahead of this coordinator's",
);
const VERSION: Figure =
    Figure::gauge("node_frame_version", "The version of frames on the node's link");
const SPARE: Figure = Figure::gauge(
    "spare_nodes",
    "How many more nodes may fail before some key cannot sign; negative once one cannot",
);
const READY: Figure = Figure::gauge("payments_ready", "1 if a payment could be signed now");
const BLOCKED: Figure =
    Figure::gauge("payments_blocked", "1 while this reason blocks all payments");
const STOPPED: Figure = Figure::gauge(
    "signer_sets_stopped",
    "Sets of signers that are not asked any more because their signatures did not verify",
);
const KEYS: Figure = Figure::gauge("keys", "Keys in use");
const OVERDUE: Figure = Figure::gauge("keys_refresh_overdue", "Keys whose refresh is overdue");
const OLDEST: Figure = Figure::gauge(
    "oldest_sharing_timestamp_seconds",
    "Since when the oldest shares of any key in use are active",
);

const SCHEMES: [Purpose; 3] = [Purpose::Ed25519, Purpose::Bip340, Purpose::Ecdsa];

/// What can come of asking a node to sign. `unused`: it was late, or another signer failed.
const TURNS: [&str; 5] = ["signed", "no_room", "refused", "alarm", "unused"];

/// What is counted as it happens.
#[derive(Debug)]
pub(super) struct Counts {
    ended: Tally<State>,
    waits: Timings,
    signing: [(Purpose, Timings); 3],
    turns: Tally<(u16, &'static str)>,
}

impl Default for Counts {
    fn default() -> Self {
        Self {
            ended: Tally::default(),
            waits: Timings::of_waits(),
            signing: SCHEMES.map(|scheme| (scheme, Timings::default())),
            turns: Tally::default(),
        }
    }
}

impl Counts {
    /// A request has ended. It counts where it `arrived`, so that coordinators which share a store count it once.
    pub(super) fn end(&self, record: &Record, arrived: Option<Instant>) {
        let Some(arrived) = arrived else { return };
        self.ended.count(record.state);
        if record.state == State::Released {
            self.waits.note(arrived.elapsed());
        }
    }

    /// Nodes were asked to sign.
    pub(super) fn run(&self, scheme: Purpose, begun: Instant, outcome: &Outcome) {
        let (found, signed) = (&outcome.found, outcome.result.as_ref().ok());
        let timings = self.signing.iter().find(|(of, _)| *of == scheme);
        if let (Some(_), Some((_, timings))) = (signed, timings) {
            timings.note(begun.elapsed());
        }
        for node in found.asked.union(&found.refused) {
            let turn = if signed.is_some_and(|it| it.signers.contains(&u32::from(*node))) {
                "signed"
            } else if found.alarms.contains(node) {
                "alarm"
            } else if found.full.contains(node) {
                "no_room"
            } else if found.refused.contains(node) {
                "refused"
            } else {
                "unused"
            };
            self.turns.count((*node, turn));
        }
    }
}

impl Engine {
    /// Gives the figures out until the service stops.
    pub(crate) async fn export_metrics(self: Arc<Self>, exporter: Exporter) {
        let (cluster, stopping) = (self.cluster.cluster_id.to_string(), self.stopping.clone());
        let fill = move |scrape: &mut Scrape| self.report(scrape);
        let exported = exporter.run(cluster, "coordinator".to_owned(), Box::new(fill));
        stopping.run_until_cancelled(exported).await;
    }

    fn report(&self, scrape: &mut Scrape) {
        let config = &self.config;
        host::resources(scrape, &config.store);
        host::certificate(scrape, "cert", &config.tls.cert);
        host::certificate(scrape, "ca", &config.tls.ca);
        host::revocation_list(scrape, &config.tls.crl);
        if let Some(files) = config.http_files() {
            host::certificate(scrape, "http", &files.cert);
        }
        host::clock(scrape, clock::believed().is_ok());
        let (policy, freeze) = (self.policy_state(), self.freeze_state());
        host::decisions(scrape, &policy, freeze.frozen, self.suspended().len());
        self.store.report(scrape);
        self.report_requests(scrape);
        self.report_nodes(scrape);
        self.report_keys(scrape);
        self.report_readiness(scrape);
        self.report_restrictions(scrape);
        self.gate.report(scrape);
    }

    fn report_requests(&self, scrape: &mut Scrape) {
        let (mut live, mut first_ms) = (BTreeMap::<State, u64>::new(), u64::MAX);
        for request in self.live().values() {
            let record = &request.record;
            let count = live.entry(record.state).or_default();
            *count = count.saturating_add(1);
            if matches!(record.state, State::Reserved | State::Signing) {
                first_ms = first_ms.min(record.status.updated_ms);
            }
        }
        for state in State::ALL {
            let labels = [("state", state.as_str())];
            if state.is_final() {
                scrape.put(&ENDED, &labels, self.counts.ended.of(&state));
            } else {
                let count = live.get(&state).copied().unwrap_or_default();
                scrape.put(&LIVE, &labels, count);
            }
        }
        scrape.put(&LIVE_LIMIT, &[], self.config.limits.live_requests);
        let waited_ms = clock::now_ms().saturating_sub(first_ms);
        scrape.put(&STUCK, &[], Milliseconds(waited_ms));
        self.counts.waits.report(scrape, &WAIT, &[]);
        for (scheme, timings) in &self.counts.signing {
            timings.report(scrape, &SIGNING, &[("scheme", scheme.as_str())]);
        }
    }

    fn report_nodes(&self, scrape: &mut Scrape) {
        let nodes: Vec<u16> = self.cluster.nodes.iter().map(|node| node.index).collect();
        record::report(scrape, &self.recorder, &nodes);
        let convicts = self.signing.convicts();
        for &node in &nodes {
            let (number, link) = (node.to_string(), self.links.get(node));
            let labels = [("node", number.as_str())];
            scrape.put(&CONNECTED, &labels, link.is_some());
            scrape.put(&DRAINED, &labels, self.signing.is_drained(node));
            host::conviction(scrape, node, convicts.contains(&node));
            for turn in TURNS {
                let labels = [("node", number.as_str()), ("result", turn)];
                scrape.put(&SIGNERS, &labels, self.counts.turns.of(&(node, turn)));
            }
            let Some(link) = link else { continue };
            scrape.put(&VERSION, &labels, link.version());
            let Some(status) = link.status() else {
                continue;
            };
            scrape.put(&ROUND_TRIP, &labels, Duration::from_micros(link.rtt_us()));
            host::disputes(scrape, node, &nodes, &status.pairs);
            // A node that does not believe its clock says neither the time nor what holds by it.
            if status.clock_ms > 0 {
                scrape.put(&OFFSET, &labels, Milliseconds(link.offset_ms()));
                scrape.put(&BEHIND, &labels, !self.behind(&status).is_empty());
            }
        }
        let is_of_today = |signers: &[u16]| signers.iter().all(|node| nodes.contains(node));
        let stopped = self.signing.stopped_sets();
        let stopped = stopped.iter().filter(|set| is_of_today(&set.signers));
        scrape.put(&STOPPED, &[], stopped.count());
    }

    fn report_keys(&self, scrape: &mut Scrape) {
        let now_ms = clock::now_ms();
        let mut keys = self.keys.all();
        keys.retain(|key| !key.ended);
        for scheme in SCHEMES {
            let of_scheme = keys.iter().filter(|key| key.package.purpose() == scheme);
            scrape.put(&KEYS, &[("scheme", scheme.as_str())], of_scheme.count());
        }
        let dues = keys.iter().filter_map(|key| self.due(key, now_ms));
        scrape.put(&OVERDUE, &[], dues.filter(|due| due.overdue).count());
        if let Some(since_ms) = keys.iter().map(|key| key.since_ms).min() {
            scrape.put(&OLDEST, &[], Milliseconds(since_ms));
        }
    }

    fn report_readiness(&self, scrape: &mut Scrape) {
        let blockers = self.payment_blockers();
        scrape.put(&READY, &[], blockers.is_empty());
        for blocker in PaymentBlocker::ALL {
            let labels = [("reason", blocker.reason())];
            scrape.put(&BLOCKED, &labels, blockers.contains(&blocker));
        }
        scrape.put(&SPARE, &[], self.spare_nodes());
    }
}
