//! Applies the changes of one transaction and updates the head record.
//!
//! The head authenticates every log and keyed table, so it is written in the same transaction as
//! their rows. A keyed table's rows are hashed into *buckets*, each with a *tag* (a MAC) over its
//! rows. A `BucketId` names a table and a bucket.

use parking_lot::Mutex;
use std::collections::BTreeMap;

use rusqlite::Connection;

use super::head::Head;
use super::keyed::{self, BucketId, BucketRow, Tag, Tags};
use super::open::{damaged, failed, run, unreadable};
use super::{Change, StoreError, Table, log};
use crate::seal::Vault;

/// A transaction in progress.
pub(super) struct Draft<'a> {
    connection: &'a Connection,
    vault: &'a Vault,
    tags: &'a Mutex<Tags>,
    pub(super) head: Head,
    /// The time recorded for its rows, in milliseconds of witnessed time: the node's own time
    /// scale, which never decreases.
    pub(super) at_ms: u64,
    /// The new tags of the buckets that this transaction has changed.
    buckets: BTreeMap<BucketId, Tag>,
}

impl<'a> Draft<'a> {
    pub(super) const fn new(
        connection: &'a Connection,
        vault: &'a Vault,
        tags: &'a Mutex<Tags>,
        head: Head,
    ) -> Self {
        Self { connection, vault, tags, head, at_ms: 0, buckets: BTreeMap::new() }
    }

