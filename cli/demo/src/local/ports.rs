//! Allocates loopback ports that stay free until a service starts, and across its restarts.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    ops::Range,
};

use parking_lot::Mutex;
use tokio::net::TcpSocket;

use crate::{DemoError, Result};

/// Below the ephemeral range that the system uses for outgoing connections and port 0.
const PORTS: Range<u16> = 10_000..20_000;

/// A TCP port is reserved by holding the UDP port of the same number until this process exits.
/// Other threads and processes of this program then skip it, even while nothing listens on it.
static CLAIMS: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());

/// Returns an unused loopback address, reserved for the lifetime of this process.
pub fn free_address() -> Result<SocketAddr> {
    free_addresses(1)
}

/// Reserves `count` consecutive ports like [`free_address`] and returns the first address.
pub fn free_addresses(count: u16) -> Result<SocketAddr> {
    // Each process starts at a different port, because a cluster may outlive the process that
    // reserved its ports.
    let process = usize::try_from(std::process::id()).unwrap_or_default();
    let start = process.checked_rem(PORTS.len()).unwrap_or_default();
    let mut last = io::Error::from(io::ErrorKind::AddrInUse);
    for first in PORTS.cycle().skip(start).take(PORTS.len()) {
        let row = (first..first.saturating_add(count)).map(claim);
        match row.collect::<io::Result<Vec<_>>>() {
            Ok(row) => {
                CLAIMS.lock().extend(row);
                return Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, first)));
            }
            Err(error) => last = error,
        }
    }
    Err(DemoError::failed(format_args!(
        "cannot find {count} consecutive free loopback ports: {last}"
    )))
}

fn claim(port: u16) -> io::Result<UdpSocket> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let held = UdpSocket::bind(address)?;
    // Bind without listening: a child that another thread is spawning would inherit the socket and
    // block the service.
    let trial = TcpSocket::new_v4()?;
    trial.set_reuseaddr(true)?;
    trial.bind(address)?;
    Ok(held)
}
