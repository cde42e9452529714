//! Keyed tables: a keyed hash assigns rows to buckets, and each bucket has a *tag*, which
//! is a MAC over all its rows.
//!
//! The tags of 256 buckets form a group tag, and the group tags form the root tag in the head
//! record. A change recomputes one bucket and one group, whatever the table's size. Without the
//! data key, nobody can choose keys that fill one bucket.

use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};

use quorate_node_state::codec::Writer;
use rusqlite::Connection;

use super::head::Head;
use super::open::{damaged, run, unreadable};
use super::{EXPIRE_STEP, Row, StoreError, Table};
use crate::seal::Vault;

/// The columns of a keyed table.
pub(super) const COLUMNS: &str = "bucket INTEGER NOT NULL, key BLOB NOT NULL, number INTEGER NOT NULL, at_ms INTEGER NOT NULL, body BLOB NOT NULL, PRIMARY KEY (bucket, key)";

/// The columns of the table of tags.
pub(super) const TAG_COLUMNS: &str =
    "name TEXT NOT NULL, bucket INTEGER NOT NULL, tag BLOB NOT NULL, PRIMARY KEY (name, bucket)";

/// A bucket of a table.
pub(super) type BucketId = (Table, u16);

/// The tag of a bucket; none for an empty one.
pub(super) type Tag = Option<[u8; 32]>;

/// One row of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BucketRow {
    pub(super) key: Vec<u8>,
    /// Sequence number of the write within the table.
    pub(super) number: i64,
    /// Time of the write, in milliseconds of witnessed time, which never decreases.
    pub(super) at_ms: i64,
    pub(super) body: Vec<u8>,
}

/// Returns the bucket of a key.
pub(super) fn place(vault: &Vault, table: Table, key: &[u8]) -> Result<BucketId, StoreError> {
    let hash = vault.row_tag(&[b"place", table.name().as_bytes(), key])?;
    let [high, low, ..] = hash;
    Ok((table, u16::from_be_bytes([high, low])))
}

/// The tag of a bucket with these rows, in the order of their keys.
pub(super) fn tag(
    vault: &Vault,
    (table, bucket): BucketId,
    rows: &[BucketRow],
) -> Result<Tag, StoreError> {
    if rows.is_empty() {
        return Ok(None);
    }

    let all = rows.iter().fold(Writer::new(), |all, row| {
        all.bytes(&row.key)
            .fixed(&row.number.to_be_bytes())
            .fixed(&row.at_ms.to_be_bytes())
            .bytes(&row.body)
    });

    let name = table.name().as_bytes();
    let tag = vault.row_tag(&[b"bucket", name, &bucket.to_be_bytes(), &all.finish()])?;
    Ok(Some(tag))
}

/// The rows of a bucket, in the order of their keys; not checked.
pub(super) fn rows(
    connection: &Connection,
    (table, bucket): BucketId,
) -> Result<Vec<BucketRow>, StoreError> {
    let sql = format!(
        "SELECT key, number, at_ms, body FROM {} WHERE bucket = ?1 ORDER BY key",
        table.name()
    );
    let read = || {
        let mut statement = connection.prepare_cached(&sql)?;
        let rows = statement.query_map([bucket], |row| {
            Ok(BucketRow {
                key: row.get(0)?,
                number: row.get(1)?,
                at_ms: row.get(2)?,
                body: row.get(3)?,
            })
        })?;
        rows.collect::<Result<Vec<_>, _>>()
    };
    read().map_err(|error| unreadable(table.name(), 0, &error))
}

/// Returns the error for a bucket whose rows do not match its tag.
pub(super) fn changed((table, bucket): BucketId) -> StoreError {
    let what = format!("a row of bucket {bucket} was changed, removed, added or put back");
    damaged(table.name(), 0, what)
}

/// Reads a whole table and passes each bucket's rows to `each`, unverified.
fn buckets(
    connection: &Connection,
    table: Table,
    mut each: impl FnMut(BucketId, Vec<BucketRow>) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let failed = |error: rusqlite::Error| unreadable(table.name(), 0, &error);
    let sql = format!(
        "SELECT bucket, key, number, at_ms, body FROM {} ORDER BY bucket, key",
        table.name()
    );
    let mut statement = connection.prepare(&sql).map_err(failed)?;
    let mut cursor = statement.query([]).map_err(failed)?;

    let mut bucket = 0;
    let mut rows = Vec::new();
    while let Some(row) = cursor.next().map_err(failed)? {
        let next: u16 = row.get(0).map_err(failed)?;
        if next != bucket && !rows.is_empty() {
            each((table, bucket), core::mem::take(&mut rows))?;
        }
        bucket = next;

        let read = || {
            Ok(BucketRow {
                key: row.get(1)?,
                number: row.get(2)?,
                at_ms: row.get(3)?,
                body: row.get(4)?,
            })
        };
        rows.push(read().map_err(failed)?);
    }

    if rows.is_empty() {
        return Ok(());
    }
    each((table, bucket), rows)
}

