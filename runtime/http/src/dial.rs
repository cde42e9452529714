//! Opens connections to a configured [`Host`]: directly or through a proxy, and with TLS unless the
//! host is a plain HTTP service on this machine.

use core::{fmt, net::SocketAddr};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use quorate_io::tcp::connect_any;
use rustls::{ClientConfig, RootCertStore, crypto::aws_lc_rs};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::either::Either;

use super::{
    CallError, Host, TargetError,
    pem::{certificates, private_key, system_certificates},
};

/// A connection, with or without TLS.
pub type Stream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// The PEM files of a client certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The certificate chain.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// Opens connections to one [`Host`].
pub struct Dialer {
    host: Host,
    tls: Option<TlsConnector>,
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Dialer({})", self.host.authority())
    }
}

impl Dialer {
    /// Loads the certificates.
    ///
    /// # Errors
    /// [`TargetError::Certificates`].
    pub fn new(host: Host, identity: Option<&Identity>) -> Result<Self, TargetError> {
        // Read the proxy's password file now, so that a bad one fails before the first call.
        if let Some(proxy) = &host.proxy {
            proxy.authorization().map_err(TargetError::Certificates)?;
        }

        let tls = host.tls.then(|| client(host.ca.as_deref(), identity));
        let tls = tls.transpose().map_err(TargetError::Certificates)?;
        let tls = tls.map(|config| TlsConnector::from(Arc::new(config)));
        Ok(Self { host, tls })
    }

    /// Returns the host and port, as they were configured.
    #[must_use]
    pub fn host(&self) -> &str {
        self.host.authority()
    }

    /// Connects to the host. The caller must apply a timeout.
    ///
    /// # Errors
    /// [`CallError::Connect`] or [`CallError::Tls`].
    pub async fn dial(&self) -> Result<Stream, CallError> {
        let stream = self.connect().await.map_err(|error| CallError::Connect(error.into()))?;
        let Some(tls) = &self.tls else {
            return Ok(Either::Left(stream));
        };
        let stream = tls.connect(self.host.name.clone(), stream).await;
        Ok(Either::Right(Box::new(stream.map_err(|error| CallError::Tls(error.into()))?)))
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        if let Some(proxy) = &self.host.proxy {
            return proxy.tunnel(&self.host).await;
        }

        let name = self.host.name.to_str().into_owned();
        // Without TLS, use only loopback addresses, whatever the resolver returns for `localhost`.
        let addresses: Vec<SocketAddr> = lookup_host((name, self.host.port))
            .await?
            .filter(|address| self.host.tls || address.ip().is_loopback())
            .collect();
        connect_any(addresses).await
    }
}

fn client(ca: Option<&Path>, identity: Option<&Identity>) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match ca {
        Some(path) => certificates(path)?,
        None => system_certificates(),
    });
    if roots.is_empty() {
        return Err(ca.map_or_else(
            || "the system has no CA certificates; set `ca` to a file".to_owned(),
            |path| format!("{} holds no CA certificate", path.display()),
        ));
    }

    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots);

    let Some(Identity { cert, key }) = identity else {
        return Ok(builder.with_no_client_auth());
    };
    let secret = private_key(key)?;
    builder
        .with_client_auth_cert(certificates(cert)?, secret)
        .map_err(|error| format!("{} and {}: {error}", cert.display(), key.display()))
}
