//! `run`: serves devices until a signal.

use std::net::SocketAddr;
use std::time::Duration;

use quorate_net::http::Listener;
use quorate_service::systemd::{self, Supervision};
use quorate_wallet_server::WalletServer;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::backend::ConfiguredBackend;
use crate::config::Config;
use crate::failure::{Failure, Result};
use crate::monitoring::Monitoring;
use crate::output::Report;
use crate::routes::Routes;
use crate::{durability, storage, tls};

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
const PRUNE_INTERVAL: Duration = Duration::from_mins(1);
const MAX_MONITORING_SOCKETS: usize = 16;

pub(super) async fn run(config: &Config, as_json: bool) -> Result<()> {
    let _supervision = Supervision::begin();
    ignore_hangups().map_err(Failure::system("handle signals"))?;
    raise_file_limit();

    // Before the replica registers its URL, so that a second start changes nothing.
    let tls = config.tls.as_ref().map(|(cert, key)| tls::acceptor(cert, key)).transpose()?;
    let tcp = bind(config.listen).await?;
    let devices = Listener::new(tcp, tls, config.replica.max_sockets);
    let mut monitoring = None;
    if let Some(address) = config.metrics_listen {
        let tcp = bind(address).await?;
        monitoring = Some(Listener::new(tcp, None, MAX_MONITORING_SOCKETS));
    }

    let routes = open_routes(config).await?;
    let backend = routes.backend.clone();
    let stop_signal = stop_signal().map_err(Failure::system("handle signals"))?;
    announce(&routes, &devices, monitoring.as_ref(), as_json)?;

    let stop = CancellationToken::new();
    if let Some(listener) = monitoring {
        let monitoring = Monitoring(routes.clone());
        tokio::spawn(
            listener.serve(move |request| monitoring.clone().handle(request), stop.clone()),
        );
    }
    let respond = move |request| routes.clone().handle(request);
    let serving = tokio::spawn(devices.serve(respond, stop.clone()));
    tokio::spawn(maintain(backend.clone()));
    systemd::ready(|| async { true });

    stop_signal.await;
    systemd::stopping(SHUTDOWN_TIMEOUT);
    stop.cancel();
    let drain = async {
        drop(serving.await);
        backend.deliveries.close();
        backend.deliveries.wait().await;
    };
    if timeout(SHUTDOWN_TIMEOUT, drain).await.is_err() {
        tracing::warn!("stopped with requests or events in progress");
    }
    Ok(())
}

async fn open_routes(config: &Config) -> Result<Routes> {
    let mut replica = config.replica.clone();
    replica.replica_tls = config.replica_ca.as_deref().map(tls::client).transpose()?;

    let storage = storage::open(config).await?;
    durability::check(config, &storage).await?;
    let reviewer = config.reviewer.clone().keep_replaced_limits(&storage).await?;
    let backend = ConfiguredBackend::new(config, reviewer)?;
    let server = WalletServer::new(storage.clone(), backend.clone(), replica).await?;
    Ok(Routes { server, backend, storage, origins: config.origins.as_slice().into() })
}

async fn bind(address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address).await.map_err(|error| {
        Failure::Failed(format!("cannot listen on {address}: {error}; change `listen`"))
    })
}

fn url_of(listener: &Listener) -> Result<String> {
    let scheme = if listener.tls.is_some() { "https" } else { "http" };
    let address =
        listener.socket.local_addr().map_err(Failure::system("read the listener's address"))?;
    Ok(format!("{scheme}://{address}"))
}

fn announce(
    routes: &Routes,
    devices: &Listener,
    monitoring: Option<&Listener>,
    as_json: bool,
) -> Result<()> {
    let url = url_of(devices)?;
    let metrics_url = monitoring.map(url_of).transpose()?;
    let server_key = hex::encode(routes.storage.identity().as_bytes());

    let text = format!("Listening on {url} with the server key {server_key}");
    let json = json!({"url": url, "metrics_url": metrics_url, "server_key": server_key});
    Report { text, json }.print(as_json)
}

/// Fetches the provider's keys and prunes the rate limits, for as long as the process runs.
async fn maintain(backend: ConfiguredBackend) {
    let prune = async {
        loop {
            sleep(PRUNE_INTERVAL).await;
            backend.rates.prune();
        }
    };
    tokio::join!(backend.tokens.issuer.keep_fresh(&backend.metrics), prune);
}

/// Log rotation sends SIGHUP, and systemd would not restart a service that the signal has ended.
fn ignore_hangups() -> std::io::Result<()> {
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            tracing::info!("SIGHUP is ignored; restart the service to apply a new configuration");
        }
    });
    Ok(())
}

fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// The usual soft limit of 1,024 is below the number of sockets that a replica allows.
fn raise_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, "cannot raise the limit on open files; raise it for the service");
    }
}
