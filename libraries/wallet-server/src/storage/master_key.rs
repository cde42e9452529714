//! Master keys, and the wrapping of each share's epoch key under one of them.
//!
//! The column `epoch_key` has the id of the master key, and then the wrapped epoch key.

use std::fmt;

use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use super::vault::ID_BYTES;
use super::{Storage, legacy};
use crate::database::Parameter::{Bytes, Int};
use crate::database::SqlConnection;
use crate::error::{Result, ServerError};

/// The number of every master key that the vault holds.
pub(super) const IN_VAULT: u32 = 0;

/// A numbered key that protects the shares in the database and its backups. Wiped when dropped.
pub struct MasterKey {
    pub(super) number: u32,
    pub(super) bytes: Zeroizing<[u8; 32]>,
}

impl fmt::Debug for MasterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MasterKey").field("number", &self.number).finish_non_exhaustive()
    }
}

impl MasterKey {
    /// The key with these 32 random bytes. Numbers start at 1 and rise with each rotation. Keep the
    /// key in a secret manager, outside the database's backups.
    #[must_use]
    pub const fn from_bytes(number: u32, bytes: Zeroizing<[u8; 32]>) -> Self {
        Self { number, bytes }
    }

    pub(super) fn check_list(keys: &[Self]) -> Result<()> {
        if keys.is_empty() {
            return Err(ServerError::Config("there is no master key; pass at least one"));
        }

        for (index, key) in keys.iter().enumerate() {
            let repeats = |other: &Self| {
                other.number == key.number || other.bytes.ct_eq(key.bytes.as_slice()).into()
            };
            if key.number == IN_VAULT || keys.iter().take(index).any(repeats) {
                return Err(ServerError::Config(
                    "a master key has the number 0, or repeats a number or bytes; correct the list",
                ));
            }
        }
        Ok(())
    }
}

/// The master key under which new shares are wrapped.
pub(super) struct CurrentKey {
    pub(super) id: Vec<u8>,
    pub(super) number: u32,
    bytes: Zeroizing<Vec<u8>>,
}

impl Storage {
    /// Makes all replicas wrap new shares under the master key `number`. Every replica must have
    /// been opened with that key. Then call [`Self::rewrap_shares`]. Repeating the call is safe.
    ///
    /// # Errors
    /// [`ServerError::MasterKeyMissing`], [`ServerError::Config`] if the current key has a higher
    /// number, [`ServerError::Conflict`], or a failure of either database.
    pub async fn activate_master_key(&self, number: u32) -> Result<()> {
        let key = self.0.master_keys.iter().find(|(_, key)| key.number == number);
        let (id, _) = key.ok_or(ServerError::MasterKeyMissing(number))?;

        let current = self.current_key().await?;
        if current.id == *id {
            return Ok(());
        }
        // A rewrap relies on this: a key that has been replaced never becomes current again.
        if number <= current.number {
            return Err(ServerError::Config(
                "a master key with a higher number is current; activate a new key",
            ));
        }
        self.swap_current_key(current.id, id.clone(), number).await
    }

    /// Makes the highest of the operator's keys current, and rewraps every share under it.
    pub(super) async fn move_to_highest_key(&self) -> Result<()> {
        let highest = self.0.master_keys.values().map(|key| key.number).max().unwrap_or_default();
        match self.activate_master_key(highest).await {
            // Another replica that is starting may be first.
            Ok(()) | Err(ServerError::Conflict) => self.rewrap_shares().await.map(drop),
            Err(error) => Err(error),
        }
    }

    /// Returns whether a share may still depend on a key in the vault.
    pub(super) async fn has_key_in_vault(&self) -> Result<bool> {
        const SELECT: &str = "SELECT id FROM quorate_master_keys WHERE number = $1";

        let found = self.0.database.run(|sql| sql.lookup(SELECT, &[Int(IN_VAULT.into())]));
        Ok(found.await?.is_some())
    }

