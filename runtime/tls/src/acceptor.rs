//! The server side of the outer channel: handshakes, connection limits, and revalidation of open
//! connections.
//!
//! A connection stays open only as long as a new handshake with the same certificate would be
//! accepted. A handshake uses the configuration that is current when it starts, and is revalidated
//! if that changed meanwhile. Open connections are revalidated whenever the files change or
//! something expires.
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use arc_swap::ArcSwap;
use quorate_policy::id::ClusterId;
use rustls::{ServerConfig, server::danger::ClientCertVerifier};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream},
    sync::{broadcast, mpsc},
    task::{AbortHandle, JoinSet},
    time::{MissedTickBehavior, interval, sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_stream::Stream;
use tonic::transport::server::Connected;

use super::{
    config::{ALPN, ConfigError, Files, now, server_config},
    event::{Event, Events, HandshakeRefusal},
    identity::{Leaf, Peer, RoleKind, SpkiPin, common_name},
    registry::{Chain, Registration, Registry},
    reload::Reloader,
    stream::{Closable, MAX_FRAME, buffered},
};

/// The pause after `accept` fails, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The number of polls between unconditional revalidations of all connections.
const POLLS_PER_FULL_SWEEP: u32 = 60;

/// The capacity of the queue of established connections waiting for the server.
const ACCEPT_QUEUE: usize = 16;

/// Resource limits of an acceptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The handshake timeout.
    pub handshake: Duration,
    /// The maximum number of pending handshakes. At the limit, the oldest handshake of the address
    /// with the most is dropped.
    pub handshakes: usize,
    /// The maximum number of open connections.
    pub connections: usize,
    /// The maximum number of open connections per key.
    pub per_identity: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            handshake: Duration::from_secs(5),
            handshakes: 64,
            connections: 1024,
            per_identity: 16,
        }
    }
}

/// The options of an acceptor.
#[derive(Clone, Debug)]
pub struct Options {
    /// The server's certificate and key, the CA and its revocation lists.
    pub files: Files,
    /// The cluster whose certificates are accepted.
    pub cluster: ClusterId,
    /// The roles that are accepted.
    pub roles: Vec<RoleKind>,
    /// The resource limits.
    pub limits: Limits,
    /// The interval at which the files are reloaded. One second is recommended.
    pub poll: Duration,
}

impl Options {
    /// Returns a coordinator's default options, which accept nodes, clients and operators.
    #[must_use]
    pub fn coordinator(files: Files, cluster: ClusterId) -> Self {
        Self {
            files,
            cluster,
            roles: vec![RoleKind::Client, RoleKind::Node, RoleKind::Operator],
            limits: Limits::default(),
            poll: Duration::from_secs(1),
        }
    }
}

/// Returns a server builder with the transport limits for this acceptor. Message sizes are set per
/// service.
#[must_use]
pub fn server() -> tonic::transport::Server {
    tonic::transport::Server::builder()
        .concurrency_limit_per_connection(64)
        .max_concurrent_streams(64)
        .load_shed(true)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20)
        .max_frame_size(MAX_FRAME)
        .http2_max_header_list_size(16 << 10)
        .http2_max_pending_accept_reset_streams(Some(20))
        .http2_keepalive_interval(Some(Duration::from_secs(10)))
        .http2_keepalive_timeout(Some(Duration::from_secs(10)))
}

/// The current TLS configuration and its client verifier.
#[derive(Debug)]
struct ActiveConfig {
    config: Arc<ServerConfig>,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl ActiveConfig {
    fn new(files: &Reloader, options: &Options) -> Result<Self, ConfigError> {
        let verifier = files.trust().client_verifier(&options.cluster, &options.roles)?;
        let config = server_config(files.credential(), verifier.clone())?;
        Ok(Self { config, verifier })
    }

    fn verify(&self, chain: &Chain) -> Result<(), HandshakeRefusal> {
        self.verifier
            .verify_client_cert(&chain.leaf, &chain.rest, now())
            .map(drop)
            .map_err(|error| HandshakeRefusal::of_tls(&error))
    }
}

#[derive(Debug)]
struct Shared {
    options: Options,
    live: ArcSwap<ActiveConfig>,
    registry: Registry,
    events: Events,
}

/// The stream of accepted connections, for `serve_with_incoming`. Dropping it stops the listener.
/// Connections already handed out stay open, but are no longer revalidated.
#[derive(Debug)]
pub struct Incoming {
    connections: mpsc::Receiver<io::Result<Connection>>,
    _tasks: JoinSet<()>,
}

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.connections.poll_recv(cx)
    }
}

