//! Searches the hosts for the primary. Each address is tried alone, under its own deadline, so one
//! that hangs cannot hide the others.

use std::{
    error::Error as _,
    fmt, io,
    time::{Duration, Instant},
};

use tokio::time::timeout;
use tokio_postgres::{Config, NoTls, config::SslNegotiation};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::sync::CancellationToken;

use super::{
    Connection, Connector,
    connection::OpenSocket,
    describe,
    hosts::{Endpoint, ListedHost},
    lock,
};

/// The time for the lookup of a name, and for one address's TCP, TLS and login.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after a failed search in which no other starts.
const PAUSE: Duration = Duration::from_millis(500);
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
/// The ALPN name without which a server refuses `sslnegotiation=direct`.
const ALPN: &[u8] = b"postgresql";

/// No host accepted a connection that may write. The text names each address and its failure.
#[derive(Clone, Debug, Default)]
pub struct ConnectError {
    failures: Vec<String>,
    /// Whether the certificate of some server was rejected.
    pub has_rejected_certificate: bool,
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no primary server is reachable: {}", self.failures.join("; "))
    }
}

impl std::error::Error for ConnectError {}

/// The state that all connections of a [`Connector`] share.
#[derive(Default)]
pub(super) struct SearchHistory {
    /// The endpoint that last accepted a connection, and whether it has stopped answering since.
    last_used: Option<(Endpoint, Rank)>,
    last_failure: Option<(Instant, ConnectError)>,
    /// Cancelled to end the calls of all present connections.
    interruption: CancellationToken,
}

/// The order in which endpoints are tried.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Working,
    Unknown,
    Silent,
}

impl SearchHistory {
    fn interrupt(&mut self) {
        core::mem::take(&mut self.interruption).cancel();
    }

    /// Gives up a server that has missed a deadline. Its other calls would each wait for their own.
    pub(super) fn give_up(&mut self, endpoint: &Endpoint) {
        self.last_used = Some((endpoint.clone(), Rank::Silent));
        self.interrupt();
    }
}

/// One pass over the hosts.
struct Search {
    config: Config,
    tls: Option<MakeRustlsConnect>,
    last_used: Option<(Endpoint, Rank)>,
    interruption: CancellationToken,
    error: ConnectError,
}

impl Connector {
    /// Connects to the primary among the hosts and their addresses. This blocks, and must not run
    /// on an async thread. `call_timeout` is the deadline of each later call.
    ///
    /// # Errors
    /// No writable server accepted the connection in time, now or within the last half second.
    pub fn connect(&self, call_timeout: Duration) -> Result<Connection, ConnectError> {
        let mut search = self.begin_search()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| ConnectError {
            failures: vec![error.to_string()],
            has_rejected_certificate: false,
        })?;

        let Some((endpoint, socket)) = runtime.block_on(search.run(self.hosts.clone())) else {
            // A lookup that has missed its deadline may still block one of the runtime's threads.
            runtime.shutdown_background();
            if !search.interruption.is_cancelled() {
                lock(&self.history).last_failure = Some((Instant::now(), search.error.clone()));
            }
            return Err(search.error);
        };

        for error in search.error.failures {
            tracing::warn!(error, primary = %endpoint, "skipped a database host");
        }
        let mut history = lock(&self.history);
        history.last_used = Some((endpoint.clone(), Rank::Working));
        history.last_failure = None;
        let interruption = history.interruption.clone();
        Ok(Connection::new(self, endpoint, socket, runtime, interruption, call_timeout))
    }

    /// Ends the calls and searches in progress, and makes all present connections unusable.
    pub fn interrupt(&self) {
        lock(&self.history).interrupt();
    }

    fn begin_search(&self) -> Result<Search, ConnectError> {
        let history = lock(&self.history);
        if let Some((failed_at, error)) = &history.last_failure
            && failed_at.elapsed() < PAUSE
        {
            return Err(error.clone());
        }
        let last_used = history.last_used.clone();
        let interruption = history.interruption.clone();
        drop(history);

        let mut config = self.config.clone();
        config.keepalives_idle(KEEPALIVE_IDLE);
        let mut tls = self.tls.as_ref().map(|source| source.current());
        if let Some(tls) = &mut tls
            && config.get_ssl_negotiation() == SslNegotiation::Direct
        {
            tls.alpn_protocols = vec![ALPN.to_vec()];
        }

        let tls = tls.map(MakeRustlsConnect::new);
        Ok(Search { config, tls, last_used, interruption, error: ConnectError::default() })
    }
}

impl Search {
    async fn run(&mut self, mut hosts: Vec<ListedHost>) -> Option<(Endpoint, OpenSocket)> {
        hosts.sort_by_key(|host| self.rank(|last_used| last_used.host == *host));
        for host in hosts {
            let mut endpoints = match self.in_time(&host, host.resolve()).await {
                Some(Ok(endpoints)) => endpoints,
                Some(Err(error)) => {
                    self.error.failures.push(format!("{host}: {error}"));
                    continue;
                }
                None => continue,
            };

            endpoints.sort_by_key(|endpoint| self.rank(|last_used| last_used == endpoint));
            for endpoint in endpoints {
                let login = log_in(endpoint.config(&self.config), self.tls.clone());
                match self.in_time(&endpoint, login).await {
                    Some(Ok(socket)) => return Some((endpoint, socket)),
                    Some(Err(error)) => {
                        self.error.has_rejected_certificate |= is_certificate_error(&error);
                        self.error.failures.push(format!("{endpoint}: {}", describe(&error)));
                    }
                    None => {}
                }
            }
        }
        None
    }

    fn rank(&self, is_last_used: impl Fn(&Endpoint) -> bool) -> Rank {
        match &self.last_used {
            Some((endpoint, rank)) if is_last_used(endpoint) => *rank,
            _ => Rank::Unknown,
        }
    }

    /// Runs a step until its deadline or an interruption, and records either as a failure of `host`.
    async fn in_time<T>(
        &mut self,
        host: &dyn fmt::Display,
        step: impl Future<Output = T>,
    ) -> Option<T> {
        if self.interruption.is_cancelled() {
            self.error.failures.push(format!("{host}: not tried"));
            return None;
        }

        let started = Instant::now();
        let ended = self.interruption.run_until_cancelled(timeout(LOGIN_TIMEOUT, step)).await;
        let output = ended.and_then(Result::ok);
        if output.is_none() {
            // The caller may be one that reports no failure, such as a periodic read.
            let waited = started.elapsed().as_secs();
            tracing::warn!(%host, seconds = waited, "a database host has not answered");
            self.error.failures.push(format!("{host}: no answer within {waited}s"));
        }
        output
    }
}

async fn log_in(
    config: Config,
    tls: Option<MakeRustlsConnect>,
) -> Result<OpenSocket, tokio_postgres::Error> {
    match tls {
        Some(tls) => config.connect(tls).await.map(OpenSocket::spawn),
        None => config.connect(NoTls).await.map(OpenSocket::spawn),
    }
}

fn is_certificate_error(error: &tokio_postgres::Error) -> bool {
    let cause = error.source().and_then(|source| source.downcast_ref::<io::Error>()?.get_ref());
    matches!(
        cause.and_then(|cause| cause.downcast_ref()),
        Some(rustls::Error::InvalidCertificate(_))
    )
}
