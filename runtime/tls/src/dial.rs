//! The client side of the outer channel, by which nodes, clients and operators reach a coordinator.
//!
//! Every connection, including tonic's automatic reconnections, rereads the TLS files. The client
//! also closes a connection once the coordinator's certificate is no longer valid.
use std::{
    error::Error as _,
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use hyper_util::rt::TokioIo;
use quorate_policy::id::ClusterId;
use rustls::{
    client::danger::ServerCertVerifier,
    pki_types::{CertificateDer, ServerName},
};
use thiserror::Error;
use tokio::{
    net::{TcpStream, lookup_host},
    time::{MissedTickBehavior, interval, timeout},
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::{Channel, Endpoint};

use super::{
    config::{ALPN, ConfigError, Files, client_config, now},
    event::{Event, Events, HandshakeRefusal},
    identity::{RoleKind, SpkiPin},
    reload::Reloader,
    stream::{Closable, MAX_FRAME, buffered},
};
use quorate_io::tcp::connect_any;

/// The coordinator to connect to, and how to authenticate it.
#[derive(Clone, Debug)]
pub struct Target {
    /// The client's certificate and key, the CA and its revocation lists.
    pub files: Files,
    /// The cluster id.
    pub cluster: ClusterId,
    /// The address as `host:port`, or a comma-separated list for failover.
    pub addr: String,
    /// The DNS name or IP address in the coordinator's certificate.
    pub server_name: String,
    /// The hashes of the coordinator's accepted public keys. An empty list rejects every server.
    pub pins: Vec<SpkiPin>,
    /// The timeout per address for connecting and the handshake together.
    pub deadline: Duration,
    /// The interval at which an open connection is revalidated. One second is recommended.
    pub poll: Duration,
}

impl Target {
    /// Creates a target with a 5 s timeout and revalidation every second.
    #[must_use]
    pub fn new(
        files: Files,
        cluster: ClusterId,
        addr: &str,
        server_name: &str,
        pins: Vec<SpkiPin>,
    ) -> Self {
        Self {
            files,
            cluster,
            addr: addr.to_owned(),
            server_name: server_name.to_owned(),
            pins,
            deadline: Duration::from_secs(5),
            poll: Duration::from_secs(1),
        }
    }
}

/// An error in connecting to the coordinator.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum DialError {
    /// The local TLS files are invalid.
    #[error(transparent)]
    Files(#[from] ConfigError),
    /// The server name is neither a DNS name nor an IP address.
    #[error("server name {0:?} is neither a dns name nor an ip address")]
    Name(String),
    /// The coordinator could not be connected to.
    #[error("cannot connect to {addr}: {kind}; check the address and that the coordinator runs")]
    Connect {
        /// The address.
        addr: String,
        /// The I/O error.
        kind: std::io::ErrorKind,
    },
    /// One side rejected the other in the TLS handshake.
    #[error("tls handshake with {addr} failed: {why:?}")]
    Refused {
        /// The address.
        addr: String,
        /// The reason.
        why: HandshakeRefusal,
    },
    /// No connection within the deadline.
    #[error("no connection to {addr} within {} ms", deadline.as_millis())]
    TimedOut {
        /// The address.
        addr: String,
        /// The timeout.
        deadline: Duration,
    },
    /// Any other transport error.
    #[error("transport: {0}")]
    Transport(String),
}

impl DialError {
    /// The dial error behind a transport error, if a dial was what failed.
    #[must_use]
    pub fn find<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Self> {
        let mut next = Some(error);
        while let Some(error) = next {
            if let Some(found) = error.downcast_ref() {
                return Some(found);
            }
            next = error.source();
        }
        None
    }
}

/// The roles that dial.
const DIALLING_ROLES: [RoleKind; 3] = [RoleKind::Client, RoleKind::Node, RoleKind::Operator];

fn endpoint() -> Endpoint {
    // The `http` scheme keeps tonic from adding TLS. The connector determines the real address.
    Endpoint::from_static("http://coordinator")
        .http2_keep_alive_interval(Duration::from_secs(10))
        .keep_alive_timeout(Duration::from_secs(10))
        .keep_alive_while_idle(true)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20)
        .max_frame_size(MAX_FRAME)
        .http2_max_header_list_size(16 << 10)
}

/// Connects to the first address that responds. After a lost connection, the next request
/// reconnects, starting with the last working address.
///
/// In TLS 1.3 the client finishes before the server verifies its certificate, so a rejection may
/// show only at the first request.
///
/// # Errors
/// The error of the first connection. Later ones appear in a request's status; see
/// [`DialError::find`].
pub async fn connect(target: Target) -> Result<Channel, DialError> {
    connect_now(target).await
}

/// Returns a boxed future instead of being an `async fn`, whose body (all of HTTP/2 over TLS) would
/// be compiled again in every crate that awaits it.
fn connect_now(target: Target) -> Pin<Box<dyn Future<Output = Result<Channel, DialError>> + Send>> {
    Box::pin(async move {
        let route = Route::new(target);
        endpoint()
            .connect_with_connector(tower::service_fn(move |_| dial(route.clone())))
            .await
            .map_err(|error| {
                let found = error.source().and_then(DialError::find);
                found.cloned().unwrap_or_else(|| DialError::Transport(format!("{error:?}")))
            })
    })
}

/// Connects at the first request.
#[must_use]
pub fn connect_lazy(target: Target) -> Channel {
    let route = Route::new(target);
    endpoint().connect_with_connector_lazy(tower::service_fn(move |_| dial(route.clone())))
}

/// Returns a channel without a connection, on which every request fails.
#[must_use]
pub fn disconnected() -> Channel {
    let refuse = |_| async { Err::<Dialled, _>(DialError::Transport("offline".to_owned())) };
    endpoint().connect_with_connector_lazy(tower::service_fn(refuse))
}

type Dialled = TokioIo<Closable<TlsStream<tokio::io::BufReader<TcpStream>>, DropGuard>>;

/// The failover state of one channel.
struct Route {
    target: Target,
    /// The index of the last working address.
    last: AtomicUsize,
}

impl Route {
    fn new(target: Target) -> Arc<Self> {
        let last = AtomicUsize::new(0);
        Arc::new(Self { target, last })
    }
}

/// Tries each address once, starting with the one that last worked.
async fn dial(route: Arc<Route>) -> Result<Dialled, DialError> {
    let addresses: Vec<&str> = route.target.addr.split(',').collect();
    let last = route.last.load(Ordering::Relaxed);
    let from_last = addresses.iter().enumerate().cycle().skip(last);

    let mut errors = Vec::new();
    for (index, addr) in from_last.take(addresses.len()) {
        let target = Target { addr: (*addr).to_owned(), ..route.target.clone() };
        match dial_one(Arc::new(target)).await {
            Ok(dialled) => {
                route.last.store(index, Ordering::Relaxed);
                return Ok(dialled);
            }
            // These are the same for every address.
            Err(error @ (DialError::Files(_) | DialError::Name(_))) => return Err(error),
            Err(error) => errors.push(error),
        }
    }
    Err(combine_errors(errors))
}

/// Combines the errors of all addresses. Several errors give a refusal only if every handshake
/// failed for a reason other than I/O.
fn combine_errors(mut errors: Vec<DialError>) -> DialError {
    if errors.len() == 1
        && let Some(only) = errors.pop()
    {
        return only;
    }

    let reasons: Vec<String> = errors.iter().map(ToString::to_string).collect();
    let reasons = reasons.join("; ");
    let rejected = errors.iter().map(|error| match error {
        DialError::Refused { addr, why } if !matches!(why, HandshakeRefusal::Io(_)) => {
            Some(addr.as_str())
        }
        _ => None,
    });
    match rejected.collect::<Option<Vec<_>>>() {
        Some(all) => {
            DialError::Refused { addr: all.join(","), why: HandshakeRefusal::Tls(reasons) }
        }
        None => DialError::Transport(format!("no coordinator answers: {reasons}")),
    }
}

async fn dial_one(target: Arc<Target>) -> Result<Dialled, DialError> {
    let timed_out =
        |_| DialError::TimedOut { addr: target.addr.clone(), deadline: target.deadline };
    timeout(target.deadline, connect_and_handshake(&target)).await.map_err(timed_out)?
}

async fn connect_and_handshake(target: &Arc<Target>) -> Result<Dialled, DialError> {
    let files = target.files.clone();
    let cluster = target.cluster.clone();
    let files =
        tokio::task::spawn_blocking(move || Reloader::load(files, cluster, &DIALLING_ROLES, now()))
            .await
            .map_err(|error| DialError::Transport(error.to_string()))??;

    let name = ServerName::try_from(target.server_name.clone())
        .map_err(|_| DialError::Name(target.server_name.clone()))?;
    let verifier = files.trust().server_verifier(&target.cluster, &target.pins)?;
    let connector = TlsConnector::from(client_config(files.credential(), verifier.clone())?);

    let unreachable = |error: std::io::Error| DialError::Connect {
        addr: target.addr.clone(),
        kind: error.kind(),
    };
    let addresses = lookup_host(&target.addr).await.map_err(unreachable)?.collect();
    let tcp = connect_any(addresses).await.map_err(unreachable)?;

    let refused = |why| DialError::Refused { addr: target.addr.clone(), why };
    let tls = connector
        .connect(name.clone(), buffered(tcp))
        .await
        .map_err(|error| refused(HandshakeRefusal::of_io(&error)))?;

    let (_, session) = tls.get_ref();
    if session.alpn_protocol() != Some(ALPN) {
        return Err(refused(HandshakeRefusal::NoHttp2));
    }
    let chain = session.peer_certificates().map(<[_]>::to_vec).unwrap_or_default();

    let close = CancellationToken::new();
    let watcher = CertificateWatcher { target: target.clone(), files, verifier, chain, name };
    tokio::spawn(watcher.watch(close.clone()));
    Ok(TokioIo::new(Closable::new(tls, close.clone(), close.drop_guard())))
}

/// Periodically revalidates the coordinator's certificate on one connection.
struct CertificateWatcher {
    target: Arc<Target>,
    files: Reloader,
    verifier: Arc<dyn ServerCertVerifier>,
    chain: Vec<CertificateDer<'static>>,
    name: ServerName<'static>,
}

impl CertificateWatcher {
    /// Runs until the connection closes, and closes it if the certificate becomes invalid.
    async fn watch(mut self, close: CancellationToken) {
        let events = Events::new();
        let mut ticks = interval(self.target.poll.max(Duration::from_millis(10)));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                () = close.cancelled() => return,
                _ = ticks.tick() => {}
            }

            let poll_events = events.clone();
            let mut files = self.files;
            let polled = tokio::task::spawn_blocking(move || {
                let changed = files.poll(now(), &poll_events);
                (files, changed)
            });
            let Ok((files, changed)) = polled.await else {
                close.cancel();
                return;
            };
            self.files = files;

            for part in changed.parts() {
                events.emit(Event::FilesReplaced(part));
            }
            if changed.trust
                && let Ok(verifier) =
                    self.files.trust().server_verifier(&self.target.cluster, &self.target.pins)
            {
                self.verifier = verifier;
            }

            if let Err(error) = self.verify() {
                tracing::warn!(addr = self.target.addr, %error, "connection to the coordinator closed");
                close.cancel();
                return;
            }
        }
    }

    fn verify(&self) -> Result<(), rustls::Error> {
        let (leaf, rest) =
            self.chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        self.verifier.verify_server_cert(leaf, rest, &self.name, &[], now()).map(drop)
    }
}
