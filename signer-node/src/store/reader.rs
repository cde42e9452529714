//! Reads rows of keyed tables concurrently with the writer.
//!
//! A keyed table spreads its rows over buckets. Every read fetches a whole bucket and compares its
//! tag (a MAC) with the one in memory, so it detects a changed or missing row.

use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;

use rusqlite::Connection;

use super::keyed::{self, Tags};
use super::open::{connect, unreadable};
use super::{RowPage, StoreError, Table, writer_stopped};
use crate::seal::Vault;

/// A page ends with the bucket in which it reaches this many rows.
const PAGE_ROWS: usize = 1_024;

/// A separate read connection, which never waits for a write.
pub(super) struct Reader {
    /// None once the store is closed.
    connection: Mutex<Option<Connection>>,
    vault: Arc<Vault>,
    tags: Arc<Mutex<Tags>>,
}

impl Reader {
    pub(super) fn open(
        path: &Path,
        vault: Arc<Vault>,
        tags: Arc<Mutex<Tags>>,
    ) -> Result<Self, StoreError> {
        let connection = connect(path)?;
        let read_only = connection.pragma_update(None, "query_only", true);
        read_only.map_err(|error| unreadable("meta", 0, &error))?;
        Ok(Self { connection: Mutex::new(Some(connection)), vault, tags })
    }

    pub(super) fn lookup(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        if !table.is_keyed() {
            return Err(StoreError::NotKeyed { table: table.name() });
        }

        let place = keyed::place(&self.vault, table, key)?;
        let guard = self.lock();
        let connection = guard.as_ref().ok_or_else(writer_stopped)?;

        // Hold the lock while reading, so that both the old and the new tag of a concurrent commit
        // are accepted.
        let tags = keyed::lock(&self.tags);
        let rows = keyed::rows(connection, place)?;
        if !tags.allows(&place, keyed::tag(&self.vault, place, &rows)?) {
            return Err(keyed::changed(place));
        }

        let found = rows.into_iter().find(|row| row.key == key);
        Ok(found.map(|row| row.body))
    }

    /// Returns a page of a table, starting at bucket `from`.
    pub(super) fn page(&self, table: Table, from: u16) -> Result<RowPage, StoreError> {
        let guard = self.lock();
        let connection = guard.as_ref().ok_or_else(writer_stopped)?;
        let tags = keyed::lock(&self.tags);

        let mut page = Vec::new();
        for place in tags.buckets_from(table, from) {
            if page.len() >= PAGE_ROWS {
                return Ok((page, Some(place.1)));
            }
            let rows = keyed::rows(connection, place)?;
            if !tags.allows(&place, keyed::tag(&self.vault, place, &rows)?) {
                return Err(keyed::changed(place));
            }
            page.extend(rows.into_iter().map(|row| (row.key, row.body)));
        }
        Ok((page, None))
    }

    /// Closes the connection.
    pub(super) fn close(&self) {
        drop(self.lock().take());
    }

    fn lock(&self) -> parking_lot::MutexGuard<'_, Option<Connection>> {
        self.connection.lock()
    }
}
