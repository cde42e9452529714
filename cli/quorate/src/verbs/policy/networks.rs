//! Warns of test wallets with imported keys. Such a key may hold real funds at addresses that no
//! policy names, which nodes cannot check.

use quorate_policy::{
    document::{Document, Wallet},
    installed::networks::main_network_of,
};

use super::wallet_keys::key_list;
use crate::context::Context;

/// Returns the warnings for the signers of a version that adds or changes such a wallet.
pub(super) async fn warnings(
    context: &Context,
    old: Option<&Document>,
    new: &Document,
) -> Vec<String> {
    let is_kept =
        |wallet: &Wallet| old.and_then(|old| old.wallets().get(&wallet.id)) == Some(wallet);
    let wallets = || new.wallets().values();
    if wallets().all(|wallet| is_kept(wallet) || main_network_of(wallet.chain).is_none()) {
        return Vec::new();
    }

    let keys = key_list(context).await.unwrap_or_default();
    let mut warnings = Vec::new();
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
