//! Collects and exports metrics without blocking the service.
//!
//! A *scrape* is a snapshot of all metrics. The exporter serves it to Prometheus, pushes it to an
//! OpenTelemetry (OTLP) receiver, or both.

use std::{
    future::pending,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use hyper::body::Bytes;
use quorate_proto::versions::SOFTWARE;
use tokio::{net::TcpListener, sync::Mutex, task::spawn_blocking};

use super::{MetricDescriptor, Scrape, Settings, endpoint, otlp};
use quorate_http::{Caller, TargetError};

/// The time for which a scrape is cached, so that frequent requests cannot keep the service's locks
/// busy.
const CACHE_TIME: Duration = Duration::from_millis(500);

const BUILD: MetricDescriptor = MetricDescriptor::gauge(
    "build_info",
    "Always 1; the labels identify the service and its version",
);
const START: MetricDescriptor =
    MetricDescriptor::gauge("start_time_seconds", "Start time of the service");
const PUSH_FAILURES: MetricDescriptor = MetricDescriptor::counter(
    "otlp_push_failures",
    "OTLP exports that failed or were partly rejected",
);

/// An error in starting the exporter.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The address is in use, or does not belong to this host.
    #[error("metrics.listen: cannot listen on {address}: {reason}")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// The operating system's message.
        reason: String,
    },
    /// The OTLP receiver's CA file cannot be read.
    #[error("metrics.otlp_ca: {0}")]
    Receiver(TargetError),
}

/// A metrics exporter with its listener and OTLP receiver, ready to run.
#[derive(Debug)]
pub struct Exporter {
    listener: Option<TcpListener>,
    receiver: Option<(Caller, Duration)>,
}

/// The identity of the service.
#[derive(Debug)]
pub(super) struct ServiceIdentity {
    pub(super) cluster: String,
    /// `coordinator`, or `node-` and a number.
    pub(super) party: String,
    /// The start time, since the Unix epoch.
    pub(super) started: Duration,
}

/// A scrape with its text.
#[derive(Clone)]
pub(super) struct CachedScrape {
    at: Instant,
    pub(super) scrape: Arc<Scrape>,
    pub(super) text: Bytes,
}

/// Collects and caches scrapes.
pub(super) struct Source {
    pub(super) identity: ServiceIdentity,
    fill: Box<dyn Fn(&mut Scrape) + Send + Sync>,
    /// Locked during collection, so that a hanging disk blocks one thread however many requests
    /// arrive.
    last: Arc<Mutex<Option<CachedScrape>>>,
    /// `None` if OTLP is not configured.
    pub(super) push_failures: Option<AtomicU64>,
}

impl Exporter {
    /// Binds the listener and loads the receiver's CA file.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn bind(settings: &Settings) -> Result<Self, StartError> {
        let mut exporter = Self { listener: None, receiver: settings.receiver()? };
        if let Some(address) = settings.listen {
            let listener = TcpListener::bind(address).await;
            exporter.listener = Some(
                listener
                    .map_err(|error| StartError::Listen { address, reason: error.to_string() })?,
            );
        }

        if let Some(address) = exporter.address() {
            tracing::info!(%address, "metrics served");
        }
        Ok(exporter)
    }

    /// Returns the listener's address.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.listener.as_ref()?.local_addr().ok()
    }

    /// Serves and pushes until it is dropped. `party` is `coordinator`, or `node-` and a number.
    /// `fill` is called on a thread that may block, never twice at a time.
    pub async fn run(
        self,
        cluster: String,
        party: String,
        fill: Box<dyn Fn(&mut Scrape) + Send + Sync>,
    ) -> core::convert::Infallible {
        let started = since_1970();
        let source = Arc::new(Source {
            identity: ServiceIdentity { cluster, party, started },
            fill,
            last: Arc::default(),
            push_failures: self.receiver.as_ref().map(|_| AtomicU64::new(0)),
        });

        let served = async {
            if let Some(listener) = self.listener {
                endpoint::serve(listener, Arc::clone(&source)).await;
            }
        };
        let pushed = async {
            if let Some((caller, interval)) = self.receiver {
                otlp::push(&caller, interval, &source).await;
            }
        };

        tokio::join!(served, pushed);
        pending().await
    }
}

impl Source {
    /// Returns the current metrics, or `None` if collecting them panicked.
    pub(super) async fn take(self: &Arc<Self>) -> Option<CachedScrape> {
        let mut last = Arc::clone(&self.last).lock_owned().await;
        if let Some(taken) = last.as_ref().filter(|taken| taken.at.elapsed() < CACHE_TIME) {
            return Some(taken.clone());
        }

        let source = Arc::clone(self);
        // Move the lock into the task, which outlives a cancelled caller.
        let taken = spawn_blocking(move || {
            let scrape = Arc::new(source.scrape());
            let text = Scrape::text(&scrape).ok()?.into();
            let at = Instant::now();
            Some(last.insert(CachedScrape { at, scrape, text }).clone())
        });
        taken.await.ok()?
    }

    fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        let labels = [
            ("cluster", self.identity.cluster.as_str()),
            ("party", self.identity.party.as_str()),
            ("software", SOFTWARE),
        ];
        scrape.put(&BUILD, &labels, true);
        scrape.put(&START, &[], self.identity.started.as_secs());

        if let Some(failures) = &self.push_failures {
            scrape.put(&PUSH_FAILURES, &[], failures.load(Ordering::Relaxed));
        }
        (self.fill)(&mut scrape);
        scrape
    }
}

/// Returns the host's wall clock since the Unix epoch, whether or not the service trusts it.
pub(super) fn since_1970() -> Duration {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default()
}
