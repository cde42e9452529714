//! Copies wallets to the backup folder, and restores them from it.
//!
//! A copy is always of the database's present state, and is read and written under a file lock. So
//! an earlier state never replaces a later one, whichever replica or command writes it.

mod adoption;
mod folder;
mod idempotency;
mod snapshot;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::id::KeyId;
use tokio::runtime::Handle;

pub(super) use self::folder::BackupFolder;
use self::folder::wallet_file;
use self::snapshot::WalletSnapshot;
use super::{MasterKey, PAGE_LENGTH, ServerSecret, Storage, ThawReport};
use crate::database::Database;
use crate::error::{Result, ServerError};
use crate::lock;

/// The pause between two rounds of copying the wallets whose changes need not wait for the folder.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// Takes the place of the wallet when a snapshot is encrypted. No wallet has this name.
const BACKUP_SCOPE: &str = ".backups";
const NO_FOLDER: &str = "there is no backup folder; name it";

/// The cases in which a wallet's file is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteMode {
    /// Unless the file has this sequence number, which spares reading the database.
    UnlessAt(i64),
    IfChanged,
    Always,
}

impl Storage {
    /// Opens the storage, and restores every wallet from the
    /// [backup folder](Database::with_backup_folder). The database may be empty or an earlier copy.
    /// The vault may be empty, unless the database is bound to another. Stop all replicas first,
    /// and repeat the call if it fails.
    ///
    /// Cancels every pending recovery, and moves every share to the highest of `master_keys`. Ends
    /// with [`Self::thaw_all`], whose result it returns. A wallet stays frozen if the folder lacks
    /// some of its idempotency keys.
    ///
    /// # Errors
    /// [`ServerError::BackupMismatch`] for a file that is damaged or needs other keys, and
    /// [`ServerError::BackupFolder`]. Otherwise as [`Self::open_with_master_keys`].
    pub async fn restore(
        database: Database,
        vault: Database,
        secret: ServerSecret,
        master_keys: Vec<MasterKey>,
    ) -> Result<(Self, ThawReport)> {
        // First, so that a wrong folder leaves no empty database on which a replica could start.
        let folder = BackupFolder::of(&database, secret.identity()?.public());
        let folder = folder.ok_or(ServerError::Config(NO_FOLDER))?;
        let files = folder.run(BackupFolder::wallets).await?;

        let storage = Self::open_without_rewrap(database, vault, secret, master_keys).await?;
        storage.bind_first_folder().await?;
        for wallet in storage.wallets_and(files).await? {
            storage.restore_wallet(&folder, wallet).await?;
        }

        // The folder may be from the middle of a rotation.
        storage.move_to_highest_key().await?;
        let report = storage.thaw_all().await?;
        Ok((storage, report))
    }

    /// Checks every wallet's file in the backup folder, and copies the wallets that it lacks or
    /// that have changed. A replica calls this when it starts.
    ///
    /// # Errors
    /// [`ServerError::Config`] if [one disk](Database::allow_single_disk) holds every wallet,
    /// [`ServerError::BackupMismatch`] if a file is damaged or later than the database,
    /// [`ServerError::BackupFolder`], or a failure of either database. Once the database has
    /// wallets, a new folder is refused until [`Self::adopt_backup_folder`].
    pub async fn update_backup_folder(&self) -> Result<()> {
        self.claim_backup_folder().await?;
        self.back_up_all().await
    }

    pub(super) async fn back_up_all(&self) -> Result<()> {
        let Some(folder) = &self.0.backups else { return Ok(()) };

        // The folder also knows the wallets that the database has lost entirely.
        let files = folder.run(BackupFolder::wallets).await?;
        for wallet in self.wallets_and(files).await? {
            self.back_up(&wallet).await?;
        }
        Ok(())
    }

    /// Adds the database's wallets to `wallets`.
    async fn wallets_and(&self, mut wallets: BTreeSet<String>) -> Result<BTreeSet<String>> {
        let mut page = self.wallets(None, PAGE_LENGTH).await?;
        while let Some(last) = page.last().cloned() {
            wallets.extend(page);
            page = self.wallets(Some(&last), PAGE_LENGTH).await?;
        }
        Ok(wallets)
    }

    /// Returns once the backup folder, if there is one, has the wallet's present state.
    pub(super) async fn back_up(&self, wallet: &str) -> Result<()> {
        self.write_backup(wallet, WriteMode::IfChanged).await
    }

    /// As [`Self::back_up`], but writes even an unchanged wallet, which tests the folder.
    pub(super) async fn rewrite_backup(&self, wallet: &str) -> Result<()> {
        self.write_backup(wallet, WriteMode::Always).await
    }

    /// Returns once the backup folder, if there is one, has the write with this sequence number.
    pub(super) async fn back_up_to(&self, wallet: &str, sequence: i64) -> Result<()> {
        self.write_backup(wallet, WriteMode::UnlessAt(sequence)).await
    }

