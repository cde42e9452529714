//! Stored rows, and read access to them.

use core::fmt;

use crate::clock::Mark;
use crate::codec::Malformed;
use crate::store::{Row, Table};

/// The verified rows that are read at startup, without the sealed records.
pub(crate) trait StoredRows {
    /// The rows of a log, or of [`Table::Intents`] or [`Table::Ledger`], oldest first.
    fn rows(&self, table: Table) -> &[Row];

    /// The last trusted time; `None` if the node has never run.
    fn mark(&self) -> Option<Mark>;
}

/// Read access to rows that are not kept in memory: idempotency keys and archived totals.
pub(crate) trait Lookup: fmt::Debug + Send + Sync {
    /// Returns the body of a row of a keyed table.
    fn lookup(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, RowError>;
}

/// Error of reading a row. The store reports each case with the same text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RowError {
    /// The stored data fails its integrity checks.
    #[error(
        "store damaged in {table}, row {row}: {what}; restore this node's own backup or rebuild the node, do not edit the file"
    )]
    Damaged {
        /// The table.
        table: &'static str,
        /// The row, or 0 for the table as a whole.
        row: u64,
        /// Description of the damage.
        what: String,
    },
    /// The disk is failing, or the store is closed.
    #[error(
        "the store cannot be written ({reason}); free space or repair the disk, then ask again"
    )]
    Unavailable {
        /// The system's error message.
        reason: String,
    },
}

/// Builds the error for an authentic row that does not decode, which other software must have
/// written.
pub(crate) fn damaged_row(table: Table, row: &Row) -> impl Fn(Malformed) -> RowError {
    let number = row.number;
    move |error| RowError::Damaged { table: table.name(), row: number, what: error.to_string() }
}
