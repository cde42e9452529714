//! A service's audit log, and its role in cosigning other parties' logs.
//!
//! Appends do not wait, and a failing log blocks nothing, with one exception: a node waits until
//! its entry is durable before it releases a signature share. See [`Recorder::promise`].
//!
//! A *checkpoint* is a log's signed size and Merkle root. A *witness* cosigns the checkpoints of
//! another party's log, and so notices if it is rewritten. An `Origin` identifies one log. A *sink*
//! forwards entries to another system.

mod certificates;
mod cosign;
mod fold;
mod open;
mod prove;
mod settings;

use core::fmt;
use parking_lot::{Mutex, MutexGuard};
use std::{collections::BTreeMap, sync::Arc, time::Instant};

use quorate_audit::{AuditEntry, Kind, Log, Origin, Party, Ticket, Trust, Witness};
use quorate_proto::v1::Failure;
use quorate_tls::identity::Serial;
use tokio::sync::Semaphore;

#[cfg(not(quorate_node_only))]
pub use self::open::{coordinator_seed, coordinator_seed_file};
pub use self::{
    cosign::MESSAGE_BYTES,
    open::{OpenError, Start},
    settings::Settings,
};
use crate::sinks::Sinks;

/// The maximum number of characters kept of a text that a peer may control.
const MAX_TEXT_CHARS: usize = 240;
/// The maximum number of reasons kept of a refusal.
const MAX_REASONS: usize = 4;
/// The maximum number of concurrent log searches. Further ones wait.
const SEARCHES: usize = 2;

/// The service's time in Unix milliseconds.
pub type Now = Box<dyn Fn() -> u64 + Send + Sync>;

/// Writes a service's audit entries. Cheap to clone; dropping the last clone closes the log.
#[derive(Clone)]
pub struct Recorder(Arc<Inner>);

struct Inner {
    /// `None` if the log is disabled.
    open: Option<OpenLog>,
    now: Now,
    rate_limiter: Mutex<fold::RateLimiter>,
    witness_state: Mutex<cosign::WitnessState>,
    searches: Arc<Semaphore>,
    /// The serial number of the local certificate that was last recorded.
    serial: Mutex<Option<Serial>>,
}

struct OpenLog {
    sinks: Sinks,
    log: Log,
    witness: Witness,
    /// The keys against which other parties' checkpoints and cosignatures are verified.
    trust: Trust,
    /// The number of entries that the log had when it was opened.
    entries_at_start: u64,
}

/// Audit health, in addition to [`Log::statistics`]. Counts are since startup.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// The parties whose log contradicted a checkpoint that this service cosigned. They stay listed
    /// until an operator removes the evidence.
    pub forks: Vec<Party>,
    /// The number of entries that this service has cosigned of each other log.
    pub held: BTreeMap<Origin, u64>,
    /// The number of times that a known party presented a new log.
    pub new_logs: u64,
    /// Whether a witness holds a checkpoint of this service's own log that the log does not
    /// continue.
    pub behind: bool,
    /// The number of refusals that were only counted, without an entry of their own.
    pub folded: u64,
}

/// An appended entry that may not be durable yet.
#[derive(Debug)]
#[must_use = "nothing may be released before the entry is durable"]
pub struct Promise(Option<Ticket>);

impl Promise {
    /// Writes the entry now and waits, with a timeout, until it is durable.
    ///
    /// # Errors
    /// The entry may not be durable.
    pub async fn kept(self) -> Result<(), quorate_audit::Error> {
        match self.0 {
            Some(ticket) => ticket.durable().await.map(drop),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder")
            .field("folder", &self.log().map(Log::dir))
            .finish_non_exhaustive()
    }
}

impl Recorder {
    /// Returns the log, unless it is disabled.
    #[must_use]
    pub fn log(&self) -> Option<&Log> {
        self.0.open.as_ref().map(|open| &open.log)
    }

