//! One wallet's records.
//!
//! No call returns a state that the vault's high-water mark does not cover, so the loss of any
//! state that was acted on leaves the wallet's sequence number below the mark. The mark covers
//! a change of state only once the backup folder has it.
//!
//! Likewise, no read or write of the ledger returns before the backup folder has that ledger. A
//! restore could not tell a key that it has lost from a new one, and would let it pay again.

use std::sync::Arc;
use std::{fmt, io};

use quorate_core::party::RecordStore;
use quorate_core::party::shared::{RecordChange, SharedStore};
use quorate_core::party::wallet::Wallet;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::master_key::CurrentKey;
use super::retirement::{RETIRED_PREFIX, REVISION, wallet_record};
use super::revocation::BY_OPERATOR;
use super::transaction::{EncryptedRecord, Precondition, WriteTransaction};
use super::vault::Mark;
use super::{Storage, random, text};
use crate::database::Parameter::Bytes;
use crate::error::{Result, ServerError};

/// The records that must become unreadable in backups once they are erased.
const EPOCH_KEY_PREFIXES: [&str; 5] =
    ["share.", "wallet-share.", "wallet-backup.", "wallet-copy.", RETIRED_PREFIX];
/// No name with an epoch key sorts before this, and all of the many `ledger.*` records do.
pub(super) const FIRST_EPOCH_KEY_NAME: &str = EPOCH_KEY_PREFIXES[0];
/// Spend records change with every request, and their loss only closes channels.
const UNSEQUENCED_PREFIX: &str = "channels.";
/// The loss of a charge revives no device.
const LEDGER_PREFIX: &str = "ledger.";
/// A write is repeated only if the current master key changes while it runs.
const MAX_ATTEMPTS: usize = 8;

const GET: &str = "SELECT w.sequence, COALESCE(w.state_sequence, w.sequence), r.value, r.epoch_key
    FROM quorate_wallets w
    LEFT JOIN quorate_records r ON r.wallet = $1 AND r.name = $2 WHERE w.wallet = $1";
const LIST: &str = "SELECT w.sequence, COALESCE(w.state_sequence, w.sequence), r.name
    FROM quorate_wallets w
    LEFT JOIN quorate_records r ON r.wallet = $1 AND r.name >= $2 AND r.name < $3
    WHERE w.wallet = $1";

/// The [`SharedStore`] of one wallet. Its errors wrap a [`ServerError`].
pub struct WalletStore {
    storage: Storage,
    wallet: Arc<str>,
    /// The highest mark that this handle has seen.
    mark: Mark,
    /// Whether the handle works below the mark, on a frozen wallet, and nowhere else.
    is_frozen: bool,
    /// Whether a read of the ledger waits for the backup folder.
    may_sign: bool,
    /// The last record of a channel that was read. Its swap need not read it again.
    last_read: Option<StoredRecord>,
}

impl fmt::Debug for WalletStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WalletStore").field("wallet", &self.wallet).finish_non_exhaustive()
    }
}

/// A record as it was read.
struct StoredRecord {
    name: String,
    value: Zeroizing<Vec<u8>>,
    ciphertext: Vec<u8>,
}

impl WalletStore {
    pub(super) async fn open(storage: Storage, wallet: Arc<str>) -> Result<Self> {
        let mark = storage.0.vault.mark(&wallet).await?;
        Ok(Self { storage, wallet, mark, is_frozen: false, may_sign: true, last_read: None })
    }

    /// Opens a wallet that is below `mark`. The handle's writes leave the sequence number, so the
    /// wallet stays frozen. They are refused once it has thawed, because no mark would cover them.
    pub(super) fn frozen(storage: Storage, wallet: &str, mark: i64) -> Self {
        let mark = Mark { sequence: mark, ..Mark::default() };
        Self {
            storage,
            wallet: wallet.into(),
            mark,
            is_frozen: true,
            may_sign: false,
            last_read: None,
        }
    }

    /// Lets the handle read the ledger while the backup folder is unavailable. It must not sign.
    pub(super) fn without_signing(self) -> Self {
        Self { may_sign: false, ..self }
    }

    fn needs_backup(&self, name: &str) -> bool {
        self.may_sign && name.strip_prefix(LEDGER_PREFIX) == Some(&*self.wallet)
    }

