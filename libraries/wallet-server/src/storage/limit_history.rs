//! The limits that the replicas enforce, and those that they enforced less than a window ago.
//!
//! Each start first takes the backup folder's copy into the database. So a restore needs no step
//! for them, and a start on an empty database forgets none.

use tokio::runtime::Handle;

use super::backup::BackupFolder;
use super::{Storage, text};
use crate::database::Parameter::{Bytes, Int};
use crate::database::SqlConnection;
use crate::error::Result;

/// Takes the place of the wallet when a limit is encrypted. No wallet has this name.
const LIMIT_SCOPE: &str = ".limits";
const FILE: &str = "limits";

/// `ends_at_ms` is 0 for a limit that is configured.
const END_ALL: &str = "UPDATE quorate_limits SET ends_at_ms = $1 + window_ms WHERE ends_at_ms = 0";
const DELETE_ENDED: &str = "DELETE FROM quorate_limits WHERE ends_at_ms <= $1";
/// Never brings an end forward, because the folder's copy may be older than the database.
const UPSERT: &str = "INSERT INTO quorate_limits AS l VALUES ($1, $2, $3, $4)
    ON CONFLICT (counter) DO UPDATE SET value = $2, ends_at_ms = excluded.ends_at_ms
    WHERE l.ends_at_ms <> 0 AND (excluded.ends_at_ms = 0 OR excluded.ends_at_ms > l.ends_at_ms)";
const SELECT_ALL: &str =
    "SELECT counter, value, window_ms, ends_at_ms FROM quorate_limits ORDER BY counter";

pub(crate) struct StoredLimit {
    pub(crate) counter: String,
    pub(crate) text: String,
    /// The time for which the limit stays in force, if it is not configured from now on.
    pub(crate) duration_ms: u64,
}

/// A row of `quorate_limits`, with its value decrypted.
struct LimitRow {
    counter: String,
    text: String,
    window_ms: i64,
    ends_at_ms: i64,
}

impl Storage {
    /// Stores the configured limits, and returns the earlier ones that are still in force.
    pub(crate) async fn replace_limits(
        &self,
        limits: Vec<StoredLimit>,
    ) -> Result<Vec<StoredLimit>> {
        self.claim_backup_folder().await?;
        let now_ms = self.0.database.run(|sql| sql.now_ms()).await?;

        let rows = match &self.0.backups {
            None => self.update_limits(Vec::new(), limits, now_ms).await?,
            Some(folder) => {
                let storage = self.clone();
                folder.run(move |folder| storage.update_with_copy(folder, limits, now_ms)).await?
            }
        };

        let replaced = rows.into_iter().filter(|row| row.ends_at_ms > now_ms);
        let limits = replaced.map(|LimitRow { counter, text, ends_at_ms, .. }| StoredLimit {
            counter,
            text,
            duration_ms: ends_at_ms.abs_diff(now_ms),
        });
        Ok(limits.collect())
    }

    /// Updates the database from the folder's copy, and then that copy. This blocks.
    fn update_with_copy(
        &self,
        folder: &BackupFolder,
        limits: Vec<StoredLimit>,
        now_ms: i64,
    ) -> Result<Vec<LimitRow>> {
        let secret = &self.0.secret;
        let _lock = folder.lock(FILE)?;

        let mut copied = Vec::new();
        if let Some(bytes) = folder.read_file(FILE)? {
            let plaintext = secret.decrypt(&[], LIMIT_SCOPE, FILE, &bytes).ok();
            let rows = plaintext.and_then(|plaintext| decode(&plaintext));
            copied = rows.ok_or_else(|| folder.damage(FILE))?;
        }

        let rows = Handle::current().block_on(self.update_limits(copied, limits, now_ms))?;
        let bytes = secret.encrypt(&[], LIMIT_SCOPE, FILE, encode(&rows).as_bytes())?;
        folder.replace_file(FILE, FILE, &bytes)?;
        Ok(rows)
    }

    /// Stores `copied`, replaces the configured limits with `limits`, and returns all rows.
    async fn update_limits(
        &self,
        copied: Vec<LimitRow>,
        limits: Vec<StoredLimit>,
        now_ms: i64,
    ) -> Result<Vec<LimitRow>> {
        let storage = self.clone();
        let updated = self.0.database.run(move |sql| {
            sql.begin()?;
            for row in copied {
                storage.put_limit(sql, &row)?;
            }
            sql.query(END_ALL, &[Int(now_ms)])?;
            sql.query(DELETE_ENDED, &[Int(now_ms)])?;
            for StoredLimit { counter, text, duration_ms } in limits {
                let window_ms = duration_ms.cast_signed();
                storage.put_limit(sql, &LimitRow { counter, text, window_ms, ends_at_ms: 0 })?;
            }

            let mut rows = Vec::new();
            for mut row in sql.query(SELECT_ALL, &[])? {
                let counter = text(&row.bytes()?)?;
                let value = storage.0.secret.decrypt(&[], LIMIT_SCOPE, &counter, &row.bytes()?)?;
                let text = text(&value)?;
                rows.push(LimitRow {
                    counter,
                    text,
                    window_ms: row.int()?,
                    ends_at_ms: row.int()?,
                });
            }
            sql.batch("COMMIT").map(|()| rows)
        });
        updated.await
    }

    fn put_limit(&self, sql: &mut dyn SqlConnection, row: &LimitRow) -> Result<()> {
        let value = self.0.secret.encrypt(&[], LIMIT_SCOPE, &row.counter, row.text.as_bytes())?;
        let counter = Bytes(row.counter.as_bytes());
        sql.query(UPSERT, &[counter, Bytes(&value), Int(row.window_ms), Int(row.ends_at_ms)])?;
        Ok(())
    }
}

/// Ends every field with a zero byte, which no valid setting has.
fn encode(rows: &[LimitRow]) -> String {
    let lines = rows.iter().map(|LimitRow { counter, text, window_ms, ends_at_ms }| {
        format!("{counter}\0{text}\0{window_ms}\0{ends_at_ms}\0")
    });
    lines.collect()
}

fn decode(bytes: &[u8]) -> Option<Vec<LimitRow>> {
    let mut fields = str::from_utf8(bytes).ok()?.split_terminator('\0');
    let mut rows = Vec::new();
    while let Some(counter) = fields.next() {
        rows.push(LimitRow {
            counter: counter.to_owned(),
            text: fields.next()?.to_owned(),
            window_ms: fields.next()?.parse().ok()?,
            ends_at_ms: fields.next()?.parse().ok()?,
        });
    }
    Some(rows)
}
