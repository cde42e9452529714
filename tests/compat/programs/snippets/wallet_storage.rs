//! From docs/library/wallet-storage.md.

use quorate_core::Zeroizing;
use quorate_wallet_server::{Database, MasterKey, ServerSecret, Storage};

use crate::Outcome;

async fn take_and_verify_database_backup() -> Outcome {
    Ok(())
}

async fn open(database: Database, vault: Database, key_bytes: Zeroizing<[u8; 32]>, secret_bytes: Zeroizing<[u8; 32]>) -> Outcome {
    let keys = vec![MasterKey::from_bytes(1, key_bytes)];
    let storage = Storage::open_with_master_keys(database, vault, ServerSecret::from_bytes(secret_bytes), keys).await?;
    Ok(())
}

async fn rotate(storage: Storage) -> Outcome {
    storage.activate_master_key(2).await?;
    storage.rewrap_shares().await?; // Earlier copies of the vault now read no share.
    let retired = storage.retired_master_keys().await?;
    take_and_verify_database_backup().await?;
    storage.destroy_keys(retired).await?; // Earlier backups are now useless.
    Ok(())
}