/// A handle for inspecting an acceptor and closing its connections.
#[derive(Clone, Debug)]
pub struct Monitor(Arc<Shared>);

impl Monitor {
    /// Returns the current client certificate verifier.
    pub(super) fn verifier(&self) -> Arc<dyn ClientCertVerifier> {
        Arc::clone(&self.0.live.load().verifier)
    }

    pub(super) fn cluster(&self) -> &ClusterId {
        &self.0.options.cluster
    }

    /// Subscribes to future events. A subscriber that lags loses the oldest.
    #[must_use]
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.0.events.subscribe()
    }

    /// Returns the connected peers.
    #[must_use]
    pub fn peers(&self) -> Vec<Peer> {
        self.0.registry.peers()
    }

    /// Returns the common name in a peer's certificate, or `None` if the peer has disconnected or
    /// the name is unreadable.
    #[must_use]
    pub fn holder(&self, peer: &Peer) -> Option<String> {
        common_name(&self.0.registry.chain(peer)?.leaf)
    }

    /// Closes every connection of one key; returns how many there were.
    #[must_use]
    pub fn close(&self, pin: SpkiPin) -> usize {
        self.0.registry.close(pin, &self.0.events)
    }
}

/// Loads the files and starts accepting connections. Must be called inside a tokio runtime.
///
/// # Errors
/// The files are unreadable or invalid.
pub fn accept(listener: TcpListener, options: Options) -> Result<(Incoming, Monitor), ConfigError> {
    let files = Reloader::load(
        options.files.clone(),
        options.cluster.clone(),
        &[RoleKind::Coordinator],
        now(),
    )?;
    let live = ArcSwap::from_pointee(ActiveConfig::new(&files, &options)?);
    let shared =
        Arc::new(Shared { options, live, registry: Registry::default(), events: Events::new() });

    let (sender, connections) = mpsc::channel(ACCEPT_QUEUE);
    let mut tasks = JoinSet::new();
    tasks.spawn(listen(listener, shared.clone(), sender));
    tasks.spawn(watch(files, shared.clone()));
    Ok((Incoming { connections, _tasks: tasks }, Monitor(shared)))
}

/// Runs the accept loop. No connection error or system error ends it.
async fn listen(
    listener: TcpListener,
    shared: Arc<Shared>,
    sender: mpsc::Sender<io::Result<Connection>>,
) {
    let mut tasks = JoinSet::new();
    let mut pending = PendingHandshakes::default();
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((tcp, addr)) => {
                    if let Some((addr, victim)) = pending.make_room(shared.options.limits.handshakes) {
                        victim.abort();
                        shared.events.emit(Event::Refused { addr, why: HandshakeRefusal::Evicted });
                    }

                    let shared = shared.clone();
                    let sender = sender.clone();
                    let task = tasks.spawn(async move {
                        match handshake(tcp, addr, &shared).await {
                            // If the channel is closed, the server has stopped, so drop the
                            // connection.
                            Ok(connection) => drop(sender.send(Ok(connection)).await),
                            Err(why) => shared.events.emit(Event::Refused { addr, why }),
                        }
                    });
                    pending.0.push_back((addr, task));
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection; will retry");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(_) = tasks.join_next() => {}
        }
    }
}

/// Pending handshakes, oldest first.
#[derive(Debug, Default)]
struct PendingHandshakes(VecDeque<(SocketAddr, AbortHandle)>);

