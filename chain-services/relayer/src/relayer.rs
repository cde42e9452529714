//! The relayer: routes each transfer to the worker of its sending address.
//!
//! An *account* is one sending address: a wallet's main address (`hot`) or a deposit address
//! (`hot/7`). Its worker reads the coordinator's updates from an *inbox*. An instance is on
//! *standby*, and plans no attempts, while another instance holds the relayer's lease.
//!
//! A *quote* states an account's balance and the current fee for sending it. A *top-up* is a
//! transfer of gas from the main address to a deposit address, which the *gas station* initiates.

mod quotes;
mod reports;
mod top_up;
pub(super) mod worker;

use std::{
    collections::{BTreeMap, HashMap},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_chain_access::{configured::Chains, driver::Digest, time::now_ms};
use quorate_chain_common::{
    cluster::Cluster,
    database::JournalError,
    metrics::Metrics,
    service::{self, RunError},
    settings::Config,
};
use quorate_policy::{chain::Asset, document::relayer::relayers, initiator::InitiatorKey};
use tokio::{
    sync::{Notify, mpsc},
    task::JoinSet,
};

use self::{quotes::MAX_WANTED, reports::ReportQueue, top_up::GasStation};
use crate::{
    feed::{Feed, TransferUpdate},
    journal::Journal,
};

const PRUNE_INTERVAL: Duration = Duration::from_secs(3_600);
/// The time for which a worker tries to make a quote after the coordinator last listed it.
const QUOTE_PATIENCE: Duration = Duration::from_secs(30);
/// The time allowed for the last reports at shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// The state that all workers share.
pub(crate) struct Relayer {
    pub(crate) cluster: Cluster,
    pub(crate) chains: Arc<Chains>,
    pub(crate) journal: Journal,
    pub(crate) reports: ReportQueue,
    pub(crate) gas_station: Option<GasStation>,
    /// The number of attempts of all accounts that wait for a signature.
    pub(crate) backlog: AtomicUsize,
    is_standby: AtomicBool,
    /// An account has an inbox exactly while its worker runs.
    inboxes: Mutex<HashMap<String, Inbox>>,
}

#[derive(Default)]
struct Inbox {
    updates: BTreeMap<Digest, TransferUpdate>,
    /// Whether a top-up of the account has been mined or blocked.
    has_top_up_news: bool,
    /// The assets for which a quote is wanted, each with the time at which it was last listed.
    wanted_quotes: BTreeMap<Asset, Instant>,
    filled: Arc<Notify>,
}

impl Inbox {
    fn wanted_quotes(&mut self) -> Vec<Asset> {
        self.wanted_quotes.retain(|_, listed| listed.elapsed() < QUOTE_PATIENCE);
        self.wanted_quotes.keys().copied().collect()
    }
}

type Workers = JoinSet<Result<(), JournalError>>;

/// Runs a relayer until `stop` completes. `top_up_key` is the key of `config.top_up`.
///
/// # Errors
/// [`RunError`].
pub fn run(
    config: Config,
    key: Box<dyn InitiatorKey>,
    top_up_key: Option<Box<dyn InitiatorKey>>,
    stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), RunError>> {
    Box::pin(run_relayer(config, key, top_up_key, stop))
}

async fn run_relayer(
    config: Config,
    key: Box<dyn InitiatorKey>,
    top_up_key: Option<Box<dyn InitiatorKey>>,
    mut stop: BoxFuture<'static, ()>,
) -> Result<(), RunError> {
    let owner = format!("{} of cluster {}", config.id, service::cluster_file(&config)?.cluster_id);
    let journal = Journal::open(&config.journal, &owner)?;
    let chains = Arc::new(service::chains(&config)?);
    let metrics = Arc::new(Metrics::default());
    let gas_station = match (config.top_up.clone(), top_up_key) {
        (Some((initiator, _)), Some(key)) => {
            Some(GasStation { initiator, key, chains: Arc::clone(&chains) })
        }
        _ => None,
    };

    let work = async {
        let cluster = tokio::select! {
            cluster = Cluster::open(&config, key, Arc::clone(&metrics)) => cluster?,
            () = &mut stop => return Ok(()),
        };
        let relayer = Arc::new(Relayer {
            cluster,
            chains: Arc::clone(&chains),
            journal,
            reports: ReportQueue::default(),
            gas_station,
            backlog: AtomicUsize::new(0),
            is_standby: AtomicBool::new(true),
            inboxes: Mutex::default(),
        });

        tracing::info!(id = config.id, instance = relayer.journal.instance(), "relayer started");

        let (want_quote, wanted_quotes) = mpsc::channel(MAX_WANTED);
        // Every step is journalled before it takes effect, so workers can stop anywhere.
        tokio::select! {
            error = relayer.route(wanted_quotes) => return Err(error),
            never = relayer.poll_wanted_quotes(want_quote) => match never {},
            never = relayer.reports.deliver(&relayer.cluster) => match never {},
            () = stop => {}
        }

        let flushed = tokio::time::timeout(FLUSH_TIMEOUT, relayer.reports.flush(&relayer.cluster));
        if !matches!(flushed.await, Ok(Ok(()))) {
            tracing::warn!("reports not delivered; they are sent again after the next start");
        }
        Ok(())
    };

    let reported = Arc::clone(&metrics);
    let fill = move |scrape: &mut _| reported.fill(scrape);
    service::supervise(&config, Arc::clone(&chains), Box::new(fill), Box::pin(work)).await
}

impl Relayer {
    /// Polls and routes until a worker fails.
    async fn route(
        self: &Arc<Self>,
        mut wanted_quotes: mpsc::Receiver<(String, Asset)>,
    ) -> RunError {
        let mut workers = Workers::new();
        let mut feed = Feed::new(&self.cluster.id, Some(self.journal.instance()));
        let mut pruned: Option<Instant> = None;

        loop {
            let page = {
                let mut next = pin!(feed.next(&self.cluster));
                loop {
                    tokio::select! {
                        page = &mut next => break page,
                        Some((account, asset)) = wanted_quotes.recv() => {
                            self.request_quote(account, asset, &mut workers);
                        }
                        Some(end) = workers.join_next() => match end {
                            Ok(Ok(())) => {}
                            Ok(Err(error)) => return error.into(),
                            Err(error) => return RunError::Runtime(error.to_string()),
                        },
                    }
                }
            };

            if self.is_standby.swap(page.is_standby, Ordering::Relaxed) != page.is_standby {
                tracing::info!(standby = page.is_standby, "role changed");
            }

            // Main addresses always have a worker, which reports their balances.
            let policy = self.cluster.policy();
            let own = relayers(&policy).filter(|relayer| relayer.id.as_str() == self.cluster.id);
            for wallet in own.flat_map(|relayer| &relayer.wallets) {
                self.ensure_worker(wallet.to_string(), &mut workers);
            }
            for update in page.updates {
                self.deliver(update, &mut workers);
            }

            if pruned.is_none_or(|at| at.elapsed() > PRUNE_INTERVAL) {
                pruned = Some(Instant::now());
                if let Err(error) = self.resume(&mut workers).await {
                    return error.into();
                }
            }
        }
    }

    /// Prunes the journal, and starts the workers of the accounts that have work in it.
    async fn resume(self: &Arc<Self>, workers: &mut Workers) -> Result<(), JournalError> {
        self.journal.prune(now_ms()).await?;
        for account in self.journal.accounts(now_ms()).await? {
            self.ensure_worker(account, workers);
        }
        Ok(())
    }

    fn ensure_worker(self: &Arc<Self>, account: String, workers: &mut Workers) {
        self.inbox(&mut self.inboxes.lock(), account, workers);
    }

    /// Hands an update to the worker of its account.
    fn deliver(self: &Arc<Self>, update: TransferUpdate, workers: &mut Workers) {
        let account = update.account();
        let mut inboxes = self.inboxes.lock();
        let inbox = self.inbox(&mut inboxes, account, workers);
        inbox.updates.insert(update.transfer.digest(), update);
        inbox.filled.notify_one();
    }

    /// Asks an account's worker for a quote, unless too many are waiting for one.
    fn request_quote(self: &Arc<Self>, account: String, asset: Asset, workers: &mut Workers) {
        let mut inboxes = self.inboxes.lock();
        let waiting = || inboxes.values().map(|inbox| inbox.wanted_quotes.len()).sum::<usize>();
        let is_known =
            inboxes.get(&account).is_some_and(|inbox| inbox.wanted_quotes.contains_key(&asset));
        if is_known || waiting() < MAX_WANTED {
            let inbox = self.inbox(&mut inboxes, account, workers);
            if inbox.wanted_quotes.insert(asset, Instant::now()).is_none() {
                inbox.filled.notify_one();
            }
        }
    }

    /// Returns an account's inbox, and starts its worker if it has none.
    fn inbox<'a>(
        self: &Arc<Self>,
        inboxes: &'a mut HashMap<String, Inbox>,
        account: String,
        workers: &mut Workers,
    ) -> &'a mut Inbox {
        inboxes.entry(account).or_insert_with_key(|account| {
            let inbox = Inbox::default();
            workers.spawn(worker::run(
                Arc::clone(self),
                account.clone(),
                Arc::clone(&inbox.filled),
            ));
            inbox
        })
    }

    pub(crate) fn has_worker(&self, account: &str) -> bool {
        self.inboxes.lock().contains_key(account)
    }

    pub(crate) fn wanted_quotes(&self, account: &str) -> Vec<Asset> {
        self.inboxes.lock().get_mut(account).map(Inbox::wanted_quotes).unwrap_or_default()
    }

    pub(crate) fn finish_quote(&self, account: &str, asset: Asset) {
        if let Some(inbox) = self.inboxes.lock().get_mut(account) {
            inbox.wanted_quotes.remove(&asset);
        }
    }

    pub(crate) fn take_updates(&self, account: &str) -> Vec<TransferUpdate> {
        let updates =
            self.inboxes.lock().get_mut(account).map(|inbox| std::mem::take(&mut inbox.updates));
        updates.unwrap_or_default().into_values().collect()
    }

    /// Makes a deposit address's worker poll, if it has one.
    pub(crate) fn send_top_up_news(&self, account: &str) {
        if let Some(inbox) = self.inboxes.lock().get_mut(account) {
            inbox.has_top_up_news = true;
            inbox.filled.notify_one();
        }
    }

    pub(crate) fn take_top_up_news(&self, account: &str) -> bool {
        self.inboxes
            .lock()
            .get_mut(account)
            .is_some_and(|inbox| std::mem::take(&mut inbox.has_top_up_news))
    }

    /// Removes an idle worker's inbox if it is empty. The worker must then end.
    pub(crate) fn retire(&self, account: &str) -> bool {
        let mut inboxes = self.inboxes.lock();
        let is_empty = inboxes
            .get_mut(account)
            .is_none_or(|inbox| inbox.updates.is_empty() && inbox.wanted_quotes().is_empty());
        if is_empty {
            inboxes.remove(account);
            self.cluster.metrics.set_load(account, None);
        }
        is_empty
    }

    pub(crate) fn is_standby(&self) -> bool {
        self.is_standby.load(Ordering::Relaxed)
    }
}
