//! TLS configurations from PEM files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use quorate_http::pem::{certificates, private_key};
use quorate_net::http::reload_certificate;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::failure::{Failure, Result};

/// Returns a listener's settings, and reloads its certificate for as long as the process runs.
pub(crate) fn acceptor(cert: &Path, key: &Path) -> Result<Arc<ServerConfig>> {
    let current = ArcSwap::from_pointee(load(cert, key)?);
    let certificate = Arc::new(ServerCertificate { cert: cert.into(), key: key.into(), current });

    let builder = ServerConfig::builder_with_provider(default_provider().into());
    let builder = builder.with_safe_default_protocol_versions().map_err(unusable(key))?;
    let config = builder.with_no_client_auth().with_cert_resolver(certificate.clone());

    let reload = move || certificate.reload().map_err(|failure| failure.to_string());
    tokio::spawn(reload_certificate(reload, |error| {
        tracing::warn!(%error, "failed to reload the TLS files; keeping the previous ones");
    }));
    Ok(Arc::new(config))
}

#[derive(Debug)]
struct ServerCertificate {
    cert: PathBuf,
    key: PathBuf,
    current: ArcSwap<CertifiedKey>,
}

impl ServerCertificate {
    fn reload(&self) -> Result<()> {
        // A new key is of no use without a new certificate.
        if certificates(&self.cert).map_err(Failure::Invalid)? != self.current.load().cert {
            self.current.store(Arc::new(load(&self.cert, &self.key)?));
            tracing::info!("new TLS files are in use");
        }
        Ok(())
    }
}

impl ResolvesServerCert for ServerCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current.load_full())
    }
}

fn load(cert: &Path, key: &Path) -> Result<CertifiedKey> {
    let chain = certificates(cert).map_err(Failure::Invalid)?;
    let private = private_key(key).map_err(Failure::Invalid)?;
    CertifiedKey::from_der(chain, private, &default_provider()).map_err(unusable(key))
}

/// A client that trusts only the CAs of this file.
pub(crate) fn client(ca: &Path) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(ca).map_err(Failure::Invalid)? {
        roots.add(certificate).map_err(unusable(ca))?;
    }

    let builder = ClientConfig::builder_with_provider(default_provider().into());
    let builder = builder.with_safe_default_protocol_versions().map_err(unusable(ca))?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
}

fn unusable(file: &Path) -> impl Fn(rustls::Error) -> Failure {
    move |error| Failure::Invalid(format!("{}: {error}; check the file", file.display()))
}