    // The wildcard is required because `Change` is non-exhaustive; it must match no variant.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn apply(&mut self, change: &Change) -> Result<(), StoreError> {
        match change {
            Change::Append { table, key, body } if table.is_keyed() => {
                self.write(*table, key, body, true)
            }
            Change::Append { table, key, body } => {
                let extent = self.head.extent(*table);
                let extent = log::append(self.connection, extent, self.vault, *table, key, body)?;
                self.head.set(*table, extent);
                Ok(())
            }
            Change::Seal { label, record } => {
                let sql = "INSERT INTO sealed (id, body) VALUES (?1, ?2) ON CONFLICT (id) DO UPDATE SET body = excluded.body";
                run(self.connection, sql, (label.row(), record))
            }
            Change::Erase { label } => {
                let sql = "DELETE FROM sealed WHERE id = ?1";
                run(self.connection, sql, (label.row(),))
            }
            Change::Prune { table, through } if table.is_keyed() => self.prune(*table, *through),
            Change::Prune { table, through } => {
                let extent = self.head.extent(*table);
                let extent = log::prune(self.connection, extent, *table, *through)?;
                self.head.set(*table, extent);
                Ok(())
            }
            Change::Put { table, key, body } => self.write(*table, key, body, false),
            Change::Remove { table, key } => self.remove(*table, key),
            Change::Expire { table, before_ms } => self.expire(*table, *before_ms),
            _ => Err(StoreError::Unavailable { reason: format!("unsupported change {change:?}") }),
        }
    }

    /// Writes the tags and the head. The returned head is valid once the transaction commits;
    /// [`Tags::end`] must follow either way.
    pub(super) fn finish(mut self) -> Result<Head, StoreError> {
        for (place, tag) in &self.buckets {
            keyed::write_tag(self.connection, *place, *tag)?;
        }

        let roots = keyed::lock(self.tags).begin(self.vault, self.buckets)?;
        for (table, root) in roots {
            let mut extent = self.head.extent(table);
            extent.last_tag = root;
            self.head.set(table, extent);
        }

        let sql = "INSERT INTO meta (name, body) VALUES ('head', ?1) ON CONFLICT (name) DO UPDATE SET body = excluded.body";
        run(self.connection, sql, (self.head.encode(self.vault)?,))?;
        Ok(self.head)
    }

    /// Returns a bucket's rows as of this transaction, verified: a write must not authenticate rows
    /// that were tampered with.
    fn bucket(&self, place: BucketId) -> Result<Vec<BucketRow>, StoreError> {
        let rows = keyed::rows(self.connection, place)?;
        let expected = self.buckets.get(&place).copied();
        let expected = expected.unwrap_or_else(|| keyed::lock(self.tags).tag(&place));
        if keyed::tag(self.vault, place, &rows)? == expected {
            Ok(rows)
        } else {
            Err(keyed::changed(place))
        }
    }

    fn place(&self, table: Table, key: &[u8]) -> Result<BucketId, StoreError> {
        if table.is_keyed() {
            keyed::place(self.vault, table, key)
        } else {
            Err(StoreError::NotKeyed { table: table.name() })
        }
    }

    /// Writes a row of a keyed table. With `must_be_new`, an existing row with its key is a
    /// conflict.
    fn write(
        &mut self,
        table: Table,
        key: &[u8],
        body: &[u8],
        must_be_new: bool,
    ) -> Result<(), StoreError> {
        let place = self.place(table, key)?;
        let mut rows = self.bucket(place)?;
        let conflict = || StoreError::Conflict { table: table.name() };
        let found = rows.binary_search_by(|row| row.key.as_slice().cmp(key));
        if must_be_new && found.is_ok() {
            return Err(conflict());
        }

        let mut extent = self.head.extent(table);
        extent.last = extent.last.saturating_add(1);
        let full = |_| damaged(table.name(), extent.last, "the table is full");
        let row = BucketRow {
            key: key.to_vec(),
            number: i64::try_from(extent.last).map_err(full)?,
            at_ms: i64::try_from(self.at_ms).unwrap_or(i64::MAX),
            body: body.to_vec(),
        };

        let sql = format!(
            "INSERT INTO {} (bucket, key, number, at_ms, body) VALUES (?1, ?2, ?3, ?4, ?5) \
             ON CONFLICT (bucket, key) DO UPDATE SET number = excluded.number, at_ms = excluded.at_ms, body = excluded.body",
            table.name()
        );
        let values = (place.1, &row.key, row.number, row.at_ms, &row.body);
        let written = self.connection.prepare_cached(&sql);
        let written = written.and_then(|mut statement| statement.execute(values));
        written.map_err(|error| match error.sqlite_error_code() {
            Some(rusqlite::ErrorCode::ConstraintViolation) => conflict(),
            _ => failed(&error),
        })?;

        match found {
            Ok(position) => {
                if let Some(old) = rows.get_mut(position) {
                    *old = row;
                }
            }
            Err(position) => rows.insert(position, row),
        }
        self.head.set(table, extent);
        self.update_tag(place, &rows)
    }

    /// Records the tag of a bucket's new rows.
    fn update_tag(&mut self, place: BucketId, rows: &[BucketRow]) -> Result<(), StoreError> {
        let tag = keyed::tag(self.vault, place, rows)?;
        self.buckets.insert(place, tag);
        Ok(())
    }

    fn remove(&mut self, table: Table, key: &[u8]) -> Result<(), StoreError> {
        let place = self.place(table, key)?;
        self.retain(place, |row| row.key != key)
    }

    /// Removes the rows of a bucket for which `keep` is false.
    fn retain(
        &mut self,
        place: BucketId,
        keep: impl Fn(&BucketRow) -> bool,
    ) -> Result<(), StoreError> {
        let rows = self.bucket(place)?;
        let (kept, removed): (Vec<BucketRow>, Vec<BucketRow>) = rows.into_iter().partition(keep);

        let (table, bucket) = place;
        let sql = format!("DELETE FROM {} WHERE bucket = ?1 AND key = ?2", table.name());
        for row in &removed {
            run(self.connection, &sql, (bucket, &row.key))?;
        }
        if removed.is_empty() {
            return Ok(());
        }
        self.update_tag(place, &kept)
    }

    /// Removes older rows from the next few buckets only. Repeated calls cover the table.
    fn expire(&mut self, table: Table, before_ms: u64) -> Result<(), StoreError> {
        if !table.is_keyed() {
            return Err(StoreError::NotKeyed { table: table.name() });
        }
        let before_ms = i64::try_from(before_ms).unwrap_or(i64::MAX);
        let next = keyed::lock(self.tags).sweep(table);
        next.into_iter().try_for_each(|place| self.retain(place, |row| row.at_ms >= before_ms))
    }

    /// Removes rows by their numbers. It reads the whole table.
    fn prune(&mut self, table: Table, through: u64) -> Result<(), StoreError> {
        let through = i64::try_from(through).unwrap_or(i64::MAX);
        let sql = format!("SELECT DISTINCT bucket FROM {} WHERE number <= ?1", table.name());
        let read = || {
            let mut statement = self.connection.prepare_cached(&sql)?;
            let buckets = statement.query_map([through], |row| row.get(0))?;
            buckets.collect::<Result<Vec<u16>, _>>()
        };
        let buckets = read().map_err(|error| unreadable(table.name(), 0, &error))?;

        buckets
            .into_iter()
            .try_for_each(|bucket| self.retain((table, bucket), |row| row.number > through))
    }
}