/// Writes the tag of a bucket.
pub(super) fn write_tag(
    connection: &Connection,
    (table, bucket): BucketId,
    tag: Tag,
) -> Result<(), StoreError> {
    let name = table.name();
    match tag {
        Some(tag) => run(
            connection,
            "INSERT INTO tags (name, bucket, tag) VALUES (?1, ?2, ?3) ON CONFLICT (name, bucket) DO UPDATE SET tag = excluded.tag",
            (name, bucket, tag),
        ),
        None => run(connection, "DELETE FROM tags WHERE name = ?1 AND bucket = ?2", (name, bucket)),
    }
}

/// The tags of one table.
#[derive(Debug, Default)]
struct Tree {
    buckets: BTreeMap<u16, [u8; 32]>,
    groups: BTreeMap<u8, [u8; 32]>,
    /// Groups whose tags must be recomputed.
    stale: BTreeSet<u8>,
}

impl Tree {
    fn set(&mut self, bucket: u16, tag: Tag) {
        match tag {
            Some(tag) => self.buckets.insert(bucket, tag),
            None => self.buckets.remove(&bucket),
        };
        let [group, _] = bucket.to_be_bytes();
        self.stale.insert(group);
    }

    /// The tag over all buckets; zeros for an empty table.
    fn root(&mut self, vault: &Vault, table: Table) -> Result<[u8; 32], StoreError> {
        let name = table.name().as_bytes();
        while let Some(group) = self.stale.first().copied() {
            let first = u16::from_be_bytes([group, 0]);
            let last = u16::from_be_bytes([group, u8::MAX]);
            let tags = self.buckets.range(first..=last);
            let tags = tags.fold(Writer::new(), |all, (bucket, tag)| all.u16(*bucket).fixed(tag));
            match tags.finish() {
                tags if tags.is_empty() => self.groups.remove(&group),
                tags => {
                    let tag = vault.row_tag(&[b"group", name, &[group], &tags])?;
                    self.groups.insert(group, tag)
                }
            };
            self.stale.remove(&group);
        }

        if self.groups.is_empty() {
            return Ok([0; 32]);
        }
        let mut tags = Vec::with_capacity(self.groups.len().saturating_mul(33));
        for (group, tag) in &self.groups {
            tags.push(*group);
            tags.extend_from_slice(tag);
        }
        Ok(vault.row_tag(&[b"buckets", name, &tags])?)
    }
}

/// The tags of all buckets, in memory. The writer updates them and lookups verify against them.
#[derive(Debug, Default)]
pub(super) struct Tags {
    tables: BTreeMap<Table, Tree>,
    /// Previous tags of the buckets that the current commit changes. Lookups may still see the old
    /// rows.
    before: BTreeMap<BucketId, Tag>,
    /// The bucket at which the next expiry scan of each table starts.
    swept: BTreeMap<Table, u16>,
}

/// Locks the tags. Hold the lock only briefly, and never across an fsync.
pub(super) fn lock(tags: &Mutex<Tags>) -> MutexGuard<'_, Tags> {
    tags.lock()
}

impl Tags {
    /// Reads the tags and verifies them against the head.
    pub(super) fn read(
        connection: &Connection,
        head: &Head,
        vault: &Vault,
    ) -> Result<Self, StoreError> {
        let mut all = Self::default();
        let failed = |error: rusqlite::Error| unreadable("tags", 0, &error);
        let sql = "SELECT bucket, tag FROM tags WHERE name = ?1";
        let mut statement = connection.prepare(sql).map_err(failed)?;

        for table in Table::KEYED {
            let mut tree = Tree::default();
            let mut cursor = statement.query([table.name()]).map_err(failed)?;
            while let Some(row) = cursor.next().map_err(failed)? {
                let bucket = row.get(0).map_err(failed)?;
                let tag = row.get(1).map_err(failed)?;
                tree.set(bucket, Some(tag));
            }

            if tree.root(vault, table)? != head.extent(table).last_tag {
                let what = "the tags of its rows were changed, removed or put back";
                return Err(damaged(table.name(), 0, what));
            }
            all.tables.insert(table, tree);
        }
        Ok(all)
    }

