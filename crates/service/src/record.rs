//! A service's own log, and its part in cosigning the logs of the others.
//!
//! Entries are appended without waiting, and a log that takes none stops nothing, with one exception: who is about to hand a share out
//! waits for its entry, see [`Recorder::promise`].

mod certificates;
mod cosign;
mod fold;
mod open;
mod prove;
mod settings;

use core::fmt;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use quorate_audit::{Entry, Kind, Log, Origin, Party, Ticket, Trust, Witness};
use quorate_proto::{channel::identity::Serial, v1::Failure};
use tokio::sync::Semaphore;

pub use self::{
    cosign::MESSAGE_BYTES,
    open::{OpenError, Start, coordinator_seed, coordinator_seed_file},
    settings::Settings,
};
use crate::sinks::Sinks;

/// Of a sentence that a peer may have chosen, so many characters are kept.
const SENTENCE: usize = 240;
/// And so many of the reasons of a refusal.
const REASONS: usize = 4;
/// Searches of the log that run at one time; further ones wait.
const SEARCHES: usize = 2;

/// The service's time in Unix milliseconds.
pub type Now = Box<dyn Fn() -> u64 + Send + Sync>;

/// Writes a service's entries; cheap to clone. Dropping the last one closes the log.
#[derive(Clone)]
pub struct Recorder(Arc<Inner>);

struct Inner {
    /// `None` where the operator has switched the log off.
    open: Option<Open>,
    now: Now,
    folds: Mutex<fold::Folds>,
    seen: Mutex<cosign::Seen>,
    searches: Arc<Semaphore>,
    /// Of the own certificate that the last entry names.
    serial: Mutex<Option<Serial>>,
}

struct Open {
    sinks: Sinks,
    log: Log,
    witness: Witness,
    trust: Trust,
}

/// What monitoring wants to know beside [`Log::statistics`]. Counts are since the start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Whose log has contradicted what this service had cosigned of it, until an operator takes the evidence away.
    pub forks: Vec<Party>,
    /// How many entries of each other log this service has cosigned.
    pub held: BTreeMap<Origin, u64>,
    /// How often a known party has come with a new log.
    pub new_logs: u64,
    /// Whether a witness holds a checkpoint of this service's own log that the log does not continue.
    pub behind: bool,
    /// Refusals that were counted and got no entry of their own.
    pub folded: u64,
}

/// An entry on its way to the disk.
#[derive(Debug)]
#[must_use = "nothing may leave before the entry is durable"]
pub struct Promise(Option<Ticket>);

impl Promise {
    /// Has the entry written now, and waits for a bounded time until it survives a crash.
    ///
    /// # Errors
    /// Why it may not.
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
    /// The log, unless it is switched off.
    #[must_use]
    pub fn log(&self) -> Option<&Log> {
        self.0.open.as_ref().map(|open| &open.log)
    }

    /// What hands the log on, unless it is switched off.
    #[must_use]
    pub fn sinks(&self) -> Option<&Sinks> {
        self.0.open.as_ref().map(|open| &open.sinks)
    }

    /// An entry of this moment. `event` is one word for what happened.
    #[must_use]
    pub fn entry(&self, kind: Kind, event: &str) -> Entry {
        Entry::new(kind, (self.0.now)()).with("event", event)
    }

    /// An entry about a call that was refused, for [`Self::note_folded`].
    #[must_use]
    pub fn refusal(&self, failure: &Failure) -> Entry {
        let code = failure.code().as_str_name();
        let code = code.trim_start_matches("FAILURE_CODE_").to_lowercase();
        let reasons = failure.reasons.iter().take(REASONS).map(sentence);
        let reasons: Vec<String> = reasons.collect();
        self.refused(Kind::VERDICT, &failure.message)
            .with("code", code)
            .with("reasons", (!reasons.is_empty()).then_some(reasons))
    }

    /// An entry about anything else that was refused, for [`Self::note_folded`].
    #[must_use]
    pub fn refused(&self, kind: Kind, reason: impl fmt::Display) -> Entry {
        self.entry(kind, "refused").with("outcome", "refused").with("reason", sentence(reason))
    }

    /// Appends without waiting. The log counts what it loses.
    pub fn note(&self, entry: Entry) {
        drop(self.promise(entry));
    }

    /// Appends an entry that must be durable before what it tells of is done.
    pub fn promise(&self, entry: Entry) -> Promise {
        Promise(self.log().map(|log| log.append(entry)))
    }

    /// Appends what a peer can bring about as often as it likes. Repeats, and all beyond an allowance, become counts.
    pub fn note_folded(&self, entry: Entry) {
        self.note_if_news(entry);
    }

    /// As [`Self::note_folded`]; whether it got an entry of its own.
    fn note_if_news(&self, entry: Entry) -> bool {
        let is_news = self.log().is_some() && lock(&self.0.folds).admit(&entry);
        if is_news {
            self.note(entry);
        }
        is_news
    }

    /// Writes the counts of what was folded, once they are due. Call it every few seconds.
    pub fn tick(&self) {
        let counts = lock(&self.0.folds).due(Instant::now());
        self.note_counts(counts);
    }

    fn note_counts(&self, counts: Vec<Entry>) {
        for mut entry in counts {
            entry.at_ms = (self.0.now)();
            self.note(entry);
        }
    }

    /// Whether the last attempt to write has failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.log().is_some_and(|log| log.statistics().failing.is_some())
    }

    /// Puts all entries under a checkpoint now. The wait is bounded.
    ///
    /// # Errors
    /// Why the log cannot be written.
    pub async fn flush(&self) -> Result<(), quorate_audit::Error> {
        match self.log() {
            Some(log) => log.flush().await.map(drop),
            None => Ok(()),
        }
    }

    /// The figures; touches no disk.
    #[must_use]
    pub fn health(&self) -> Health {
        let folded = lock(&self.0.folds).folded();
        lock(&self.0.seen).health(folded)
    }

    /// Writes the last entries and lets go of the folder.
    pub async fn close(&self) {
        let Some(log) = self.log().cloned() else {
            return;
        };
        let counts = lock(&self.0.folds).counts();
        self.note_counts(counts);
        self.note(self.entry(Kind::STOP, "stopped"));
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || log.close()).await {
            tracing::error!(%error, "the last entries of the audit log were not written");
        }
    }
}

fn sentence(text: impl fmt::Display) -> String {
    text.to_string().chars().take(SENTENCE).collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
