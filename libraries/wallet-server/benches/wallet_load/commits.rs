//! Counts the commits that wrote to the database or the vault, from their write-ahead logs.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use postgres::{Client, NoTls};

use crate::{STORES, postgres_url};

/// The offset of `iChange` in SQLite's WAL index, which every commit increments.
const CHANGE_COUNTER: u64 = 8;

pub(crate) struct CommitCounter {
    /// SQLite's WAL indexes. They stay open, because closing one would release this process's locks.
    indexes: Vec<File>,
    /// A PostgreSQL server has one log for all its databases.
    url: Option<String>,
}

/// A position in the logs.
pub(crate) struct LogPosition {
    changes: u32,
    lsn: Option<String>,
}

impl CommitCounter {
    pub(crate) fn open(folder: &Path) -> Self {
        let files = STORES.into_iter().filter(|name| postgres_url(name).is_none());
        let indexes = files.map(|name| File::open(folder.join(format!("{name}-shm"))).unwrap());
        Self { indexes: indexes.collect(), url: STORES.into_iter().find_map(postgres_url) }
    }

    pub(crate) fn position(&self) -> LogPosition {
        let changes = self.indexes.iter().map(|index| {
            let mut bytes = [0; 4];
            index.read_exact_at(&mut bytes, CHANGE_COUNTER).unwrap();
            u32::from_ne_bytes(bytes)
        });
        LogPosition { changes: changes.sum(), lsn: self.query("SELECT pg_current_wal_flush_lsn()") }
    }

    pub(crate) fn commits_since(&self, start: &LogPosition) -> u32 {
        // Transaction ids would also count savepoints, and the statistics read-only transactions.
        let records = start.lsn.as_ref().and_then(|lsn| {
            self.query(&format!(
                "CREATE EXTENSION IF NOT EXISTS pg_walinspect;
                 SELECT count(*) FROM pg_get_wal_records_info('{lsn}', pg_current_wal_flush_lsn())
                 WHERE resource_manager = 'Transaction' AND record_type = 'COMMIT'"
            ))
        });
        self.position().changes - start.changes + records.map_or(0, |it| it.parse().unwrap())
    }

    /// Returns the value that `sql` selects, if PostgreSQL is in use.
    fn query(&self, sql: &str) -> Option<String> {
        let url = self.url.as_ref()?;
        // The client has a runtime of its own.
        let messages =
            tokio::task::block_in_place(|| Client::connect(url, NoTls)?.simple_query(sql));
        messages.unwrap().iter().find_map(|message| match message {
            postgres::SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
            _ => None,
        })
    }
}
