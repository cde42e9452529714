//! The certificate file: the CA's answer to a request, with the cluster's public files.

use std::path::Path;

use quorate_policy::cluster::ClusterFile;
use quorate_tls::{config::Trust, identity::Leaf, renewals::verify_certificate};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, pem::PemObject as _};

use super::{TrustRoot, field, has_format, pem, read_text, root::certificates};
use crate::{Error, Result};

const FORMAT: &str = "quorate-certificate-1";

/// A certificate and the files needed to use it. Nothing in it is trusted until it is verified.
#[derive(Debug)]
pub struct Bundle {
    /// The cluster file and the CA certificate.
    pub root: TrustRoot,
    /// The revocation lists, as PEM.
    pub(crate) crl: String,
    certificate: CertificateDer<'static>,
}

impl Bundle {
    /// Creates a bundle from PEM texts.
    pub fn new(root: TrustRoot, crl: &str, certificate: &str) -> Result<Self> {
        let crl = revocation_lists(crl).map_err(Error::invalid)?;
        let certificate = one_certificate(certificate).map_err(Error::invalid)?;
        Ok(Self { root, crl, certificate })
    }

    /// Returns whether a file claims to be a bundle.
    pub(crate) fn is_at(path: &Path) -> Result<bool> {
        Ok(has_format(&read_text(path)?, FORMAT))
    }

    /// Reads a certificate file.
    pub fn read(path: &Path) -> Result<Self> {
        let text = read_text(path)?;
        if !has_format(&text, FORMAT) {
            let message = format!("{} is not a certificate file", path.display());
            return Err(Error::invalid(message).hint(
                "pass the .certificate file that `quorate cert sign` wrote for your request",
            ));
        }
        super::parse(path, &text, |tables| {
            let cluster = field(tables, "cluster", |text| ClusterFile::parse(text.as_bytes()));
            let authorities = field(tables, "ca", certificates);
            let crl = field(tables, "crl", revocation_lists);
            let certificate = field(tables, "certificate", one_certificate)?;
            let root = TrustRoot { cluster: cluster?, authorities: authorities? };
            Some(Self { root, crl: crl?, certificate })
        })
    }

    /// Fails if [`Self::write`] would refuse this path.
    pub(crate) fn check_output(path: &Path) -> Result<()> {
        super::check_replaceable(path, FORMAT)
    }

    /// Writes the bundle, replacing only an earlier bundle.
    pub fn write(&self, path: &Path) -> Result<()> {
        let mut text = format!(
            "# A Quorate certificate. It contains no secrets. Do not edit it.\nformat = \"{FORMAT}\"\n"
        );
        for (key, value) in [
            ("certificate", &self.certificate_pem()),
            ("ca", &self.root.ca_pem()),
            ("crl", &self.crl),
            ("cluster", &self.root.cluster.render()),
        ] {
            text.push_str(&format!("{key} = '''\n{value}'''\n"));
        }
        super::write(path, FORMAT, &text)
    }

    pub(crate) fn certificate_pem(&self) -> String {
        pem("CERTIFICATE", &self.certificate)
    }

    /// Parses the certificate as one of this cluster, without verifying it.
    pub(crate) fn leaf(&self, cluster: &ClusterFile) -> Result<Leaf> {
        Leaf::read(&self.certificate, &cluster.cluster_id).map_err(refused)
    }

    /// Checks the certificate as a peer with this cluster file and these trust anchors would.
    pub(crate) fn verify(&self, cluster: &ClusterFile, trust: &Trust) -> Result<()> {
        verify_certificate(&self.certificate_pem(), cluster, trust).map(drop).map_err(refused)
    }
}

fn refused(why: impl std::fmt::Display) -> Error {
    Error::security(format_args!("the certificate failed verification: {why}")).hint(
        "nothing was installed; check this host's clock, then ask the CA for a new certificate",
    )
}

fn one_certificate(text: &str) -> Result<CertificateDer<'static>, &'static str> {
    let [one] = certificates(text)?.try_into().map_err(|_| "expected exactly one certificate")?;
    Ok(one)
}

/// Re-encodes PEM revocation lists, dropping any other text.
pub fn revocation_lists(text: &str) -> Result<String, &'static str> {
    let lists = CertificateRevocationListDer::pem_slice_iter(text.as_bytes());
    match lists.collect::<Result<Vec<_>, _>>() {
        Ok(lists) if !lists.is_empty() => {
            Ok(lists.iter().map(|der| pem("X509 CRL", der)).collect())
        }
        _ => Err("expected a PEM revocation list"),
    }
}
