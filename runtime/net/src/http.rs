//! Accepts HTTP connections and handles their limits, timeouts and shutdown.
//!
//! Only HTTP/1.1 is served: a connection has one request at a time, so the connection limit also
//! limits requests.

use std::{
    convert::Infallible,
    error::Error,
    io,
    net::IpAddr,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use hyper::{
    Request, Response,
    body::{Body, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    net::{TcpListener, TcpStream},
    task::{AbortHandle, JoinSet, spawn_blocking},
    time::{sleep, timeout},
};
pub use tokio_util::sync::CancellationToken;

use self::stream::TimedStream;
pub use self::{
    listener::{Eviction, Listener},
    stream::Transport,
};

mod listener;
mod stream;

/// The delay before another attempt to accept a connection, or to make room for one.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The interval between reloads of a certificate.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// The time allowed for the request that is running when its connection must close.
const LAST_REQUEST_TIMEOUT: Duration = Duration::from_mins(3);
/// The time allowed for the last response to reach the client.
const LINGER: Duration = Duration::from_secs(2);

/// The bounds of a listener.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of open connections.
    pub connections: usize,
    /// The buffer of a connection in bytes, at least 8 KiB. Larger headers are refused unread.
    pub buffer: usize,
    /// The time for the TLS handshake, and for a request's headers.
    pub header_timeout: Duration,
    /// The time between two requests.
    pub idle_timeout: Duration,
    /// The time for which a client may hold up a response.
    pub write_timeout: Duration,
    /// The age from which a connection takes no further request.
    pub lifetime: Duration,
}

impl Limits {
    /// Returns bounds that suit clients on slow networks.
    #[must_use]
    pub const fn new(connections: usize) -> Self {
        Self {
            connections,
            buffer: 32 << 10,
            header_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(30),
            write_timeout: Duration::from_mins(5),
            lifetime: Duration::from_mins(5),
        }
    }
}

/// A service with state for each connection. Any other service uses a [`Listener`].
pub trait HttpService: Send + Sync + 'static {
    /// The state of one connection.
    type Connection: Send + Sync;
    /// The body of a response.
    type Body: Body<Data: Send, Error: Error + Send + Sync> + Send;

    /// Creates the state of a new connection.
    fn open(&self, address: IpAddr) -> Self::Connection;

    /// Performs the TLS handshake, if the service has TLS.
    fn handshake(
        &self,
        connection: &Self::Connection,
        tcp: TcpStream,
    ) -> impl Future<Output = io::Result<Pin<Box<dyn Transport>>>> + Send;

    /// Answers a request. The future is dropped if the client disconnects.
    fn respond(
        &self,
        connection: Arc<Self::Connection>,
        request: Request<Incoming>,
    ) -> impl Future<Output = Response<Self::Body>> + Send;

    /// Returns the position of the connection that a full listener closes; `open` has the oldest
    /// first. With `None`, the new connection waits.
    fn choose_evicted(&self, open: &[&Self::Connection]) -> Option<usize>;

    /// Logs a failure to accept a connection.
    fn log_accept_error(&self, error: &io::Error) {
        tracing::warn!(%error, "accept failed; check the limit on open files");
    }
}

/// Serves until `stopping`, then finishes the requests in progress. Dropping the future closes all
/// connections.
pub async fn serve<S: HttpService>(
    socket: TcpListener,
    service: S,
    limits: Limits,
    stopping: CancellationToken,
) {
    let service = Arc::new(service);
    let mut tasks = JoinSet::new();
    let mut open = Vec::new();

    let accepting = async {
        loop {
            let accepted = tokio::select! {
                Some(_) = tasks.join_next() => continue,
                accepted = socket.accept() => accepted,
            };
            let Ok((tcp, peer)) = accepted.inspect_err(|error| service.log_accept_error(error))
            else {
                sleep(RETRY_PAUSE).await;
                continue;
            };
            while !make_room(&*service, &mut open, limits.connections) {
                sleep(RETRY_PAUSE).await;
            }

            let address = peer.ip();
            let connection = Arc::new(service.open(address));
            let state = Arc::clone(&connection);
            let service = Arc::clone(&service);
            let stopping = stopping.clone();
            let task = tasks.spawn(async move {
                if let Err(error) = serve_connection(tcp, service, state, limits, stopping).await {
                    tracing::debug!(%address, %error, "http connection ended");
                }
            });
            open.push((connection, task));
        }
    };
    let _: Option<Infallible> = stopping.run_until_cancelled(accepting).await;

    drop(socket);
    while tasks.join_next().await.is_some() {}
}

/// Returns whether another connection fits, after closing one if necessary. Refusing the new
/// connection instead would hand the port to whoever filled it.
fn make_room<S: HttpService>(
    service: &S,
    open: &mut Vec<(Arc<S::Connection>, AbortHandle)>,
    limit: usize,
) -> bool {
    if open.len() >= limit {
        open.retain(|(_, task)| !task.is_finished());
    }
    if open.len() >= limit {
        let connections: Vec<_> = open.iter().map(|(connection, _)| &**connection).collect();
        let Some(position) = service.choose_evicted(&connections) else { return false };
        let (_, task) = open.remove(position);
        task.abort();
    }
    true
}

async fn serve_connection<S: HttpService>(
    tcp: TcpStream,
    service: Arc<S>,
    connection: Arc<S::Connection>,
    limits: Limits,
    stopping: CancellationToken,
) -> io::Result<()> {
    tcp.set_nodelay(true)?;
    let handshake = Box::pin(timeout(limits.header_timeout, service.handshake(&connection, tcp)));
    let Some(transport) = stopping.run_until_cancelled(handshake).await else { return Ok(()) };
    let mut stream = TimedStream::new(transport??, limits);

    let calls = stream.calls.clone();
    let handler = service_fn(move |request| {
        calls.begin();
        let calls = calls.clone();
        let service = Arc::clone(&service);
        let connection = Arc::clone(&connection);

        // Boxed, so that an idle connection does not keep the state of a request.
        Box::pin(async move {
            let response = service.respond(connection, request).await;
            calls.end();
            Ok::<_, Infallible>(response)
        })
    });

    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(limits.idle_timeout);
    http.max_buf_size(limits.buffer).half_close(false);
    {
        let mut served = pin!(http.serve_connection(TokioIo::new(&mut stream), handler));
        let running = timeout(limits.lifetime, stopping.run_until_cancelled(served.as_mut()));
        let Ok(Some(ended)) = running.await else {
            served.as_mut().graceful_shutdown();
            return timeout(LAST_REQUEST_TIMEOUT, served).await?.map_err(io::Error::other);
        };
        ended.map_err(io::Error::other)?;
    }

    // Drain the stream. Closing with an unread body resets the connection, and the client would
    // never see the error (RFC 9112, section 9.6).
    timeout(LINGER, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await??;
    Ok(())
}

/// Calls `reload`, which may block, every second until the future is dropped. An error goes to
/// `report` once and is retried, since a key may arrive after its certificate.
pub async fn reload_certificate<E: PartialEq + Send + 'static>(
    reload: impl Fn() -> Result<(), E> + Clone + Send + 'static,
    report: fn(&E),
) {
    let mut reported = None;
    loop {
        sleep(RELOAD_INTERVAL).await;
        let reloading = spawn_blocking(reload.clone());
        let Ok(outcome) = reloading.await else { return };

        if let Err(error) = &outcome
            && reported.as_ref() != Some(error)
        {
            report(error);
        }
        reported = outcome.err();
    }
}
