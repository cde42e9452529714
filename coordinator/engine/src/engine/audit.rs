//! The coordinator's audit log, and the cosigning of all logs in the cluster.

use std::{io, sync::Arc, time::Duration};

use quorate_audit::{Kind, LogKey, Trust};
use quorate_coordinator_store::store::Store;
use quorate_policy::cluster::ClusterFile;
use quorate_service::record::{OpenError, Recorder, Start, coordinator_seed};
use quorate_tls::{
    config::read_leaf,
    event::{ConfigSection, Event},
};
use tokio::sync::{
    Mutex,
    broadcast::{self, error::RecvError},
};
use tokio_util::sync::CancellationToken;

use super::{released::ReleasedRequests, resources::Resources};
use crate::{
    clock,
    config::Config,
    links::{Links, Witnesses},
    tasks::Tasks,
};

mod cosigning;
mod entries;
mod event_copy;
mod proofs;

/// Interval between checks of the event table and the clock.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time allowed for copying the last events at shutdown. The next start copies the rest.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens the coordinator's log.
pub(super) fn open(config: &Config, cluster: &ClusterFile) -> Result<Recorder, OpenError> {
    if !config.audit.enabled {
        return Ok(Recorder::off(Box::new(clock::now_ms)));
    }

    let fill = |seed: &mut [u8; 32]| getrandom::fill(seed).map_err(io::Error::other);
    let seed = coordinator_seed(&config.store, fill)?;
    let name = cluster.cluster_id.as_str();
    let key = LogKey::coordinator(&seed, name);
    let nodes = cluster.nodes.iter();
    let configuration = format!("{config:?} {}", config.postgres.as_str());
    let start = Start {
        settings: &config.audit,
        store: &config.store,
        key: key.map_err(|error| OpenError::Key(error.to_string()))?,
        trust: Trust::new(name, nodes.map(|node| (node.index, node.identity))),
        cluster_file: &cluster.render(),
        configuration: &configuration,
        secret: &seed,
    };
    Recorder::open(&start, Box::new(clock::now_ms))
}

/// Writes the coordinator's audit log and has all logs of the cluster cosigned.
pub struct Audit {
    cluster: Arc<ClusterFile>,
    config: Arc<Config>,
    store: Arc<Store>,
    released: Arc<ReleasedRequests>,
    links: Arc<Links>,
    tasks: Tasks,
    stopping: CancellationToken,
    recorder: Recorder,
    witnesses: Witnesses,
    /// Locked while rows of the event table are copied.
    copied: Mutex<event_copy::CopyProgress>,
    rounds: cosigning::Rounds,
    searches: proofs::SearchSlots,
}

impl core::fmt::Debug for Audit {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Audit").finish_non_exhaustive()
    }
}

impl Audit {
    pub(super) fn new(resources: &Resources, recorder: Recorder) -> Self {
        Self {
            cluster: Arc::clone(&resources.cluster),
            config: Arc::clone(&resources.config),
            store: Arc::clone(&resources.store),
            released: Arc::clone(&resources.released),
            links: Arc::clone(&resources.links),
            tasks: resources.tasks.clone(),
            stopping: resources.stopping.clone(),
            recorder,
            witnesses: Witnesses::new(resources.tasks.clone(), resources.stopping.clone()),
            copied: Mutex::default(),
            rounds: cosigning::Rounds::default(),
            searches: proofs::SearchSlots::default(),
        }
    }

    /// Returns the writer of the audit log.
    pub(crate) const fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Returns the gRPC service through which nodes cosign logs.
    #[must_use]
    pub fn witnesses(&self) -> Witnesses {
        self.witnesses.clone()
    }

    /// Starts the tasks that write the log and collect cosignatures for all logs.
    pub(super) fn start(self: &Arc<Self>, channel: broadcast::Receiver<Event>) {
        self.record_certificate();
        let audit = Arc::clone(self);
        self.tasks.spawn(async move {
            let work = async {
                tokio::join!(
                    audit.maintain_log(),
                    audit.record_channel_events(channel),
                    audit.cosign_periodically()
                )
            };
            audit.stopping.run_until_cancelled(work).await;
        });
    }

    /// Writes the last entries. Call it after all other tasks have ended.
    pub(super) async fn close(&self) {
        let _late = tokio::time::timeout(CLOSE_TIMEOUT, self.copy_events()).await;
        self.recorder.close().await;
    }

    async fn maintain_log(&self) {
        let mut was_trusted = true;
        loop {
            self.copy_events().await;
            self.recorder.tick();
            let fault = clock::check_trusted().err().map(|failure| failure.message);
            if fault.is_none() != was_trusted {
                was_trusted = fault.is_none();
                let event = if was_trusted { "believed" } else { "fault" };
                let entry = self.recorder.entry(Kind::CLOCK, event);
                self.recorder.note_folded(entry.with("reason", fault));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn record_channel_events(&self, mut events: broadcast::Receiver<Event>) {
        loop {
            match events.recv().await {
                Ok(Event::FilesReplaced(ConfigSection::Credential)) | Err(RecvError::Lagged(_)) => {
                    self.record_certificate();
                }
                Ok(event) => self.recorder.note_channel(&event),
                Err(RecvError::Closed) => return,
            }
        }
    }

    fn record_certificate(&self) {
        if let Ok(leaf) = read_leaf(&self.config.tls.cert, &self.cluster.cluster_id) {
            self.recorder.note_certificate(&leaf);
        }
    }
}
