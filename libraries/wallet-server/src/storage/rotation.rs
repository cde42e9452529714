//! Moves all shares to the current master key, and destroys the vault's keys that they have left.
//!
//! A key that a rewrap retires is listed without a wallet. Earlier backups need it for live shares,
//! so only [`Storage::retired_master_keys`] returns it.

use std::collections::BTreeSet;

use zeroize::Zeroizing;

use super::master_key::{IN_VAULT, lock_current_key};
use super::vault::ID_BYTES;
use super::wallet_store::FIRST_EPOCH_KEY_NAME;
use super::{PAGE_LENGTH, Storage, text};
use crate::database::Parameter::{Bytes, Int};
use crate::database::SqlConnection;
use crate::error::{Result, ServerError};

/// The ids of the vault's keys that no record needed at one moment.
#[derive(Debug)]
#[must_use = "take a backup, then pass this to `Storage::destroy_keys`"]
pub struct RetiredKeys {
    ids: BTreeSet<Vec<u8>>,
    includes_master_keys: bool,
}

/// A stored record that has an epoch key.
struct ShareRow {
    wallet: String,
    name: String,
    epoch_key: Vec<u8>,
    value: Vec<u8>,
}

impl Storage {
    /// Wraps the keys of all shares under the current master key while replicas serve, and returns
    /// the number of changed records. Once it succeeds, only earlier backups need an earlier key.
    /// A record that no key opens is logged and left as it is.
    ///
    /// # Errors
    /// A missing key, [`ServerError::Conflict`], or a failure of either database or the backup
    /// folder. Every share stays readable, and another call continues the work.
    pub async fn rewrap_shares(&self) -> Result<usize> {
        let current = self.current_key().await?;
        self.check_required_keys().await?;

        let (mut after, mut count) = (None, 0_usize);
        while let Some(rows) = self.next_shares(&mut after).await? {
            let mut changes = Vec::new();
            for row in rows {
                if !row.epoch_key.starts_with(&current.id)
                    && let Some(epoch_key) = self.readable_key(&row).await?
                {
                    changes.push((self.wrap(&current, &row.wallet, &row.name, &epoch_key)?, row));
                }
            }

            let id = current.id.clone();
            let changed = self.0.database.run(move |sql| swap_epoch_keys(sql, &id, &changes));
            count = count.saturating_add(changed.await?);
        }

        // Until then, a restore needs the earlier keys.
        self.back_up_all().await?;
        self.0.database.run(move |sql| retire_earlier_keys(sql, &current.id)).await?;
        Ok(count)
    }

    /// Decrypts every share and backup, and returns the wallets that have an unreadable one.
    ///
    /// # Errors
    /// [`ServerError::MasterKeyMissing`], or a failure of either database.
    pub async fn verify_shares(&self) -> Result<Vec<String>> {
        let (mut after, mut unreadable) = (None, Vec::new());
        while let Some(rows) = self.next_shares(&mut after).await? {
            for row in rows {
                let key = self.readable_key(&row).await?;
                let ShareRow { wallet, name, value, .. } = row;
                if key
                    .is_none_or(|key| self.0.secret.decrypt(&key, &wallet, &name, &value).is_err())
                {
                    unreadable.push(wallet);
                }
            }
        }

        unreadable.dedup();
        Ok(unreadable)
    }

    /// Lists up to a million keys of erased records that schema version 1 wrote. Call this
    /// **before** a database backup starts, and [`Self::destroy_keys`] once that backup is safe.
    ///
    /// A share that was written or rewrapped later has no key of its own in the vault. After its
    /// erasure, it stays readable in backups until its master key is destroyed.
    ///
    /// # Errors
    /// A failure of the database.
    pub async fn retired_keys(&self) -> Result<RetiredKeys> {
        self.unused_keys(false).await
    }

    /// As [`Self::retired_keys`], but also lists the vault's keys that [`Self::rewrap_shares`] has
    /// replaced. **Destroying them makes every backup from before that rewrap useless.**
    ///
    /// # Errors
    /// A failure of the database.
    pub async fn retired_master_keys(&self) -> Result<RetiredKeys> {
        self.unused_keys(true).await
    }

    /// Destroys the keys that are still retired, and returns their number. The shares under them
    /// become unreadable in every backup.
    ///
    /// # Errors
    /// A failure of either database. The remaining keys stay listed for the next run.
    pub async fn destroy_keys(&self, keys: RetiredKeys) -> Result<usize> {
        const DELETE: &str = "DELETE FROM quorate_retired_keys WHERE id = $1";

        // A restore since the listing may have brought a key back into use.
        let mut ids = self.unused_keys(keys.includes_master_keys).await?.ids;
        ids.retain(|id| keys.ids.contains(id));
        let ids = Vec::from_iter(ids);

        for batch in ids.chunks(PAGE_LENGTH.into()) {
            let batch = batch.to_vec();
            self.0.vault.destroy_keys(batch.clone()).await?;
            self.0.database.run(move |sql| sql.run_for_each(DELETE, &batch)).await?;
        }
        Ok(ids.len())
    }

