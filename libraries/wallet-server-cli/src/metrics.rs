//! The counters of one replica.

use quorate_service::metrics::{MetricDescriptor, Scrape, Tally};

use crate::events;

const RESPONSES: MetricDescriptor =
    MetricDescriptor::counter("wallet_server_responses", "Responses to devices");
const EVENTS: MetricDescriptor =
    MetricDescriptor::counter("wallet_server_events", "Events, delivered or not");
const CALL_FAILURES: MetricDescriptor =
    MetricDescriptor::counter("wallet_server_call_failures", "Failed calls to other services");
pub(crate) const ISSUER_KEYS: MetricDescriptor = MetricDescriptor::gauge(
    "wallet_server_issuer_keys",
    "Usable signing keys of the login provider",
);
pub(crate) const CONNECTIONS: MetricDescriptor = MetricDescriptor::gauge(
    "wallet_server_connections",
    "Open signing channels and wallet exchanges",
);
pub(crate) const RESERVED_MEMORY: MetricDescriptor = MetricDescriptor::gauge(
    "wallet_server_reserved_memory_bytes",
    "Memory reserved by connections",
);

#[derive(Default)]
pub(crate) struct Metrics {
    /// By the first digit of the status.
    pub(crate) responses: Tally<u16>,
    pub(crate) events: Tally<&'static str>,
    pub(crate) call_failures: Tally<&'static str>,
}

impl Metrics {
    pub(crate) fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        for (digit, class) in [(2, "2xx"), (4, "4xx"), (5, "5xx")] {
            scrape.put(&RESPONSES, &[("class", class)], self.responses.of(&digit));
        }
        for kind in events::all_types() {
            scrape.put(&EVENTS, &[("type", kind)], self.events.of(&kind));
        }
        for target in ["events", "hook", "issuer"] {
            scrape.put(&CALL_FAILURES, &[("target", target)], self.call_failures.of(&target));
        }
        scrape
    }
}