    /// Makes a key current if `previous` still is. `previous` is empty for the first key.
    pub(super) async fn swap_current_key(
        &self,
        previous: Vec<u8>,
        id: Vec<u8>,
        number: u32,
    ) -> Result<()> {
        const SWAP: &str = "INSERT INTO quorate_current_key AS c VALUES (0, $1)
            ON CONFLICT (id) DO UPDATE SET key_id = $1 WHERE c.key_id = $2 RETURNING key_id";
        const INSERT: &str = "INSERT INTO quorate_master_keys VALUES ($1, $2)";

        let swapped = self.0.database.run(move |sql| {
            sql.begin()?;
            sql.lookup(SWAP, &[Bytes(&id), Bytes(&previous)])?.ok_or(ServerError::Conflict)?;
            sql.query(INSERT, &[Bytes(&id), Int(number.into())])?;
            sql.batch("COMMIT")
        });
        swapped.await
    }

    pub(super) async fn current_key(&self) -> Result<CurrentKey> {
        const SELECT: &str = "SELECT k.id, k.number FROM quorate_current_key c
            JOIN quorate_master_keys k ON k.id = c.key_id";

        let mut row = self.0.database.run(|sql| sql.one(SELECT, &[])).await?;
        let (id, number) = (row.bytes()?.to_vec(), key_number(row.int()?)?);
        Ok(CurrentKey { bytes: self.find_key(&id).await?, id, number })
    }

    /// The ids of the current master key, and of earlier ones that no rewrap has retired.
    pub(super) async fn required_keys(&self) -> Result<Vec<Vec<u8>>> {
        const SELECT: &str = "SELECT id FROM quorate_master_keys ORDER BY number";

        let rows = self.0.database.run(|sql| sql.query(SELECT, &[])).await?;
        rows.into_iter().map(|mut row| Ok(row.bytes()?.to_vec())).collect()
    }

    pub(super) async fn check_required_keys(&self) -> Result<()> {
        for id in self.required_keys().await? {
            self.find_key(&id).await?;
        }
        Ok(())
    }

    pub(super) async fn find_key(&self, id: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
        const SELECT: &str = "SELECT number FROM quorate_master_keys WHERE id = $1";

        if let Some(key) = self.0.master_keys.get(id) {
            return Ok(Zeroizing::new(key.bytes.to_vec()));
        }
        if let Some(bytes) = self.0.vault.key(id.to_vec()).await? {
            return Ok(bytes);
        }

        let id = id.to_vec();
        let mut rows = self.0.database.run(move |sql| sql.query(SELECT, &[Bytes(&id)])).await?;
        match rows.pop().map(|mut row| key_number(row.int()?)).transpose()? {
            None | Some(IN_VAULT) => Err(ServerError::EpochKeyDestroyed),
            Some(number) => Err(ServerError::MasterKeyMissing(number)),
        }
    }

    /// Returns the value of the column `epoch_key`.
    pub(super) fn wrap(
        &self,
        current: &CurrentKey,
        wallet: &str,
        name: &str,
        epoch_key: &[u8],
    ) -> Result<Vec<u8>> {
        let wrapped = self.0.secret.encrypt(&current.bytes, &scope(wallet), name, epoch_key)?;
        Ok([&current.id[..], &wrapped].concat())
    }

    pub(super) async fn unwrap_key(
        &self,
        wallet: &str,
        name: &str,
        column: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>> {
        if let Some(key) = legacy::unwrapped_key(self, column).await? {
            return Ok(key);
        }

        let (id, wrapped) = column.split_at_checked(ID_BYTES).ok_or(ServerError::Corrupt)?;
        let key = self.find_key(id).await?;
        self.0.secret.decrypt(&key, &scope(wallet), name, wrapped)
    }
}

/// Fails with [`ServerError::Conflict`] unless the key `id` is current, and keeps it current until
/// the open transaction ends.
pub(super) fn lock_current_key(sql: &mut dyn SqlConnection, id: &[u8]) -> Result<()> {
    const SELECT: &str = "SELECT key_id FROM quorate_current_key WHERE key_id = $1 FOR SHARE";
    sql.lookup(SELECT, &[Bytes(id)])?.map(drop).ok_or(ServerError::Conflict)
}

/// Takes the place of the wallet, so that a wrapped key never passes for a record's value.
fn scope(wallet: &str) -> String {
    format!(".epoch-key/{wallet}")
}

fn key_number(stored: i64) -> Result<u32> {
    u32::try_from(stored).map_err(|_| ServerError::Corrupt)
}
