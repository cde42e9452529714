//! The hosts of a connection string, and the driver's settings for one address of one host.

use std::{
    fmt, io,
    net::{IpAddr, SocketAddr},
};

use tokio_postgres::{
    Config,
    config::{Host, TargetSessionAttrs},
};

use super::url::Parameters;

/// PostgreSQL's default port.
const DEFAULT_PORT: u16 = 5432;

/// One entry of the lists `host`, `hostaddr` and `port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ListedHost {
    /// The name that a certificate must have, or the folder of a Unix socket.
    name: Host,
    /// The address that replaces the lookup of the name.
    address: Option<IpAddr>,
    port: u16,
}

/// One address of a host; a Unix socket has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) host: ListedHost,
    address: Option<IpAddr>,
}

/// Pairs the hosts with their addresses and ports.
pub(super) fn list(config: &Config, parameters: &Parameters) -> Result<Vec<ListedHost>, String> {
    let names = parameters.hosts(config);
    let addresses = parameters.addresses(config);
    if !names.is_empty() && !addresses.is_empty() && names.len() != addresses.len() {
        return Err("host and hostaddr have different lengths; give one address per host".into());
    }
    let count = names.len().max(addresses.len());

    let ports = parameters.ports(config);
    if ports.len() > 1 && ports.len() != count {
        return Err("host and port have different lengths; give one port, or one per host".into());
    }

    let mut hosts = Vec::with_capacity(count);
    for position in 0..count {
        let address = addresses.get(position).copied();
        let name = match (names.get(position), address) {
            (Some(Host::Tcp(name)), _) if !name.is_empty() => Host::Tcp(name.clone()),
            // TLS needs a name, even if the certificate's is not checked.
            (_, Some(address)) => Host::Tcp(address.to_string()),
            (Some(Host::Unix(folder)), None) => Host::Unix(folder.clone()),
            _ => continue,
        };
        let port = ports.get(position).or_else(|| ports.first()).copied().unwrap_or(DEFAULT_PORT);
        hosts.push(ListedHost { name, address, port });
    }

    if hosts.is_empty() {
        return Err("the host is missing; use postgres://USER:PASSWORD@HOST/NAME".to_owned());
    }
    Ok(hosts)
}

impl ListedHost {
    /// Looks up the host's present addresses, because a name may follow the primary.
    pub(super) async fn resolve(&self) -> io::Result<Vec<Endpoint>> {
        let endpoint = |address| Endpoint { host: self.clone(), address };
        let (Host::Tcp(name), None) = (&self.name, self.address) else {
            return Ok(vec![endpoint(self.address)]);
        };
        let addresses = tokio::net::lookup_host((name.as_str(), self.port)).await?;
        Ok(addresses.map(|address| endpoint(Some(address.ip()))).collect())
    }
}

impl Endpoint {
    /// Returns `shared` for a writable server at this endpoint alone. The driver cannot remove a
    /// host, so the other settings are copied.
    pub(super) fn config(&self, shared: &Config) -> Config {
        let mut config = Config::new();
        match &self.host.name {
            Host::Tcp(name) => config.host(name),
            Host::Unix(folder) => config.host_path(folder),
        };
        if let Some(address) = self.address {
            config.hostaddr(address);
        }
        config.port(self.host.port).target_session_attrs(TargetSessionAttrs::ReadWrite);

        if let Some(user) = shared.get_user() {
            config.user(user);
        }
        if let Some(password) = shared.get_password() {
            config.password(password);
        }
        if let Some(name) = shared.get_dbname() {
            config.dbname(name);
        }
        if let Some(options) = shared.get_options() {
            config.options(options);
        }
        if let Some(name) = shared.get_application_name() {
            config.application_name(name);
        }
        config.ssl_mode(shared.get_ssl_mode()).ssl_negotiation(shared.get_ssl_negotiation());
        config.channel_binding(shared.get_channel_binding());

        if let Some(timeout) = shared.get_connect_timeout() {
            config.connect_timeout(*timeout);
        }
        if let Some(timeout) = shared.get_tcp_user_timeout() {
            config.tcp_user_timeout(*timeout);
        }
        config.keepalives(shared.get_keepalives()).keepalives_idle(shared.get_keepalives_idle());
        if let Some(interval) = shared.get_keepalives_interval() {
            config.keepalives_interval(interval);
        }
        if let Some(retries) = shared.get_keepalives_retries() {
            config.keepalives_retries(retries);
        }
        config
    }
}

impl fmt::Display for ListedHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Host::Tcp(name) => match name.parse() {
                Ok(address) => write!(f, "{}", SocketAddr::new(address, self.port)),
                Err(_) => write!(f, "{name}:{}", self.port),
            },
            Host::Unix(folder) => write!(f, "{}:{}", folder.display(), self.port),
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.host.name, self.address) {
            (Host::Tcp(name), Some(address)) if name.parse::<IpAddr>() != Ok(address) => {
                write!(f, "{} ({address})", self.host)
            }
            _ => write!(f, "{}", self.host),
        }
    }
}
