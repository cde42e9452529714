//! Opens the configured databases with the keys of the key folder.

use std::path::Path;

use quorate_file_guard::disk::folder_of;
use quorate_host::secrets::read_secret_line;
use quorate_http::pem::{certificates, private_key};
use quorate_net::postgres::{Connector, PemReader, TlsRules};
use quorate_wallet_server::{
    Database, MasterKey, ServerSecret, Storage, ThawReport, checkpoint_sqlite,
};

use crate::config::{Config, DatabaseSettings};
use crate::failure::{Failure, Result};
use crate::keys::{SECRET, master_key_name};

const RESTORE_DATABASE: &str = "correct database.path, or run `restore` if the database is lost";

pub(crate) async fn open(config: &Config) -> Result<Storage> {
    require_files(config)?;
    open_or_create(config).await
}

pub(crate) async fn adopt_backup_folder(config: &Config) -> Result<()> {
    require_files(config)?;
    let database = locate_database(config)?;
    let vault = locate(&config.vault)?;
    let (secret, master_keys) = read_keys(config)?;
    Ok(Storage::adopt_backup_folder(database, vault, secret, master_keys).await?)
}

pub(crate) fn backup_folder(config: &Config) -> Result<&Path> {
    let missing = || Failure::Invalid("there is no backup folder; set backup.folder".to_owned());
    config.backup_folder.as_deref().ok_or_else(missing)
}

pub(crate) async fn open_or_create(config: &Config) -> Result<Storage> {
    let database = locate_database(config)?;
    let vault = locate(&config.vault)?;
    let (secret, master_keys) = read_keys(config)?;
    Ok(Storage::open_with_master_keys(database, vault, secret, master_keys).await?)
}

pub(crate) async fn replace_vault(config: &Config) -> Result<Storage> {
    require_file(&config.database, RESTORE_DATABASE)?;
    let database = locate_database(config)?;
    let vault = locate(&config.vault)?;
    let (secret, master_keys) = read_keys(config)?;
    Ok(Storage::replace_vault(database, vault, secret, master_keys).await?)
}

pub(crate) async fn restore(config: &Config) -> Result<(Storage, ThawReport)> {
    backup_folder(config)?;
    let database = locate_database(config)?;
    let vault = locate(&config.vault)?;
    let (secret, master_keys) = read_keys(config)?;
    Ok(Storage::restore(database, vault, secret, master_keys).await?)
}

/// Leaves each SQLite file whole. A failure loses nothing, because the log keeps the commits.
pub(crate) fn checkpoint(config: &Config) {
    for settings in [&config.database, &config.vault] {
        if let DatabaseSettings::Sqlite(path) = settings
            && let Err(error) = checkpoint_sqlite(path)
        {
            tracing::warn!(?path, %error, "checkpoint failed; keep the -wal file, and copy only with `backup`");
        }
    }
}

fn require_files(config: &Config) -> Result<()> {
    require_file(&config.database, RESTORE_DATABASE)?;
    require_file(&config.vault, "correct vault.path, or run `replace-vault` if the vault is lost")
}

/// The library would start a new database, in which every wallet's name is free again.
fn require_file(settings: &DatabaseSettings, remedy: &str) -> Result<()> {
    let DatabaseSettings::Sqlite(path) = settings else { return Ok(()) };
    let problem = match path.metadata() {
        Ok(metadata) if metadata.len() > 0 => return Ok(()),
        Ok(_) => "the file is empty".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Failure::Invalid(format!("cannot open {}: {problem}; {remedy}", path.display())))
}

fn read_keys(Config { keys, .. }: &Config) -> Result<(ServerSecret, Vec<MasterKey>)> {
    let read = |number| Ok(MasterKey::from_bytes(number, keys.read(&master_key_name(number))?));
    let master_keys = keys.master_keys()?.into_iter().map(read).collect::<Result<_>>()?;
    Ok((ServerSecret::from_bytes(keys.read(SECRET)?), master_keys))
}

fn locate_database(config: &Config) -> Result<Database> {
    // `durability::check` decides instead, because it knows which chains hold real funds.
    let database = locate(&config.database)?.allow_single_disk();
    Ok(match &config.backup_folder {
        Some(folder) => database.with_backup_folder(folder),
        None => database,
    })
}

fn locate(settings: &DatabaseSettings) -> Result<Database> {
    let (url_file, ca) = match settings {
        DatabaseSettings::Sqlite(path) => return Ok(Database::sqlite(path)),
        DatabaseSettings::Postgres { url_file, ca } => (url_file, ca),
    };

    let url = read_secret_line(url_file).map_err(Failure::Invalid)?;
    let reader = PemReader { certificates, private_key };
    let connector =
        Connector::load(&url, TlsRules::WalletServer, ca.as_deref(), folder_of(url_file), reader)
            .map_err(|error| Failure::Invalid(format!("{}: {error}", url_file.display())))?;
    Ok(Database::from_connector(connector))
}
