//! The node's durable state: one SQLite file, one process, one writer thread.
//!
//! There are two kinds of tables.
//!
//! *Logs* are short and are read in full at startup. Each row has an authentication tag over its
//! table, number, key, body and the previous row's tag. The `head` record, also authenticated,
//! holds the start and end of every log. A changed, removed, added or moved row is detected at
//! startup, and the node refuses to run.
//!
//! *Keyed tables* ([`Table::KEYED`]) can grow as far as the disk allows. Their rows are spread over
//! 65,536 buckets, each with a tag over all its rows. The head has one tag per table over all its
//! bucket tags.
//!
//! | Changed, removed, added or rolled back | Detected |
//! |---|---|
//! | a bucket's tag | at startup |
//! | a row of [`Table::Ledger`] or [`Table::Intents`], which are read in full | at startup |
//! | a row of another keyed table | on the next read or write in its bucket, which fails |
//!
//! Startup therefore reads only the live rows and the tags, whatever the node's age.
//! [`Store::lookup`] returns one row of a keyed table. [`Change::Append`] adds a row with a new
//! key, [`Change::Put`] replaces one, [`Change::Remove`] removes one, and [`Change::Expire`]
//! removes old rows, a few buckets at a time.
//!
//! No local check can detect a rollback of the whole file, so nonces are never stored.
//!
//! Jobs are committed in groups: one transaction, one fsync, then all replies. See
//! [`Store::commit`].

mod draft;
mod head;
mod keyed;
mod lock;
mod log;
mod migrate;
mod open;
mod reader;
mod state_access;
mod wal;
mod wraps;
mod writer;

use core::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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
    /// Spent pool entries, with the use of each.
    Entries,
    /// Governance actions, such as freezes and unfreezes.
    Freezes,
    /// Announced intents with the time they were first seen.
    Intents,
    /// Debits and released signature shares of requests that are still live.
    Ledger,
    /// Idempotency keys, bound to their requests for the policy's retention period, and the
    /// history of transfers.
    Names,
    /// States of the pair setups with other nodes: prepared, active, poisoned.
    Pairs,
    /// Installed policy documents with their signatures.
    Policies,
    /// Initial session IDs of every key generation, reshare and preprocessing run that this node
    /// has joined.
    Replay,
    /// Sharings of keys: prepared, certified, retired.
    Sharings,
    /// Amounts of finished requests that still count towards limits, by scope.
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

    /// Returns whether this is a keyed table rather than a log.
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

    /// Returns whether startup reads every row: true for logs, and for tables that hold only live
    /// requests.
    pub(crate) const fn is_read_whole(self) -> bool {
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
        /// The row's contents.
        body: Vec<u8>,
    },
    /// Writes a sealed record, replacing any with the same label.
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
        /// The number of the last row to remove; [`u64::MAX`] for all rows.
        through: u64,
    },
    /// Writes a row of a keyed table, replacing any with the same key.
    Put {
        /// The table.
        table: Table,
        /// The row's key.
        key: Vec<u8>,
        /// The row's contents.
        body: Vec<u8>,
    },
    /// Removes a row of a keyed table, if it exists.
    Remove {
        /// The table.
        table: Table,
        /// The row's key.
        key: Vec<u8>,
    },
    /// Removes rows of a keyed table that were written before a time. Each such change scans only
    /// the next [`EXPIRE_STEP`] non-empty buckets, so that it delays nothing. At one per tick of
    /// the node, a full pass takes a few hours.
    Expire {
        /// The table.
        table: Table,
        /// Witnessed milliseconds, as in the [`Mark`] that a row was committed with.
        before_ms: u64,
    },
}

/// Number of buckets that one [`Change::Expire`] scans; a table has at most 65,536.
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

/// Error of opening, reading or writing the store.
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
    /// A store already exists at this path.
    #[error("{} exists; choose an unused path for a new node", .0.display())]
    Exists(PathBuf),
    /// The file is missing or unreadable.
    #[error("{}: {reason}", .path.display())]
    Missing {
        /// The file.
        path: PathBuf,
        /// The system's error message.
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
        /// The system's error message.
        reason: String,
    },
}

