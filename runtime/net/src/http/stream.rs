//! A connection that times out if the peer does not finish its headers or read its responses.

use parking_lot::{Mutex, MutexGuard};
use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

use super::Limits;

/// TCP or TLS as one type, so that the server is compiled once.
pub trait Transport: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Transport for T {}

/// The state of a connection's current call. hyper has one timer for idling and reading headers;
/// this tells the two apart.
enum Phase {
    Idle,
    /// The headers must be complete by this deadline.
    Headers(Pin<Box<Sleep>>),
    Call,
}

/// A handle through which the service reports calls to its [`TimedStream`].
#[derive(Clone)]
pub(super) struct Calls(Arc<Mutex<Phase>>);

impl Calls {
    fn phase(&self) -> MutexGuard<'_, Phase> {
        self.0.lock()
    }

    /// Reports that a call's headers are complete.
    pub(super) fn begin(&self) {
        *self.phase() = Phase::Call;
    }

    /// Reports that a call's response is ready.
    pub(super) fn end(&self) {
        *self.phase() = Phase::Idle;
    }
}

/// A transport with two timeouts. One runs from the connection's start or a later call's first byte
/// until the headers are complete. The other runs from the first blocked write until everything is
/// flushed. Sending or reading a byte now and then resets neither.
pub(super) struct TimedStream {
    transport: Pin<Box<dyn Transport>>,
    limits: Limits,
    deadline: Option<Pin<Box<Sleep>>>,
    pub(super) calls: Calls,
}

impl TimedStream {
    pub(super) fn new(transport: Pin<Box<dyn Transport>>, limits: Limits) -> Self {
        let phase = Phase::Headers(Box::pin(sleep(limits.header_timeout)));
        let calls = Calls(Arc::new(Mutex::new(phase)));
        Self { transport, limits, deadline: None, calls }
    }

    fn timed<T>(
        &mut self,
        cx: &mut Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            return polled;
        }
        let deadline =
            self.deadline.get_or_insert_with(|| Box::pin(sleep(self.limits.write_timeout)));
        ready!(deadline.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for TimedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = self.transport.as_mut().poll_read(cx, buf);
        let mut phase = self.calls.phase();
        match &mut *phase {
            Phase::Idle if polled.is_ready() => {
                *phase = Phase::Headers(Box::pin(sleep(self.limits.header_timeout)));
            }
            Phase::Headers(deadline) if polled.is_pending() => {
                ready!(deadline.as_mut().poll(cx));
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            _ => {}
        }
        polled
    }
}

impl AsyncWrite for TimedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = self.transport.as_mut().poll_write_vectored(cx, bufs);
        self.timed(cx, polled)
    }

    /// Without vectored writes hyper copies a response, which would then look written too early.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = self.transport.as_mut().poll_flush(cx);
        if polled.is_ready() {
            self.deadline = None;
        }
        self.timed(cx, polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = self.transport.as_mut().poll_shutdown(cx);
        self.timed(cx, polled)
    }
}
