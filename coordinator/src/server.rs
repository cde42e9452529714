//! Runs the coordinator, and restarts it within the process whenever its database may differ from
//! its memory.
//!
//! **A change of database server is a restart.** Only a start relearns from the nodes what a store
//! has lost, so there is no other way to recover. The configuration, the cluster file, the clock
//! and the two listening sockets last as long as the process.

use std::{net::SocketAddr, pin::Pin, sync::Arc, time::Duration};

use quorate_coordinator_engine::{clock, error::RunError};
use quorate_coordinator_store::store::{Store, StoreError, postgres::Address};
use quorate_core::roster::Roster;
use quorate_io::bounded;
use quorate_policy::cluster::ClusterFile;
use quorate_proto::convert::reshare::roster_of;
use tokio::{net::TcpListener, sync::oneshot};

use self::service::Service;
use crate::Config;

mod grpc;
mod service;

/// The pause between two tries of a restart.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs a coordinator until `shutdown` is ready, then drains and stops.
///
/// # Errors
/// [`RunError`] if it cannot start or its server fails.
pub async fn run(
    config: Config,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), RunError> {
    let (ready, _) = oneshot::channel();
    run_with_ready(config, ready, shutdown).await
}

/// As [`run`]; `ready` receives the address once calls are answered.
///
/// # Errors
/// [`RunError`] if it cannot start or its server fails.
pub async fn run_with_ready(
    config: Config,
    ready: oneshot::Sender<SocketAddr>,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), RunError> {
    quorate_core::verify::remember_valid_signatures();
    quorate_policy::ed25519::use_ed25519_verifier(quorate_core::verify::ed25519_verify_recurring);
    quorate_keystore::use_for_tls(&config.tls.key);
    start(config, ready, Box::pin(shutdown)).await
}

/// Boxes the server's future. The body of an `async fn` is compiled again in every crate that
/// awaits it, and this one is the whole coordinator.
fn start<'a>(
    config: Config,
    ready: oneshot::Sender<SocketAddr>,
    shutdown: Pin<Box<dyn Future<Output = ()> + Send + 'a>>,
) -> Pin<Box<dyn Future<Output = Result<(), RunError>> + Send + 'a>> {
    Box::pin(serve(config, ready, shutdown))
}

/// The parts of a coordinator that outlast a restart.
struct Setup {
    config: Config,
    cluster: ClusterFile,
    roster: Arc<Roster>,
    grpc_port: Port,
    http_port: Option<Port>,
}

/// A listening socket. Callers wait in its backlog during a restart, instead of being refused.
struct Port {
    socket: std::net::TcpListener,
    address: SocketAddr,
}

impl Port {
    async fn bind(address: SocketAddr) -> Result<Self, RunError> {
        let failed = |source| RunError::Listen { address, source };
        let socket = TcpListener::bind(address).await.and_then(TcpListener::into_std);
        let socket = socket.map_err(failed)?;
        Ok(Self { address: socket.local_addr().map_err(failed)?, socket })
    }

    fn listener(&self) -> Result<TcpListener, RunError> {
        let listener = self.socket.try_clone().and_then(TcpListener::from_std);
        listener.map_err(|source| RunError::Listen { address: self.address, source })
    }
}

async fn serve(
    config: Config,
    ready: oneshot::Sender<SocketAddr>,
    mut shutdown: Pin<Box<dyn Future<Output = ()> + Send + '_>>,
) -> Result<(), RunError> {
    let cluster = read_cluster(&config)?;
    let roster = Arc::new(read_roster(&cluster)?);
    let grpc_port = Port::bind(config.listen).await?;
    let mut http_port = None;
    if let Some(http) = &config.http {
        http_port = Some(Port::bind(http.listen).await?);
    }

    let database = config.database().map_err(StoreError::Unavailable)?;
    let mut database = database.as_ref().map(Address::pinned);
    let store = match &database {
        Some(address) => Store::open_postgres(address)?,
        None => Store::open_sqlite(&config.store)?,
    };
    clock::begin(&config.store, cluster.threshold)?;

    let setup = Setup { config, cluster, roster, grpc_port, http_port };
    let mut service = Service::start(&setup, store).await?;
    // The receiver may have been dropped.
    let _uninterested = ready.send(setup.grpc_port.address);

    loop {
        // Until the next server's store is open, this service tells callers that it has none.
        let reopened = tokio::select! {
            () = &mut shutdown => break,
            () = service.serve() => return service.stop().await,
            reopened = reopen_when_required(database.as_ref()) => reopened,
        };

        tracing::warn!("restarting, to relearn from the nodes what the database may lack");
        service.stop().await?;
        let (address, store) = reopened?;
        let (address, restarted) = tokio::select! {
            () = &mut shutdown => return Ok(()),
            restarted = restart(&setup, address, store) => restarted?,
        };
        database = Some(address);
        service = restarted;
    }

    let drain = setup.config.limits.drain;
    drop(setup);
    service.drain(drain).await;
    service.stop().await
}

async fn reopen_when_required(database: Option<&Address>) -> Result<(Address, Store), StoreError> {
    let Some(address) = database else { return core::future::pending().await };
    address.restart_required().await;
    reopen(address).await
}

/// Opens a store on the present primary, however long that is unavailable.
async fn reopen(previous: &Address) -> Result<(Address, Store), StoreError> {
    loop {
        let address = previous.pinned();
        match open_in_background(address.clone()).await {
            Ok(store) => return Ok((address, store)),
            Err(StoreError::Unavailable(error)) => {
                tracing::warn!(error, "failed to open the store again; will retry");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            Err(error) => return Err(error),
        }
    }
}

/// Opens a store on its own thread. On one of the runtime's, it would delay the process's exit.
async fn open_in_background(address: Address) -> Result<Store, StoreError> {
    let (sender, opened) = oneshot::channel();
    let thread = std::thread::Builder::new()
        .spawn(move || drop(sender.send(Store::open_postgres(&address))));
    thread.map_err(|error| StoreError::Unavailable(error.to_string()))?;
    opened.await.map_err(|error| StoreError::Unavailable(error.to_string()))?
}

/// Starts the service again. Nobody watches this start, so it outwaits every fault that can pass.
async fn restart(
    setup: &Setup,
    mut address: Address,
    mut store: Store,
) -> Result<(Address, Service), RunError> {
    loop {
        match Service::start(setup, store).await {
            Ok(service) => return Ok((address, service)),
            Err(
                error @ (RunError::Store(StoreError::Unavailable(_))
                | RunError::Device(_)
                | RunError::Listen { .. }
                | RunError::Metrics(_)
                | RunError::Tls(_)),
            ) => tracing::error!(%error, "failed to restart; will retry"),
            Err(error) => return Err(error),
        }

        tokio::time::sleep(RETRY_PAUSE).await;
        (address, store) = reopen(&address).await?;
    }
}

fn read_cluster(config: &Config) -> Result<ClusterFile, RunError> {
    let path = &config.cluster;
    let fail = |message: String| RunError::Cluster { path: path.display().to_string(), message };
    let bytes =
        bounded::read(path, bounded::CONFIG_FILE).map_err(|error| fail(error.to_string()))?;
    ClusterFile::parse(&bytes).map_err(|error| fail(error.to_string()))
}

fn read_roster(cluster: &ClusterFile) -> Result<Roster, RunError> {
    roster_of(cluster)
        .map_err(|error| RunError::Cluster { path: "nodes".into(), message: error.to_string() })
}
