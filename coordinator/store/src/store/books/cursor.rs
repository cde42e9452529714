//! The cursors with which callers page through rows.

use std::fmt;

use quorate_proto::books::PageHash;

/// A row's place in the order of block time. Its text is a cursor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowPosition {
    pub time_ms: u64,
    /// It rises in the order of the book, with gaps.
    pub number: u64,
}

impl RowPosition {
    /// Reads the text that [`fmt::Display`] writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (time_ms, number) = text.split_once('.')?;
        Some(Self { time_ms: time_ms.parse().ok()?, number: number.parse().ok()? })
    }
}

impl fmt::Display for RowPosition {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}", self.time_ms, self.number)
    }
}

/// The last listed row of a statement, and the newest page that its summary counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatementCursor {
    pub(crate) after: RowPosition,
    pub(crate) snapshot: PageHash,
}

impl StatementCursor {
    /// Reads the text that [`fmt::Display`] writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (after, snapshot) = text.rsplit_once('.')?;
        Some(Self { after: RowPosition::parse(after)?, snapshot: PageHash::parse(snapshot)? })
    }
}

impl fmt::Display for StatementCursor {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}", self.after, self.snapshot)
    }
}
