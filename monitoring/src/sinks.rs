//! Forwards audit entries to other systems: webhooks, syslog and files.
//!
//! A sink reads the log from disk, so a slow sink blocks nothing and loses nothing. It sends
//! entries in order and advances only once they are accepted. After a crash, some are delivered
//! twice.

mod chat;
mod file;
mod payments;
pub mod position;
mod settings;
mod syslog;
pub mod webhook;
mod worker;

use std::{path::Path, sync::Arc, time::Duration};

use quorate_audit::{IndexedEntry, Log, Origin};
use tokio::task::JoinSet;

pub use self::settings::{Settings, endpoint_id};
use self::{
    settings::{Destination, Sink},
    worker::Worker,
};
use crate::metrics::{MetricDescriptor, Scrape};

const LAG: MetricDescriptor =
    MetricDescriptor::gauge("audit_sink_lag_entries", "Entries that a sink has not processed yet");
const FAILURES: MetricDescriptor =
    MetricDescriptor::counter("audit_sink_failures", "Failed attempts of a sink");
const PAUSED: MetricDescriptor = MetricDescriptor::gauge(
    "audit_sink_paused",
    "1 while a sink has given up and waits for an operator",
);

/// A configuration error that prevents a sink from starting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("[sink.{name}]: {problem}")]
#[non_exhaustive]
pub struct SinkError {
    /// Its name in the configuration.
    pub name: String,
    /// A description of the problem.
    pub problem: String,
}

/// The health of a sink.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Its name in the configuration.
    pub name: String,
    /// The number of entries that it has not processed yet.
    pub lag: u64,
    /// Attempts that failed since the start.
    pub failures: u64,
    /// It has given up, and waits for an operator.
    pub paused: bool,
}

/// The running sinks of one log. They stop when this is dropped.
#[derive(Debug)]
pub struct Sinks {
    /// The number of log entries that sinks can read.
    published: tokio::sync::watch::Receiver<u64>,
    progress: Vec<(String, Arc<worker::Shared>)>,
    _workers: JoinSet<()>,
}

impl Sinks {
    /// Loads the sinks' keys and certificates and starts them. They store their positions in
    /// `folder`.
    ///
    /// # Errors
    /// [`SinkError`]. An unreachable receiver is not an error.
    ///
    /// # Panics
    /// If a sink is configured and there is no Tokio runtime.
    pub fn start(settings: &Settings, log: &Log, folder: &Path) -> Result<Self, SinkError> {
        let mut progress = Vec::new();
        let mut workers = JoinSet::new();
        for sink in &settings.0 {
            let worker = Worker::new(sink.clone(), Outlet::open(sink)?, log.clone(), folder);
            progress.push((sink.name.clone(), worker.progress()));
            workers.spawn(worker.run());
        }
        Ok(Self { published: log.published(), progress, _workers: workers })
    }

    /// Returns the health of each sink, without I/O.
    #[must_use]
    pub fn health(&self) -> Vec<Health> {
        let size = *self.published.borrow();
        let health = |(name, progress): &(String, Arc<worker::Shared>)| {
            let progress = progress.lock();
            Health {
                name: name.clone(),
                lag: size.saturating_sub(progress.next),
                failures: progress.failures,
                paused: progress.paused,
            }
        };
        self.progress.iter().map(health).collect()
    }

    /// Reports the sinks' health as metrics.
    pub fn report(&self, scrape: &mut Scrape) {
        for health in self.health() {
            let labels = [("sink", health.name.as_str())];
            scrape.put(&LAG, &labels, health.lag);
            scrape.put(&FAILURES, &labels, health.failures);
            scrape.put(&PAUSED, &labels, health.paused);
        }
    }
}

/// A failed delivery.
#[derive(Debug)]
struct Failure {
    why: String,
    /// The delay that the receiver requested.
    retry_after: Option<Duration>,
    /// The receiver wants no further entries.
    gone: bool,
}

impl Failure {
    fn new(why: impl std::fmt::Display) -> Self {
        Self { why: why.to_string(), retry_after: None, gone: false }
    }
}

/// A destination with its keys loaded.
#[derive(Debug)]
enum Outlet {
    File(file::File),
    Syslog(syslog::Syslog),
    Webhook(webhook::Webhook),
}

impl Outlet {
    fn open(sink: &Sink) -> Result<Self, SinkError> {
        let opened = match &sink.destination {
            Destination::File(path) => file::File::new(path, sink.format).map(Self::File),
            Destination::Syslog { host, identity } => {
                syslog::Syslog::new(sink, host, identity.as_ref()).map(Self::Syslog)
            }
            Destination::Webhook { target, keys, endpoint_id } => {
                webhook::Webhook::new(sink, target, keys, endpoint_id.clone()).map(Self::Webhook)
            }
        };
        opened.map_err(|problem| SinkError { name: sink.name.clone(), problem })
    }

    /// Returns the number of entries that are delivered as one unit.
    const fn batch_size(&self) -> usize {
        match self {
            Self::File(_) | Self::Syslog(_) => usize::MAX,
            Self::Webhook(_) => 1,
        }
    }

    async fn send(&self, origin: &Origin, records: &[IndexedEntry]) -> Result<(), Failure> {
        match self {
            Self::File(file) => file.append(origin, records).await,
            Self::Syslog(syslog) => syslog.send(origin, records).await,
            Self::Webhook(webhook) => webhook.post(origin, records).await,
        }
    }
}

/// The time of an entry in RFC 3339, in UTC and with milliseconds; none beyond the year 9999.
fn time_of(record: &IndexedEntry) -> Option<String> {
    let time = jiff::Timestamp::from_millisecond(i64::try_from(record.entry.at_ms).ok()?).ok()?;
    Some(format!("{time:.3}"))
}
