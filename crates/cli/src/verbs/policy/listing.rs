//! `quorate wallet list` and `quorate approver list`: parts of the active policy, as tables.

use quorate_policy::{document::Document, internal::deposit::children_of};
use quorate_proto::keys::DerivationPath;
use serde_json::json;

use crate::{
    context::Context,
    fail::Fail,
    output::{Reply, aligned},
    verbs::transfer::active_policy,
};

async fn fetch(context: &Context) -> Result<Document, Fail> {
    active_policy(&context.connect("client").await?).await
}

fn texts(items: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    items.into_iter().map(|item| item.to_string()).collect()
}

pub(in crate::verbs) async fn wallets(context: &Context) -> Result<Reply, Fail> {
    let policy = fetch(context).await?;

    let mut table = vec![texts(["WALLET", "CHAIN", "KEY", "PATH", "DEPOSIT ADDRESSES"])];
    let mut wallets = Vec::new();
    for (id, wallet) in policy.wallets() {
        let (chain, key_id) = (wallet.chain.to_string(), hex::encode(wallet.key_id));
        let path = DerivationPath::new(&*wallet.path).map_err(Fail::invalid)?.to_string();
        let children = children_of(&policy, id).map(|range| range.to_string());

        let short_id = format!("{key_id:.16}");
        table.push(texts([
            id.as_str(),
            &chain,
            &short_id,
            &path,
            children.as_deref().unwrap_or("-"),
        ]));
        wallets.push(json!({
            "id": id.as_str(), "chain": chain, "key_id": key_id, "path": path, "children": children,
        }));
    }

    let human = if wallets.is_empty() {
        "the active policy has no wallet; `quorate wallet add` proposes one".to_owned()
    } else {
        aligned(&table, 0..0)
    };
    Ok(Reply::new(human, json!({"version": policy.version(), "wallets": wallets})))
}

pub(in crate::verbs) async fn approvers(context: &Context) -> Result<Reply, Fail> {
    let policy = fetch(context).await?;
    let people = policy
        .people()
        .values()
        .map(|it| (it.id.as_str(), "approver", &it.groups, texts(it.credentials.keys())));
    let machines =
        policy.machines().values().map(|it| (it.id.as_str(), "machine", &it.groups, Vec::new()));

    let mut table = vec![texts(["NAME", "KIND", "GROUPS", "CREDENTIALS"])];
    let mut holders = Vec::new();
    for (id, kind, groups, credentials) in people.chain(machines) {
        let groups = texts(groups);
        table.push(texts([id, kind, &groups.join(","), &credentials.join(",")]));
        holders.push(json!({"id": id, "kind": kind, "groups": groups, "credentials": credentials}));
    }
    Ok(Reply::new(aligned(&table, 0..0), json!({"version": policy.version(), "holders": holders})))
}
