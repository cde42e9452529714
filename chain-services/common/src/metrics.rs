//! The metrics of the relayer, and those of the endpoints of every service. Their labels come from
//! the configuration and the policy.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_chain_access::{configured::Chains, driver::Problem, time::now_ms};
use quorate_service::metrics::{MetricDescriptor, Milliseconds, Scrape};

const POLLED: MetricDescriptor = MetricDescriptor::gauge(
    "relayer_last_poll_time_seconds",
    "Time of the last successful poll of the coordinator",
);
const STANDBY: MetricDescriptor =
    MetricDescriptor::gauge("relayer_standby", "1 while another instance is active");
const OPEN: MetricDescriptor = MetricDescriptor::gauge(
    "relayer_open_transfers",
    "Transfers that the relayer is sending or tracking",
);
const BLOCKED: MetricDescriptor = MetricDescriptor::gauge(
    "relayer_blocked_transfers",
    "Transfers that cannot be sent, by problem",
);
const EVENTS: MetricDescriptor =
    MetricDescriptor::counter("relayer_events", "Attempts, reorgs and outcomes of rounds, by kind");
const UP: MetricDescriptor = MetricDescriptor::gauge(
    "relayer_rpc_up",
    "1 unless the last call to an RPC endpoint has failed",
);
const QUORUM: MetricDescriptor =
    MetricDescriptor::gauge("relayer_rpc_quorum", "RPC endpoints that must agree");
const CALLS: MetricDescriptor =
    MetricDescriptor::counter("relayer_rpc_calls", "Calls to an RPC endpoint");
const FAILURES: MetricDescriptor = MetricDescriptor::counter(
    "relayer_rpc_failures",
    "Failures after which an RPC endpoint was paused",
);
const RATE: MetricDescriptor = MetricDescriptor::gauge(
    "relayer_rpc_call_budget",
    "Calls a second that an RPC endpoint may get now",
);
const QUEUED: MetricDescriptor =
    MetricDescriptor::gauge("relayer_rpc_queued_calls", "Calls that wait for an RPC endpoint");
const HEIGHT: MetricDescriptor =
    MetricDescriptor::gauge("relayer_chain_height", "Highest block that a quorum has");
const FINAL_HEIGHT: MetricDescriptor = MetricDescriptor::gauge(
    "relayer_chain_final_height",
    "Highest block that is final at a quorum",
);
const FEE_RATE: MetricDescriptor = MetricDescriptor::gauge(
    "relayer_chain_fee_rate",
    "Market fee rate, in the unit of min_fee_rate",
);
const STALLED: MetricDescriptor =
    MetricDescriptor::gauge("relayer_chain_stalled", "1 while the chain has no new block");

/// A counted event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Event {
    /// An attempt was signed.
    Signed,
    /// An attempt was refused.
    Refused,
    /// A cancellation was signed.
    Cancellation,
    /// A round was ended without a signature.
    Waived,
    /// A reorg removed a transaction.
    Reorg,
    /// A payment became final.
    Final,
    /// A round ended without a payment.
    Unpaid,
    /// Gas was sent to a deposit address.
    TopUp,
    /// An observer confirmed that a round can no longer pay.
    Observed,
}

const EVENT_NAMES: [(Event, &str); 9] = [
    (Event::Signed, "signed"),
    (Event::Refused, "refused"),
    (Event::Cancellation, "cancellation"),
    (Event::Waived, "waived"),
    (Event::Reorg, "reorg"),
    (Event::Final, "final"),
    (Event::Unpaid, "unpaid"),
    (Event::TopUp, "top_up"),
    (Event::Observed, "observed"),
];

/// The open transfers of one account.
#[derive(Debug, Default)]
pub struct AccountLoad {
    /// Their number.
    pub open: usize,
    /// The number of those that each problem blocks.
    pub blocked: BTreeMap<Problem, usize>,
}

/// The state that metrics are read from.
#[derive(Debug, Default)]
pub struct Metrics(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    polled_ms: u64,
    is_standby: bool,
    events: BTreeMap<Event, u64>,
    accounts: BTreeMap<String, AccountLoad>,
}

impl Metrics {
    /// Notes a successful poll of the coordinator.
    pub fn polled(&self, is_standby: bool) {
        let mut state = self.0.lock();
        state.polled_ms = now_ms();
        state.is_standby = is_standby;
    }

    /// Counts an event.
    pub fn count(&self, event: Event) {
        let mut state = self.0.lock();
        let count = state.events.entry(event).or_default();
        *count = count.saturating_add(1);
    }

    /// Replaces an account's load, or removes the account.
    pub fn set_load(&self, account: &str, load: Option<AccountLoad>) {
        let mut state = self.0.lock();
        match load {
            Some(load) => state.accounts.insert(account.to_owned(), load),
            None => state.accounts.remove(account),
        };
    }

    /// Adds all values to a scrape.
    pub fn fill(&self, scrape: &mut Scrape) {
        let state = self.0.lock();
        scrape.put(&POLLED, &[], Milliseconds(state.polled_ms));
        scrape.put(&STANDBY, &[], state.is_standby);
        for (event, name) in EVENT_NAMES {
            scrape.put(&EVENTS, &[("event", name)], state.events.get(&event).copied().unwrap_or(0));
        }

        // Deposit addresses are unbounded, so they count under their wallet.
        let mut wallets: BTreeMap<&str, AccountLoad> = BTreeMap::new();
        for (account, load) in &state.accounts {
            let total = wallets.entry(quorate_policy::wallet_selector::wallet_id(account));
            let total = total.or_default();
            total.open = total.open.saturating_add(load.open);
            for (problem, count) in &load.blocked {
                let blocked = total.blocked.entry(*problem).or_default();
                *blocked = blocked.saturating_add(*count);
            }
        }
        for (wallet, load) in wallets {
            scrape.put(&OPEN, &[("wallet", wallet)], load.open);
            for (problem, count) in load.blocked {
                scrape.put(&BLOCKED, &[("wallet", wallet), ("problem", problem.as_str())], count);
            }
        }
    }
}

/// Reports the health of the RPC endpoints, and the latest readings of each chain.
pub(crate) fn report_endpoints(chains: &Chains, scrape: &mut Scrape) {
    for (chain, status) in chains.statuses() {
        let stalled = status.height.map(|_| u64::from(status.is_stalled));
        for (figure, value) in [
            (&HEIGHT, status.height),
            (&FINAL_HEIGHT, status.final_height),
            (&FEE_RATE, status.fee_rate),
            (&STALLED, stalled),
        ] {
            if let Some(value) = value {
                scrape.put(figure, &[("chain", &chain.to_string())], value);
            }
        }
    }

    for (chain, endpoints) in chains.endpoints() {
        let chain = chain.to_string();
        scrape.put(&QUORUM, &[("chain", &chain)], endpoints.quorum());
        for endpoint in endpoints.iter() {
            let labels = [("chain", chain.as_str()), ("endpoint", endpoint.name())];
            let stats = endpoint.stats();
            scrape.put(&UP, &labels, stats.is_up);
            scrape.put(&CALLS, &labels, stats.calls);
            scrape.put(&FAILURES, &labels, stats.failures);
            scrape.put(&RATE, &labels, u64::from(stats.calls_per_second));
            scrape.put(&QUEUED, &labels, stats.queued);
        }
    }
}
