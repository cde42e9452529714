//! The node's durable state: one SQLite file, one process, one writer thread.
//!
//! There are two kinds of tables.
//!
//! *Logs* are short and read whole at every start. Each row carries a tag over its table, number, key, body and the tag of the row
//! before; the `head` record says where every log starts and ends and is authenticated too. A row that was changed, removed, added or
//! moved is found at the start, and the node refuses to run rather than guess.
//!
//! *Keyed tables* ([`Table::KEYED`]) are as long as the disk allows. Their rows lie in 65,536 buckets, each with a tag over all of its
//! rows, and the head has one tag over those of all buckets of a table.
//!
//! | found | when |
//! |---|---|
//! | a bucket's tag that was changed, removed, added or put back | at the start |
//! | a row of [`Table::Ledger`] or [`Table::Intents`], which are read whole, that was | at the start |
//! | a row of another keyed table that was | by whoever next reads or changes anything in its bucket: no answer is taken from it |
//!
//! So a start reads what is live and the tags, whatever the age of the node. [`Store::lookup`] gives one row of a keyed table;
//! [`Change::Append`] adds one whose key must be new, [`Change::Put`] replaces, [`Change::Remove`] removes one, and [`Change::Expire`]
//! those that are older than a moment, a few buckets at a time.
//!
//! What no local check can find is the replacement of the whole file by an older one; nonces are therefore never stored at all.
//!
//! Jobs are committed in groups: one transaction, one fsync, then all replies. See [`Store::commit`].

mod draft;
mod head;
mod keyed;
mod lock;
mod log;
mod migrate;
mod open;
mod reader;
mod wal;
mod wraps;
mod writer;

use core::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_service::metrics::Writes;
use tokio::sync::oneshot;

use crate::clock::Mark;
use crate::seal::{Label, SealError};

pub use open::{Contents, Row};
pub(crate) use wraps::{Editor, MAX_WRAPS, Wraps};

/// Decodes and encodes the body of the head record, for [`crate::fuzzing`].
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn recode_head(body: &[u8]) -> Option<Vec<u8>> {
    let head = head::Head::decode_body(body, Table::STORED.len()).ok()?;
    Some(head.encode_body())
}

/// A table of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Table {
    /// Key generations: pending shares, certificates.
    Ceremonies,
    /// Pool entries that were spent, with what they were spent on.
    Entries,
    /// Freeze and unfreeze orders.
    Freezes,
    /// Announced intents with the time they were first seen.
    Intents,
    /// Debits and released shares of requests of which something may still come.
    Ledger,
    /// Names that are bound to requests for as long as the policy says.
    Names,
    /// What became of the setups with other nodes: prepared, active, poisoned.
    Pairs,
    /// Installed policy documents with their signatures.
    Policies,
    /// First session ids of key generations, reshares and runs of preprocessing this node ever joined.
    Replay,
    /// Sharings of keys: prepared, certified, retired.
    Sharings,
    /// What counts of requests that are over, by the scope of limits.
    Totals,
}

impl Table {
    /// The tables whose rows are written once, by [`Change::Append`].
    pub const ALL: [Self; 9] = [
        Self::Ceremonies,
        Self::Entries,
        Self::Freezes,
        Self::Intents,
        Self::Ledger,
        Self::Pairs,
        Self::Policies,
        Self::Replay,
        Self::Sharings,
    ];

    /// The tables that are looked up by key.
    pub const KEYED: [Self; 6] =
        [Self::Entries, Self::Intents, Self::Ledger, Self::Names, Self::Replay, Self::Totals];

    /// Every table, in the order of the head record: new ones come last.
    const STORED: [Self; 11] = [
        Self::Ceremonies,
        Self::Entries,
        Self::Freezes,
        Self::Intents,
        Self::Ledger,
        Self::Pairs,
        Self::Policies,
        Self::Replay,
        Self::Sharings,
        Self::Names,
        Self::Totals,
    ];

    /// Whether the table is looked up by key, and no log.
    #[must_use]
    pub const fn is_keyed(self) -> bool {
        matches!(
            self,
            Self::Entries
                | Self::Intents
                | Self::Ledger
                | Self::Names
                | Self::Replay
                | Self::Totals
        )
    }

    /// Whether a start reads every row: that of a log, and of what is removed as soon as nothing can come of it.
    const fn is_read_whole(self) -> bool {
        !self.is_keyed() || matches!(self, Self::Intents | Self::Ledger)
    }