/// A commit token: proof that a group of changes is durable. Only the writer creates one, after the
/// commit.
#[derive(Debug)]
pub struct Receipt {
    appended: Vec<(Table, Vec<u8>)>,
    sealed: Vec<Label>,
}

impl Receipt {
    /// Returns whether this commit wrote that row.
    #[must_use]
    pub fn wrote(&self, table: Table, key: &[u8]) -> bool {
        self.appended.iter().any(|(written, row)| *written == table && row == key)
    }

    /// Returns whether this commit wrote that sealed record.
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

/// Key and body of some rows of a keyed table, and the bucket at which the next page starts; `None`
/// on the last page.
pub type Page = (Vec<(Vec<u8>, Vec<u8>)>, Option<u16>);

/// A handle to the writer; cheap to clone.
#[derive(Clone)]
pub struct Store {
    // Declared first: the writer's connection must close last, because it merges the write-ahead
    // log into the database file.
    reader: Arc<reader::Reader>,
    jobs: std::sync::mpsc::Sender<writer::Command>,
    /// Jobs that wait for the next flush. Every job passes through here, which keeps their order.
    queued: Arc<Mutex<Vec<writer::Job>>>,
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

    /// Queues changes that become durable atomically. The result arrives after the fsync.
    ///
    /// `mark` is the time of the change; the stored witnessed time never decreases.
    pub fn commit(&self, changes: Vec<Change>, mark: Mark) -> Pending {
        let pending = self.queue(changes, mark);
        self.flush();
        pending
    }

    /// Like [`Self::commit`], but the changes wait for the next commit or [`Self::flush`], and share
    /// its transaction.
    pub(crate) fn queue(&self, changes: Vec<Change>, mark: Mark) -> Pending {
        let (reply, answer) = oneshot::channel();
        self.queued().push(writer::Job { changes, mark, reply });
        Pending(answer)
    }

    /// Hands the queued changes to the writer.
    pub(crate) fn flush(&self) {
        let mut queued = self.queued();
        if !queued.is_empty() {
            // A failed send drops the reply channels, so the results report that the writer has
            // stopped.
            let _ = self.jobs.send(writer::Command::Write(core::mem::take(&mut queued)));
        }
    }

    fn queued(&self) -> MutexGuard<'_, Vec<writer::Job>> {
        self.queued.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the body of a row of a keyed table from disk, in about ten microseconds. Changes whose
    /// commit has not completed may be missing.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if any row in its bucket was changed, removed, added or rolled back;
    /// [`StoreError::NotKeyed`]; [`StoreError::Unavailable`].
    pub fn lookup(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.reader.lookup(table, key)
    }

    /// Returns a page of a keyed table, starting at bucket `from`.
    ///
    /// # Errors
    /// Those of [`Self::lookup`].
    pub fn page(&self, table: Table, from: u16) -> Result<Page, StoreError> {
        self.reader.page(table, from)
    }

    /// Writes the queued changes, leaves a single file that can be copied, and releases the store.
    /// Later changes are refused.
    pub async fn close(&self) {
        let (reply, closed) = oneshot::channel();
        self.flush();
        self.reader.close();
        if self.jobs.send(writer::Command::Close(reply)).is_ok() {
            // The writer either replies or has already stopped.
            let _ = closed.await;
        }
    }

    /// Returns the free bytes on the store's file system for this user; 0 if unknown.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        rustix::fs::statvfs(&self.directory)
            .map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}

/// A queued commit.
#[derive(Debug)]
#[must_use = "a change is durable only after this has completed"]
pub struct Pending(oneshot::Receiver<Result<Receipt, StoreError>>);

impl Pending {
    /// Waits until the change is on disk.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] or [`StoreError::Unavailable`]; nothing was written then.
    pub async fn durable(self) -> Result<Receipt, StoreError> {
        self.0.await.unwrap_or_else(|_| Err(gone()))
    }

    /// Returns whether the writer replied, with success or failure.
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
