//! Listen addresses, which may name a host.

use std::{
    io::ErrorKind,
    net::{SocketAddr, ToSocketAddrs as _},
};

use super::{Reader, full_name};

impl Reader<'_> {
    /// Resolves `text`, the value of a table's `listen` key. Blocks while a host name is looked up.
    /// Of a name's addresses, the first IPv4 one is preferred: clients try all of them, and not
    /// every host has IPv6.
    pub fn listen_address(&mut self, table: &str, text: &str, example: &str) -> Option<SocketAddr> {
        let key = full_name(table, "listen");
        let message = match text.to_socket_addrs().map(|all| all.min_by_key(SocketAddr::is_ipv6)) {
            Ok(Some(address)) => return Some(address),
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                format!("{key} must be an address and a port, such as \"{example}\"")
            }
            Ok(None) | Err(_) => format!(
                "{key}: cannot resolve the host name in {text:?}; use a name or an IP address of this host"
            ),
        };
        self.complain(table, "listen", message);
        None
    }
}
