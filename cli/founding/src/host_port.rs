//! Network addresses whose host is a name or an IP address.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    str::FromStr,
};

/// `HOST:PORT`, as the cluster file and the configurations accept it. Names are never resolved
/// here, because they may resolve only on other hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    host: Host,
    port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Host {
    Ip(IpAddr),
    Name(String),
}

impl HostPort {
    /// Parses an address that others connect to, which excludes the wildcard addresses.
    pub fn parse_dialable(text: &str) -> Result<Self, &'static str> {
        let address: Self = text.parse()?;
        if address.is_wildcard() {
            return Err(
                "a wildcard address can only be listened on; give the name or IP address at which other hosts reach this one",
            );
        }
        Ok(address)
    }

    fn is_wildcard(&self) -> bool {
        matches!(self.host, Host::Ip(ip) if ip.to_canonical().is_unspecified())
    }

    /// The address at which a program on the same machine reaches a listener on this one.
    pub(crate) fn local_address(&self) -> Self {
        let host = match self.host {
            Host::Ip(IpAddr::V6(Ipv6Addr::UNSPECIFIED)) => Host::Ip(Ipv6Addr::LOCALHOST.into()),
            _ if self.is_wildcard() => Host::Ip(Ipv4Addr::LOCALHOST.into()),
            _ => self.host.clone(),
        };
        Self { host, port: self.port }
    }

    /// The same host with a port that is `offset` higher, if there is one.
    pub(crate) fn with_port_offset(&self, offset: u16) -> Option<Self> {
        Some(Self { host: self.host.clone(), port: self.port.checked_add(offset)? })
    }

    pub(crate) const fn port(&self) -> u16 {
        self.port
    }
}

impl From<SocketAddr> for HostPort {
    fn from(address: SocketAddr) -> Self {
        Self { host: Host::Ip(address.ip()), port: address.port() }
    }
}

impl FromStr for HostPort {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected HOST:PORT with a port from 1 to 65535, such as coord.example.com:7443, 10.0.0.5:7443 or [::1]:7443";
        let address = if let Ok(socket) = text.parse::<SocketAddr>() {
            Self::from(socket)
        } else if let Some((name, port)) = text.rsplit_once(':')
            && let Ok(port) = port.parse()
            && is_host_name(name)
        {
            Self { host: Host::Name(name.to_ascii_lowercase()), port }
        } else {
            return Err(EXPECTED);
        };
        if address.port == 0 { Err(EXPECTED) } else { Ok(address) }
    }
}

fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        (1..=63).contains(&label.len()) && label.bytes().all(is_plain)
    };
    // Resolvers read names such as `0` and `0x0` as IPv4 addresses.
    let is_number = |label: &str| {
        let label = label.to_ascii_lowercase();
        label.starts_with("0x") || label.bytes().all(|byte| byte.is_ascii_digit())
    };
    name.len() <= 253 && name.split('.').all(is_label) && !name.split('.').all(is_number)
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Ip(ip) => SocketAddr::new(*ip, self.port).fmt(f),
            Host::Name(name) => write!(f, "{name}:{}", self.port),
        }
    }
}
