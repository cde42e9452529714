//! The watcher: follows the wallets on their chains, and reports deposits and unsigned outflows.
//!
//! It holds a guardian key, so it can alert and freeze but never pay. The *journal* is its
//! database.
//!
//! | module | responsibility |
//! |---|---|
//! | `directory` | the watched addresses and tokens |
//! | `books` | the rows of all balances, their reconciliation and their pages |
//! | `follower`, `source`, `coin_tracker` | reads one endpoint's blocks, and handles reorgs |
//! | `unreadable` | bounds the delay and the alerts that unreadable transactions cause |
//! | `stalls` | reports endpoints that fail or lag |
//! | `decimals` | reports tokens whose decimals differ from the policy's |
//! | `requests`, `verification` | finds an outflow's request, and checks the nodes' logs |
//! | `response` | freezes and opens an incident |
//! | `allowances` | reports allowances to the console, and revokes them |
//! | `events`, `metrics`, `store` | output and durable state |

mod allowances;
mod books;
mod change_bounds;
mod coin_tracker;
mod decimals;
mod directory;
mod events;
mod follower;
mod metrics;
mod requests;
mod response;
mod source;
mod stalls;
mod store;
mod unreadable;
mod verification;

use std::{convert::Infallible, path::Path, sync::Arc, time::Duration};

use futures_util::{FutureExt as _, future::BoxFuture};
use quorate_audit::{LogKey, Trust};
use quorate_chain_access::{configured::Chains, rpc::RpcError, time::now_ms};
use quorate_chain_common::{
    cluster::{Cluster, RETRY_PAUSE},
    database::{Database, JournalError},
    initiator::Initiator,
    service::{self, RunError},
    settings::{Config, WatchSettings},
};
use quorate_client::Error;
use quorate_policy::{chain::Family, cluster::ClusterFile, initiator::InitiatorKey};
use quorate_service::record::{self, Recorder};
use tokio::{sync::watch, task::JoinSet};

use self::{directory::Directories, metrics::WatcherMetrics};

/// Creates an incident directory. Its arguments are the path, the opener's id and the reason.
pub type OpenIncident = fn(&Path, &str, String) -> Result<(), String>;

/// The failure of one step. Only a failed journal stops the watcher.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StepError {
    #[error(transparent)]
    Rpc(#[from] RpcError),
    #[error(transparent)]
    Cluster(#[from] Error),
    #[error(transparent)]
    Audit(#[from] quorate_audit::Error),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(
        "failed to derive the addresses of wallet {wallet}; check its key, path and chain ({cause})"
    )]
    Derivation { wallet: String, cause: String },
}

/// The state that all tasks share.
struct Watcher {
    cluster: Cluster,
    settings: WatchSettings,
    database: Database,
    directories: Directories,
    recorder: Recorder,
    metrics: Arc<WatcherMetrics>,
    /// Wakes the tasks after a change to the journal.
    changed: watch::Sender<()>,
}

/// A step that is repeated until the watcher stops.
trait Task: Send + 'static {
    /// The subject of its log messages.
    fn name(&self) -> String;

    /// Does the work that is due, and returns the time to wait afterwards.
    fn step(&mut self, watcher: &Watcher) -> impl Future<Output = Result<Wait, StepError>> + Send;

    /// Returns the time to wait after a failed step. `previous` is the pause before that step, or
    /// zero if the one before it has succeeded.
    fn retry_pause(&self, _previous: Duration, _error: &StepError) -> Duration {
        RETRY_PAUSE
    }
}

type Tasks = JoinSet<Result<Infallible, JournalError>>;

/// The wait between two steps of a task.
enum Wait {
    None,
    For(Duration),
    /// Until the journal changes, or for a second at most.
    ForChange,
}

