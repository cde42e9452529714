//! Opens the storage: checks that its parts belong together, and migrates an earlier schema.

use std::sync::Arc;

use super::backup::BackupFolder;
use super::master_key::IN_VAULT;
use super::vault::{ID_BYTES, Vault};
use super::{MasterKey, PAGE_LENGTH, ServerSecret, Storage, StorageState, bind};
use crate::database::Parameter::Bytes;
use crate::database::{Database, Pool};
use crate::error::{Result, ServerError};

const SCHEMA_VERSION: u8 = 2;
/// The tables of version 1, without the column that [`Storage::migrate`] adds, and the new ones.
const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS quorate_binding (id BIGINT PRIMARY KEY, value BYTEA NOT NULL);
    CREATE TABLE IF NOT EXISTS quorate_wallets (wallet BYTEA PRIMARY KEY, sequence BIGINT NOT NULL);
    CREATE TABLE IF NOT EXISTS quorate_records (wallet BYTEA, name BYTEA,
        epoch_key BYTEA NOT NULL, value BYTEA NOT NULL, PRIMARY KEY (wallet, name));
    CREATE TABLE IF NOT EXISTS quorate_retired_keys (id BYTEA PRIMARY KEY,
        wallet BYTEA NOT NULL, name BYTEA NOT NULL);
    CREATE TABLE IF NOT EXISTS quorate_replicas (name BYTEA PRIMARY KEY, url BYTEA NOT NULL);
    CREATE TABLE IF NOT EXISTS quorate_master_keys (id BYTEA PRIMARY KEY, number BIGINT NOT NULL);
    CREATE TABLE IF NOT EXISTS quorate_current_key (id BIGINT PRIMARY KEY, key_id BYTEA NOT NULL);
    CREATE TABLE IF NOT EXISTS quorate_backup_folder (id BIGINT PRIMARY KEY, value BYTEA NOT NULL);
    CREATE TABLE IF NOT EXISTS quorate_limits (counter BYTEA PRIMARY KEY, value BYTEA NOT NULL,
        window_ms BIGINT NOT NULL, ends_at_ms BIGINT NOT NULL)";

impl Storage {
    /// Opens the storage. All replicas must use the same arguments, except during a rotation.
    ///
    /// A backup of `database`, `secret` and `master_keys` restore every share. The `vault` is a
    /// second database that detects such a restore: replicate it, and never roll it back.
    ///
    /// A new database starts with the highest of `master_keys`. An existing one keeps its current
    /// key until [`Self::activate_master_key`]. If an earlier release kept that key in the vault,
    /// this call moves every share to the highest of `master_keys`, so stop its replicas first.
    ///
    /// # Errors
    /// [`ServerError::StorageMismatch`]; [`ServerError::MasterKeyMissing`] or
    /// [`ServerError::EpochKeyDestroyed`] if the database needs a key that is not there;
    /// [`ServerError::Config`], also if `master_keys` is empty; or a failure of either database.
    pub async fn open_with_master_keys(
        database: Database,
        vault: Database,
        secret: ServerSecret,
        master_keys: Vec<MasterKey>,
    ) -> Result<Self> {
        let storage = Self::open_without_rewrap(database, vault, secret, master_keys).await?;
        if storage.has_key_in_vault().await? {
            storage.claim_backup_folder().await?;
            storage.move_to_highest_key().await?;
        }
        Ok(storage)
    }

    /// A rewrap ends by updating the backup folder, which refuses a database that is not restored.
    pub(super) async fn open_without_rewrap(
        database: Database,
        vault: Database,
        secret: ServerSecret,
        master_keys: Vec<MasterKey>,
    ) -> Result<Self> {
        let storage = Self::connect(database, vault, secret, master_keys).await?;
        let vault_id = storage.0.vault.id().await?;
        let stored = bind(&storage.0.database, storage.binding(&vault_id)).await?;
        let (version, bound_vault) = storage.parse_binding(&stored)?;
        if bound_vault != vault_id {
            return Err(mismatch("the database belongs to another vault"));
        }

        storage.migrate().await?;
        storage.create_first_key(version).await?;
        storage.check_required_keys().await?;
        if version < SCHEMA_VERSION {
            storage.rebind(&vault_id).await?;
        }
        Ok(storage)
    }

