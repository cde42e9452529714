//! The expiry of the files with which a service connects to the cluster.

use quorate_tls::config::Files;

use super::{Scrape, host};

/// Reports the validity of the certificate, the CA and the revocation list.
pub fn report_tls_files(scrape: &mut Scrape, files: &Files) {
    host::certificate(scrape, "cert", &files.cert);
    host::certificate(scrape, "ca", &files.ca);
    host::revocation_list(scrape, &files.crl);
}
