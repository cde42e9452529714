//! The cluster file, the ports, the clock and the runtimes of a test cluster.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use quorate_policy::{
    cluster::{ClusterFile, CoordinatorEntry, GenesisEntry, NodeEntry},
    id::ClusterId,
};
use tokio::{
    net::TcpSocket,
    runtime::{Builder, Handle, Runtime},
};

use crate::people::governor;

/// The id of a cluster whose tests need no particular one.
pub const CLUSTER: &str = "c-test";
/// The host name in a coordinator's certificate.
pub const SERVER_NAME: &str = "coordinator.test";

/// Returns [`CLUSTER`] as an id.
pub fn cluster_id() -> ClusterId {
    ClusterId::parse(CLUSTER).expect("a valid id")
}

/// Returns a cluster file with threshold two, whose first policy needs all `governors`.
pub fn cluster_file(
    cluster_id: ClusterId,
    address: &str,
    pins: Vec<[u8; 32]>,
    nodes: Vec<NodeEntry>,
    governors: &[&str],
) -> ClusterFile {
    ClusterFile {
        cluster_id,
        threshold: 2,
        minority_threshold: nodes.len() > 3,
        coordinator: CoordinatorEntry {
            addr: address.into(),
            server_name: SERVER_NAME.into(),
            pins,
        },
        nodes,
        genesis: GenesisEntry {
            min: governors.len().try_into().expect("few governors"),
            governors: governors.iter().copied().map(governor).collect(),
        },
    }
}

/// Reserves a loopback port for as long as the socket lives. The socket is bound but does not
/// listen, so a server can take the port, and the system assigns it to nobody else.
pub fn reserve_port() -> (SocketAddr, TcpSocket) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("a socket option");
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("a free port");
    (socket.local_addr().expect("a bound socket"), socket)
}

/// Returns the system time in milliseconds since 1970.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time after 1970");
    u64::try_from(since.as_millis()).expect("a time that fits")
}

/// The runtime of one service, so that a test can kill the service like a process. Dropping it ends
/// all its tasks without waiting for them.
#[derive(Debug)]
pub struct ServiceRuntime(Option<Runtime>);

impl ServiceRuntime {
    /// Starts a runtime with this many worker threads.
    pub fn new(workers: usize) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(workers).enable_all().build();
        Self(Some(runtime.expect("a runtime")))
    }

    /// Returns the handle on which the service's tasks are spawned.
    pub fn handle(&self) -> &Handle {
        self.0.as_ref().expect("a running service").handle()
    }

    /// Kills the service as a crash would, and waits for its threads.
    pub async fn crash(mut self) {
        let runtime = self.0.take().expect("a running service");
        let shut_down = move || runtime.shutdown_timeout(Duration::from_secs(10));
        tokio::task::spawn_blocking(shut_down).await.expect("a shutdown");
    }
}

impl Drop for ServiceRuntime {
    fn drop(&mut self) {
        // A runtime's own drop blocks, which panics inside an asynchronous test.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