    /// Only keys that this database has retired: the vault may hold others for changes that a
    /// restore has lost and a replay of the log will bring back.
    async fn unused_keys(&self, includes_master_keys: bool) -> Result<RetiredKeys> {
        const SELECT: &str = "SELECT id FROM quorate_retired_keys
            WHERE length(wallet) >= CAST($1 AS BIGINT)
            AND id NOT IN (SELECT id FROM quorate_master_keys) ORDER BY id LIMIT 1000000";

        let min_length = i64::from(!includes_master_keys);
        let rows = self.0.database.run(move |sql| sql.query(SELECT, &[Int(min_length)])).await?;
        let ids = rows.into_iter().map(|mut row| Ok(row.bytes()?.to_vec()));
        let mut ids = ids.collect::<Result<BTreeSet<_>>>()?;

        let mut after = None;
        while !ids.is_empty()
            && let Some(rows) = self.next_shares(&mut after).await?
        {
            for id in rows.iter().filter_map(|row| row.epoch_key.get(..ID_BYTES)) {
                ids.remove(id);
            }
        }
        Ok(RetiredKeys { ids, includes_master_keys })
    }

    /// Reads the shares and backups of the next page of wallets, and advances `after`.
    async fn next_shares(&self, after: &mut Option<String>) -> Result<Option<Vec<ShareRow>>> {
        const SELECT: &str = "SELECT name, epoch_key, value FROM quorate_records
            WHERE wallet = $1 AND name >= $2 AND length(epoch_key) > 0";

        let wallets = self.wallets(after.as_deref(), PAGE_LENGTH).await?;
        let Some(last) = wallets.last() else { return Ok(None) };
        *after = Some(last.clone());

        let shares = self.0.database.run(move |sql| {
            let mut shares = Vec::new();
            for wallet in wallets {
                let range = [Bytes(wallet.as_bytes()), Bytes(FIRST_EPOCH_KEY_NAME.as_bytes())];
                for mut row in sql.query(SELECT, &range)? {
                    shares.push(ShareRow {
                        wallet: wallet.clone(),
                        name: text(&row.bytes()?)?,
                        epoch_key: row.bytes()?.to_vec(),
                        value: row.bytes()?.to_vec(),
                    });
                }
            }
            Ok(Some(shares))
        });
        shares.await
    }

    /// One damaged record must not stop the work on all others.
    async fn readable_key(&self, row: &ShareRow) -> Result<Option<Zeroizing<Vec<u8>>>> {
        match self.unwrap_key(&row.wallet, &row.name, &row.epoch_key).await {
            Err(error @ (ServerError::Corrupt | ServerError::EpochKeyDestroyed)) => {
                tracing::error!(wallet = row.wallet, %error, "a share is unreadable");
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

/// Skips the records that have been replaced or erased since they were read.
fn swap_epoch_keys(
    sql: &mut dyn SqlConnection,
    current: &[u8],
    changes: &[(Vec<u8>, ShareRow)],
) -> Result<usize> {
    const RETIRE_UNWRAPPED: &str = "INSERT INTO quorate_retired_keys
        SELECT epoch_key, substr(wallet, 1, 0), substr(name, 1, 0) FROM quorate_records
        WHERE wallet = $1 AND name = $2 AND length(epoch_key) = 16 ON CONFLICT DO NOTHING";
    const SWAP: &str = "UPDATE quorate_records SET epoch_key = $4
        WHERE wallet = $1 AND name = $2 AND epoch_key = $3 RETURNING name";

    sql.begin()?;
    lock_current_key(sql, current)?;

    let mut count = 0_usize;
    for (wrapped, row) in changes {
        let (wallet, name) = (Bytes(row.wallet.as_bytes()), Bytes(row.name.as_bytes()));
        sql.query(RETIRE_UNWRAPPED, &[wallet, name])?;
        let swapped = sql.query(SWAP, &[wallet, name, Bytes(&row.epoch_key), Bytes(wrapped)])?;
        count = count.saturating_add(swapped.len());
    }
    sql.batch("COMMIT").map(|()| count)
}

fn retire_earlier_keys(sql: &mut dyn SqlConnection, current: &[u8]) -> Result<()> {
    const RETIRE: &str = "INSERT INTO quorate_retired_keys
        SELECT id, substr(id, 1, 0), substr(id, 1, 0) FROM quorate_master_keys
        WHERE id <> $1 AND number = $2 ON CONFLICT DO NOTHING";
    const DELETE: &str = "DELETE FROM quorate_master_keys WHERE id <> $1";

    sql.begin()?;
    lock_current_key(sql, current)?;
    sql.query(RETIRE, &[Bytes(current), Int(IN_VAULT.into())])?;
    sql.query(DELETE, &[Bytes(current)])?;
    sql.batch("COMMIT")
}
