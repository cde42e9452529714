//! Checks the new wallet keys of a policy against the nodes. The author could have entered any key
//! id, and deposits would go to whoever holds that key.

use std::collections::BTreeSet;

use quorate_client::{PublicKey, keys};
use quorate_policy::{cluster::ClusterFile, document::Document};
use quorate_proto::v1::{ClusterInfo, KeyInfo};

use super::{check, sign::FETCH_TIMEOUT, warnings::cluster_info};
use crate::{context::Context, output::printable};

const CONFIRM: &str = "confirm the id with `quorate key list` before you sign";

/// Returns a warning for each wallet with a new key that fewer than a threshold of nodes confirm.
pub(super) async fn warnings(
    context: &Context,
    old: Option<&Document>,
    new: &Document,
) -> Vec<String> {
    let known =
        BTreeSet::from_iter(old.iter().flat_map(|old| old.wallets().values()).map(|it| it.key_id));
    let wallets = Vec::from_iter(new.wallets().values().filter(|it| !known.contains(&it.key_id)));
    if wallets.is_empty() {
        return Vec::new();
    }

    let cluster = check::cluster(context, new).map(|it| new.without_retired_nodes(&it));
    let (listed, info) = match cluster {
        Some(_) => tokio::join!(key_list(context), cluster_info(context)),
        None => (None, None),
    };

    let problem = |id: &[u8; 32]| match (&cluster, &listed, &info) {
        (Some(cluster), Some(listed), _) => unconfirmed(cluster, listed, id),
        (Some(cluster), None, Some(info)) => Some(unverified(cluster, info, id)),
        _ => Some(format!("the nodes cannot be asked to confirm it; {CONFIRM}")),
    };
    let warnings = wallets.into_iter().filter_map(|wallet| {
        let (problem, key) = (problem(&wallet.key_id)?, hex::encode(wallet.key_id));
        Some(format!("wallet {} has the new key {key}: {problem}", wallet.id))
    });
    warnings.collect()
}

pub(super) async fn key_list(context: &Context) -> Option<Vec<KeyInfo>> {
    let listed = async { context.connect("operator").await.ok()?.keys().await.ok() };
    tokio::time::timeout(FETCH_TIMEOUT, listed).await.ok()?
}

/// Verifies the nodes' signatures. The id comes from the package that they signed.
fn unconfirmed(cluster: &ClusterFile, listed: &[KeyInfo], id: &[u8; 32]) -> Option<String> {
    let is_it = |info: &&KeyInfo| {
        *info.key_id == *id
            && PublicKey::decode(&info.public_package).is_ok_and(|key| key.id() == *id)
    };
    let count = listed.iter().find(is_it).map_or(0, |info| keys::confirmed_by(cluster, info).len());
    too_few(cluster, count)
}

/// Only approvers and operators get the package that is needed to verify the signatures, so this
/// reports the coordinator's claim.
fn unverified(cluster: &ClusterFile, info: &ClusterInfo, id: &[u8; 32]) -> String {
    let states = cluster.nodes.iter().filter_map(|node| {
        let node = info.nodes.iter().find(|it| it.index == u32::from(node.index))?;
        node.status.as_ref()?.keys.iter().find(|key| *key.key_id == *id)
    });
    let names = Vec::from_iter(states.map(|key| printable(&key.name)));
    too_few(cluster, names.len()).unwrap_or_else(|| {
        let name = names.first().cloned().unwrap_or_default();
        format!("the coordinator lists it as key {name}, which this certificate cannot verify; {CONFIRM}")
    })
}

fn too_few(cluster: &ClusterFile, count: usize) -> Option<String> {
    let threshold = cluster.threshold;
    (count < usize::from(threshold)).then(|| {
        format!("only {count} of the {threshold} required nodes confirm it, so it may not be this cluster's key; {CONFIRM}")
    })
}
