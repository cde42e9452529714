//! Private decoders, for the fuzz targets. They may change in any release.

use std::path::Path;

use rustls::ClientConfig;

use crate::store::postgres::tls::{self, Verification};

/// Returns the TLS settings that verify a database server's host name, and its certificate against
/// the file `trusted`.
pub fn postgres_tls_config(trusted: &Path) -> Result<ClientConfig, String> {
    tls::client_config(Verification::File { path: trusted, checks_host: true }, None)
}
