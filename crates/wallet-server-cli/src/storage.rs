//! Opens the configured databases with the keys of the key folder.

use quorate_service::internal::read_secret_line;
use quorate_wallet_server::{Database, MasterKey, ServerSecret, Storage};

use crate::config::{Config, DatabaseSettings};
use crate::failure::{Failure, Result};
use crate::keys::{SECRET, master_key_name};
use crate::tls;

pub(crate) async fn open(config: &Config) -> Result<Storage> {
    let (database, vault) = (locate(&config.database)?, locate(&config.vault)?);
    let (secret, master_keys) = read_keys(config)?;
    Ok(Storage::open_with_master_keys(database, vault, secret, master_keys).await?)
}

pub(crate) async fn replace_vault(config: &Config) -> Result<Storage> {
    let (database, vault) = (locate(&config.database)?, locate(&config.vault)?);
    let (secret, master_keys) = read_keys(config)?;
    Ok(Storage::replace_vault(database, vault, secret, master_keys).await?)
}

fn read_keys(Config { keys, .. }: &Config) -> Result<(ServerSecret, Vec<MasterKey>)> {
    let read = |number| Ok(MasterKey::from_bytes(number, keys.read(&master_key_name(number))?));
    let master_keys = keys.master_keys()?.into_iter().map(read).collect::<Result<_>>()?;
    Ok((ServerSecret::from_bytes(keys.read(SECRET)?), master_keys))
}

fn locate(settings: &DatabaseSettings) -> Result<Database> {
    let (url_file, ca) = match settings {
        DatabaseSettings::Sqlite(path) => return Ok(Database::sqlite(path)),
        DatabaseSettings::Postgres { url_file, ca } => (url_file, ca),
    };

    let url = read_secret_line(url_file).map_err(Failure::Invalid)?;
    let database = Database::postgres(url.as_str());
    Ok(match ca {
        Some(ca) => database.with_tls(tls::client(ca)?),
        None => database,
    })
}