    /// Removes the idempotency keys of an erased wallet from the backup folder.
    pub(super) async fn remove_idempotency_keys(&self, wallet: &str, key: KeyId) -> Result<()> {
        let Some(folder) = &self.0.backups else { return Ok(()) };
        let name = idempotency::file_name(wallet, key);
        folder.run(move |folder| folder.remove(&name)).await
    }

    /// Copies the wallet in the background. So its vetoes and failed checks outlast a restore,
    /// although they never wait for the folder.
    pub(super) fn back_up_soon(&self, wallet: &Arc<str>) {
        let Some(folder) = &self.0.backups else { return };
        let mut waiting = lock(&folder.waiting);
        if waiting.is_none() {
            tokio::spawn(self.clone().back_up_waiting(Arc::clone(folder)));
        }
        waiting.get_or_insert_default().insert(Arc::clone(wallet));
    }

    async fn back_up_waiting(self, folder: Arc<BackupFolder>) {
        loop {
            tokio::time::sleep(ROUND_PAUSE).await;
            let wallets = {
                let mut waiting = lock(&folder.waiting);
                let Some(wallets) = waiting.take().filter(|it| !it.is_empty()) else { return };
                *waiting = Some(BTreeSet::new());
                wallets
            };

            let mut last_error = None;
            for wallet in wallets {
                if let Err(error) = self.back_up(&wallet).await {
                    last_error = Some(error);
                    self.back_up_soon(&wallet);
                }
            }
            if let Some(error) = last_error {
                tracing::warn!(%error, "the backup folder lacks recent changes");
            }
        }
    }

    async fn write_backup(&self, wallet: &str, mode: WriteMode) -> Result<()> {
        let Some(folder) = &self.0.backups else { return Ok(()) };
        let storage = self.clone();
        let wallet = wallet.to_owned();

        let written = folder.run(move |folder| {
            let _lock = folder.lock(&wallet)?;
            let stored = storage.read_backup(folder, &wallet)?;
            if mode == WriteMode::UnlessAt(stored.position.sequence) {
                return Ok(());
            }
            let present = Handle::current().block_on(WalletSnapshot::select(&storage, &wallet))?;

            if stored.is_later_than(&present) {
                let problem = "has a change that the database has lost; stop all replicas, and \
                    restore from the backup folder";
                return Err(folder.mismatch(&wallet_file(&wallet), problem));
            }

            storage.write_idempotency_keys(folder, &wallet, &stored, &present)?;
            if stored == present && mode != WriteMode::Always {
                return Ok(());
            }

            let bytes = storage.0.secret.encrypt(&[], BACKUP_SCOPE, &wallet, &present.encode())?;
            folder.write(&wallet, &bytes)
        });
        written.await
    }

    /// A wallet without a file is at the start of its history. This blocks.
    fn read_backup(&self, folder: &BackupFolder, wallet: &str) -> Result<WalletSnapshot> {
        let Some(bytes) = folder.read(wallet)? else { return Ok(WalletSnapshot::default()) };
        let plaintext = self.0.secret.decrypt(&[], BACKUP_SCOPE, wallet, &bytes).ok();
        let snapshot = plaintext.and_then(|plaintext| WalletSnapshot::decode(&plaintext));
        snapshot.ok_or_else(|| folder.damage(&wallet_file(wallet)))
    }

    async fn restore_wallet(&self, folder: &Arc<BackupFolder>, wallet: String) -> Result<()> {
        let storage = self.clone();
        let name = wallet.clone();
        let read = folder.run(move |folder| {
            let mut snapshot = storage.read_backup(folder, &name)?;
            let keys = storage.read_idempotency_keys(folder, &name, &snapshot)?;
            let present = Handle::current().block_on(WalletSnapshot::select(&storage, &name))?;
            let vacated = storage.vacated_prefixes(&name, &present, &snapshot);

            // A payment whose key is forgotten could be made again, so only the operator may thaw.
            if !keys.is_complete && snapshot.is_later_than(&present) {
                snapshot.mark = snapshot.mark.beyond_log(true);
            }
            snapshot.records.extend(keys.records);
            Ok((snapshot, vacated))
        });
        let (snapshot, vacated) = read.await?;
        if !snapshot.key_ids().all(|id| self.0.master_keys.contains_key(id)) {
            let problem = "needs a master key that is missing; add that key, or move the file \
                elsewhere if the key is lost";
            return Err(folder.mismatch(&wallet_file(&wallet), problem));
        }

        // The wallet is frozen from here until its position is stored, so a crash revives nothing.
        self.0.vault.raise_mark(&wallet, snapshot.mark).await?;
        let position = snapshot.store_records(self, &wallet, vacated).await?;
        self.cancel_after_restore(&wallet).await?;
        self.advance_to(&wallet, position).await
    }
}
