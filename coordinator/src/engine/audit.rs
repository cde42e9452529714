//! This coordinator's audit log: what goes into it, and having it and the logs of the nodes cosigned.

mod entries;
mod proofs;
mod rounds;
mod trail;

use std::{io, sync::Arc, time::Duration};

use quorate_audit::{Kind, LogKey, Trust};
use quorate_policy::cluster::ClusterFile;
use quorate_proto::channel::{
    config::read_leaf,
    event::{Event, Part},
};
use quorate_service::record::{OpenError, Recorder, Start, coordinator_seed};
use tokio::sync::{
    Mutex,
    broadcast::{self, error::RecvError},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::Engine;
use crate::{clock, config::Config, links::Witnesses};

/// Between two looks at the trail and the clock.
const LOOK: Duration = Duration::from_millis(500);
/// How long the last rows of the trail may take at shutdown; the next start copies the rest.
const CLOSING: Duration = Duration::from_secs(2);

/// What the coordinator keeps in memory about logs.
pub(crate) struct Audit {
    pub(crate) witnesses: Witnesses,
    /// Held while rows of the trail are copied.
    copied: Mutex<trail::Copied>,
    rounds: rounds::Rounds,
    searches: proofs::Searches,
}

impl Audit {
    pub(super) fn new(tasks: TaskTracker, stopping: CancellationToken) -> Self {
        Self {
            witnesses: Witnesses::new(tasks, stopping),
            copied: Mutex::default(),
            rounds: rounds::Rounds::default(),
            searches: proofs::Searches::default(),
        }
    }
}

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

impl Engine {
    /// Starts the tasks that fill the log and have all logs cosigned.
    pub(crate) fn start_audit(self: &Arc<Self>, channel: broadcast::Receiver<Event>) {
        self.note_certificate();
        let engine = Arc::clone(self);
        self.tasks.spawn(async move {
            let work = async {
                tokio::join!(
                    engine.keep_log(),
                    engine.follow_channel(channel),
                    engine.keep_cosigned()
                )
            };
            engine.stopping.run_until_cancelled(work).await;
        });
    }

    /// Writes the last entries, once nothing else is at work.
    pub(crate) async fn close_audit(&self) {
        let _late = tokio::time::timeout(CLOSING, self.copy_trail()).await;
        self.recorder.close().await;
    }

    async fn keep_log(&self) {
        let mut was_believed = true;
        loop {
            self.copy_trail().await;
            self.recorder.tick();
            let fault = clock::believed().err().map(|failure| failure.message);
            if fault.is_none() != was_believed {
                was_believed = fault.is_none();
                let event = if was_believed { "believed" } else { "fault" };
                let entry = self.recorder.entry(Kind::CLOCK, event);
                self.recorder.note_folded(entry.with("reason", fault));
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    async fn follow_channel(&self, mut events: broadcast::Receiver<Event>) {
        loop {
            match events.recv().await {
                Ok(Event::FilesReplaced(Part::Credential)) | Err(RecvError::Lagged(_)) => {
                    self.note_certificate();
                }
                Ok(event) => self.recorder.note_channel(&event),
                Err(RecvError::Closed) => return,
            }
        }
    }

    fn note_certificate(&self) {
        if let Ok(leaf) = read_leaf(&self.config.tls.cert, &self.cluster.cluster_id) {
            self.recorder.note_certificate(&leaf);
        }
    }
}
