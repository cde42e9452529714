//! The server's address and TLS settings.

use std::{
    net::IpAddr,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use postgres::{
    Client, Config, NoTls,
    config::{Host, SslMode, TargetSessionAttrs},
};
use rustls::{
    ClientConfig, RootCertStore, pki_types::CertificateDer, pki_types::pem::PemObject as _,
};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::super::{StoreError, runner::unavailable};

/// Connection timeout.
const CONNECT: Duration = Duration::from_secs(3);

/// A server and its database. Its debug output leaves the password out.
#[derive(Clone, Debug)]
pub struct Address {
    config: Config,
    tls: Option<Arc<ClientConfig>>,
    /// Counts how often the server was lost or demoted. Shared by all connections of a store.
    generation: Arc<AtomicU64>,
}

/// Returns whether the host is local, so that the connection cannot be intercepted.
fn is_local(host: &Host) -> bool {
    match host {
        Host::Unix(_) => true,
        Host::Tcp(name) => {
            let address = name.parse::<IpAddr>();
            name == "localhost" || address.is_ok_and(|address| address.is_loopback())
        }
    }
}

fn tls_config(authority: &Path) -> Result<ClientConfig, StoreError> {
    let wrong = |error: &dyn core::fmt::Display| {
        unavailable(&format_args!("{}: {error}", authority.display()))
    };
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(authority).map_err(|error| wrong(&error))? {
        let certificate = certificate.map_err(|error| wrong(&error))?;
        roots.add(certificate).map_err(|error| wrong(&error))?;
    }
    if roots.is_empty() {
        return Err(wrong(&"the file contains no certificate"));
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let versions =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let versions = versions.map_err(|error| wrong(&error))?;
    Ok(versions.with_root_certificates(roots).with_no_client_auth())
}

impl Address {
    pub(super) fn new(url: &str, authority: Option<&Path>) -> Result<Self, StoreError> {
        let config = url.parse::<Config>();
        let mut config = config.map_err(|error| unavailable(&format_args!("postgres: {error}")))?;
        let mut addresses = config.get_hostaddrs().iter();
        let here = config.get_hosts().iter().all(is_local) && addresses.all(IpAddr::is_loopback);
        if authority.is_none() && !here {
            let message = "the database is on another machine: set `postgres_ca` to the CA of its certificate";
            return Err(StoreError::Unavailable(message.to_owned()));
        }
        let tls = authority.map(tls_config).transpose()?;
        config
            .application_name("quorate")
            .connect_timeout(CONNECT)
            // Among several hosts or resolved addresses, only the primary is usable.
            .target_session_attrs(TargetSessionAttrs::ReadWrite)
            .keepalives_idle(Duration::from_secs(10))
            .tcp_user_timeout(Duration::from_secs(20))
            .ssl_mode(match tls {
                Some(_) => SslMode::Require,
                None => SslMode::Disable,
            });
        Ok(Self { config, tls: tls.map(Arc::new), generation: Arc::default() })
    }

    /// The generation of a connection that is opened now. Older ones must be replaced.
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Marks all connections up to this generation for replacement.
    pub(super) fn retire(&self, generation: u64) {
        let next = generation.saturating_add(1);
        self.generation.fetch_max(next, Ordering::Relaxed);
    }

    pub(super) fn connect(&self) -> Result<Client, StoreError> {
        let client = match &self.tls {
            Some(tls) => self.config.connect(MakeRustlsConnect::new(ClientConfig::clone(tls))),
            None => self.config.connect(NoTls),
        };
        client.map_err(|error| super::connection::failed(&error))
    }
}

#[cfg(test)]
mod tests {
    use super::Address;

    #[test]
    fn a_password_goes_to_another_machine_only_over_tls() {
        for here in [
            "postgres://u:p@127.0.0.1/db",
            "postgres://u@localhost/db",
            "host=/run/postgresql user=u",
        ] {
            assert!(Address::new(here, None).is_ok(), "{here}");
        }
        for away in [
            "postgres://u:p@10.0.0.5/db",
            "postgres://u:p@db.example/db",
            "postgres://u:p@localhost/db?hostaddr=10.0.0.5",
            "hostaddr=10.0.0.5 user=u",
        ] {
            let refused = Address::new(away, None).unwrap_err().to_string();
            assert!(refused.contains("postgres_ca"), "{away}: {refused}");
        }
    }
}
