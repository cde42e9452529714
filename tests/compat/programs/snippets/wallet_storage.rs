//! From docs/guides/upgrades.md.

use quorate_wallet_server::Storage;

use crate::Outcome;

async fn take_and_verify_database_backup() -> Outcome {
    Ok(())
}

async fn rotate(storage: Storage) -> Outcome {
    let retired = storage.retired_master_keys().await?;
    take_and_verify_database_backup().await?;
    storage.destroy_keys(retired).await?; // Earlier backups are now useless.
    Ok(())
}
