//! HTTP/1.1 connections to one server, kept open between requests.
//!
//! The caller says how to connect, so the pool reads no proxy from the environment. It follows no
//! redirects, and sets no time limit.

use std::{
    error::Error,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use hyper::{Uri, body::Body, http::Extensions};
use hyper_util::{
    client::legacy::{
        self,
        connect::{Connected, Connection},
    },
    rt::{TokioExecutor, TokioIo, TokioTimer},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The time after which an idle connection is closed.
///
/// A firewall can forget an idle connection without telling either end, and a request on it then
/// waits for its whole timeout. Quorate's own listeners close a connection after 30 idle seconds.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(25);

/// The maximum size of a response's head, in bytes.
const MAX_HEAD_BYTES: usize = 64 << 10;

/// A client with its idle connections. Cheap to clone. `B` is the body of a request.
pub type Pool<B> = legacy::Client<Connector, B>;

/// A request that got no response. If `is_connect`, nothing was sent.
pub type RequestError = legacy::Error;

/// Creates a pool that keeps up to `max_idle` connections, and opens them with `connect`.
///
/// `connect` needs its own time limit: it may go on after the request that started it has ended.
pub fn new<B, F, E>(max_idle: usize, connect: impl Fn() -> F + Send + Sync + 'static) -> Pool<B>
where
    B: Body<Data: Send> + Send,
    F: Future<Output = Result<Socket, E>> + Send + 'static,
    E: Into<Box<dyn Error + Send + Sync>>,
{
    let connect = move || -> Connecting {
        let socket = connect();
        Box::pin(async { socket.await.map(TokioIo::new).map_err(Into::into) })
    };
    legacy::Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_TIMEOUT)
        .pool_max_idle_per_host(max_idle)
        .http1_max_buf_size(MAX_HEAD_BYTES)
        .build(Connector(Arc::new(connect)))
}

/// Returns when the connection of a failed request was opened, if it had one.
#[must_use]
pub fn opened_at(error: &RequestError) -> Option<Instant> {
    let mut extras = Extensions::new();
    error.connect_info()?.get_extras(&mut extras);
    extras.remove()
}

/// Returns the cause of a failed request, which the error's own message omits.
#[must_use]
pub fn cause(error: &RequestError) -> &(dyn Error + 'static) {
    error.source().unwrap_or(error)
}

type Connecting =
    Pin<Box<dyn Future<Output = Result<TokioIo<Socket>, Box<dyn Error + Send + Sync>>> + Send>>;

/// Opens the connections of a [`Pool`]. A request's URL cannot change where they lead.
#[derive(Clone)]
pub struct Connector(Arc<dyn Fn() -> Connecting + Send + Sync>);

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connector").finish_non_exhaustive()
    }
}

impl tower_service::Service<Uri> for Connector {
    type Response = TokioIo<Socket>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Connecting;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Connecting {
        self.0()
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + std::fmt::Debug {}

impl<S: AsyncRead + AsyncWrite + Send + std::fmt::Debug> Stream for S {}

/// An open connection, with or without TLS.
#[derive(Debug)]
pub struct Socket {
    stream: Pin<Box<dyn Stream>>,
    opened_at: Instant,
}

impl Socket {
    /// Wraps a stream that has just been opened.
    pub fn new(stream: impl AsyncRead + AsyncWrite + Send + std::fmt::Debug + 'static) -> Self {
        Self { stream: Box::pin(stream), opened_at: Instant::now() }
    }
}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new().extra(self.opened_at)
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream.as_mut().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream.as_mut().poll_write_vectored(context, slices)
    }

    // Otherwise hyper copies each body, which may hold a key, into a buffer that is never wiped.
    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_shutdown(context)
    }
}
