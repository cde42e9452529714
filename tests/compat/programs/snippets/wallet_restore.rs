//! From docs/library/wallet-restore.md.

use quorate_wallet_server::{Database, MasterKey, ServerError, ServerSecret, Storage};

async fn open_restored(
    [database, vault]: [Database; 2],
    secret: ServerSecret,
    master_keys: Vec<MasterKey>,
    is_vault_lost: bool,
) -> Result<Storage, Box<dyn std::error::Error>> {
    let storage = match is_vault_lost {
        true => Storage::replace_vault(database, vault, secret, master_keys).await?,
        false => Storage::open_with_master_keys(database, vault, secret, master_keys).await?,
    };

    let unreadable = storage.verify_shares().await?;
    if !unreadable.is_empty() {
        return Err(format!("unreadable shares in {unreadable:?}; try another backup").into());
    }
    Ok(storage)
}

/// Returns the wallets that stay frozen until their owners are reached.
async fn repair_with_vault(storage: &Storage) -> Result<Vec<String>, ServerError> {
    let frozen = storage.thaw_all().await?.frozen;

    let mut page = storage.wallets(None, 1_000).await?;
    while let Some(last) = page.last() {
        for name in page.iter().filter(|name| frozen.binary_search(name).is_err()) {
            if storage.wallet(name).await?.is_some_and(|it| it.pending_recovery().is_some()) {
                storage.cancel_recovery(name).await?;
            }
        }
        page = storage.wallets(Some(last), 1_000).await?;
    }
    Ok(frozen)
}

async fn repair_without_vault(storage: &Storage, changed: &[&str]) -> Result<(), ServerError> {
    for wallet in changed {
        storage.freeze_wallet(wallet).await?;
    }
    Ok(())
}
