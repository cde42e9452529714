//! Finds the client certificates whose names the policy lacks, for `quorate cluster upgrade-check`.
//! They receive no signatures, so a backend or relayer that uses one needs another.

use std::collections::BTreeSet;

use quorate_client::Client;
use quorate_policy::installed::names::party_names;
use quorate_proto::v1::ClusterInfo;
use quorate_tls::identity::common_name;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};

use crate::{
    bounded,
    context::Context,
    output::{Reply, printable},
    verbs::transfer::active_policy,
};

/// Returns the names that the coordinator has seen, and that of the client certificate beside the
/// cluster file, because a coordinator that is not upgraded yet reports none.
pub(super) async fn find(
    context: &Context,
    client: &Client,
    info: &ClusterInfo,
) -> BTreeSet<String> {
    let mut names: BTreeSet<_> =
        info.unlisted_certificates.iter().map(|name| printable(name)).collect();
    if let Some(name) = local_name(context)
        && let Ok(policy) = active_policy(client).await
        && party_names(&policy).all(|party| party != name)
    {
        names.insert(printable(&name));
    }
    names
}

fn local_name(context: &Context) -> Option<String> {
    let path = context.common.cluster.with_file_name("client").join("tls.pem");
    let pem = bounded::read(&path, bounded::TLS_FILE).ok()?;
    common_name(&CertificateDer::from_pem_slice(&pem).ok()?)
}

pub(super) fn add_to(mut reply: Reply, names: BTreeSet<String>) -> Reply {
    for name in &names {
        reply = reply.line(&format!(
            "the certificate of \"{name}\" receives no signatures, because the policy lacks that name: give each backend or relayer that uses it its own, with `quorate cert issue --client NAME`"
        ));
    }
    reply.field("unlisted_certificates", names.into_iter().collect())
}
