//! Exports the metrics of the coordinator and of its view of the cluster. A scrape never calls the
//! store or a node.

use std::{sync::Arc, time::Duration};

use quorate_service::metrics::{Exporter, MetricDescriptor, Milliseconds, Scrape, host, record};

use super::{Supervisor, readiness::PaymentBlocker};
use crate::clock;

const CONNECTED: MetricDescriptor =
    MetricDescriptor::gauge("node_connected", "1 while the node is connected to this coordinator");
const DRAINED: MetricDescriptor =
    MetricDescriptor::gauge("node_drained", "1 while operators keep the node from signing");
const BEHIND: MetricDescriptor = MetricDescriptor::gauge(
    "node_behind",
    "1 if the node follows another policy or freeze than this coordinator",
);
const ROUND_TRIP: MetricDescriptor =
    MetricDescriptor::gauge("node_round_trip_seconds", "Smoothed round-trip time to the node");
const OFFSET: MetricDescriptor = MetricDescriptor::gauge(
    "node_clock_offset_seconds",
    "How far the node's clock is ahead of this coordinator's",
);
const VERSION: MetricDescriptor =
    MetricDescriptor::gauge("node_frame_version", "The version of frames on the node's link");
const SPARE: MetricDescriptor = MetricDescriptor::gauge(
    "spare_nodes",
    "How many more nodes may fail before some key cannot sign or some wallet cannot pay; negative once one cannot",
);

const READY: MetricDescriptor =
    MetricDescriptor::gauge("payments_ready", "1 if a payment could be signed now");
const BLOCKED: MetricDescriptor =
    MetricDescriptor::gauge("payments_blocked", "1 while this reason blocks all payments");
const STOPPED: MetricDescriptor = MetricDescriptor::gauge(
    "signer_sets_stopped",
    "Signer sets that are no longer used because their signatures did not verify",
);

impl Supervisor {
    /// Exports metrics until shutdown.
    pub(super) async fn export_metrics(self: Arc<Self>, exporter: Exporter) {
        let cluster = self.cluster.cluster_id.to_string();
        let stopping = self.stopping.clone();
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
        host::clock(scrape, clock::check_trusted().is_ok());

        let policy = self.governance.policy_state();
        let is_frozen = self.governance.freeze_state().frozen;
        let suspended = self.governance.suspended_in_policy().len();
        host::decisions(scrape, &policy, is_frozen, suspended);

        self.store.report(scrape);
        self.requests.report_requests(scrape);
        self.requests.report_transfers(scrape);
        self.report_nodes(scrape);
        self.key_lifecycle.report_keys(scrape);
        self.report_readiness(scrape);
        self.governance.report_restrictions(scrape);
        self.requests.report_risk_gate(scrape);
        self.queries.report_books(scrape);
        self.queries.report_blocked_wallets(scrape);
    }

    fn report_nodes(&self, scrape: &mut Scrape) {
        let nodes: Vec<u16> = self.links.members().map(|index| index.get()).collect();
        record::report(scrape, self.audit.recorder(), &nodes);

        let blamed = self.signing.blamed_nodes();
        for &node in &nodes {
            let number = node.to_string();
            let link = self.links.get(node);
            let labels = [("node", number.as_str())];
            scrape.put(&CONNECTED, &labels, link.is_some());
            scrape.put(&DRAINED, &labels, self.signing.is_drained(node));
            host::conviction(scrape, node, blamed.contains(&node));
            self.requests.report_signer_results(scrape, node);

            let Some(link) = link else { continue };
            scrape.put(&VERSION, &labels, link.version());
            let Some(status) = link.status() else {
                continue;
            };
            scrape.put(&ROUND_TRIP, &labels, Duration::from_micros(link.rtt_us()));
            host::disputes(scrape, node, &nodes, &status.pairs);
            // A node that does not trust its clock reports neither the time nor state that depends
            // on it.
            if status.clock_ms > 0 {
                scrape.put(&OFFSET, &labels, Milliseconds(link.offset_ms()));
                scrape.put(&BEHIND, &labels, !self.governance.differences(&status).is_empty());
            }
        }

        let mut stopped = self.signing.stopped_sets();
        stopped.retain(|set| set.signers.iter().all(|node| nodes.contains(node)));
        scrape.put(&STOPPED, &[], stopped.len());
    }

    fn report_readiness(&self, scrape: &mut Scrape) {
        let blockers = self.payment_blockers();
        scrape.put(&READY, &[], blockers.is_empty());
        for reason in PaymentBlocker::ALL.map(PaymentBlocker::reason) {
            let is_blocking = blockers.iter().any(|blocker| blocker.reason() == reason);
            scrape.put(&BLOCKED, &[("reason", reason)], is_blocking);
        }
        scrape.put(&SPARE, &[], self.spare_nodes());
    }
}
