//! A listener that passes every request to one function.

use std::{
    error::Error,
    io,
    net::IpAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use hyper::{
    Request, Response,
    body::{Body, Incoming},
};
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::{CancellationToken, HttpService, Limits, Transport};

/// The age from which a connection without a request counts as silent.
const SILENCE: Duration = Duration::from_secs(1);

/// The choice of the connection that a full listener closes. Silent connections never keep a
/// client out.
#[derive(Clone, Copy, Debug)]
pub enum Eviction {
    /// The oldest connection, for clients that repeat an interrupted request.
    Oldest,
    /// The oldest silent connection, so that no request is interrupted.
    Silent,
}

/// A bound socket that is not being served yet.
#[derive(Debug)]
pub struct Listener {
    /// The socket.
    pub socket: TcpListener,
    /// The TLS settings; `None` serves plain HTTP.
    pub tls: Option<Arc<ServerConfig>>,
    /// The bounds.
    pub limits: Limits,
    /// The behaviour at the connection limit.
    pub eviction: Eviction,
}

impl Listener {
    /// Creates a listener with the bounds of [`Limits::new`], which evicts its oldest connection.
    #[must_use]
    pub const fn new(
        socket: TcpListener,
        tls: Option<Arc<ServerConfig>>,
        connections: usize,
    ) -> Self {
        Self { socket, tls, limits: Limits::new(connections), eviction: Eviction::Oldest }
    }

    /// Answers requests with `respond`; see [`serve`](super::serve).
    pub async fn serve<R, F, B>(self, respond: R, stopping: CancellationToken)
    where
        R: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send,
        B: Body<Data: Send, Error: Error + Send + Sync> + Send + 'static,
    {
        let tls = self.tls.map(TlsAcceptor::from);
        let service = FunctionService { respond, tls, eviction: self.eviction };
        super::serve(self.socket, service, self.limits, stopping).await;
    }
}

struct FunctionService<R> {
    respond: R,
    tls: Option<TlsAcceptor>,
    eviction: Eviction,
}

struct ConnectionActivity {
    opened: Instant,
    has_requested: AtomicBool,
}

impl ConnectionActivity {
    fn is_silent(&self) -> bool {
        !self.has_requested.load(Ordering::Relaxed) && self.opened.elapsed() >= SILENCE
    }
}

impl<R, F, B> HttpService for FunctionService<R>
where
    R: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send,
    B: Body<Data: Send, Error: Error + Send + Sync> + Send + 'static,
{
    type Connection = ConnectionActivity;
    type Body = B;

    fn open(&self, _: IpAddr) -> ConnectionActivity {
        ConnectionActivity { opened: Instant::now(), has_requested: AtomicBool::new(false) }
    }

    async fn handshake(
        &self,
        _: &ConnectionActivity,
        tcp: TcpStream,
    ) -> io::Result<Pin<Box<dyn Transport>>> {
        let Some(tls) = &self.tls else { return Ok(Box::pin(tcp)) };
        Ok(Box::pin(tls.accept(tcp).await?))
    }

    async fn respond(
        &self,
        connection: Arc<ConnectionActivity>,
        request: Request<Incoming>,
    ) -> Response<B> {
        connection.has_requested.store(true, Ordering::Relaxed);
        (self.respond)(request).await
    }

    fn choose_evicted(&self, open: &[&ConnectionActivity]) -> Option<usize> {
        open.iter().position(|connection| match self.eviction {
            Eviction::Oldest => true,
            Eviction::Silent => connection.is_silent(),
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn evicting_silent_connections_interrupts_no_request() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let listener = Listener { eviction: Eviction::Silent, ..Listener::new(socket, None, 2) };
        let respond = |_| async {
            tokio::time::sleep(SILENCE.saturating_mul(2)).await;
            Response::new("answered".to_owned())
        };
        tokio::spawn(listener.serve(respond, CancellationToken::new()));

        let mut clients = Vec::new();
        for is_silent in [false, true, false, false] {
            let mut client = TcpStream::connect(address).await.unwrap();
            if !is_silent {
                client.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
            }
            clients.push((client, is_silent));
        }

        for (mut client, is_silent) in clients {
            let mut response = String::new();
            let reading = client.read_to_string(&mut response);
            tokio::time::timeout(Duration::from_secs(20), reading).await.unwrap().unwrap();
            assert_eq!(response.ends_with("answered"), !is_silent, "{response}");
        }
    }
}