    /// Opens a database whose vault is lost with a new, empty vault, and cancels every pending
    /// recovery. Stop all replicas first. Repeat the call if it fails.
    ///
    /// **The new vault cannot tell what the database has lost.** If that is a backup, call
    /// [`Self::freeze_wallet`] for each wallet that was refreshed, recovered or revoked since.
    ///
    /// # Errors
    /// [`ServerError::Config`] if the database is empty or the vault is not, and
    /// [`ServerError::EpochKeyDestroyed`] if the lost vault held keys that the database needs.
    /// Otherwise as [`Self::open_with_master_keys`].
    pub async fn replace_vault(
        database: Database,
        vault: Database,
        secret: ServerSecret,
        master_keys: Vec<MasterKey>,
    ) -> Result<Self> {
        const SELECT: &str = "SELECT value FROM quorate_binding";

        let storage = Self::connect(database, vault, secret, master_keys).await?;
        let stored = storage.0.database.run(|sql| sql.lookup(SELECT, &[])).await?;
        let stored =
            stored.ok_or(ServerError::Config("the database is empty; restore it first"))?;
        if storage.parse_binding(&stored)?.0 < SCHEMA_VERSION {
            return Err(ServerError::EpochKeyDestroyed);
        }

        let vault_id = storage.0.vault.id().await?;
        if vault_id.len() != ID_BYTES || !storage.0.vault.is_empty().await? {
            return Err(ServerError::Config("the new vault is not empty; use an empty database"));
        }

        // No replica can start with the new vault before the recoveries are cancelled.
        storage.migrate().await?;
        storage.check_required_keys().await?;
        storage.cancel_all_recoveries().await?;
        storage.rebind(&vault_id).await?;
        Ok(storage)
    }

    async fn connect(
        database: Database,
        vault: Database,
        secret: ServerSecret,
        master_keys: Vec<MasterKey>,
    ) -> Result<Self> {
        MasterKey::check_list(&master_keys)?;
        let identity = secret.identity()?;
        let backups = BackupFolder::of(&database, identity.public());
        let master_keys = master_keys.into_iter().map(|key| Ok((secret.key_id(&key)?, key)));

        let storage = Self(Arc::new(StorageState {
            master_keys: master_keys.collect::<Result<_>>()?,
            allows_single_disk: database.allows_single_disk,
            database: Pool::open(database, SCHEMA).await?,
            vault: Vault::open(vault).await?,
            backups,
            identity,
            secret,
        }));
        storage.load_folder_id().await?;
        Ok(storage)
    }

    fn binding(&self, vault_id: &[u8]) -> Vec<u8> {
        [&[SCHEMA_VERSION][..], self.identity().as_bytes(), vault_id].concat()
    }

    /// Checks the secret, and returns the schema version and the vault's id.
    fn parse_binding<'a>(&self, binding: &'a [u8]) -> Result<(u8, &'a [u8])> {
        let (version, rest) = binding.split_first().ok_or(ServerError::Corrupt)?;
        let Some(vault_id) = rest.strip_prefix(self.identity().as_bytes()) else {
            return Err(mismatch("the database belongs to another secret, or is a vault"));
        };
        if *version > SCHEMA_VERSION {
            return Err(ServerError::Config("the database has a later schema; upgrade the server"));
        }
        Ok((*version, vault_id))
    }

    async fn rebind(&self, vault_id: &[u8]) -> Result<()> {
        const UPDATE: &str = "UPDATE quorate_binding SET value = $1";
        let binding = self.binding(vault_id);
        self.0.database.run(move |sql| sql.query(UPDATE, &[Bytes(&binding)]).map(drop)).await
    }

    /// Runs at every start, because either database may have been restored on its own.
    async fn migrate(&self) -> Result<()> {
        self.0.database.run(|sql| sql.add_column("quorate_wallets", "state_sequence")).await?;
        self.0.vault.migrate().await
    }

    /// The shares of version 1 depend on the vault. A first key in the vault records that: it stays
    /// required until a rewrap has moved all of them.
    async fn create_first_key(&self, version: u8) -> Result<()> {
        if !self.required_keys().await?.is_empty() {
            return Ok(());
        }

        let (id, number) = match self.0.master_keys.iter().max_by_key(|(_, key)| key.number) {
            Some((id, key)) if version == SCHEMA_VERSION => (id.clone(), key.number),
            _ => (self.0.vault.create_key().await?, IN_VAULT),
        };
        match self.swap_current_key(Vec::new(), id, number).await {
            // Another replica was first.
            Err(ServerError::Conflict) => Ok(()),
            result => result,
        }
    }

    /// Raises no mark, so that the vault stays empty for another attempt.
    async fn cancel_all_recoveries(&self) -> Result<()> {
        let mut wallets = self.wallets(None, PAGE_LENGTH).await?;
        while !wallets.is_empty() {
            for wallet in &wallets {
                self.cancel_after_restore(wallet).await?;
            }
            wallets = self.wallets(wallets.last().map(String::as_str), PAGE_LENGTH).await?;
        }
        Ok(())
    }
}

/// Logs the part that differs, which the error does not name.
fn mismatch(cause: &str) -> ServerError {
    tracing::error!("{cause}");
    ServerError::StorageMismatch
}