    /// Returns whether the log has entries of an earlier start.
    #[must_use]
    pub fn has_history(&self) -> bool {
        self.0.open.as_ref().is_some_and(|open| open.entries_at_start > 0)
    }

    /// Returns the sinks, unless the log is disabled.
    #[must_use]
    pub fn sinks(&self) -> Option<&Sinks> {
        self.0.open.as_ref().map(|open| &open.sinks)
    }

    /// Creates an entry with the current time. `event` is a one-word name for what happened.
    #[must_use]
    pub fn entry(&self, kind: Kind, event: &str) -> AuditEntry {
        AuditEntry::new(kind, (self.0.now)()).with("event", event)
    }

    /// Creates an entry for a refused call, for [`Self::note_folded`].
    #[must_use]
    pub fn refusal(&self, failure: &Failure) -> AuditEntry {
        let code = failure.code().as_str_name();
        let code = code.trim_start_matches("FAILURE_CODE_").to_lowercase();
        let reasons = failure.reasons.iter().take(MAX_REASONS).map(truncate);
        let reasons: Vec<String> = reasons.collect();
        self.refused(Kind::VERDICT, &failure.message)
            .with("code", code)
            .with("reasons", (!reasons.is_empty()).then_some(reasons))
    }

    /// Creates an entry for any other refusal, for [`Self::note_folded`].
    #[must_use]
    pub fn refused(&self, kind: Kind, reason: impl fmt::Display) -> AuditEntry {
        self.entry(kind, "refused").with("outcome", "refused").with("reason", truncate(reason))
    }

    /// Appends an entry without waiting. The log counts lost entries.
    pub fn note(&self, entry: AuditEntry) {
        drop(self.promise(entry));
    }

    /// Appends an entry that must be durable before the action that it records is taken.
    pub fn promise(&self, entry: AuditEntry) -> Promise {
        Promise(self.log().map(|log| log.append(entry)))
    }

    /// Appends a rate-limited entry, for events that a peer can trigger at will. Repeats and
    /// entries beyond the allowance are only counted.
    pub fn note_folded(&self, entry: AuditEntry) {
        self.note_if_admitted(entry);
    }

    /// Like [`Self::note_folded`]. Returns whether the entry was written.
    fn note_if_admitted(&self, entry: AuditEntry) -> bool {
        let is_admitted = self.log().is_some() && lock(&self.0.rate_limiter).admit(&entry);
        if is_admitted {
            self.note(entry);
        }
        is_admitted
    }

    /// Writes the counts of suppressed entries when they are due. Call it every few seconds.
    pub fn tick(&self) {
        let counts = lock(&self.0.rate_limiter).due(Instant::now());
        self.note_counts(counts);
    }

    fn note_counts(&self, counts: Vec<AuditEntry>) {
        for mut entry in counts {
            entry.at_ms = (self.0.now)();
            self.note(entry);
        }
    }

    /// Returns whether the last write attempt failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.log().is_some_and(|log| log.statistics().failing.is_some())
    }

    /// Publishes a checkpoint over all entries now, with a timeout.
    ///
    /// # Errors
    /// The log cannot be written.
    pub async fn flush(&self) -> Result<(), quorate_audit::Error> {
        match self.log() {
            Some(log) => log.flush().await.map(drop),
            None => Ok(()),
        }
    }

    /// Returns the audit health without disk access.
    #[must_use]
    pub fn health(&self) -> Health {
        let folded = lock(&self.0.rate_limiter).folded();
        lock(&self.0.witness_state).health(folded)
    }

    /// Writes the final entries and unlocks the folder.
    pub async fn close(&self) {
        let Some(log) = self.log().cloned() else {
            return;
        };

        let counts = lock(&self.0.rate_limiter).counts();
        self.note_counts(counts);
        self.note(self.entry(Kind::STOP, "stopped"));
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || log.close()).await {
            tracing::error!(%error, "the last entries of the audit log were not written");
        }
    }
}

fn truncate(text: impl fmt::Display) -> String {
    text.to_string().chars().take(MAX_TEXT_CHARS).collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
