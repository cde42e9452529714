//! Where the figures go, and how they are taken without holding up the service.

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

use super::{Figure, Scrape, Settings, endpoint, otlp};
use crate::outbound::{Caller, TargetError};

/// How long one scrape is given to all who ask, so that nobody can keep the service's locks busy.
const FRESH: Duration = Duration::from_millis(500);

const BUILD: Figure = Figure::gauge("build_info", "Always 1; says what runs here");
const START: Figure = Figure::gauge("start_time_seconds", "When the service started");
const PUSH_FAILURES: Figure =
    Figure::counter("otlp_push_failures", "Pushes that the receiver did not take whole");

/// Why the figures cannot be given out.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The address is taken, or none of this host.
    #[error("metrics.listen: cannot listen on {address}: {reason}")]
    Listen {
        /// The address of the configuration.
        address: SocketAddr,
        /// What the system says.
        reason: String,
    },
    /// The authority of the receiver cannot be read.
    #[error("metrics.otlp_ca: {0}")]
    Receiver(TargetError),
}

/// The port and the receiver of a configuration, before they are served.
#[derive(Debug)]
pub struct Exporter {
    listener: Option<TcpListener>,
    receiver: Option<(Caller, Duration)>,
}

/// Which service it is.
#[derive(Debug)]
pub(super) struct Who {
    pub(super) cluster: String,
    /// `coordinator`, or `node-` and a number.
    pub(super) party: String,
    /// Since 1970.
    pub(super) started: Duration,
}

/// A scrape with its text.
#[derive(Clone)]
pub(super) struct Taken {
    at: Instant,
    pub(super) scrape: Arc<Scrape>,
    pub(super) text: Bytes,
}

/// Takes scrapes.
pub(super) struct Source {
    pub(super) who: Who,
    fill: Box<dyn Fn(&mut Scrape) + Send + Sync>,
    /// Held while one is taken: a disk that hangs costs one thread, however many ask.
    last: Arc<Mutex<Option<Taken>>>,
    /// Absent where nothing is pushed.
    pub(super) push_failures: Option<AtomicU64>,
}

impl Exporter {
    /// Takes the port, and reads the receiver's authority.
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

    /// Where it listens.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.listener.as_ref()?.local_addr().ok()
    }

    /// Serves and pushes until it is dropped. `party` is `coordinator`, or `node-` and a number. `fill` is called on a thread that may block,
    /// never twice at a time.
    pub async fn run(
        self,
        cluster: String,
        party: String,
        fill: Box<dyn Fn(&mut Scrape) + Send + Sync>,
    ) -> core::convert::Infallible {
        let started = since_1970();
        let source = Arc::new(Source {
            who: Who { cluster, party, started },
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
    /// The figures of this moment; `None` if taking them has panicked.
    pub(super) async fn take(self: &Arc<Self>) -> Option<Taken> {
        let mut last = Arc::clone(&self.last).lock_owned().await;
        if let Some(taken) = last.as_ref().filter(|taken| taken.at.elapsed() < FRESH) {
            return Some(taken.clone());
        }
        let source = Arc::clone(self);
        // The lock goes with the work, which outlives a caller that leaves.
        let taken = spawn_blocking(move || {
            let scrape = Arc::new(source.scrape());
            let text = Scrape::text(&scrape).ok()?.into();
            let at = Instant::now();
            Some(last.insert(Taken { at, scrape, text }).clone())
        });
        taken.await.ok()?
    }

    fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        let labels = [
            ("cluster", self.who.cluster.as_str()),
            ("party", self.who.party.as_str()),
            ("software", SOFTWARE),
        ];
        scrape.put(&BUILD, &labels, true);
        scrape.put(&START, &[], self.who.started.as_secs());
        if let Some(failures) = &self.push_failures {
            scrape.put(&PUSH_FAILURES, &[], failures.load(Ordering::Relaxed));
        }
        (self.fill)(&mut scrape);
        scrape
    }
}

/// By the host's clock, believed or not.
pub(super) fn since_1970() -> Duration {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default()
}
