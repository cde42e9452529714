//! The subcommands for keys and databases as a whole.

use std::error::Error;
use std::fs;
use std::path::Path;

use quorate_file_guard::disk::{sync_folder_of, with_suffix};
use quorate_keystore::create_private;
use quorate_wallet_server::{Storage, ThawReport, WalletCount, copy_sqlite};
use serde_json::json;

use crate::backend::ConfiguredBackend;
use crate::config::{Config, DatabaseSettings};
use crate::failure::{Failure, Result};
use crate::keys::{master_key_name, random};
use crate::output::Report;
use crate::{durability, storage, tls};

pub(super) async fn check(config: &Config) -> Result<Report> {
    // Reads the other files that `run` needs.
    ConfiguredBackend::new(config, config.reviewer.clone().forget_replaced_limits())?;
    config.tls.as_ref().map(|(cert, key)| tls::acceptor(cert, key)).transpose()?;
    for ca in [&config.replica_ca, &config.login.issuer.ca].into_iter().flatten() {
        tls::client(ca)?;
    }

    let storage = storage::open(config).await?;
    durability::check(config, &storage).await?;
    storage.update_backup_folder().await?;
    public_keys(config, &storage)
}

pub(super) fn public_keys(config: &Config, storage: &Storage) -> Result<Report> {
    let server_key = hex::encode(storage.identity().as_bytes());
    let webhook_key = config.keys.webhook_key()?.public();
    Ok(Report {
        text: format!("server key: {server_key}\nwebhook key: {webhook_key}"),
        json: json!({"server_key": server_key, "webhook_key": webhook_key}),
    })
}

pub(super) async fn restore(config: &Config) -> Result<Report> {
    // The restore moves every share to the highest master key.
    durability::check_key_copy(config)?;
    let (storage, ThawReport { frozen, .. }) = storage::restore(config).await?;
    let WalletCount { wallets, retired, .. } = storage.count_wallets().await?;

    let mut text = format!(
        "Restored. Wallets: {wallets}; retired: {retired}. Every pending recovery is cancelled."
    );
    text += &frozen_list(&frozen);
    Ok(Report { text, json: json!({"wallets": wallets, "retired": retired, "frozen": frozen}) })
}

pub(super) async fn adopt_backup_folder(config: &Config) -> Result<Report> {
    let folder = storage::backup_folder(config)?;
    durability::check_backup_folder(config, folder)?;
    storage::adopt_backup_folder(config).await?;

    let folder = folder.display().to_string();
    let text = format!("{folder} has every wallet. Restart every replica with this folder.");
    Ok(Report { text, json: json!({"folder": folder}) })
}

pub(super) async fn thaw(config: &Config) -> Result<Report> {
    let report = storage::open(config).await?.thaw_all().await?;

    let text = format!("Wallets thawed: {}.{}", report.thawed.len(), frozen_list(&report.frozen));
    Ok(Report { text, json: json!({"thawed": report.thawed, "frozen": report.frozen}) })
}

fn frozen_list(frozen: &[String]) -> String {
    if frozen.is_empty() {
        return String::new();
    }
    format!(
        " These stay frozen; before `accept-rollback`, reach each owner and repeat any retirement \
        or erasure since the backup:\n{}",
        frozen.join("\n")
    )
}

pub(super) async fn replace_vault(config: &Config) -> Result<Report> {
    let server_key = hex::encode(storage::replace_vault(config).await?.identity().as_bytes());
    let text = "The new vault is bound. If the database is a backup, run `restore` before any \
        replica starts. Without a backup folder, run `freeze` for each wallet that was refreshed, \
        recovered, revoked, retired or erased since.";
    Ok(Report { text: text.to_owned(), json: json!({"server_key": server_key}) })
}

pub(super) async fn backup(config: &Config, file: &Path) -> Result<Report> {
    let DatabaseSettings::Sqlite(database) = &config.database else {
        return Err(Failure::Invalid("`backup` copies only SQLite; use pg_dump".to_owned()));
    };
    // SQLite would apply another database's log to the copy.
    let paths = ["", "-wal", "-journal"].map(|suffix| with_suffix(file, suffix));
    if let Some(existing) = paths.iter().find(|path| path.symlink_metadata().is_ok()) {
        let message =
            format!("{} exists, so nothing was written; use a new name", existing.display());
        return Err(Failure::Invalid(message));
    }

    let WalletCount { wallets, retired, .. } = storage::open(config).await?.count_wallets().await?;
    let shown = file.display().to_string();
    // Each run has its own draft, so that none publishes another's unfinished one.
    let draft = with_suffix(file, &format!(".{}.part", hex::encode(*random::<4>()?)));
    write_backup(database, &draft, file).map_err(|error| {
        drop(fs::remove_file(&draft));
        let cause = error.source().unwrap_or(&*error);
        Failure::Failed(format!("cannot write {shown}: {cause}; check its folder and free space"))
    })?;

    let text = format!("Wrote {shown}. Wallets: {wallets}; retired: {retired}.");
    Ok(Report { text, json: json!({"file": shown, "wallets": wallets, "retired": retired}) })
}

fn write_backup(database: &Path, draft: &Path, file: &Path) -> Result<(), Box<dyn Error>> {
    let handle = create_private(draft)?;
    copy_sqlite(database, draft)?;
    handle.sync_all()?;
    fs::rename(draft, file)?;
    Ok(sync_folder_of(file)?)
}

pub(super) async fn verify(config: &Config) -> Result<Report> {
    let storage = storage::open(config).await?;
    let unreadable = storage.verify_shares().await?;
    if !unreadable.is_empty() {
        let names = unreadable.join(", ");
        return Err(Failure::Check(format!("unreadable shares in {names}; use another backup")));
    }

    let WalletCount { wallets, retired, .. } = storage.count_wallets().await?;
    let text = match (wallets, retired) {
        (0, 0) => {
            "The database has 0 wallets. If you expected some, use another backup.".to_owned()
        }
        _ => format!("Every share is readable. Wallets: {wallets}; retired: {retired}."),
    };
    Ok(Report { text, json: json!({"verified": true, "wallets": wallets, "retired": retired}) })
}

pub(super) fn add_key(Config { keys, .. }: &Config, seals: &[String]) -> Result<Report> {
    let number = keys.master_keys()?.last().map_or(1, |last| last.saturating_add(1));
    let name = master_key_name(number);
    keys.create(&name, seals)?;

    let text = format!(
        "Wrote {}. Run `copy-keys FOLDER`, restart every replica with it, and then run `rotate activate {number}`.",
        keys.file(&name).display()
    );
    Ok(Report { text, json: json!({"number": number}) })
}

pub(super) async fn activate_key(config: &Config, number: u32) -> Result<Report> {
    durability::check_key_copy(config)?;
    let storage = storage::open(config).await?;
    storage.activate_master_key(number).await?;
    let rewrapped = storage.rewrap_shares().await?;

    let text = format!(
        "Master key {number} is current; records rewrapped: {rewrapped}. Verify a new backup with \
        this key alone before you remove earlier keys."
    );
    Ok(Report { text, json: json!({"number": number, "rewrapped": rewrapped}) })
}

pub(super) fn seal(Config { keys, .. }: &Config, key: &str, seals: &[String]) -> Result<Report> {
    keys.seal(key, seals)?;
    let text = format!("{} now opens with: {}", keys.file(key).display(), seals.join(", "));
    Ok(Report { text, json: json!({"seals": seals}) })
}
