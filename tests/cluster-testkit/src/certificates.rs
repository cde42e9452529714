//! A certificate authority that writes its files into a test's folder.

use std::path::{Path, PathBuf};

use quorate_policy::{cluster::ClusterFile, id::ClusterId};
use quorate_testkit::files::write_private;
use quorate_tls::{
    config::Files,
    dial::Target,
    identity::{Role, SpkiPin},
    pki::{Authority, Issued, Validity, make_ca},
};

use crate::cluster::now_ms;

/// A folder with `ca.pem`, `crl.pem`, and `NAME.pem` and `NAME.key` for each certificate.
#[derive(Debug)]
pub struct CertificateFolder {
    /// The authority that signs them.
    pub authority: Authority,
    path: PathBuf,
}

impl CertificateFolder {
    /// Creates an authority and an empty revocation list in an existing folder.
    pub fn new(path: &Path, cluster: &ClusterId) -> Self {
        let authority = make_ca(cluster, month()).expect("an authority");
        write_private(&path.join("ca.pem"), authority.cert_pem());
        write_private(&path.join("crl.pem"), &authority.crl(&[], 1, month()).expect("a list"));
        Self { authority, path: path.to_owned() }
    }

    /// Issues or replaces the certificate `name`, and returns its pin.
    pub fn issue(&self, name: &str, role: Role, hosts: &[&str]) -> [u8; 32] {
        let issued = self.authority.issue(role, hosts, month()).expect("a certificate");
        self.write(name, &issued);
        *issued.leaf.pin.as_bytes()
    }

    /// Issues a client certificate to `holder`.
    pub fn issue_client(&self, holder: &str) -> Files {
        let issued = self.authority.issue_client(holder, month()).expect("a certificate");
        self.write(&format!("holder-{holder}"), &issued)
    }

    /// Returns the files of a holder's client certificate, which is issued at first use.
    pub fn of_holder(&self, holder: &str) -> Files {
        let files = self.files(&format!("holder-{holder}"));
        if files.cert.exists() { files } else { self.issue_client(holder) }
    }

    /// Returns the files of a role's certificate, which is issued at first use.
    pub fn of_role(&self, role: Role) -> Files {
        let name = role.to_string().replace('/', "-");
        let files = self.files(&name);
        if !files.cert.exists() {
            self.issue(&name, role, &[]);
        }
        files
    }

    /// Returns the files of the certificate `name`.
    pub fn files(&self, name: &str) -> Files {
        Files {
            ca: self.path.join("ca.pem"),
            crl: self.path.join("crl.pem"),
            cert: self.path.join(format!("{name}.pem")),
            key: self.path.join(format!("{name}.key")),
        }
    }

    fn write(&self, name: &str, issued: &Issued) -> Files {
        let files = self.files(name);
        write_private(&files.cert, &issued.cert_pem);
        write_private(&files.key, &issued.key_pem);
        files
    }
}

/// Returns the target for dialling a cluster's coordinator at `address` with these files.
pub fn coordinator_target(files: Files, cluster: &ClusterFile, address: &str) -> Target {
    let pins = cluster.coordinator.pins.iter().copied().map(SpkiPin::from_bytes).collect();
    Target::new(files, cluster.cluster_id.clone(), address, &cluster.coordinator.server_name, pins)
}

fn month() -> Validity {
    Validity::days(now_ms() / 1_000, 30)
}
