//! The CA writes a founding file.
//!
//! The CA's operator confirms no request at the founding, because every host checks its own in the
//! file. A repeated command reuses the certificates, and so writes the same file.

use std::path::{Path, PathBuf};

use quorate_tls::pki::Validity;

use super::{ClusterDir, Holder, valid_for};
use crate::{
    Error, Result,
    enrollment::{FoundingFile, HostRequests, read_cluster, read_text, revocation_lists},
    founders::{Quorums, founding_cluster},
    layout::Layout,
};

/// Founds the cluster of these `.requests` files with the CA in `dir`, and writes its founding file
/// to `out`.
pub fn found(
    dir: &Path,
    paths: &[PathBuf],
    quorums: Quorums,
    recovery_key: [u8; 32],
    days: u16,
    out: &Path,
) -> Result<FoundingFile> {
    let hosts = paths.iter().map(|path| HostRequests::read(path)).collect::<Result<Vec<_>, _>>()?;
    let sources: Vec<_> = paths.iter().map(PathBuf::as_path).zip(&hosts).collect();
    let ca = ClusterDir { layout: Layout::new(dir), cluster: founding_cluster(&sources, quorums)? };

    let _lock = ca.lock()?;
    let cluster_path = ca.layout.cluster();
    let issued = FoundingFile::read_if_present(&ca.issued_founding_file())?;
    // A party that is dropped from a second file would keep its certificate from the first.
    if issued.is_some_and(|issued| issued.hosts != hosts)
        || (cluster_path.exists() && read_cluster(&cluster_path)? != ca.cluster)
    {
        let dir = dir.display();
        let message =
            format!("the CA in {dir} has founded a cluster with other parties or quorums");
        return Err(Error::conflict(message).hint(
            "nothing was signed; to found again, start with `quorate setup ca` and new keys; to add a node, use `quorate node enroll`",
        ));
    }

    ca.write_founding_file(&hosts, &hosts, recovery_key, days, out)
}

impl ClusterDir {
    /// The CA's copy of its last founding file.
    pub(super) fn issued_founding_file(&self) -> PathBuf {
        self.layout.root().join("issued.founding")
    }

    /// Certifies the parties of `new_hosts`, and writes the cluster file and the founding file. The
    /// caller holds the lock.
    pub(super) fn write_founding_file(
        &self,
        hosts: &[HostRequests],
        new_hosts: &[HostRequests],
        recovery_key: [u8; 32],
        days: u16,
        out: &Path,
    ) -> Result<FoundingFile> {
        FoundingFile::check_output(out)?;
        let crl = revocation_lists(&read_text(&self.layout.crl())?).map_err(Error::invalid)?;
        let certificates = self.certify_hosts(new_hosts, valid_for(days)?)?;
        // After the certificates, so that every node in the file has a record by which a repeated
        // command knows it.
        self.write_cluster(&self.cluster)?;

        let text =
            FoundingFile::render(&self.trust_root()?, recovery_key, hosts, &crl, &certificates);
        let file = FoundingFile::parse(out, &text)?;
        file.write(&self.issued_founding_file())?;
        file.write(out)?;
        Ok(file)
    }

    /// Returns a certificate for each party, as PEM. A holder keeps a valid one that it already has.
    fn certify_hosts(&self, hosts: &[HostRequests], validity: Validity) -> Result<String> {
        let issuer = self.issuer()?;
        let known = self.holders()?;
        let mut checked = Vec::new();
        for request in hosts.iter().flat_map(|host| &host.requests) {
            let shown = format!("the request of {}", request.name);
            checked.push((request, self.check_claim(request, &shown, &known)?));
        }

        let mut certificates = String::new();
        for (request, grant) in checked {
            let is_certified =
                |holder: &&Holder| holder.name == grant.name && !holder.valid.is_empty();
            let pem = match known.iter().find(is_certified) {
                Some(holder) => holder.present_pem.clone(),
                None => self.certify(&issuer, &grant, &request.spki, validity)?.cert_pem,
            };
            certificates.push_str(&pem);
        }
        Ok(certificates)
    }
}
