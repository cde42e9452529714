//! The cluster file, the ports and the clock of a test cluster.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::{SystemTime, UNIX_EPOCH},
};

use quorate_policy::{
    cluster::{ClusterFile, CoordinatorEntry, GenesisEntry, NodeEntry},
    id::ClusterId,
};
use tokio::net::TcpSocket;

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