    /// Computes and writes the tags of a table that was filled without them, and returns its root
    /// tag.
    pub(super) fn make(
        connection: &Connection,
        vault: &Vault,
        table: Table,
    ) -> Result<[u8; 32], StoreError> {
        let mut tree = Tree::default();
        buckets(connection, table, |place, rows| {
            let tag = tag(vault, place, &rows)?;
            tree.set(place.1, tag);
            write_tag(connection, place, tag)
        })?;
        tree.root(vault, table)
    }

    /// Reads and verifies all rows of a table, in the order in which they were written.
    pub(super) fn read_whole(
        &self,
        connection: &Connection,
        vault: &Vault,
        table: Table,
    ) -> Result<Vec<Row>, StoreError> {
        let mut all = Vec::new();
        let mut found = 0_usize;
        buckets(connection, table, |place, rows| {
            if tag(vault, place, &rows)? != self.tag(&place) {
                return Err(changed(place));
            }
            found = found.saturating_add(1);
            all.extend(rows.into_iter().map(|row| {
                Row::new(u64::try_from(row.number).unwrap_or_default(), row.key, row.body)
            }));
            Ok(())
        })?;

        // A bucket that has lost all its rows was not visited above, so the buckets are counted.
        if self.tables.get(&table).is_some_and(|tree| tree.buckets.len() != found) {
            return Err(damaged(table.name(), 0, "all rows of a bucket are gone"));
        }

        all.sort_unstable_by_key(|row| row.number);
        Ok(all)
    }

    /// Returns the expected tag of a bucket.
    pub(super) fn tag(&self, (table, bucket): &BucketId) -> Tag {
        let tree = self.tables.get(table)?;
        tree.buckets.get(bucket).copied()
    }

    /// Returns whether a reader that runs concurrently with the writer may see this tag.
    pub(super) fn allows(&self, place: &BucketId, tag: Tag) -> bool {
        self.tag(place) == tag || self.before.get(place) == Some(&tag)
    }

    /// Applies the tags of an imminent commit and returns the new root tags.
    pub(super) fn begin(
        &mut self,
        vault: &Vault,
        changed: BTreeMap<BucketId, Tag>,
    ) -> Result<BTreeMap<Table, [u8; 32]>, StoreError> {
        let tables: BTreeSet<Table> = changed.keys().map(|(table, _)| *table).collect();
        for (place, tag) in changed {
            let before = self.tag(&place);
            self.before.insert(place, before);
            self.set(place, tag);
        }

        let roots = tables.into_iter().map(|table| {
            let tree = self.tables.entry(table).or_default();
            Ok((table, tree.root(vault, table)?))
        });
        roots.collect()
    }

    /// Ends a commit, and restores the previous tags if it failed.
    pub(super) fn end(&mut self, committed: bool) {
        let before = core::mem::take(&mut self.before);
        if !committed {
            for (place, tag) in before {
                self.set(place, tag);
            }
        }
    }

    fn set(&mut self, (table, bucket): BucketId, tag: Tag) {
        self.tables.entry(table).or_default().set(bucket, tag);
    }

    /// Returns the non-empty buckets of a table, starting at `from`.
    pub(super) fn buckets_from(&self, table: Table, from: u16) -> Vec<BucketId> {
        let tree = self.tables.get(&table);
        let buckets = tree.map(|tree| tree.buckets.range(from..));
        let buckets = buckets.into_iter().flatten();
        buckets.map(|(bucket, _)| (table, *bucket)).collect()
    }

    /// Returns the next buckets to scan for expired rows, wrapping around at the end.
    pub(super) fn sweep(&mut self, table: Table) -> Vec<BucketId> {
        let Some(tree) = self.tables.get(&table) else {
            return Vec::new();
        };

        let from = self.swept.get(&table).copied().unwrap_or_default();
        let later = tree.buckets.range(from..);
        let earlier = tree.buckets.range(..from);
        let next = later.chain(earlier).take(EXPIRE_STEP);
        let next: Vec<BucketId> = next.map(|(bucket, _)| (table, *bucket)).collect();
        if let Some((_, last)) = next.last() {
            self.swept.insert(table, last.wrapping_add(1));
        }
        next
    }
}
