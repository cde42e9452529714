//! `quorate wallet pins`: writes what a threshold of nodes confirm into a file for backends.

use quorate_policy::{
    child_range::ChildRange,
    document::{Document, Wallet, children::children_of},
};
use quorate_proto::{keys::DerivationPath, v1::KeyInfo};
use serde_json::{Map, Value, json};

use super::{
    cluster::funding::{FundingCheck, check_funding},
    key::WalletKey,
    transfer::active_policy_and_hash,
};
use crate::{
    args::pins::WalletPinsArgs,
    context::Context,
    disk,
    fail::{Exit, Fail},
    output::Reply,
};

/// The version of the file's format.
const FORMAT: u32 = 1;

pub(super) async fn run(context: &Context, args: &WalletPinsArgs) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let (policy, hash) = active_policy_and_hash(&client).await?;
    let listed = client.keys().await?;
    let funding = check_funding(context, &client, Some(hash)).await?;

    let mut wallets = Map::new();
    for (id, wallet) in policy.wallets() {
        wallets.insert(id.to_string(), wallet_pin(&funding, &policy, &listed, wallet)?);
    }
    let cluster = policy.without_retired_nodes(client.cluster());
    let nodes = Vec::from_iter(cluster.nodes.iter().map(|node| hex::encode(node.identity)));
    let (watchers, watcher_keys): (Vec<_>, Vec<_>) =
        watchers(&policy, &args.watchers)?.into_iter().unzip();

    let summary = format!(
        "wrote {} from policy version {}\nnodes: {}, wallets: {}, guardians trusted to sign deposits: {}\nRepeat this command when the policy's wallets, nodes or watcher change.",
        args.out.display(),
        policy.version(),
        nodes.len(),
        wallets.len(),
        if watchers.is_empty() { "none".to_owned() } else { watchers.join(", ") },
    );
    let pins = json!({
        "format": FORMAT, "cluster_id": client.cluster_id(), "policy_version": policy.version(),
        "threshold": cluster.threshold, "nodes": nodes, "wallets": wallets,
        "watcher_keys": watcher_keys,
    });
    disk::replace(&args.out, format!("{pins:#}\n").as_bytes())?;
    let file = args.out.display().to_string();
    Ok(Reply::new(summary, json!({"file": file, "watchers": watchers, "pins": pins})))
}

fn wallet_pin(
    funding: &FundingCheck,
    policy: &Document,
    listed: &[KeyInfo],
    wallet: &Wallet,
) -> Result<Value, Fail> {
    let found = WalletKey::find(funding, listed, wallet)?;
    let own = found.key.child(&DerivationPath::new(&*wallet.path).map_err(Fail::invalid)?)?;
    let (range_field, range) = match children_of(policy, &wallet.id) {
        Some(range) => range_pin(range),
        None => ("children", Value::Null),
    };
    Ok(json!({
        "chain": wallet.chain.to_string(), "key_id": hex::encode(wallet.key_id),
        "scheme": found.key.scheme(), "path": wallet.path, "address": found.main_address,
        "public_key": hex::encode(own.public_key()), "chain_code": hex::encode(own.chain_code()),
        range_field: range,
    }))
}

/// Returns the name and value of a range's field. A client that ignores the suffix must get no
/// `children`, or it would derive wrong addresses.
fn range_pin(range: &ChildRange) -> (&'static str, Value) {
    let parent = range.parent();
    let (first, last) = range.indices().into_inner();
    match range.suffix() {
        [] => ("children", json!({"parent_path": parent, "first": first, "last": last})),
        suffix => (
            "suffixed_children",
            json!({"parent_path": parent, "first": first, "last": last, "suffix": suffix}),
        ),
    }
}

/// Returns the name and key of each named guardian, or of the only one. The policy does not say
/// which guardian is a watcher, and any pinned key can sign deposits.
fn watchers(policy: &Document, names: &[String]) -> Result<Vec<(String, String)>, Fail> {
    let guardians = policy.guardians().map(|guardian| guardian.id.as_str());
    let active = Vec::from_iter(guardians.filter(|name| policy.guardian_key(name).is_some()));
    let hint = format!("name the watcher with --watcher; the guardians are: {}", active.join(", "));

    let chosen = if names.is_empty() {
        if active.len() > 1 {
            return Err(Fail::new(Exit::Usage, "the policy has several guardians").hint(hint));
        }
        active
    } else {
        names.iter().map(String::as_str).collect()
    };
    let with_key = |name: &str| {
        policy.guardian_key(name).map(|key| (name.to_owned(), hex::encode(key))).ok_or_else(|| {
            Fail::invalid(format_args!("the policy has no active guardian {name}")).hint(&hint)
        })
    };
    chosen.into_iter().map(with_key).collect()
}
