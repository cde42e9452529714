//! Opens the audit log at startup and writes the start entry.
//!
//! Opening the log also starts its *witness*, which cosigns other parties' logs, and its *sinks*,
//! which forward entries to other systems.

#[cfg(not(quorate_node_only))]
mod coordinator_seed;

use parking_lot::Mutex;
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use quorate_audit::{Kind, Log, LogKey, Options, Party, Reader, Trust, Witness};
use quorate_proto::versions::SOFTWARE;
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

#[cfg(not(quorate_node_only))]
pub use self::coordinator_seed::{coordinator_seed, coordinator_seed_file};
use super::{
    Inner, Now, OpenLog, Recorder, SEARCHES, Settings, cosign::WitnessState, fold::RateLimiter,
    settings::own_folder,
};
use crate::sinks::{SinkError, Sinks, position};

/// The time to wait for a locked folder. The previous process may have released its store but still
/// be writing its last entries.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const LOCK_POLL: Duration = Duration::from_millis(20);

/// An error in opening the audit log at startup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// There is no key to sign the log with.
    #[error("the key of the audit log: {0}")]
    Key(String),
    /// The folder cannot be used as it is.
    #[error("the audit log does not open: {error}{}", next_step(folder, error))]
    Log {
        /// The folder.
        folder: PathBuf,
        /// The log's error.
        error: quorate_audit::Error,
    },
    /// The folder of a reverted log cannot be renamed.
    #[error(
        "the reverted audit log cannot be moved to {}: {error}; move its files there and start again",
        evidence.display()
    )]
    SetAside {
        /// The new name of the folder.
        evidence: PathBuf,
        /// The file system's error.
        error: io::Error,
    },
    /// A sink lacks a key or a certificate.
    #[error(transparent)]
    Sink(#[from] SinkError),
}

fn next_step(folder: &Path, error: &quorate_audit::Error) -> String {
    let folder = folder.display();
    match error {
        quorate_audit::Error::Locked(_) => {
            "; stop it, or give each service a folder of its own with audit.folder".to_owned()
        }
        quorate_audit::Error::Io { .. } => {
            format!("; check that this user can write to {folder} and that its disk has free space")
        }
        quorate_audit::Error::OtherKey(_) => String::new(),
        _ => format!(
            "; keep {folder} as evidence: rename it and start again. The new log is made known to its witnesses"
        ),
    }
}

/// The parameters for opening a service's audit log.
pub struct Start<'a> {
    /// The `[audit]` settings.
    pub settings: &'a Settings,
    /// The path of the service's store.
    pub store: &'a Path,
    /// The log's signing key.
    pub key: Arc<LogKey>,
    /// The nodes of its cluster file.
    pub trust: Trust,
    /// The cluster file in its canonical form.
    pub cluster_file: &'a str,
    /// All of its settings as text; may hold passwords.
    pub configuration: &'a str,
    /// A persistent secret that keys the configuration's hash, so that passwords cannot be guessed
    /// from it.
    pub secret: &'a [u8; 32],
}

impl core::fmt::Debug for Start<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Start").field("settings", self.settings).finish_non_exhaustive()
    }
}

impl Start<'_> {
    /// Chooses the log's folder. If a node's and a coordinator's stores share a folder, the first
    /// to start keeps `audit`.
    fn folder(&self) -> PathBuf {
        let folder = self.settings.folder(self.store);
        let is_node = |party| matches!(party, Party::Node(_));
        let is_taken = self.settings.folder.is_none()
            && Reader::open(&folder).is_ok_and(|log| {
                is_node(log.origin().party()) != is_node(self.key.public().party())
            });
        if is_taken { own_folder(self.store) } else { folder }
    }

    /// Appends `suffix` to the name of the log's folder if it holds the log with this id, so that
    /// [`Recorder::open`] begins a new log.
    ///
    /// # Errors
    /// [`OpenError::SetAside`].
    pub fn set_aside(&self, log_id: [u8; 16], suffix: &str) -> Result<(), OpenError> {
        let folder = self.folder();
        if !Reader::open(&folder).is_ok_and(|log| log.origin().id() == log_id) {
            return Ok(());
        }

        // Joining the components drops a trailing slash.
        let mut name = folder.components().collect::<PathBuf>().into_os_string();
        name.push(suffix);
        let evidence = PathBuf::from(name);
        tracing::warn!(folder = %evidence.display(), "keeping the reverted audit log as evidence");
        fs::rename(&folder, &evidence).map_err(|error| OpenError::SetAside { evidence, error })
    }

    fn open(&self) -> Result<OpenLog, OpenError> {
        let folder = self.folder();
        let begun = Instant::now();
        let log = loop {
            match Log::open(&folder, Arc::clone(&self.key), Options::default()) {
                Err(quorate_audit::Error::Locked(_)) if begun.elapsed() < LOCK_TIMEOUT => {
                    thread::sleep(LOCK_POLL);
                }
                log => break log,
            }
        };

        let opened = log.and_then(|log| Ok((Witness::open(&log)?, log)));
        let (witness, log) = opened.map_err(|error| OpenError::Log { folder, error })?;
        Ok(OpenLog {
            entries_at_start: log.statistics().entries,
            sinks: Sinks::start(&self.settings.sinks, &log, &position::folder(self.store))?,
            witness,
            trust: self.trust.clone(),
            log,
        })
    }

    fn configuration_hash(&self) -> String {
        let hash = Sha256::new_with_prefix("quorate/configuration/v1\n")
            .chain_update(self.secret)
            .chain_update(Sha256::digest(self.configuration));
        hex::encode(hash.finalize())
    }
}

impl Recorder {
    /// Opens or creates the log and records the start. This blocks.
    ///
    /// # Errors
    /// [`OpenError`], whose message includes the remedy.
    pub fn open(start: &Start<'_>, now: Now) -> Result<Self, OpenError> {
        if !start.settings.enabled {
            return Ok(Self::off(now));
        }

        let open = start.open()?;
        let log = open.log.clone();
        let recorder = Self::new(Some(open), now);
        let is_new = !recorder.has_history();
        tracing::info!(origin = %log.origin(), folder = %log.dir().display(), is_new, "audit log open");

        let entry = recorder
            .entry(Kind::START, "started")
            .with("software", SOFTWARE)
            .with("configuration", start.configuration_hash())
            .with("cluster_file", hex::encode(Sha256::digest(start.cluster_file)))
            .with("new_log", is_new);
        recorder.note(entry);
        Ok(recorder)
    }

    /// Creates a recorder with the log disabled. It needs no key and accesses no file.
    #[must_use]
    pub fn off(now: Now) -> Self {
        tracing::warn!(
            "audit.enabled is false: nothing is recorded here, and no log of others is cosigned"
        );
        Self::new(None, now)
    }

    fn new(open: Option<OpenLog>, now: Now) -> Self {
        Self(Arc::new(Inner {
            witness_state: Mutex::new(WitnessState::new(open.as_ref().map(|open| &open.witness))),
            open,
            now,
            rate_limiter: Mutex::new(RateLimiter::new(Instant::now())),
            searches: Arc::new(Semaphore::new(SEARCHES)),
            serial: Mutex::default(),
        }))
    }
}
