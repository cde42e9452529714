//! One sink at work: read, send, note the position; after a failure wait and try the same again.

use std::{
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use quorate_audit::{Cursor, Log, Record};

use super::{
    Failure, Outlet, Sink,
    position::{Files, Position},
};

/// Entries that are read at a time; at most so many come twice after a crash.
const BATCH: usize = 256;
/// How often an operator's word is looked for.
const LOOK: Duration = Duration::from_secs(1);
/// Pauses double up to so many times the first.
const LONGEST_PAUSE: u32 = 300;
/// The longest pause that a receiver can ask for.
const LONGEST_ASKED: Duration = Duration::from_secs(3600);

pub(super) type Shared = Mutex<Progress>;

#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// The index of the next entry.
    pub(super) next: u64,
    pub(super) failures: u64,
    pub(super) paused: bool,
}

/// Failures in a row. Timed by the monotonic clock, so that a clock that is set gives nothing up.
struct Failing {
    since: Instant,
    pause: Duration,
    until: Instant,
}

pub(super) struct Worker {
    sink: Sink,
    outlet: Outlet,
    log: Log,
    files: Files,
    position: Position,
    saved: Option<Position>,
    progress: Progress,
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
        if let Err(why) = self.go_back_to_position().await {
            tracing::warn!(sink = self.sink.name, %why, "the sink's position is not of this log; it begins with the first entry");
        }
        let mut published = self.log.published();
        loop {
            if let Err(why) = self.obey().await {
                tracing::warn!(sink = self.sink.name, %why, "the sink was not resumed");
            }
            self.note().await;
            let behind = self.progress.next < *published.borrow_and_update();
            let rest = self.failing.as_ref().map_or(Duration::ZERO, |failing| {
                failing.until.saturating_duration_since(Instant::now())
            });
            if self.progress.paused {
                tokio::time::sleep(LOOK).await;
            } else if !rest.is_zero() {
                tokio::time::sleep(rest.min(LOOK)).await;
            } else if behind {
                if let Err(failure) = self.deliver().await {
                    self.failed(failure);
                }
            } else if let Ok(Err(_closed)) = tokio::time::timeout(LOOK, published.changed()).await {
                return;
            }
        }
    }

    async fn go_back_to_position(&mut self) -> Result<(), String> {
        let files = self.files.clone();
        let position = blocking(move || files.position()).await?;
        let Some(text) = position.and_then(|position| position.cursor) else {
            return Ok(());
        };
        let cursor = text.parse::<Cursor>().map_err(|error| error.to_string())?;
        let log = self.log.clone();
        self.progress.next = blocking(move || log.reader()?.resume(&cursor)).await?;
        self.position.cursor = Some(text);
        Ok(())
    }

    async fn obey(&mut self) -> Result<(), String> {
        let files = self.files.clone();
        let Some(resume) = blocking(move || files.take_resume()).await? else {
            return Ok(());
        };
        match resume.from.map(|from| from.checked_sub(1)) {
            None => {}
            Some(None) => (self.progress.next, self.position.cursor) = (0, None),
            Some(Some(last)) => {
                let records = self.read(last, 1).await?;
                self.pass(records.first().ok_or("the log has no such entry")?);
            }
        }
        tracing::info!(sink = self.sink.name, next = self.progress.next, "sink resumed");
        self.recover();
        Ok(())
    }

    async fn read(&self, from: u64, most: usize) -> Result<Vec<Record>, String> {
        let log = self.log.clone();
        blocking(move || {
            let reader = log.reader()?;
            let records = reader.entries(from).take(most);
            records.collect::<Result<Vec<Record>, quorate_audit::Error>>()
        })
        .await
    }

    async fn deliver(&mut self) -> Result<(), Failure> {
        let read = self.read(self.progress.next, BATCH).await;
        let mut records = read.map_err(Failure::new)?;
        let last = records.last().cloned();
        let last = last.ok_or_else(|| Failure::new("the log on disk lacks its newest entries"))?;
        let kinds = &self.sink.kinds;
        records.retain(|record| kinds.is_empty() || kinds.contains(&record.entry.kind));
        let began = Instant::now();
        for together in records.chunks(self.outlet.together()) {
            self.outlet.send(self.log.origin(), together).await?;
            self.recover();
            together.last().into_iter().for_each(|last| self.pass(last));
            // A slow receiver keeps neither the position from the disk nor an operator waiting.
            if began.elapsed() > LOOK {
                return Ok(());
            }
        }
        self.pass(&last);
        Ok(())
    }

    fn pass(&mut self, record: &Record) {
        let cursor = Cursor::after(self.log.origin(), record);
        self.progress.next = cursor.next();
        self.position.cursor = Some(cursor.to_string());
    }

    fn recover(&mut self) {
        (self.failing, self.position.failure) = (None, None);
        self.progress.paused = false;
    }

    fn failed(&mut self, failure: Failure) {
        let (now, first) = (Instant::now(), self.sink.retry);
        let (since, pause) = self.failing.as_ref().map_or((now, first), |failing| {
            let longest = first.saturating_mul(LONGEST_PAUSE);
            (failing.since, failing.pause.saturating_mul(2).min(longest))
        });
        let asked = failure.retry_after.unwrap_or_default().min(LONGEST_ASKED);
        let until = now.checked_add(pause.max(asked)).unwrap_or(now);
        self.failing = Some(Failing { since, pause, until });
        self.progress.failures = self.progress.failures.saturating_add(1);
        self.progress.paused = failure.gone || since.elapsed() >= self.sink.give_up;
        let (sink, why) = (&self.sink.name, failure.why);
        if self.progress.paused {
            tracing::error!(sink, why, "the sink has given up; `quorate sink resume` has it go on");
        } else {
            tracing::warn!(sink, why, "the sink failed and will try again");
        }
        self.position.failure = Some(why);
    }

    /// A position that cannot be written stops nothing: more entries come twice after the next start.
    async fn note(&mut self) {
        self.position.paused = self.progress.paused;
        if self.saved.as_ref() != Some(&self.position) {
            let (files, position) = (self.files.clone(), self.position.clone());
            if let Err(why) = blocking(move || files.save(&position)).await {
                self.progress.failures = self.progress.failures.saturating_add(1);
                tracing::warn!(sink = self.sink.name, %why, "the sink's position cannot be written");
            }
            self.saved = Some(self.position.clone());
        }
        *self.shared.lock().unwrap_or_else(PoisonError::into_inner) = self.progress.clone();
    }
}

async fn blocking<T: Send + 'static, E: std::fmt::Display + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}
