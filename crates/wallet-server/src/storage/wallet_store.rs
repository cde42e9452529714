//! One wallet's records.
//!
//! No call returns a state that the vault's high-water mark does not cover, so the loss of any
//! state that was acted on leaves the wallet's sequence number below the mark.

use std::io;
use std::sync::Arc;

use quorate_core::party::RecordStore;
use quorate_core::party::shared::{RecordChange, SharedStore};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::master_key::{CurrentKey, lock_current_key};
use super::vault::Mark;
use super::{Storage, random, text};
use crate::database::Parameter::{Bytes, Int};
use crate::database::SqlConnection;
use crate::error::{Result, ServerError};

/// The records that must become unreadable in backups once they are erased.
const EPOCH_KEY_PREFIXES: [&str; 4] = ["share.", "wallet-share.", "wallet-backup.", "wallet-copy."];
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
/// Returns the position before the step. Also locks the wallet's row, which serialises its
/// transactions.
const ADVANCE: &str = "INSERT INTO quorate_wallets VALUES ($1, $2, 0) ON CONFLICT (wallet)
    DO UPDATE SET sequence = quorate_wallets.sequence + $2,
        state_sequence = COALESCE(quorate_wallets.state_sequence, quorate_wallets.sequence)
    RETURNING sequence - $2, state_sequence";
const ADVANCE_STATE: &str =
    "UPDATE quorate_wallets SET state_sequence = sequence WHERE wallet = $1";
const GET_VALUE: &str = "SELECT value FROM quorate_records WHERE wallet = $1 AND name = $2";
/// Retires the epoch key that a record of schema version 1 has in the vault.
const RETIRE_UNWRAPPED: &str = "INSERT INTO quorate_retired_keys
    SELECT epoch_key, wallet, name FROM quorate_records
    WHERE wallet = $1 AND name = $2 AND length(epoch_key) = 16 ON CONFLICT DO NOTHING";
const PUT: &str = "INSERT INTO quorate_records VALUES ($1, $2, $3, $4)
    ON CONFLICT (wallet, name) DO UPDATE SET epoch_key = $3, value = $4";
const ERASE: &str = "DELETE FROM quorate_records WHERE wallet = $1 AND name = $2";

/// The [`SharedStore`] of one wallet. Its errors wrap a [`ServerError`].
#[derive(Debug)]
pub struct WalletStore {
    storage: Storage,
    wallet: Arc<str>,
    /// The sequence number of the highest mark that this handle has seen.
    mark: i64,
    /// Whether the handle works below the mark, on a frozen wallet, and nowhere else.
    is_frozen: bool,
}

struct EncryptedRecord {
    /// The wrapped epoch key; empty if the record has none.
    epoch_key: Vec<u8>,
    ciphertext: Vec<u8>,
}

/// The name of a record and the ciphertext that it must have.
type Precondition = (String, Option<Vec<u8>>);

impl WalletStore {
    pub(super) async fn open(storage: Storage, wallet: Arc<str>) -> Result<Self> {
        let mark = storage.0.vault.mark(&wallet).await?.sequence;
        Ok(Self { storage, wallet, mark, is_frozen: false })
    }

    /// Opens a wallet that is below `mark`. The handle's writes leave the sequence number, so the
    /// wallet stays frozen. They are refused once it has thawed, because no mark would cover them.
    pub(super) fn frozen(storage: Storage, wallet: &str, mark: i64) -> Self {
        Self { storage, wallet: wallet.into(), mark, is_frozen: true }
    }

    /// Checks a position from the database, and makes the vault's mark cover it.
    async fn observe(&mut self, position: Mark) -> Result<()> {
        if self.is_frozen {
            return Ok(());
        }
        if position.sequence < self.mark {
            return Err(ServerError::Frozen);
        }

        if position.sequence > self.mark {
            self.storage.0.vault.raise_mark(&self.wallet, position).await?;
            self.mark = position.sequence;
        }
        Ok(())
    }

