//! An HTTP/1.1 listener with bounded sockets and a graceful stop.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::time::Duration;

use http_body_util::Full;
use hyper::StatusCode;
use hyper::body::{Bytes, Incoming};
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

/// For the TLS handshake, for a request's headers, and between requests.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Frees the reply of a client that has stopped reading.
const SOCKET_LIFETIME: Duration = Duration::from_mins(5);
/// The library's bound on one request.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(3);
const SOCKET_BUFFER: usize = 32 << 10;
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

pub(crate) type Request = hyper::Request<Incoming>;
pub(crate) type Response = hyper::Response<Full<Bytes>>;

pub(crate) fn response(status: StatusCode, content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Answers the requests of one listener.
pub(crate) trait Handler: Clone + Send + Sync + 'static {
    fn handle(self, request: Request) -> impl Future<Output = Response> + Send;
}

pub(crate) struct Listener {
    pub(crate) tcp: TcpListener,
    pub(crate) tls: Option<TlsAcceptor>,
    pub(crate) max_sockets: usize,
}

impl Listener {
    pub(crate) fn url(&self) -> io::Result<String> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        Ok(format!("{scheme}://{}", self.tcp.local_addr()?))
    }

    /// Accepts sockets until `stop`, and then waits for their running requests.
    pub(crate) async fn serve(self, handler: impl Handler, stop: CancellationToken) {
        let (mut sockets, mut by_age) = (JoinSet::new(), VecDeque::new());
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                Some(_) = sockets.join_next() => continue,
                accepted = self.tcp.accept() => accepted,
            };
            match accepted {
                Ok((stream, _)) => {
                    make_room(&mut by_age, self.max_sockets);
                    let tls = self.tls.clone();
                    let socket = serve_socket(stream, tls, handler.clone(), stop.clone());
                    by_age.push_back(sockets.spawn(socket));
                }
                Err(error) => {
                    tracing::warn!(%error, "accept failed; check the limit on open files");
                    sleep(ACCEPT_RETRY).await;
                }
            }
        }

        drop(self.tcp);
        while sockets.join_next().await.is_some() {}
    }
}

async fn serve_socket(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    handler: impl Handler,
    stop: CancellationToken,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    match tls {
        Some(tls) => {
            serve_http(timeout(HEADER_TIMEOUT, tls.accept(stream)).await??, handler, stop).await;
        }
        None => serve_http(stream, handler, stop).await,
    }
    Ok(())
}

async fn serve_http(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    handler: impl Handler,
    stop: CancellationToken,
) {
    let service = service_fn(move |request| {
        let handler = handler.clone();
        // Boxed, so that an idle socket does not keep the state of a request.
        Box::pin(async move { Ok::<_, Infallible>(handler.handle(request).await) })
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    builder.max_buf_size(SOCKET_BUFFER);

    let mut socket = pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        _ = socket.as_mut() => return,
        _ = timeout(SOCKET_LIFETIME, stop.cancelled()) => socket.as_mut().graceful_shutdown(),
    }
    drop(timeout(REQUEST_TIMEOUT, socket).await);
}

/// Closes the oldest socket of a full listener, so that silent ones keep nobody out.
fn make_room(by_age: &mut VecDeque<AbortHandle>, max_sockets: usize) {
    if by_age.len() >= max_sockets {
        by_age.retain(|socket| !socket.is_finished());
    }
    if by_age.len() >= max_sockets
        && let Some(oldest) = by_age.pop_front()
    {
        oldest.abort();
    }
}
