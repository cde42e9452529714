//! The watcher's metrics, and the periodic work that they depend on.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_chain_access::time::{now_ms, steady_ms, to_ms};
use quorate_policy::chain::Chain;
use quorate_proto::books::{BooksPage, ChainProgress};
use quorate_service::{
    metrics::{MetricDescriptor, Milliseconds, Scrape},
    record::Recorder,
};

use super::{
    StepError, Task, Wait, Watcher, requests,
    store::{
        blocks,
        outflows::{self, Finding, OutflowCounts},
        schedule,
    },
};

const UNSIGNED: MetricDescriptor = MetricDescriptor::gauge(
    "watcher_unsigned_outflows",
    "Outflows of the last 24 hours that the cluster did not sign",
);
const UNVERIFIED: MetricDescriptor = MetricDescriptor::gauge(
    "watcher_unverified_outflows",
    "Outflows of the last 24 hours that could not be checked in time",
);
const UNDECIDED: MetricDescriptor =
    MetricDescriptor::gauge("watcher_undecided_outflows", "Outflows that are being checked");
const FREEZE_PENDING: MetricDescriptor =
    MetricDescriptor::gauge("watcher_freeze_pending", "1 while a freeze is due but not delivered");
const HEIGHT: MetricDescriptor =
    MetricDescriptor::gauge("watcher_block_height", "The last block read from an endpoint");
const CAUGHT_UP: MetricDescriptor = MetricDescriptor::gauge(
    "watcher_caught_up_time_seconds",
    "Time at which an endpoint's newest block was last read",
);
const DISAGREED: MetricDescriptor = MetricDescriptor::gauge(
    "watcher_disagreement_time_seconds",
    "Time of the last reported disagreement between a chain's endpoints",
);
const UNREADABLE: MetricDescriptor = MetricDescriptor::gauge(
    "watcher_unreadable_time_seconds",
    "Time at which an endpoint of a chain last gave an unreadable transaction",
);
const ADDRESSES: MetricDescriptor =
    MetricDescriptor::gauge("watcher_addresses", "Watched addresses");
const UNWATCHED: MetricDescriptor = MetricDescriptor::gauge(
    "watcher_unwatched_wallets",
    "Wallets whose chain or key is not watched",
);
const DELEGATED: MetricDescriptor =
    MetricDescriptor::gauge("watcher_delegated_wallets", "Wallets whose main address has code");
const WRONG_DECIMALS: MetricDescriptor = MetricDescriptor::gauge(
    "watcher_wrong_decimals_tokens",
    "Tokens that have other decimals on their chain than in the policy",
);
const BOOKED: MetricDescriptor = MetricDescriptor::gauge(
    "watcher_booked_time_seconds",
    "Time of the last final block in the books",
);
const RECONCILED: MetricDescriptor = MetricDescriptor::gauge(
    "watcher_reconciled_time_seconds",
    "Time of the block through which the books are reconciled",
);

const ALERT_WINDOW_MS: u64 = 86_400_000;
const INTERVAL: Duration = Duration::from_millis(500);
const PRUNE_INTERVAL: Duration = Duration::from_secs(3_600);

/// The state that the watcher's metrics are read from.
#[derive(Debug, Default)]
pub(super) struct WatcherMetrics(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// By chain and endpoint.
    followers: BTreeMap<(String, String), FollowerMetrics>,
    addresses: BTreeMap<String, usize>,
    outflows: BTreeMap<String, OutflowCounts>,
    /// The time of the last disagreement, or zero, for every configured chain.
    disagreements: Vec<(String, u64)>,
    /// The time of the last unreadable transaction on each chain.
    unreadable: BTreeMap<String, u64>,
    unwatched: Vec<String>,
    delegated: BTreeMap<Chain, usize>,
    wrong_decimals: BTreeMap<String, usize>,
    is_freeze_pending: bool,
    books: Vec<ChainProgress>,
    /// The chains whose books are never reconciled, because their rotation is switched off.
    without_rotation: BTreeSet<String>,
}

#[derive(Debug, Default)]
struct FollowerMetrics {
    height: u64,
    /// The last time at which it had its endpoint's newest block.
    caught_up_ms: u64,
}

impl WatcherMetrics {
    pub(super) fn note_block(&self, chain: Chain, endpoint: &str, height: u64, is_newest: bool) {
        let mut state = self.0.lock();
        let follower = state.followers.entry((chain.to_string(), endpoint.to_owned())).or_default();
        follower.height = height;
        if is_newest {
            follower.caught_up_ms = now_ms();
        }
    }

    pub(super) fn note_unreadable(&self, chain: Chain) {
        self.0.lock().unreadable.insert(chain.to_string(), now_ms());
    }

    pub(super) fn set_addresses(&self, chain: Chain, count: usize) {
        self.0.lock().addresses.insert(chain.to_string(), count);
    }