    /// Checks a position from the database, and makes the vault's mark cover it.
    async fn observe(&mut self, position: Mark) -> Result<()> {
        if self.is_frozen {
            return Ok(());
        }
        if position.sequence < self.mark.sequence {
            return Err(ServerError::Frozen);
        }

        if position.sequence > self.mark.sequence {
            if position.state_sequence > self.mark.state_sequence {
                self.storage.back_up(&self.wallet).await?;
            }
            self.storage.0.vault.raise_mark(&self.wallet, position).await?;
            self.mark = self.mark.max(position);
        }
        Ok(())
    }

    async fn read(&mut self, name: &str) -> Result<Option<StoredRecord>> {
        let (wallet, key) = (Arc::clone(&self.wallet), Vec::from(name));
        let database = &self.storage.0.database;
        let rows =
            database.run(move |sql| sql.query(GET, &[Bytes(wallet.as_bytes()), Bytes(&key)]));
        let Some(mut row) = rows.await?.pop() else {
            return self.observe(Mark::default()).await.map(|()| None);
        };
        self.observe(Mark::read(&mut row)?).await?;
        let Some(mut ciphertext) = row.nullable_bytes()? else { return Ok(None) };
        let epoch_key = match has_epoch_key(name) {
            true => self.storage.unwrap_key(&self.wallet, name, &row.bytes()?).await?,
            false => Zeroizing::default(),
        };
        let value = self.storage.0.secret.decrypt(&epoch_key, &self.wallet, name, &ciphertext)?;
        let ciphertext = std::mem::take(&mut *ciphertext);
        Ok(Some(StoredRecord { name: name.to_owned(), value, ciphertext }))
    }

    /// `current` must be set if the record has an epoch key.
    fn encrypt(
        &self,
        current: Option<&CurrentKey>,
        name: &str,
        value: &[u8],
    ) -> Result<EncryptedRecord> {
        let (storage, wallet) = (&self.storage, &*self.wallet);
        let Some(current) = current.filter(|_| has_epoch_key(name)) else {
            let ciphertext = storage.0.secret.encrypt(&[], wallet, name, value)?;
            return Ok(EncryptedRecord { epoch_key: Vec::new(), ciphertext });
        };

        let key = random::<32>()?;
        Ok(EncryptedRecord {
            epoch_key: storage.wrap(current, wallet, name, &*key)?,
            ciphertext: storage.0.secret.encrypt(&*key, wallet, name, value)?,
        })
    }

