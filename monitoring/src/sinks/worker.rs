//! The loop of one sink: read, send, store the position, and retry with backoff after a failure.
//!
//! A *sink* forwards audit entries to another system. Its position advances only after the receiver
//! has accepted an entry, so a crash can repeat entries but skips none. A sink that has failed for
//! too long pauses until an operator sends a *resume request*.

use parking_lot::Mutex;
use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_audit::{Cursor, Error, IndexedEntry, Log};
use quorate_io::backoff::Backoff;

use super::{
    Failure, Outlet, Sink,
    position::{self, Files, Position},
};

/// The number of entries read at a time, and the most that are repeated after a crash.
const BATCH: usize = 256;
/// The poll interval for resume requests.
const POLL: Duration = Duration::from_secs(1);
/// The maximum backoff, as a multiple of the first delay.
const MAX_BACKOFF_FACTOR: u32 = 300;
/// The longest pause that a receiver can ask for.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);

pub(super) type Shared = Mutex<Progress>;

#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// The index of the next entry.
    pub(super) next: u64,
    pub(super) failures: u64,
    pub(super) paused: bool,
}

/// The state of consecutive failures. It uses the monotonic clock, so that setting the clock cannot
/// make a sink give up.
struct Failing {
    since: Instant,
    pause: Duration,
    until: Instant,
}

pub(super) struct Worker {
    sink: Sink,
    /// The destination, with its keys loaded.
    outlet: Outlet,
    log: Log,
    files: Files,
    position: Position,
    /// The position at the last attempt to store it.
    saved: Option<Position>,
    progress: Progress,
    /// The copy of `progress` that metrics read.
    shared: Arc<Shared>,
    failing: Option<Failing>,
}

impl Worker {
    pub(super) fn new(sink: Sink, outlet: Outlet, log: Log, folder: &Path) -> Self {
        Self {
            files: Files::new(folder, &sink.name),
            sink,
            outlet,
            log,
            position: Position::default(),
            saved: None,
            progress: Progress::default(),
            shared: Arc::default(),
            failing: None,
        }
    }

    pub(super) fn progress(&self) -> Arc<Shared> {
        Arc::clone(&self.shared)
    }

    pub(super) async fn run(mut self) {
        if let Err(why) = self.load_position().await {
            tracing::warn!(sink = self.sink.name, %why, "the sink's position does not match this log; starting from the first entry");
        }

        let mut published = self.log.published();
        loop {
            if let Err(why) = self.apply_resume_request().await {
                tracing::warn!(sink = self.sink.name, %why, "the sink was not resumed");
            }
            self.save_position().await;

            let behind = self.progress.next < *published.borrow_and_update();
            let backoff_left = self.failing.as_ref().map_or(Duration::ZERO, |failing| {
                failing.until.saturating_duration_since(Instant::now())
            });
            if self.progress.paused {
                tokio::time::sleep(POLL).await;
            } else if !backoff_left.is_zero() {
                tokio::time::sleep(backoff_left.min(POLL)).await;
            } else if behind {
                if let Err(failure) = self.deliver().await {
                    self.failed(failure);
                }
            } else if let Ok(Err(_closed)) = tokio::time::timeout(POLL, published.changed()).await {
                return;
            }
        }
    }

    async fn load_position(&mut self) -> Result<(), String> {
        let files = self.files.clone();
        let log = self.log.clone();
        self.progress.next =
            blocking(move || log.reader().map(|reader| reader.range().start)).await?;

        let position = blocking(move || files.position()).await?;
        let Some(text) = position.and_then(|position| position.cursor) else {
            return Ok(());
        };

        let cursor = text.parse::<Cursor>().map_err(|error| error.to_string())?;
        let log = self.log.clone();
        self.progress.next = blocking(move || position::resume(&log.reader()?, &cursor)).await?;
        self.position.cursor = Some(text);
        Ok(())
    }

