//! A TLS stream that another task can close, for example when the peer's certificate is revoked.
use std::{
    fmt, io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader, ReadBuf},
    net::TcpStream,
};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// The largest HTTP/2 frame that either side accepts. Each frame takes a write of its own, and an
/// ECDSA preprocessing message has 74 kB.
pub(crate) const MAX_FRAME: u32 = 128 << 10;

/// Buffers the reads below TLS, because rustls asks for only 4 KiB at a time.
pub(crate) fn buffered(tcp: TcpStream) -> BufReader<TcpStream> {
    BufReader::with_capacity(32 << 10, tcp)
}

/// Reads and writes go to `io` until `close` is cancelled; after that both fail and the peer sees
/// the end of the connection. `held` is a guard that is dropped with the stream, for example to
/// stop the task that revalidates the certificate.
pub(crate) struct Closable<I, H> {
    io: I,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
    _held: H,
}

impl<I, H> fmt::Debug for Closable<I, H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Closable").finish_non_exhaustive()
    }
}

impl<I: Unpin, H: Unpin> Closable<I, H> {
    pub(crate) fn new(io: I, close: CancellationToken, held: H) -> Self {
        Self { io, closed: Box::pin(close.cancelled_owned()), _held: held }
    }

    /// Returns the stream if it is still open. Also registers the waker for the close signal, since
    /// the caller may be about to wait.
    fn open(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut I>> {
        match self.closed.as_mut().poll(context) {
            Poll::Ready(()) => Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "connection closed: its certificate is no longer admitted",
            )),
            Poll::Pending => Ok(Pin::new(&mut self.io)),
        }
    }
}

impl<I: AsyncRead + Unpin, H: Unpin> AsyncRead for Closable<I, H> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.open(cx) {
            Ok(io) => io.poll_read(cx, buf),
            Err(error) => Poll::Ready(Err(error)),
        }
    }
}

impl<I: AsyncWrite + Unpin, H: Unpin> AsyncWrite for Closable<I, H> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.open(cx) {
            Ok(io) => io.poll_write(cx, buf),
            Err(error) => Poll::Ready(Err(error)),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.open(cx) {
            Ok(io) => io.poll_flush(cx),
            Err(error) => Poll::Ready(Err(error)),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
