//! Follows `docs/library/wallet-restore.md`: runs its commands, and holds the code that it includes.

use std::path::Path;
use std::process::Command;

use quorate_core::party::remote::ServerRefusal;
use quorate_testkit::skip;
use quorate_wallet_server::{Database, MasterKey, ServerError, ServerSecret, Storage};

use crate::cluster::{Cluster, SECRET, TestDatabase, master_keys};
use crate::device::{Device, refusal};

on_both_databases!(a_backup_restores_with_its_vault, a_backup_restores_without_its_vault);

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/library/wallet-restore.md");

// ANCHOR: open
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
// ANCHOR_END: open

// ANCHOR: with_vault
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
// ANCHOR_END: with_vault

// ANCHOR: without_vault
async fn repair_without_vault(storage: &Storage, changed: &[&str]) -> Result<(), ServerError> {
    for wallet in changed {
        storage.freeze_wallet(wallet).await?;
    }
    Ok(())
}
// ANCHOR_END: without_vault

/// Runs the page's block of commands whose first line is `# {step} {kind of database}`.
fn run_step(step: &str, database: &TestDatabase, folder: &Path) {
    let (kind, location) = match database {
        TestDatabase::Sqlite(folder) => ("SQLite", folder.path().join("db").into_os_string()),
        TestDatabase::Postgres(url) => ("PostgreSQL", url.into()),
    };
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (_, rest) = page.split_once(&format!("```sh\n# {step} {kind}\n")).unwrap();
    let (commands, _) = rest.split_once("```").unwrap();

    let mut shell = Command::new("sh");
    shell.args(["-ec", commands]).env("DATABASE", location).current_dir(folder);
    assert!(shell.status().unwrap().success(), "{commands}");
}

async fn a_backup_restores_with_its_vault(cluster: Cluster) {
    Box::pin(restore(cluster, false)).await;
}

async fn a_backup_restores_without_its_vault(cluster: Cluster) {
    Box::pin(restore(cluster, true)).await;
}

fn lacks_sqlite_shell(cluster: &Cluster) -> bool {
    let is_sqlite = matches!(cluster.database, TestDatabase::Sqlite(_));
    let is_missing = is_sqlite && Command::new("sqlite3").arg("-version").output().is_err();
    if is_missing {
        skip::report("sqlite3", "install SQLite's command-line shell");
    }
    is_missing
}

async fn restore(mut cluster: Cluster, is_vault_lost: bool) {
    if lacks_sqlite_shell(&cluster) {
        return;
    }

    let (paying, _) = Device::with_wallet(&cluster, "paying").await;
    let (refreshed, card) = Device::with_wallet(&cluster, "refreshed").await;
    let (recovering, pending_card) = Device::with_wallet(&cluster, "recovering").await;
    Device::new(&cluster, "recovering").start_recovery(&cluster, &pending_card).await.unwrap();
    paying.pay(&cluster, "kept", 10).await.unwrap();

    let archive = tempfile::tempdir().unwrap();
    run_step("Back up", &cluster.database, archive.path());
    paying.pay(&cluster, "lost", 20).await.unwrap();
    refreshed.refresh(&cluster, 1).await.unwrap();

    // The machine is lost, and an empty one takes its place.
    cluster.replicas.clear();
    cluster.database = cluster.database.another();
    if is_vault_lost {
        cluster.vault = cluster.vault.another();
    }

    run_step("Restore", &cluster.database, archive.path());
    let databases = [cluster.database.location(), cluster.vault.location()];
    let secret = ServerSecret::from_bytes(SECRET.into());
    let storage = open_restored(databases, secret, master_keys(&[1]), is_vault_lost).await.unwrap();
    if is_vault_lost {
        repair_without_vault(&storage, &["refreshed", "created-later"]).await.unwrap();
    } else {
        assert_eq!(repair_with_vault(&storage).await.unwrap(), ["refreshed"]);
    }
    cluster.reopen(&[1]).await;

    paying.assert_remaining(&cluster, 90).await;
    recovering.pay(&cluster, "one", 1).await.unwrap();
    assert_eq!(refusal(refreshed.pay(&cluster, "one", 1).await), ServerRefusal::Frozen);
    assert_eq!(storage.revoked_device("refreshed").await.unwrap(), None);

    // The owner has been reached.
    storage.accept_rollback("refreshed").await.unwrap();
    assert_eq!(refusal(refreshed.pay(&cluster, "one", 1).await), ServerRefusal::WrongDevice);
    let new = Device::new(&cluster, "refreshed");
    new.recover(&cluster, &card).await.unwrap();
    new.pay(&cluster, "one", 1).await.unwrap();
}