    /// Returns a record's value and ciphertext.
    async fn read(&mut self, name: &str) -> Result<Option<(Zeroizing<Vec<u8>>, Vec<u8>)>> {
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
        Ok(Some((value, std::mem::take(&mut *ciphertext))))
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
        for _ in 0..MAX_ATTEMPTS {
            let transaction = self.prepare(precondition.clone(), changes).await?;
            match self.storage.0.database.run(move |sql| transaction.run(sql)).await {
                Ok((position, is_committed)) => {
                    return self.observe(position).await.map(|()| is_committed);
                }
                Err(ServerError::Conflict) => {}
                Err(error) => return Err(error),
            }
        }
        Err(ServerError::Conflict)
    }

    async fn prepare(
        &mut self,
        precondition: Option<Precondition>,
        changes: &[RecordChange<'_>],
    ) -> Result<WriteTransaction> {
        let is_sequenced = |name: &str| !self.is_frozen && !name.starts_with(UNSEQUENCED_PREFIX);
        let is_state = |name: &str| is_sequenced(name) && !name.starts_with(LEDGER_PREFIX);
        let changes_state = changes.iter().any(|(name, _)| is_state(name));
        let is_sequenced = changes.iter().any(|(name, _)| is_sequenced(name));
        if is_sequenced {
            // The database may have lost another handle's change that this one has never seen.
            self.mark = self.mark.max(self.storage.0.vault.mark(&self.wallet).await?.sequence);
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
            mark: self.mark,
            is_frozen: self.is_frozen,
            is_sequenced,
            changes_state,
            master_key: current.map(|current| current.id),
            precondition,
            changes: records,
        })
    }
}

struct WriteTransaction {
    wallet: Arc<str>,
    mark: i64,
    is_frozen: bool,
    is_sequenced: bool,
    changes_state: bool,
    /// The id of the key that wraps the new epoch keys. It must still be current.
    master_key: Option<Vec<u8>>,
    precondition: Option<Precondition>,
    changes: Vec<(String, Option<EncryptedRecord>)>,
}

impl WriteTransaction {
    /// Returns the wallet's position, and whether the changes were committed.
    fn run(&self, sql: &mut dyn SqlConnection) -> Result<(Mark, bool)> {
        let wallet = Bytes(self.wallet.as_bytes());
        sql.begin()?;
        let before = Mark::read(&mut sql.one(ADVANCE, &[wallet, Int(self.is_sequenced.into())])?)?;

        let mut is_allowed = (before.sequence < self.mark) == self.is_frozen;
        if let Some((name, expected)) = &self.precondition {
            let found = sql.lookup(GET_VALUE, &[wallet, Bytes(name.as_bytes())])?;
            is_allowed &= found.as_deref() == expected.as_ref();
        }
        if !is_allowed {
            return sql.batch("ROLLBACK").map(|()| (before, false));
        }

        if let Some(id) = &self.master_key {
            lock_current_key(sql, id)?;
        }
        if self.changes_state {
            sql.query(ADVANCE_STATE, &[wallet])?;
        }
        for (name, record) in &self.changes {
            let key = Bytes(name.as_bytes());
            if has_epoch_key(name) {
                sql.query(RETIRE_UNWRAPPED, &[wallet, key])?;
            }
            match record {
                Some(EncryptedRecord { epoch_key, ciphertext }) => {
                    sql.query(PUT, &[wallet, key, Bytes(epoch_key), Bytes(ciphertext)])?
                }
                None => sql.query(ERASE, &[wallet, key])?,
            };
        }

        let after = if self.is_sequenced { before.next(self.changes_state) } else { before };
        sql.batch("COMMIT").map(|()| (after, true))
    }
}

impl RecordStore for WalletStore {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        Ok(self.read(key).await?.map(|(value, _)| value))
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
        let ciphertext = match (self.read(key).await?, expected) {
            (None, None) => None,
            (Some((value, ciphertext)), Some(expected)) if value.ct_eq(expected).into() => {
                Some(ciphertext)
            }
            _ => return Ok(false),
        };
        Ok(self.write(Some((key.to_owned(), ciphertext)), changes).await?)
    }
}

fn has_epoch_key(name: &str) -> bool {
    EPOCH_KEY_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}
