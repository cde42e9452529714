//! Checks the new wallet keys of a policy against the nodes. The author could have entered any key
//! id, and deposits would go to whoever holds that key.

use std::collections::BTreeSet;

use quorate_client::{PublicKey, keys};
use quorate_policy::{cluster::ClusterFile, document::Document};
use quorate_proto::{
    states::{KeyStatus, Stateful as _},
    v1::{ClusterInfo, KeyInfo},
};

use super::{ask_briefly, check, warnings::cluster_info};
use crate::{
    context::Context,
    fail::{Exit, Fail},
    output::printable,
};

const CONFIRM: &str = "confirm the id with `quorate key list` before you sign";

/// An active key that a threshold of nodes confirm.
pub(super) struct ConfirmedKey {
    pub(super) key: PublicKey,
    pub(super) is_imported: bool,
}

/// Fetches a key by its name or its whole id. `hint` follows a failed lookup.
pub(super) async fn confirmed_key(
    context: &Context,
    name: &str,
    hint: &str,
) -> Result<ConfirmedKey, Fail> {
    let client = context.connect("operator").await.map_err(|fail| fail.hint(hint))?;
    let info = client.key(name).await.map_err(|error| Fail::from(error).hint(hint))?;
    if !info.is(KeyStatus::Active) {
        let state = printable(&info.state);
        return Err(Fail::invalid(format_args!("key {name} is not active: it is {state}")));
    }

    let confirmations = keys::confirmed_by(client.cluster(), &info).len();
    let threshold = client.cluster().threshold;
    if confirmations < usize::from(threshold) {
        let message =
            format!("only {confirmations} of the {threshold} required nodes confirm key {name}");
        return Err(Fail::new(Exit::Unavailable, message).hint(
            "start the nodes and run the command again; if this persists, suspect the coordinator",
        ));
    }
    Ok(ConfirmedKey { key: PublicKey::decode(&info.public_package)?, is_imported: info.imported })
}

/// Returns a warning for each wallet with a new key that fewer than a threshold of nodes confirm.
pub(super) async fn warnings(
    context: &Context,
    old: Option<&Document>,
    new: &Document,
) -> Vec<String> {
    let old_wallets = old.iter().flat_map(|old| old.wallets().values());
    let known = BTreeSet::from_iter(old_wallets.map(|wallet| wallet.key_id));
    let mut wallets = Vec::from_iter(new.wallets().values());
    wallets.retain(|wallet| !known.contains(&wallet.key_id));
    if wallets.is_empty() {
        return Vec::new();
    }

    let cluster = check::cluster(context, new).map(|cluster| new.without_retired_nodes(&cluster));
    let (listed, info) = match cluster {
        Some(_) => tokio::join!(key_list(context), cluster_info(context)),
        None => (None, None),
    };

    let problem = |id: &[u8; 32]| match (&cluster, &listed, &info) {
        (Some(cluster), Some(listed), _) => verified_problem(cluster, listed, id),
        (Some(cluster), None, Some(info)) => Some(reported_problem(cluster, info, id)),
        _ => Some(format!("the nodes cannot be asked to confirm it; {CONFIRM}")),
    };
    let warnings = wallets.into_iter().filter_map(|wallet| {
        let problem = problem(&wallet.key_id)?;
        let key = hex::encode(wallet.key_id);
        Some(format!("wallet {} has the new key {key}: {problem}", wallet.id))
    });
    warnings.collect()
}

pub(super) async fn key_list(context: &Context) -> Option<Vec<KeyInfo>> {
    ask_briefly(async { context.connect("operator").await.ok()?.keys().await.ok() }).await
}

/// Describes a lack of valid signatures by nodes. The id comes from the package that they signed.
fn verified_problem(cluster: &ClusterFile, listed: &[KeyInfo], id: &[u8; 32]) -> Option<String> {
    let found = listed.iter().find(|info| {
        *info.key_id == *id
            && PublicKey::decode(&info.public_package).is_ok_and(|key| key.id() == *id)
    });
    too_few(cluster, found.map_or(0, |info| keys::confirmed_by(cluster, info).len()))
}

/// Only approvers and operators get the package that is needed to verify the signatures, so this
/// reports the coordinator's claim.
fn reported_problem(cluster: &ClusterFile, info: &ClusterInfo, id: &[u8; 32]) -> String {
    let states = cluster.nodes.iter().filter_map(|node| {
        let node = info.nodes.iter().find(|reported| reported.index == u32::from(node.index))?;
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
    if count >= usize::from(threshold) {
        return None;
    }
    Some(format!(
        "only {count} of the {threshold} required nodes confirm it, so it may not be this cluster's key; {CONFIRM}"
    ))
}