    /// The table's name in the database.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ceremonies => "ceremonies",
            Self::Entries => "entries",
            Self::Freezes => "freezes",
            Self::Intents => "intents",
            Self::Ledger => "ledger",
            Self::Names => "names",
            Self::Pairs => "pairs",
            Self::Policies => "policies",
            Self::Replay => "replay",
            Self::Sharings => "sharings",
            Self::Totals => "totals",
        }
    }
}

/// One change of the store.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Adds a row; the key must be new in its table.
    Append {
        /// The table.
        table: Table,
        /// Unique within the table.
        key: Vec<u8>,
        /// What the row says.
        body: Vec<u8>,
    },
    /// Writes a sealed record, in place of an older one of the same label.
    Seal {
        /// The record's label.
        label: Label,
        /// As made by [`crate::seal::Vault::seal`].
        record: Vec<u8>,
    },
    /// Removes a sealed record.
    Erase {
        /// The record's label.
        label: Label,
    },
    /// Removes the rows of a table up to and including a number.
    Prune {
        /// The table.
        table: Table,
        /// The last row to go.
        through: u64,
    },
    /// Writes a row of a keyed table, in the place of an older one with the same key.
    Put {
        /// The table.
        table: Table,
        /// The row's key.
        key: Vec<u8>,
        /// What the row says.
        body: Vec<u8>,
    },
    /// Removes a row of a keyed table, if it is there.
    Remove {
        /// The table.
        table: Table,
        /// The row's key.
        key: Vec<u8>,
    },
    /// Removes rows of a keyed table that were written before a moment. Each such change looks through the next [`EXPIRE_STEP`] buckets
    /// that hold anything, so that nobody waits for it; one with every tick of the node goes round in a few hours.
    Expire {
        /// The table.
        table: Table,
        /// Witnessed milliseconds, as in the [`Mark`] that a row was committed with.
        before_ms: u64,
    },
}

/// How many buckets of a keyed table one [`Change::Expire`] looks through; a table has at most 65,536.
pub const EXPIRE_STEP: usize = 64;

impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Append { table, key, .. } => {
                write!(f, "Append({}, {})", table.name(), hex::encode(key))
            }
            Self::Seal { label, .. } => write!(f, "Seal({label})"),
            Self::Erase { label } => write!(f, "Erase({label})"),
            Self::Prune { table, through } => write!(f, "Prune({}, {through})", table.name()),
            Self::Put { table, key, .. } => {
                write!(f, "Put({}, {})", table.name(), hex::encode(key))
            }
            Self::Remove { table, key } => {
                write!(f, "Remove({}, {})", table.name(), hex::encode(key))
            }
            Self::Expire { table, before_ms } => {
                write!(f, "Expire({}, {before_ms})", table.name())
            }
        }
    }
}

/// Why the store cannot be used, or did not take a change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Another process has the store open.
    #[error("{} is in use by another process; a share must never be active twice", .0.display())]
    Busy(PathBuf),
    /// A row with this key exists already.
    #[error("a row with this key is already in {table}")]
    Conflict {
        /// The table.
        table: &'static str,
    },
    /// What is stored is not what was written.
    #[error(
        "store damaged in {table}, row {row}: {what}; restore this node's own backup or rebuild the node, do not edit the file"
    )]
    Damaged {
        /// The table.
        table: &'static str,
        /// The row, or 0 for the table as a whole.
        row: u64,
        /// What was found.
        what: String,
    },
    /// A store is there already.
    #[error("{} exists; a new node needs an empty place", .0.display())]
    Exists(PathBuf),
    /// The file is missing or unreadable.
    #[error("{}: {reason}", .path.display())]
    Missing {
        /// The file.
        path: PathBuf,
        /// What the system said.
        reason: String,
    },
    /// A newer build has written the store.
    #[error(
        "{} has layout {found}, and this software reads up to {known}; start the newer software that wrote it", .path.display()
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its layout.
        found: i64,
        /// The newest layout that this software reads.
        known: i64,
    },
    /// The table is a log: its rows are neither looked up nor replaced.
    #[error("{table} is a log, whose rows are neither looked up nor replaced")]
    NotKeyed {
        /// The table.
        table: &'static str,
    },
    /// A sealed record or the data key did not open.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The disk is full or failing; nothing of the change was written.
    #[error(
        "the store cannot be written ({reason}); free space or repair the disk, then ask again"
    )]
    Unavailable {
        /// What the system said.
        reason: String,
    },
}

