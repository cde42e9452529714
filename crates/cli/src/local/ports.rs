//! Loopback ports that are still free when a service starts, and when it starts again after a crash.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    ops::Range,
    sync::{Mutex, PoisonError},
};

use tokio::net::TcpSocket;

use crate::fail::Fail;

/// Below those that the system gives to outgoing connections and to whoever asks for any port.
const PORTS: Range<u16> = 10_000..20_000;

/// A TCP port is claimed by holding the UDP port of the same number until this process ends. Other threads and other processes of this program
/// then pass it over, also while nobody listens on it.
static CLAIMS: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());

/// A loopback address that nobody listens on, and that is not given out again while this process lives.
///
/// # Errors
/// The machine has no port to give.
pub fn free_address() -> Result<SocketAddr, Fail> {
    free_addresses(1)
}

/// The first of so many addresses as of [`free_address`], with ports in a row.
///
/// # Errors
/// The machine has no such ports to give.
pub fn free_addresses(count: u16) -> Result<SocketAddr, Fail> {
    // Each process begins elsewhere: a cluster may outlive the one that has claimed its port.
    let process = usize::try_from(std::process::id()).unwrap_or_default();
    let start = process.checked_rem(PORTS.len()).unwrap_or_default();
    let mut last = io::Error::from(io::ErrorKind::AddrInUse);
    for first in PORTS.cycle().skip(start).take(PORTS.len()) {
        let row = (first..first.saturating_add(count)).map(claim);
        match row.collect::<io::Result<Vec<_>>>() {
            Ok(row) => {
                let mut claims = CLAIMS.lock().unwrap_or_else(PoisonError::into_inner);
                claims.extend(row);
                return Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, first)));
            }
            Err(error) => last = error,
        }
    }
    Err(Fail::failed(format_args!("no free loopback ports, {count} in a row: {last}")))
}

fn claim(port: u16) -> io::Result<UdpSocket> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let held = UdpSocket::bind(address)?;
    // It does not listen: a child that another thread is just starting would hold a copy, and keep the service out.
    let trial = TcpSocket::new_v4()?;
    trial.set_reuseaddr(true)?;
    trial.bind(address)?;
    Ok(held)
}