    pub(super) fn set_unwatched(&self, wallets: Vec<String>) {
        let mut state = self.0.lock();
        if state.unwatched != wallets && !wallets.is_empty() {
            tracing::warn!(
                ?wallets,
                "not watched; check their chains and keys, or list them in watch.ignore_wallets"
            );
        }
        state.unwatched = wallets;
    }

    pub(super) fn set_delegated(&self, chain: Chain, count: usize) {
        self.0.lock().delegated.insert(chain, count);
    }

    pub(super) fn set_wrong_decimals(&self, chain: Chain, count: usize) {
        self.0.lock().wrong_decimals.insert(chain.to_string(), count);
    }

    pub(super) fn set_books(&self, newest: &BooksPage) {
        self.0.lock().books.clone_from(&newest.chains);
    }

    pub(super) fn note_rotation_off(&self, chain: Chain) {
        self.0.lock().without_rotation.insert(chain.to_string());
    }

    pub(super) fn set_freeze_pending(&self, is_pending: bool) {
        self.0.lock().is_freeze_pending = is_pending;
    }

    pub(super) fn fill(&self, recorder: &Recorder, scrape: &mut Scrape) {
        let state = self.0.lock();
        for ((chain, endpoint), follower) in &state.followers {
            let labels = [("chain", chain.as_str()), ("endpoint", endpoint.as_str())];
            scrape.put(&HEIGHT, &labels, follower.height);
            scrape.put(&CAUGHT_UP, &labels, Milliseconds(follower.caught_up_ms));
        }

        for (chain, disagreed_ms) in &state.disagreements {
            let labels = [("chain", chain.as_str())];
            let counts = state.outflows.get(chain).copied().unwrap_or_default();
            scrape.put(&DISAGREED, &labels, Milliseconds(*disagreed_ms));
            let unreadable_ms = state.unreadable.get(chain).copied().unwrap_or(0);
            scrape.put(&UNREADABLE, &labels, Milliseconds(unreadable_ms));
            scrape.put(&ADDRESSES, &labels, state.addresses.get(chain).copied().unwrap_or(0));
            scrape.put(&UNSIGNED, &labels, u64::from(counts.unsigned));
            scrape.put(&UNVERIFIED, &labels, u64::from(counts.unverified));
            scrape.put(&UNDECIDED, &labels, u64::from(counts.undecided));
            let wrong_decimals = state.wrong_decimals.get(chain).copied().unwrap_or(0);
            scrape.put(&WRONG_DECIMALS, &labels, wrong_decimals);

            let books = state.books.iter().find(|books| books.chain == *chain);
            scrape.put(&BOOKED, &labels, Milliseconds(books.map_or(0, |books| books.block_ms)));
            if !state.without_rotation.contains(chain) {
                let reconciled_ms = books.and_then(|books| books.reconciled_ms);
                scrape.put(&RECONCILED, &labels, Milliseconds(reconciled_ms.unwrap_or(0)));
            }
        }

        scrape.put(&UNWATCHED, &[], state.unwatched.len());
        scrape.put(&DELEGATED, &[], state.delegated.values().sum::<usize>());
        scrape.put(&FREEZE_PENDING, &[], state.is_freeze_pending);
        if let Some(sinks) = recorder.sinks() {
            sinks.report(scrape);
        }
    }
}

/// Raises the alerts for overdue outflows, counts them, and prunes the journal. It makes no call,
/// so a coordinator that stalls cannot delay it.
#[derive(Default)]
pub(super) struct Housekeeper {
    pruned_at: Option<Instant>,
}

impl Task for Housekeeper {
    fn name(&self) -> String {
        "housekeeping".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let database = &watcher.database;
        database.transact(|tx| schedule::rewind(tx, now_ms())).await?;

        let now_ms = now_ms();
        let patience_ms = to_ms(watcher.settings.patience);
        // A step of the clock can make any outflow look overdue.
        if steady_ms() >= patience_ms {
            let before_ms = now_ms.saturating_sub(patience_ms);
            for outflow in database.transact(move |tx| outflows::overdue(tx, before_ms)).await? {
                requests::record(watcher, outflow, Finding::Overdue).await?;
            }
        }

        if self.pruned_at.is_none_or(|at| at.elapsed() > PRUNE_INTERVAL) {
            self.pruned_at = Some(Instant::now());
            database.transact(move |tx| outflows::prune(tx, now_ms)).await?;
        }

        let since_ms = now_ms.saturating_sub(ALERT_WINDOW_MS);
        let read = database
            .transact(move |tx| Ok((outflows::counts(tx, since_ms)?, blocks::disagreements(tx)?)));
        let (outflows, disagreements) = read.await?;
        let mut state = watcher.metrics.0.lock();
        state.outflows = outflows;
        state.disagreements = disagreements;
        Ok(Wait::For(INTERVAL))
    }
}
