//! Refuses to serve a main network while the loss of one disk would lose users' funds.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use quorate_policy::chain::Chain;
use quorate_policy::installed::networks::is_test_network;
use quorate_wallet_server::{ServerError, Storage};

use crate::config::{Config, DatabaseSettings};
use crate::failure::{Failure, Result};

/// Checks that both the wallets and the keys would outlive this host's disk.
pub(crate) async fn check(config: &Config, storage: &Storage) -> Result<()> {
    let Some(chain) = main_network(config) else { return Ok(()) };

    if let Some(folder) = &config.backup_folder {
        check_backup_folder(config, folder)?;
    } else if !storage.has_synchronous_standby().await? {
        return Err(Failure::Invalid(format!(
            "a limit names {chain}, and one lost disk would lose its users' funds; set \
            backup.folder to a folder on another file system, or use PostgreSQL with a synchronous \
            standby"
        )));
    }
    check_key_copy(config)
}

/// Neither a backup nor a standby is of use without the keys.
pub(crate) fn check_key_copy(config: &Config) -> Result<()> {
    if let Some(chain) = main_network(config)
        && let Some(file) = config.keys.uncopied_file()?
    {
        return Err(Failure::Invalid(format!(
            "a limit names {chain}, and {} has no copy; run `copy-keys FOLDER`",
            file.display()
        )));
    }
    Ok(())
}

/// Returns the first chain that may hold real funds.
fn main_network(config: &Config) -> Option<&str> {
    let mut chains = config.reviewer.limits().iter().map(|limit| limit.chain.as_str());
    chains.find(|chain| !Chain::parse(chain).is_ok_and(is_test_network))
}

/// An empty mount point looks like a mounted volume, but is lost with this host's disk.
pub(crate) fn check_backup_folder(config: &Config, folder: &Path) -> Result<()> {
    if main_network(config).is_none() {
        return Ok(());
    }
    let volume = file_system_of(folder).map_err(ServerError::BackupFolder)?;

    let mut originals = vec![&config.keys.path];
    if let DatabaseSettings::Sqlite(file) = &config.database {
        originals.push(file);
    }
    for original in originals {
        if file_system_of(original).is_ok_and(|other| other == volume) {
            return Err(Failure::Invalid(format!(
                "backup.folder {} is on the file system of {}; mount a volume that outlives this \
                host there",
                folder.display(),
                original.display()
            )));
        }
    }
    Ok(())
}

pub(crate) fn file_system_of(path: &Path) -> std::io::Result<u64> {
    let named = |error| std::io::Error::other(format!("{}: {error}", path.display()));
    path.metadata().map(|metadata| metadata.dev()).map_err(named)
}