    async fn write(
        &mut self,
        precondition: Option<Precondition>,
        changes: &[RecordChange<'_>],
    ) -> Result<bool> {
        let changes_state = Box::pin(self.changes_state(changes)).await?;
        if changes_state {
            self.probe_backup_folder(changes).await?;
        }

        for _ in 0..MAX_ATTEMPTS {
            let transaction = self.prepare(precondition.clone(), changes, changes_state).await?;
            match transaction.run(&self.storage.0.database).await {
                Ok((position, is_committed)) => {
                    if is_committed && changes.iter().any(|(name, _)| self.needs_backup(name)) {
                        self.storage.back_up(&self.wallet).await?;
                    } else if is_committed && !changes_state && !self.is_frozen {
                        self.storage.back_up_soon(&self.wallet);
                    }
                    return self.observe(position).await.map(|()| is_committed);
                }
                Err(ServerError::Conflict) => {}
                Err(error) => return Err(error),
            }
        }
        Err(ServerError::Conflict)
    }

    /// Returns whether the loss of these changes could lose a share or revive a device.
    async fn changes_state(&mut self, changes: &[RecordChange<'_>]) -> Result<bool> {
        if self.is_frozen {
            return Ok(false);
        }

        if let [(name, Some(record)), (REVISION, _)] = changes
            && *name == wallet_record(&self.wallet)
            && let Some(stored) = self.read(name).await?
        {
            // The start or veto of a recovery changes neither of these. Every restore cancels
            // pending recoveries, so a veto need not depend on the backup folder.
            let state = |wallet: Wallet| (wallet.public().sharing(), wallet.is_backup_released());
            let before = self.storage.decode_wallet(&self.wallet, stored.value).await?;
            let after = self.storage.decode_wallet(&self.wallet, record.to_vec().into()).await?;
            return Ok(state(before) != state(after));
        }

        let is_signing =
            |name: &str| name.starts_with(UNSEQUENCED_PREFIX) || name.starts_with(LEDGER_PREFIX);
        Ok(changes.iter().any(|(name, _)| !is_signing(name)))
    }

    /// A committed change of state stops the wallet until the backup folder has it. So a folder
    /// that is full or missing must fail the change before its commit.
    async fn probe_backup_folder(&self, changes: &[RecordChange<'_>]) -> Result<()> {
        let is_revocation = matches!(changes, [(BY_OPERATOR, Some(_)), ..]);
        match self.storage.rewrite_backup(&self.wallet).await {
            // Stopping the device is the purpose, so it does not wait for the folder.
            Err(ServerError::BackupFolder(_)) if is_revocation => Ok(()),
            result => result,
        }
    }

    async fn prepare(
        &mut self,
        precondition: Option<Precondition>,
        changes: &[RecordChange<'_>],
        changes_state: bool,
    ) -> Result<WriteTransaction> {
        let is_sequenced = !self.is_frozen
            && changes.iter().any(|(name, _)| !name.starts_with(UNSEQUENCED_PREFIX));
        if is_sequenced {
            // The database may have lost another handle's change that this one has never seen.
            self.mark = self.mark.max(self.storage.0.vault.mark(&self.wallet).await?);
        }

        let wraps = changes.iter().any(|(name, value)| value.is_some() && has_epoch_key(name));
        let current = if wraps { Some(self.storage.current_key().await?) } else { None };
        let mut records = Vec::new();
        for (name, value) in changes {
            let record = value.map(|value| self.encrypt(current.as_ref(), name, value));
            records.push(((*name).to_owned(), record.transpose()?));
        }

        Ok(WriteTransaction {
            wallet: Arc::clone(&self.wallet),
            mark: self.mark.sequence,
            is_frozen: self.is_frozen,
            is_sequenced,
            changes_state,
            master_key: current.map(|current| current.id),
            precondition,
            changes: records,
        })
    }
}

impl RecordStore for WalletStore {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        let record = self.read(key).await?;
        // A repeated batch writes nothing, and its first attempt may have missed the folder.
        if self.needs_backup(key) {
            self.storage.back_up_to(&self.wallet, self.mark.sequence).await?;
        }

        let Some(record) = record else { return Ok(None) };
        if !key.starts_with(UNSEQUENCED_PREFIX) && !key.starts_with(LEDGER_PREFIX) {
            return Ok(Some(record.value));
        }
        Ok(Some(self.last_read.insert(record).value.clone()))
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        let (wallet, start) = (Arc::clone(&self.wallet), Vec::from(prefix));
        let rows = self.storage.0.database.run(move |sql| {
            let end = [&start[..], &[u8::MAX]].concat();
            sql.query(LIST, &[Bytes(wallet.as_bytes()), Bytes(&start), Bytes(&end)])
        });
        let (mut position, mut keys) = (Mark::default(), Vec::new());
        for mut row in rows.await? {
            position = Mark::read(&mut row)?;
            keys.extend(row.nullable_bytes()?.map(|name| text(&name)).transpose()?);
        }
        self.observe(position).await?;
        Ok(keys)
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.replace(key, None, value).await
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        Ok(self.write(None, &[(key, Some(value))]).await.map(drop)?)
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        Ok(self.write(None, &[(key, None)]).await.map(drop)?)
    }

    async fn replace(
        &mut self,
        key: &str,
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> io::Result<bool> {
        self.compare_and_swap(key, expected, &[(key, Some(value))]).await
    }
}

impl SharedStore for WalletStore {
    async fn compare_and_swap(
        &mut self,
        key: &str,
        expected: Option<&[u8]>,
        changes: &[RecordChange<'_>],
    ) -> io::Result<bool> {
        let is_expected = |record: &StoredRecord| {
            record.name == key && expected.is_some_and(|value| record.value.ct_eq(value).into())
        };

        // A refusal proves nothing here: the same value may have been encrypted again since.
        if let Some(StoredRecord { name, ciphertext, .. }) =
            self.last_read.take().filter(is_expected)
            && self.write(Some((name, Some(ciphertext))), changes).await?
        {
            return Ok(true);
        }

        let ciphertext = match self.read(key).await? {
            None if expected.is_none() => None,
            Some(record) if is_expected(&record) => Some(record.ciphertext),
            _ => return Ok(false),
        };
        Ok(self.write(Some((key.to_owned(), ciphertext)), changes).await?)
    }
}

pub(super) fn has_epoch_key(name: &str) -> bool {
    EPOCH_KEY_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}