impl PendingHandshakes {
    /// Makes room for one more handshake. Returns the one to evict, if any.
    fn make_room(&mut self, most: usize) -> Option<(SocketAddr, AbortHandle)> {
        self.0.retain(|(_, task)| !task.is_finished());
        if self.0.len() < most {
            return None;
        }

        let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
        for (addr, _) in &self.0 {
            let count = counts.entry(addr.ip()).or_default();
            *count = count.saturating_add(1);
        }

        let (crowded, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        let oldest = self.0.iter().position(|(addr, _)| addr.ip() == crowded)?;
        self.0.remove(oldest)
    }
}

async fn handshake(
    tcp: TcpStream,
    addr: SocketAddr,
    shared: &Arc<Shared>,
) -> Result<Connection, HandshakeRefusal> {
    let limits = &shared.options.limits;
    tcp.set_nodelay(true).map_err(|error| HandshakeRefusal::of_io(&error))?;
    let live = shared.live.load_full();
    let tls =
        timeout(limits.handshake, TlsAcceptor::from(live.config.clone()).accept(buffered(tcp)))
            .await
            .map_err(|_| HandshakeRefusal::Deadline)?
            .map_err(|error| HandshakeRefusal::of_io(&error))?;

    let (_, session) = tls.get_ref();
    if session.alpn_protocol() != Some(ALPN) {
        return Err(HandshakeRefusal::NoHttp2);
    }
    let certificates = session.peer_certificates().and_then(<[_]>::split_first);
    let (leaf, rest) =
        certificates.ok_or_else(|| HandshakeRefusal::Certificate("none presented".to_owned()))?;
    let read = Leaf::read(leaf, &shared.options.cluster).map_err(HandshakeRefusal::Identity)?;
    let peer = Peer { role: read.role, pin: read.pin, serial: read.serial, addr };

    let chain =
        Arc::new(Chain { leaf: leaf.clone(), rest: rest.to_vec(), not_after: read.not_after });
    let registration = shared.registry.register(
        peer.clone(),
        chain.clone(),
        limits.connections,
        limits.per_identity,
    )?;

    // A sweep covers only connections registered before it runs. Those that register after a
    // configuration swap detect the swap here.
    let now = shared.live.load_full();
    if !Arc::ptr_eq(&live, &now) {
        now.verify(&chain)?;
    }
    Ok(Connection { io: Closable::new(tls, registration.close.clone(), registration), peer })
}

/// Polls the files and revalidates open connections when the result may have changed.
async fn watch(mut files: Reloader, shared: Arc<Shared>) {
    let mut ticks = interval(shared.options.poll.max(Duration::from_millis(10)));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for round in (0..POLLS_PER_FULL_SWEEP).cycle() {
        ticks.tick().await;

        let events = shared.events.clone();
        let polled = tokio::task::spawn_blocking(move || {
            let changed = files.poll(now(), &events);
            (files, changed)
        });
        let Ok((back, changed)) = polled.await else {
            // This happens only on a panic or at runtime shutdown, and neither is recoverable here.
            tracing::error!(
                "the TLS file watcher stopped; changes will not be reloaded until a restart"
            );
            return;
        };
        files = back;

        if changed.trust || changed.credential {
            match ActiveConfig::new(&files, &shared.options) {
                Ok(live) => {
                    shared.live.store(Arc::new(live));
                    for part in changed.parts() {
                        shared.events.emit(Event::FilesReplaced(part));
                    }
                }
                Err(error) => shared.events.emit(Event::FilesKept { part: None, error }),
            }
        }

        let live = shared.live.load_full();
        let second = now().as_secs();
        shared.registry.sweep(&shared.events, |chain| {
            if changed.any() || round == 0 || second > chain.not_after {
                live.verify(chain)
            } else {
                Ok(())
            }
        });
    }
}

/// An accepted connection of an authenticated peer.
#[derive(Debug)]
pub struct Connection {
    io: Closable<TlsStream<tokio::io::BufReader<TcpStream>>, Registration>,
    peer: Peer,
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
