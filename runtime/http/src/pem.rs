//! Loads the certificates and keys for TLS connections to other services.
//!
//! `text::to_utf8` converts a file that an editor saved as UTF-16 or with a byte-order mark.

use std::path::Path;

use quorate_host::{
    secrets::{SecretOwner, check_secret},
    settings::check_readable,
};
use quorate_io::{bounded, text};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use zeroize::Zeroizing;

/// Reads the certificates of a PEM file of at most [`bounded::TLS_FILE`] bytes.
///
/// # Errors
/// A message with the file and the problem. A file without a certificate is an error.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    check_readable(path)?;
    let text = bounded::read(path, bounded::TLS_FILE).map(text::to_utf8);
    let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    all.ok()
        .filter(|all| !all.is_empty())
        .ok_or_else(|| format!("{} holds no certificate in PEM", path.display()))
}

/// Reads the private key of a PEM file of at most [`bounded::KEY_FILE`] bytes.
///
/// # Errors
/// A message with the file and the problem, also if other users can read it.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    check_secret(path, SecretOwner::RootOrSelf)?;
    let text = bounded::read(path, bounded::KEY_FILE).map(text::to_utf8).map(Zeroizing::new);
    let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
    PrivateKeyDer::from_pem_slice(&text)
        .map_err(|_| format!("{} holds no private key in PEM", path.display()))
}

/// Returns the operating system's CA certificates.
#[must_use]
pub fn system_certificates() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}
