//! Binds the database to one backup folder.
//!
//! A mount point without its volume looks like a new folder, but is lost with the host. So once
//! there are wallets, only an operator can choose a folder.

use std::sync::Arc;

use super::BackupFolder;
use crate::database::Database;
use crate::database::Parameter::Bytes;
use crate::error::{Result, ServerError};
use crate::storage::{MasterKey, ServerSecret, Storage};

const SELECT_ID: &str = "SELECT value FROM quorate_backup_folder";
const INSERT_ID: &str = "INSERT INTO quorate_backup_folder AS f VALUES (0, $1)
    ON CONFLICT (id) DO UPDATE SET value = f.value RETURNING value";
const REPLACE_ID: &str = "INSERT INTO quorate_backup_folder VALUES (0, $1)
    ON CONFLICT (id) DO UPDATE SET value = $1 RETURNING value";

impl Storage {
    /// Makes the [backup folder](Database::with_backup_folder) of `database` the only one that it
    /// accepts, and copies every wallet to it. Then restart every replica with that folder.
    ///
    /// Call this to add or replace the folder of a database that has wallets. **Check first that
    /// the volume is mounted, and never call this at every start.** Repeat the call if it fails.
    ///
    /// # Errors
    /// As [`Self::open_with_master_keys`] and [`Self::update_backup_folder`].
    pub async fn adopt_backup_folder(
        database: Database,
        vault: Database,
        secret: ServerSecret,
        master_keys: Vec<MasterKey>,
    ) -> Result<()> {
        let storage = Self::open_without_rewrap(database, vault, secret, master_keys).await?;
        let folder = storage.0.backups.as_ref().ok_or(ServerError::Config(super::NO_FOLDER))?;

        storage.check_second_disk().await?;
        storage.store_folder_id(folder, REPLACE_ID).await?;
        storage.back_up_all().await
    }

    /// The checks of a replica's start. For any other call, an empty folder is not mounted.
    pub(in crate::storage) async fn claim_backup_folder(&self) -> Result<()> {
        self.check_second_disk().await?;
        self.bind_first_folder().await
    }

    /// Binds a database that has no folder yet, and checks that the folder is the database's.
    pub(super) async fn bind_first_folder(&self) -> Result<()> {
        let Some(folder) = &self.0.backups else { return Ok(()) };

        if !self.load_folder_id().await? {
            // The folders of release 0.2.0 have no id, but name their server.
            if !self.wallets(None, 1).await?.is_empty() {
                folder.run(BackupFolder::check_owner).await?;
            }
            self.store_folder_id(folder, INSERT_ID).await?;
        }
        folder.run(BackupFolder::check_owner).await
    }

    /// Tells the folder which id it must have. Returns whether the database has one.
    pub(in crate::storage) async fn load_folder_id(&self) -> Result<bool> {
        let Some(folder) = &self.0.backups else { return Ok(false) };
        let Some(id) = self.0.database.run(|sql| sql.lookup(SELECT_ID, &[])).await? else {
            return Ok(false);
        };
        folder.expect_id(&id);
        Ok(true)
    }

    async fn store_folder_id(
        &self,
        folder: &Arc<BackupFolder>,
        statement: &'static str,
    ) -> Result<()> {
        let id = folder.run(BackupFolder::claim).await?;
        let stored = self.0.database.run(move |sql| sql.one(statement, &[Bytes(&id)])?.bytes());
        folder.expect_id(&stored.await?);
        Ok(())
    }

    async fn check_second_disk(&self) -> Result<()> {
        if !self.0.allows_single_disk && self.is_on_single_disk().await? {
            return Err(ServerError::Config(
                "one lost disk would lose every wallet; pass a folder on another file system to \
                `Database::with_backup_folder`, or use PostgreSQL with a synchronous standby. If \
                the wallets hold no real funds, call `Database::allow_single_disk`",
            ));
        }
        Ok(())
    }

    async fn is_on_single_disk(&self) -> Result<bool> {
        match &self.0.backups {
            Some(folder) => folder.run(BackupFolder::is_beside_database).await,
            None => Ok(!self.has_synchronous_standby().await?),
        }
    }
}
