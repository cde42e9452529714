//! The rows of the node's store, and the traits through which the state reads them.
//!
//! A table is either a *log*, which is read in write order at startup, or *keyed*. A keyed table is
//! divided into *buckets* by the hash of each row's key. *Sealed records*, such as key shares, are
//! encrypted and are never read through these traits.

mod change;
mod label;
mod table;

use core::fmt;

use quorate_clock::ClockCheckpoint;

use crate::codec::Malformed;

pub use self::change::Change;
pub use self::label::{Kind, Label};
pub use self::table::Table;

/// One row of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Row {
    /// The row's number, in write order. A log has no gaps.
    pub number: u64,
    /// Its key, unique within the table.
    pub key: Vec<u8>,
    /// The row's contents.
    pub body: Vec<u8>,
}

impl Row {
    /// Creates a row.
    pub const fn new(number: u64, key: Vec<u8>, body: Vec<u8>) -> Self {
        Self { number, key, body }
    }
}

/// Key and body of some rows of a keyed table, and the bucket at which the next page starts; `None`
/// on the last page.
pub type RowPage = (Vec<(Vec<u8>, Vec<u8>)>, Option<u16>);

/// The verified rows that are read at startup, without the sealed records.
pub trait StoredRows {
    /// The rows of a log, or of [`Table::Intents`] or [`Table::Ledger`], oldest first.
    fn rows(&self, table: Table) -> &[Row];

    /// The clock checkpoint of the last write; `None` if the node has never run.
    fn mark(&self) -> Option<ClockCheckpoint>;
}

/// Read access to rows that are not kept in memory: idempotency keys and archived totals.
pub trait Lookup: fmt::Debug + Send + Sync {
    /// Returns the body of a row of a keyed table.
    fn lookup(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, RowError>;
}

/// Error of reading a row. The store reports each case with the same text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RowError {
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
    #[error("the store cannot be written: {reason}")]
    Unavailable {
        /// The cause, and the remedy if there is one.
        reason: String,
    },
    /// An authentic policy row needs another build, such as one with an optional chain family.
    #[error(
        "this build cannot parse the stored policy in row {row}: {reason}\nthe row is intact; start a build with the version and cargo features of the one that wrote it"
    )]
    UnsupportedPolicy {
        /// The row of the policy log.
        row: u64,
        /// The parser's error, which names a missing cargo feature.
        reason: String,
    },
}

/// Builds the error for an authentic row that does not decode, which other software must have
/// written.
pub fn damaged_row(table: Table, row: &Row) -> impl Fn(Malformed) -> RowError {
    let number = row.number;
    move |error| RowError::Damaged { table: table.name(), row: number, what: error.to_string() }
}
