//! The check of a certificate that both ends of the gRPC service `Renewals` apply.

use quorate_policy::cluster::ClusterFile;
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, ServerName, pem::PemObject as _,
};
use x509_parser::{prelude::FromDer as _, revocation_list::CertificateRevocationList};

use crate::{
    config::{Trust, now},
    identity::{Leaf, Role, SpkiPin},
};

/// The maximum number of requests in a list, and of certificates in a batch.
pub const MAX_ITEMS: usize = 1024;
/// The maximum size of a request or a certificate, in bytes.
pub const MAX_ITEM_BYTES: usize = 2 << 10;

/// Returns when the newest revocation list of a file was issued and when it expires, in Unix seconds.
#[must_use]
pub fn list_validity(pem: &str) -> Option<(u64, u64)> {
    let validity = |der: CertificateRevocationListDer<'_>| {
        let (_, list) = CertificateRevocationList::from_der(&der).ok()?;
        let start = list.last_update().timestamp();
        let end = list.next_update()?.timestamp();
        u64::try_from(start).ok().zip(u64::try_from(end).ok())
    };
    CertificateRevocationListDer::pem_slice_iter(pem.as_bytes())
        .flatten()
        .filter_map(validity)
        .max()
}

/// Checks a PEM certificate as a peer with this cluster file and these trust anchors would.
///
/// # Errors
/// The reason for which that peer would refuse it.
pub fn verify_certificate(
    pem: &str,
    cluster: &ClusterFile,
    trust: &Trust,
) -> Result<Leaf, Box<dyn std::error::Error>> {
    let id = &cluster.cluster_id;
    let coordinator = &cluster.coordinator;
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|error| error.to_string())?;
    let leaf = Leaf::read(&der, id)?;

    if leaf.role == Role::Coordinator {
        let pins: Vec<_> = coordinator.pins.iter().copied().map(SpkiPin::from_bytes).collect();
        let name = ServerName::try_from(coordinator.server_name.as_str())?;
        trust.server_verifier(id, &pins)?.verify_server_cert(&der, &[], &name, &[], now())?;
    } else {
        trust.client_verifier(id, &[leaf.role.kind()])?.verify_client_cert(&der, &[], now())?;
    }
    Ok(leaf)
}
