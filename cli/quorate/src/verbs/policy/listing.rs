//! `quorate wallet list` and `quorate approver list`: parts of the active policy, as tables.

use quorate_policy::document::children::children_of;
use quorate_proto::{keys::DerivationPath, v1::KeyInfo};
use serde_json::json;

use super::wallet_keys::key_list;
use crate::{
    context::Context,
    fail::{Exit, Fail},
    output::{NO_NUMBERS, Reply, aligned},
    verbs::{
        cluster::{
            fitness,
            funding::{FundingCheck, check_funding, withheld},
        },
        key::WalletKey,
        transfer::{active_policy, active_policy_and_hash},
    },
};

/// The inputs for deriving addresses that the nodes confirm.
struct AddressSource {
    keys: Vec<KeyInfo>,
    funding: FundingCheck,
}

fn texts(items: impl IntoIterator<Item = impl ToString>) -> Vec<String> {
    items.into_iter().map(|item| item.to_string()).collect()
}

pub(in crate::verbs) async fn wallets(context: &Context) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let (policy, hash) = active_policy_and_hash(&client).await?;
    let source = match key_list(context).await {
        Some(keys) => {
            let funding = check_funding(context, &client, Some(hash)).await?;
            Some(AddressSource { keys, funding })
        }
        None => {
            context.output.note("addresses need an approver's or operator's certificate");
            None
        }
    };
    let is_fit = match &source {
        Some(source) => source.funding.is_fit,
        None => fitness::is_fit(&fitness::assess(context, &client).await),
    };

    let mut exit = Exit::Done;
    let mut table = vec![texts(["WALLET", "CHAIN", "KEY", "PATH", "DEPOSITS", "MAIN ADDRESS"])];
    let mut wallets = Vec::new();
    for (id, wallet) in policy.wallets() {
        let chain = wallet.chain.to_string();
        let key_id = hex::encode(wallet.key_id);
        let path = DerivationPath::new(&*wallet.path).map_err(Fail::invalid)?.to_string();
        let children = children_of(&policy, id).map(|range| range.to_string());

        let mut address = None;
        if let Some(AddressSource { keys, funding }) = &source {
            match WalletKey::find(funding, keys, wallet) {
                Ok(key) => address = Some(key.main_address),
                Err(fail) => {
                    context.output.must_see(&format!("no address for {id}: {}", withheld(&fail)));
                    exit = fail.exit;
                }
            }
        }
        // Null if the nodes could not be asked.
        let confirmed = source.is_some().then_some(address.is_some());

        let short_id = format!("{key_id:.16}");
        table.push(texts([
            id.as_str(),
            &chain,
            &short_id,
            &path,
            children.as_deref().unwrap_or("-"),
            address.as_deref().unwrap_or("-"),
        ]));
        wallets.push(json!({
            "id": id.as_str(), "chain": chain, "key_id": key_id, "path": path, "children": children,
            "main_address": address, "confirmed": confirmed,
        }));
    }

    let human = if wallets.is_empty() {
        "the active policy has no wallet; `quorate wallet add` proposes one".to_owned()
    } else {
        aligned(&table, NO_NUMBERS)
    };
    let json = json!({"version": policy.version(), "wallets": wallets, "fit_for_funds": is_fit});
    Ok(Reply::new(human, json).exit(exit))
}

pub(in crate::verbs) async fn approvers(context: &Context) -> Result<Reply, Fail> {
    let policy = active_policy(&context.connect("client").await?).await?;
    let mut table = vec![texts(["NAME", "KIND", "GROUPS", "CREDENTIALS"])];
    let mut holders = Vec::new();
    let mut add = |id: &str, kind: &str, groups: Vec<String>, credentials: Vec<String>| {
        table.push(texts([id, kind, &groups.join(","), &credentials.join(",")]));
        holders.push(json!({"id": id, "kind": kind, "groups": groups, "credentials": credentials}));
    };

    for person in policy.people().values() {
        add(
            person.id.as_str(),
            "approver",
            texts(&person.groups),
            texts(person.credentials.keys()),
        );
    }
    for machine in policy.machines().values() {
        add(machine.id.as_str(), "machine", texts(&machine.groups), Vec::new());
    }
    let json = json!({"version": policy.version(), "holders": holders});
    Ok(Reply::new(aligned(&table, NO_NUMBERS), json))
}
