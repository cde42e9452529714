//! TLS configurations from PEM files.

use std::path::Path;
use std::sync::Arc;

use quorate_service::internal::{certificates, private_key};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::TlsAcceptor;

use crate::failure::{Failure, Result};

pub(crate) fn acceptor(cert: &Path, key: &Path) -> Result<TlsAcceptor> {
    let chain = certificates(cert).map_err(Failure::Invalid)?;
    let private = private_key(key).map_err(Failure::Invalid)?;

    let config = ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, private));
    Ok(Arc::new(config.map_err(unusable(key))?).into())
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
