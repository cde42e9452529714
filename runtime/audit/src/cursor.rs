//! Cursors, with which a reader of an audit log resumes where it stopped.

use std::fmt;
use std::str::FromStr;

use crate::keys::prefix;
use crate::{IndexedEntry, Invalid, Origin, merkle, text};

/// The position after an entry. It includes the log's id and the entry's hash, so it matches
/// neither another log nor a rewritten one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    pub(crate) log: [u8; 16],
    pub(crate) index: u64,
    /// The first bytes of the entry's Merkle leaf hash.
    pub(crate) leaf: [u8; 8],
}

impl Cursor {
    /// Returns the position after `record`.
    #[must_use]
    pub fn after(origin: &Origin, record: &IndexedEntry) -> Self {
        Self { log: origin.id(), index: record.index, leaf: prefix(&merkle::leaf(&record.bytes)) }
    }

    /// The index of the entry that comes next.
    #[must_use]
    pub const fn next(&self) -> u64 {
        self.index.saturating_add(1)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '-');
        Some(Self {
            log: text::from_hex(parts.next()?)?,
            index: text::number(parts.next()?)?,
            leaf: text::from_hex(parts.next()?)?,
        })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log = hex::encode(self.log);
        let leaf = hex::encode(self.leaf);
        write!(f, "{log}-{}-{leaf}", self.index)
    }
}

impl FromStr for Cursor {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        Self::parse(text).ok_or(Invalid::Malformed("a cursor"))
    }
}