impl Watcher {
    /// Changes the journal, and wakes the tasks that wait for a change.
    async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&store::Tx<'_>) -> Result<T, JournalError> + Send + 'static,
    ) -> Result<T, JournalError> {
        let result = self.database.transact(work).await;
        self.changed.send_replace(());
        result
    }

    /// Runs a task until the journal fails. Only the first of consecutive failures is logged.
    async fn repeat(self: Arc<Self>, mut task: impl Task) -> Result<Infallible, JournalError> {
        let mut changes = self.changed.subscribe();
        let mut retry_pause = None;
        loop {
            changes.mark_unchanged();
            let previous_pause = retry_pause.take();

            match task.step(&self).await {
                Ok(Wait::None) => {}
                Ok(Wait::For(pause)) => tokio::time::sleep(pause).await,
                Ok(Wait::ForChange) => {
                    let _timed_out = tokio::time::timeout(RETRY_PAUSE, changes.changed()).await;
                }
                Err(StepError::Journal(error)) => return Err(error),
                Err(error) => {
                    if previous_pause.is_none() {
                        tracing::warn!(
                            task = task.name(),
                            %error,
                            "step failed; retrying"
                        );
                    }
                    let pause = task.retry_pause(previous_pause.unwrap_or_default(), &error);
                    retry_pause = Some(pause);
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }

    fn spawn(self: &Arc<Self>, tasks: &mut Tasks, task: impl Task) {
        tasks.spawn(Arc::clone(self).repeat(task).boxed());
    }
}

fn trust(cluster: &ClusterFile) -> Trust {
    let nodes = cluster.nodes.iter().map(|node| (node.index, node.identity));
    Trust::new(cluster.cluster_id.as_str(), nodes)
}

fn config_error(error: impl std::fmt::Display) -> RunError {
    RunError::Config(error.to_string())
}

/// Opens the watcher's own audit log, from which sinks deliver its events.
fn open_log(
    config: &Config,
    settings: &WatchSettings,
    cluster: &ClusterFile,
) -> Result<Recorder, RunError> {
    let fill = |seed: &mut [u8; 32]| getrandom::fill(seed).map_err(std::io::Error::other);
    let seed = record::coordinator_seed(&config.journal, fill).map_err(config_error)?;
    let start = record::Start {
        settings: &settings.audit,
        store: &config.journal,
        key: LogKey::watcher(&seed, cluster.cluster_id.as_str()).map_err(config_error)?,
        trust: trust(cluster),
        cluster_file: &cluster.render(),
        configuration: &format!("{config:?}"),
        secret: &seed,
    };
    Recorder::open(&start, Box::new(now_ms)).map_err(config_error)
}

/// Requires `books.rotation` to be set for a journal that is older than the books. The *rotation*
/// reads every balance, and so shows all addresses to the endpoints; without it, some deposits are
/// missed. On Bitcoin, the scans for old coins have shown the addresses already.
async fn check_rotation(
    settings: &WatchSettings,
    chains: &Chains,
    database: &Database,
) -> Result<(), RunError> {
    let is_chosen = settings.books.rotation.is_some() || settings.books.calls_per_day == 0;
    let is_only_bitcoin = chains.endpoints().all(|(chain, _)| chain.family() == Family::Bitcoin);
    if is_chosen || is_only_bitcoin || database.transact(store::passes::rotates_by_default).await? {
        return Ok(());
    }

    Err(RunError::Config(
        "the journal is from before the books, so books.rotation has no default; set \
        `rotation = true` under [books] to find all deposits from contracts, which shows every \
        address to the endpoints, or `rotation = false` to keep the addresses private and miss some"
            .to_owned(),
    ))
}

/// Runs a watcher until `stop` completes. `key` is its guardian key.
///
/// # Errors
/// [`RunError`].
pub fn watch(
    config: Config,
    key: Box<dyn InitiatorKey>,
    revoker: Option<Initiator>,
    open_incident: OpenIncident,
    stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), RunError>> {
    Box::pin(run_watcher(config, key, revoker, open_incident, stop))
}

async fn run_watcher(
    config: Config,
    key: Box<dyn InitiatorKey>,
    revoker: Option<Initiator>,
    open_incident: OpenIncident,
    mut stop: BoxFuture<'static, ()>,
) -> Result<(), RunError> {
    let missing = || RunError::Config("a watcher needs a [watch] table; add one".to_owned());
    let settings = config.watch.clone().ok_or_else(missing)?;

    let file = service::cluster_file(&config)?;
    let owner = format!("watcher {} of cluster {}", config.id, file.cluster_id);
    let database = Database::open(&config.journal, &owner, store::SCHEMA)?;
    database.transact(store::migrate).await?;

    let recorder = open_log(&config, &settings, &file)?;
    let chains = Arc::new(service::chains(&config)?);
    let metrics = Arc::new(WatcherMetrics::default());
    check_rotation(&settings, &chains, &database).await?;
    let followers = follower::for_endpoints(&chains, &database, &metrics).await?;

    let work = async {
        let cluster = tokio::select! {
            cluster = Cluster::open(&config, key, Arc::default()) => cluster?,
            () = &mut stop => return Ok(()),
        };
        tokio::select! {
            done = books::recovery::recover(&cluster, &database, &settings.books.earlier_keys) => done?,
            () = &mut stop => return Ok(()),
        }

        database.transact(store::followers::forget_stale_reports).await?;
        follower::check_start_blocks(&chains, &database).await?;
        follower::skip_blocks(&chains, &followers, &database).await?;
        database.transact(store::retries::make_newest_due).await?;
        database.transact(store::outflows::make_matched_due).await?;
        let monitor = stalls::StallMonitor {
            followers: followers.iter().map(follower::Follower::monitored).collect(),
            stalled: database.transact(store::stalls::load).await?,
        };

        let watcher = Arc::new(Watcher {
            cluster,
            settings,
            database,
            directories: Directories::default(),
            recorder: recorder.clone(),
            metrics: Arc::clone(&metrics),
            changed: watch::Sender::new(()),
        });
        tracing::info!(id = config.id, freeze = watcher.settings.freeze, "watcher started");

        let mut tasks = Tasks::new();
        watcher.spawn(&mut tasks, directory::Refresher::new(&chains));
        watcher.spawn(&mut tasks, requests::Matcher::default());
        watcher.spawn(&mut tasks, verification::Verifier);
        watcher.spawn(&mut tasks, response::Responder::new(&chains, open_incident));
        watcher.spawn(&mut tasks, events::Publisher);
        watcher.spawn(&mut tasks, metrics::Housekeeper::default());
        watcher.spawn(&mut tasks, monitor);
        watcher.spawn(&mut tasks, books::sealer::Sealer::new());
        watcher.spawn(&mut tasks, books::courier::Courier::default());

        for reconciler in books::reconciler::for_chains(&chains) {
            watcher.spawn(&mut tasks, reconciler);
        }
        for monitor in decimals::for_chains(&chains) {
            watcher.spawn(&mut tasks, monitor);
        }
        for reporter in allowances::for_chains(&chains, revoker) {
            watcher.spawn(&mut tasks, reporter);
        }
        for follower in followers {
            if let Some(scanner) = follower.coin_scanner() {
                watcher.spawn(&mut tasks, scanner);
            }
            watcher.spawn(&mut tasks, follower);
        }

        // Every step is one transaction of the journal, so tasks can stop anywhere.
        tokio::select! {
            Some(end) = tasks.join_next() => match end {
                Ok(Err(error)) => Err(error.into()),
                Err(error) => Err(RunError::Runtime(error.to_string())),
            },
            () = stop => Ok(()),
        }
    };

    let reported = Arc::clone(&metrics);
    let log = recorder.clone();
    let fill = move |scrape: &mut _| reported.fill(&log, scrape);
    let end =
        service::supervise(&config, Arc::clone(&chains), Box::new(fill), Box::pin(work)).await;
    recorder.close().await;
    end
}
