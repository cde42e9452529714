//! An in-memory stand-in for the node's store. Every commit is atomic and durable at once.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;

use quorate_node_state::rows::{Lookup, RowError};

use crate::clock::ClockCheckpoint;
use crate::seal::Label;
use crate::store::{Change, Contents, Row, StoreError, Table};

#[derive(Clone, Debug)]
struct StoredRow {
    /// The sequence number of the write.
    number: u64,
    /// The witnessed time of the write, in milliseconds.
    at_ms: u64,
    body: Vec<u8>,
}

/// Everything that a store holds. A clone is a snapshot; the default is a new store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rows {
    mark: Option<ClockCheckpoint>,
    tables: BTreeMap<Table, BTreeMap<Vec<u8>, StoredRow>>,
    sealed: BTreeMap<Label, Vec<u8>>,
    written: u64,
}

impl Rows {
    /// Applies changes as the store does, except that an expiry scans the whole table. There is no
    /// `mark` for the rows that a store is created with.
    ///
    /// # Errors
    /// `Conflict` if an appended row exists already. Nothing is written then.
    pub(crate) fn commit(
        &mut self,
        changes: Vec<Change>,
        mark: Option<ClockCheckpoint>,
    ) -> Result<(), StoreError> {
        self.check_appends(&changes)?;
        let at_ms = mark.map_or(0, |mark| mark.witnessed_ms);
        for change in changes {
            self.apply(change, at_ms);
        }
        if self.mark.is_none_or(|last| last.witnessed_ms <= at_ms) {
            self.mark = mark;
        }
        Ok(())
    }

    fn check_appends(&self, changes: &[Change]) -> Result<(), StoreError> {
        let mut exists = BTreeMap::new();
        for change in changes {
            match change {
                Change::Append { table, key, .. } => {
                    let earlier = exists.insert((table, key), true);
                    if earlier.unwrap_or_else(|| self.get(*table, key).is_some()) {
                        return Err(StoreError::Conflict { table: table.name() });
                    }
                }
                Change::Put { table, key, .. } => drop(exists.insert((table, key), true)),
                Change::Remove { table, key } => drop(exists.insert((table, key), false)),
                _ => {}
            }
        }
        Ok(())
    }

    fn apply(&mut self, change: Change, at_ms: u64) {
        match change {
            Change::Append { table, key, body } | Change::Put { table, key, body } => {
                self.written += 1;
                let row = StoredRow { number: self.written, at_ms, body };
                self.table(table).insert(key, row);
            }
            Change::Remove { table, key } => drop(self.table(table).remove(&key)),
            Change::Prune { table, through } => {
                self.table(table).retain(|_, row| row.number > through);
            }
            Change::Expire { table, before_ms } => {
                self.table(table).retain(|_, row| row.at_ms >= before_ms);
            }
            Change::Seal { label, record } => drop(self.sealed.insert(label, record)),
            Change::Erase { label } => drop(self.sealed.remove(&label)),
            other => panic!("unsupported change {other:?}"),
        }
    }

    fn table(&mut self, table: Table) -> &mut BTreeMap<Vec<u8>, StoredRow> {
        self.tables.entry(table).or_default()
    }

    fn get(&self, table: Table, key: &[u8]) -> Option<&StoredRow> {
        self.tables.get(&table)?.get(key)
    }

    /// Returns the rows of a table in the order of writing.
    pub(crate) fn rows(&self, table: Table) -> Vec<Row> {
        let rows = self.tables.get(&table).into_iter().flatten();
        let mut rows: Vec<Row> =
            rows.map(|(key, row)| Row::new(row.number, key.clone(), row.body.clone())).collect();
        rows.sort_unstable_by_key(|row| row.number);
        rows
    }

    /// Returns the data that a node reads at startup.
    pub(crate) fn contents(&self) -> Contents {
        let tables = self.tables.keys().filter(|table| table.is_read_whole());
        let logs = tables.map(|table| (*table, self.rows(*table)));
        Contents::of(self.mark, logs.collect(), self.sealed.iter())
    }
}

/// The store of a running node, which its state reads through [`Lookup`].
#[derive(Debug)]
pub(crate) struct RowStore(Mutex<Rows>);

impl RowStore {
    pub(crate) const fn new(rows: Rows) -> Self {
        Self(Mutex::new(rows))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Rows> {
        self.0.lock()
    }
}

impl Lookup for RowStore {
    fn lookup(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, RowError> {
        Ok(self.lock().get(table, key).map(|row| row.body.clone()))
    }
}
