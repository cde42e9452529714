//! The coordinator's side of the shared listener: client certificates, accounts and limits.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    io,
    net::IpAddr,
    pin::Pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::body::Body;
use futures_util::future::BoxFuture;
use hyper::{Request, Response, body::Incoming};
use parking_lot::Mutex;
use quorate_coordinator_engine::{
    api::Api,
    config::{Config, Http, HttpTls},
    error::RunError,
    intake::{limit::Account, unread::Unread},
};
use quorate_net::http::{HttpService, Limits, Transport, reload_certificate, serve};
use quorate_tls::{
    acceptor::Monitor,
    config::ConfigError,
    web::{Presented, WebAcceptor},
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::sleep,
};
use tokio_util::sync::CancellationToken;

use super::{Remote, Site, guard::Guard};

/// Time allowed at shutdown for the calls in progress.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Buffer size per connection, in bytes. Larger headers are refused unread.
const BUFFER: usize = 64 << 10;

/// The peer of a connection; an extension of every request.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) address: IpAddr,
    pub(super) certificate: OnceLock<Mutex<Presented>>,
    /// The account of the latest call. A proxy uses one connection for many callers.
    pub(super) account: Mutex<Account>,
}

impl Connection {
    pub(super) fn new(address: IpAddr) -> Self {
        let account = Mutex::new(Remote::of(address).into());
        Self { address, certificate: OnceLock::new(), account }
    }
}

/// A bound socket that is not being served yet.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    tls: Option<Arc<WebAcceptor>>,
    config: Http,
}

impl Listener {
    /// Loads the TLS files for the socket of `http`. `members` verifies client certificates.
    ///
    /// # Errors
    /// The TLS files cannot be used.
    pub fn new(
        socket: TcpListener,
        config: &Config,
        http: &Http,
        members: Monitor,
    ) -> Result<Self, RunError> {
        let verifier = match http.tls {
            HttpTls::Files { client_certificates: true, .. } => Some(members),
            _ => None,
        };
        let tls = config.http_files().map(|files| WebAcceptor::load(files, verifier));
        let tls = tls.transpose().map_err(|error| RunError::Tls(format!("http: {error}")))?;

        tracing::info!(address = %http.listen, origin = http.origin.as_str(), "listening for http");
        Ok(Self { socket, tls: tls.map(Arc::new), config: http.clone() })
    }

    /// Serves until `stopping`, then finishes the calls in progress.
    pub fn serve(
        self,
        api: Api,
        unread: Arc<Unread>,
        stopping: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Self { socket, tls, config } = self;
            let limits = Limits {
                connections: config.connections,
                buffer: BUFFER,
                header_timeout: config.client_timeout,
                idle_timeout: config.idle_timeout,
                write_timeout: config.client_timeout,
                lifetime: Duration::MAX,
            };
            let site = Site { api, origin: config.origin.clone(), stopping: stopping.clone() };
            let guard = Arc::new(Guard::new(site, config, &unread));

            // Dropping the set ends the task.
            let mut reloading = JoinSet::new();
            if let Some(tls) = tls.clone() {
                reloading.spawn(reload_certificate(move || reload(&tls), log_reload_error));
            }

            let overdue = async {
                stopping.cancelled().await;
                sleep(SHUTDOWN_TIMEOUT).await;
            };
            tokio::select! {
                () = serve(socket, WebService { guard, tls }, limits, stopping.clone()) => {}
                () = overdue => tracing::warn!("some http connections did not end in time"),
            }
        })
    }
}

struct WebService {
    guard: Arc<Guard>,
    tls: Option<Arc<WebAcceptor>>,
}

impl HttpService for WebService {
    type Connection = Connection;
    type Body = Body;

    fn open(&self, address: IpAddr) -> Connection {
        Connection::new(address)
    }

    async fn handshake(
        &self,
        connection: &Connection,
        tcp: TcpStream,
    ) -> io::Result<Pin<Box<dyn Transport>>> {
        let Some(tls) = &self.tls else { return Ok(Box::pin(tcp)) };
        let (stream, presented) = tls.accept(tcp).await?;
        if let Some(presented) = presented {
            connection.certificate.get_or_init(|| Mutex::new(presented));
        }
        Ok(Box::pin(stream))
    }

    async fn respond(
        &self,
        connection: Arc<Connection>,
        request: Request<Incoming>,
    ) -> Response<Body> {
        Arc::clone(&self.guard).answer(connection, request.map(Body::new)).await
    }

    /// Chooses the oldest connection of the account that has the most. While unauthenticated
    /// callers hold more than half, one of theirs is closed, so that many addresses with one
    /// connection each cannot evict a backend.
    fn choose_evicted(&self, open: &[&Connection]) -> Option<usize> {
        // The positions of each account's connections, oldest first.
        let mut by_account = BTreeMap::<Account, Vec<usize>>::new();
        for (position, connection) in open.iter().enumerate() {
            by_account.entry(*connection.account.lock()).or_default().push(position);
        }

        let is_anonymous = |account: &Account| matches!(account, Account::Address(_));
        let anonymous = by_account.iter().filter(|(account, _)| is_anonymous(account));
        if anonymous.map(|(_, positions)| positions.len()).sum::<usize>() > open.len() / 2 {
            by_account.retain(|account, _| is_anonymous(account));
        }

        let largest = by_account
            .values()
            .max_by_key(|positions| (positions.len(), Reverse(positions.first())));
        largest?.first().copied()
    }

    fn log_accept_error(&self, error: &io::Error) {
        tracing::warn!(%error, "failed to accept an http connection; will retry");
    }
}

fn reload(tls: &WebAcceptor) -> Result<(), ConfigError> {
    if tls.reload()? {
        tracing::info!("new tls files are in use for http");
    }
    Ok(())
}

fn log_reload_error(error: &ConfigError) {
    tracing::warn!(%error, "failed to reload the http tls files; keeping the previous ones");
}
