//! Warns of wallets on test networks that could spend real funds. A document names keys only by id,
//! so the coordinator is asked for their public keys and for earlier versions.

use quorate_client::PublicKey;
use quorate_policy::{
    document::{Document, Wallet},
    installed::{key_history::KeyHistory, networks::main_network_of},
    lint::{Advice, wallets::lint_networks},
};
use quorate_proto::{keys::DerivationPath, v1::KeyInfo};

use super::{check, sign::FETCH_TIMEOUT, wallet_keys::key_list};
use crate::context::Context;

/// Returns the findings of `policy lint`, and whether the coordinator supplied all that they need.
pub(super) async fn lint(context: &Context, document: &Document) -> (Vec<Advice>, bool) {
    let chains = || document.wallets().values().map(|wallet| wallet.chain);
    let may_be_used = |main| document.version() > 1 || chains().any(|chain| chain == main);
    if !chains().filter_map(main_network_of).any(may_be_used) {
        return (Vec::new(), true);
    }

    let mut history = KeyHistory::default();
    let mut keys = None;
    let fetch = async {
        check::cluster(context, document)?;
        let client = context.connect("operator").await.ok()?;
        keys = client.keys().await.ok();
        for version in 1..document.version() {
            let earlier = client.policy(version).await.ok()?;
            history = history.after(&Document::parse(&earlier.document).ok()?);
        }
        Some(())
    };
    let has_history = tokio::time::timeout(FETCH_TIMEOUT, fetch).await == Ok(Some(()));

    let is_complete = has_history && keys.is_some();
    (conflicts(document, &history, &keys.unwrap_or_default()), is_complete)
}

/// Returns the warnings for the signers of a version that adds or changes a wallet, and has one on
/// a test network. A key may always return to its main network, so only this warning covers that.
pub(super) async fn warnings(
    context: &Context,
    old: Option<&Document>,
    new: &Document,
) -> Vec<String> {
    let is_kept =
        |wallet: &Wallet| old.and_then(|old| old.wallets().get(&wallet.id)) == Some(wallet);
    let wallets = || new.wallets().values();
    if wallets().all(is_kept) || wallets().all(|wallet| main_network_of(wallet.chain).is_none()) {
        return Vec::new();
    }

    let keys = key_list(context).await.unwrap_or_default();
    let history = old.map(|old| KeyHistory::default().after(old)).unwrap_or_default();
    let mut warnings =
        Vec::from_iter(conflicts(new, &history, &keys).iter().map(Advice::to_string));

    // An imported key may also hold funds at addresses that no policy names.
    for wallet in wallets().filter(|wallet| !is_kept(wallet)) {
        if let Some(main) = main_network_of(wallet.chain)
            && keys.iter().any(|key| key.imported && *key.key_id == wallet.key_id)
        {
            warnings.push(format!(
                "wallet {} has an imported key, and its signatures are also valid on {main}; confirm that the key holds no real funds",
                wallet.id
            ));
        }
    }
    warnings
}

fn conflicts(document: &Document, history: &KeyHistory, keys: &[KeyInfo]) -> Vec<Advice> {
    lint_networks(document, history, &|key_id, path| {
        let info = keys.iter().find(|info| *info.key_id == *key_id)?;
        let key = PublicKey::decode(&info.public_package).ok()?;
        let child = key.child(&DerivationPath::new(path).ok()?).ok()?;
        Some(child.public_key().to_vec())
    })
}