    async fn apply_resume_request(&mut self) -> Result<(), String> {
        let files = self.files.clone();
        let Some(resume) = blocking(move || files.take_resume()).await? else {
            return Ok(());
        };

        match resume.from {
            None => {}
            Some(0) => {
                self.progress.next = 0;
                self.position.cursor = None;
            }
            Some(from) => {
                // A cursor names the entry before the next one to send.
                let last = from.saturating_sub(1);
                let log = self.log.clone();
                self.advance_to(&blocking(move || log.reader()?.cursor(last)).await?);
            }
        }

        tracing::info!(sink = self.sink.name, next = self.progress.next, "sink resumed");
        self.clear_failure();
        Ok(())
    }

    async fn read_batch(&self) -> Result<Vec<IndexedEntry>, String> {
        let log = self.log.clone();
        let from = self.progress.next;
        blocking(move || {
            let records = log.reader().and_then(|log| log.entries(from).take(BATCH).collect());
            records.map_err(|error| match error {
                Error::OutOfRange { .. } => format!(
                    "{error}; export the missed entries from the archive, then skip them with `quorate audit sink resume --from`"
                ),
                other => other.to_string(),
            })
        })
        .await
    }

    async fn deliver(&mut self) -> Result<(), Failure> {
        let mut records = self.read_batch().await.map_err(Failure::new)?;
        let last = records.last().cloned();
        let last = last.ok_or_else(|| Failure::new("the log on disk lacks its newest entries"))?;
        records.retain(|record| self.sink.selects(&record.entry));

        let began = Instant::now();
        for batch in records.chunks(self.outlet.batch_size()) {
            self.outlet.send(self.log.origin(), batch).await?;
            self.clear_failure();
            if let Some(delivered) = batch.last() {
                self.advance_past(delivered);
            }
            // Yield regularly, so that a slow receiver delays neither storing the position nor
            // resume requests.
            if began.elapsed() > POLL {
                return Ok(());
            }
        }

        self.advance_past(&last);
        Ok(())
    }

    fn advance_past(&mut self, record: &IndexedEntry) {
        self.advance_to(&Cursor::after(self.log.origin(), record));
    }

    fn advance_to(&mut self, cursor: &Cursor) {
        self.progress.next = cursor.next();
        self.position.cursor = Some(cursor.to_string());
    }

    fn clear_failure(&mut self) {
        self.failing = None;
        self.position.failure = None;
        self.progress.paused = false;
    }

    /// Doubles the pause before the next attempt, or gives up.
    fn failed(&mut self, failure: Failure) {
        let now = Instant::now();
        let first = self.sink.retry;
        let backoff = Backoff::new(first, first.saturating_mul(MAX_BACKOFF_FACTOR));
        let since = self.failing.as_ref().map_or(now, |failing| failing.since);
        let pause = self.failing.as_ref().map_or(first, |failing| backoff.after(failing.pause));

        let asked = failure.retry_after.unwrap_or_default().min(MAX_RETRY_AFTER);
        let until = now.checked_add(pause.max(asked)).unwrap_or(now);
        self.failing = Some(Failing { since, pause, until });

        self.progress.failures = self.progress.failures.saturating_add(1);
        // `gone` means that the receiver wants no further entries (HTTP 410).
        self.progress.paused = failure.gone || since.elapsed() >= self.sink.give_up;

        let sink = &self.sink.name;
        let why = failure.why;
        if self.progress.paused {
            tracing::error!(
                sink,
                why,
                "the sink has given up; restart it with `quorate audit sink resume`"
            );
        } else {
            tracing::warn!(sink, why, "the sink failed and will try again");
        }
        self.position.failure = Some(why);
    }

    /// Stores the position and publishes the progress. A write failure only means that more entries
    /// are repeated after a restart.
    async fn save_position(&mut self) {
        self.position.paused = self.progress.paused;
        if self.saved.as_ref() != Some(&self.position) {
            let files = self.files.clone();
            let position = self.position.clone();
            if let Err(why) = blocking(move || files.save(&position)).await {
                self.progress.failures = self.progress.failures.saturating_add(1);
                tracing::warn!(sink = self.sink.name, %why, "the sink's position cannot be written");
            }
            self.saved = Some(self.position.clone());
        }
        *self.shared.lock() = self.progress.clone();
    }
}

async fn blocking<T: Send + 'static, E: std::fmt::Display + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}