/// Evidence that a group of changes is on disk: only the writer makes one, after the commit.
#[derive(Debug)]
pub struct Receipt {
    appended: Vec<(Table, Vec<u8>)>,
    sealed: Vec<Label>,
}

impl Receipt {
    /// Whether this commit wrote that row.
    #[must_use]
    pub fn wrote(&self, table: Table, key: &[u8]) -> bool {
        self.appended.iter().any(|(written, row)| *written == table && row == key)
    }

    /// Whether this commit wrote that sealed record.
    #[must_use]
    pub fn sealed(&self, label: &Label) -> bool {
        self.sealed.contains(label)
    }

    fn of(changes: &[Change]) -> Self {
        let mut receipt = Self { appended: Vec::new(), sealed: Vec::new() };
        for change in changes {
            match change {
                Change::Append { table, key, .. } | Change::Put { table, key, .. } => {
                    receipt.appended.push((*table, key.clone()));
                }
                Change::Seal { label, .. } => receipt.sealed.push(*label),
                Change::Erase { .. }
                | Change::Expire { .. }
                | Change::Prune { .. }
                | Change::Remove { .. } => {}
            }
        }
        receipt
    }
}

/// Some rows of a keyed table, each with key and body, and the bucket to go on with; none at the end.
pub type Page = (Vec<(Vec<u8>, Vec<u8>)>, Option<u16>);

/// A handle to the writer; cheap to clone.
#[derive(Clone)]
pub struct Store {
    // Declared first: the writer's connection must be the last one to close, for that one leaves a single file.
    reader: Arc<reader::Reader>,
    jobs: std::sync::mpsc::Sender<writer::Order>,
    writes: Arc<Writes>,
    directory: PathBuf,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Store {
    pub(crate) fn writes(&self) -> &Writes {
        &self.writes
    }

    /// Queues changes that become durable together or not at all; the answer comes after the fsync.
    ///
    /// `mark` is the time of the change; the stored witnessed time never goes back.
    pub fn commit(&self, changes: Vec<Change>, mark: Mark) -> Pending {
        let (reply, answer) = oneshot::channel();
        // A failed send drops the reply, and the answer says that the writer is gone.
        let _ = self.jobs.send(writer::Order::Write(writer::Job { changes, mark, reply }));
        Pending(answer)
    }

    /// The body of a row of a keyed table, read from disk; changes whose commit has not answered may be missing. It takes some ten
    /// microseconds.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if any row beside it was changed, removed, added or put back; [`StoreError::NotKeyed`];
    /// [`StoreError::Unavailable`].
    pub fn lookup(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.reader.lookup(table, key)
    }

    /// Some rows of a keyed table, key and body, from a bucket on; and the bucket to go on with, if there are more.
    ///
    /// # Errors
    /// Those of [`Self::lookup`].
    pub fn page(&self, table: Table, from: u16) -> Result<Page, StoreError> {
        self.reader.page(table, from)
    }

    /// Writes what is queued, leaves one file that can be copied, and lets go of the store. Every later change is refused.
    pub async fn close(&self) {
        let (reply, closed) = oneshot::channel();
        self.reader.close();
        if self.jobs.send(writer::Order::Close(reply)).is_ok() {
            // It answers, or has stopped before.
            let _ = closed.await;
        }
    }

    /// Free bytes on the store's file system for this user; 0 if the system does not say.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        rustix::fs::statvfs(&self.directory)
            .map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}

/// A change on its way to the disk.
#[derive(Debug)]
#[must_use = "a change is durable only once this has answered"]
pub struct Pending(oneshot::Receiver<Result<Receipt, StoreError>>);

impl Pending {
    /// Waits until the change is on disk.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] or [`StoreError::Unavailable`]; nothing was written then.
    pub async fn durable(self) -> Result<Receipt, StoreError> {
        self.0.await.unwrap_or_else(|_| Err(gone()))
    }

    /// Whether the writer is there to answer, with whatever outcome.
    pub(crate) async fn answered(self) -> bool {
        self.0.await.is_ok()
    }

    /// As [`Self::durable`], for a thread that may block.
    ///
    /// # Errors
    /// As [`Self::durable`].
    pub fn durable_blocking(self) -> Result<Receipt, StoreError> {
        self.0.blocking_recv().unwrap_or_else(|_| Err(gone()))
    }
}

fn gone() -> StoreError {
    StoreError::Unavailable { reason: "the writer has stopped".to_owned() }
}

fn parent(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_path_buf(),
        _ => PathBuf::from("."),
    }
}
