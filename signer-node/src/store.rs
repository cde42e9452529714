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
//! The store cannot detect a rollback of its whole file, so nonces are never stored.
//!
//! Jobs are committed in groups: one transaction, one fsync, then all replies. See
//! [`Store::commit`].

mod commit_token;
mod draft;
mod head;
mod keyed;
mod layout;
mod legacy;
mod lock;
mod log;
mod open;
mod position;
mod reader;
mod state_access;
mod wal;
mod wraps;
mod writer;

use core::fmt;
use parking_lot::{Mutex, MutexGuard};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_service::metrics::Writes;
use tokio::sync::oneshot;

use crate::clock::ClockCheckpoint;
use crate::seal::SealError;

pub use commit_token::CommitToken;
pub use open::Contents;
pub(crate) use position::Position;
#[doc(inline)]
pub use quorate_node_state::rows::{Change, Row, RowPage, Table};
pub(crate) use wraps::{Editor, MAX_WRAPS, Wraps};

/// Decodes and encodes the body of the head record, for [`crate::fuzzing`].
#[cfg(all(any(test, feature = "fuzzing"), not(quorate_node_only)))]
pub(crate) fn recode_head(body: &[u8]) -> Option<Vec<u8>> {
    let head = head::Head::decode_body(body, Table::STORED.len()).ok()?;
    Some(head.encode_body())
}

/// Number of buckets that one [`Change::Expire`] scans; a table has at most 65,536.
pub const EXPIRE_STEP: usize = 64;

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
    /// The disk is full or failing, or the store is closed; nothing of the change was written.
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
    position: Arc<Position>,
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

    pub(crate) fn position(&self) -> Arc<Position> {
        Arc::clone(&self.position)
    }

    /// Queues changes that become durable atomically. The result arrives after the fsync.
    ///
    /// `mark` is the time of the change; the stored witnessed time never decreases.
    pub fn commit(&self, changes: Vec<Change>, mark: ClockCheckpoint) -> Pending {
        let pending = self.queue(changes, mark);
        self.flush();
        pending
    }

    /// Like [`Self::commit`], but the changes wait for the next commit or [`Self::flush`], and share
    /// its transaction.
    pub(crate) fn queue(&self, changes: Vec<Change>, mark: ClockCheckpoint) -> Pending {
        let (reply, answer) = oneshot::channel();
        self.queued().push(writer::Job { changes, checkpoint: mark, reply });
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
        self.queued.lock()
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
    pub fn page(&self, table: Table, from: u16) -> Result<RowPage, StoreError> {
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
pub struct Pending(oneshot::Receiver<Result<CommitToken, StoreError>>);

impl Pending {
    /// Waits until the change is on disk.
    ///
    /// # Errors
    /// [`StoreError::Conflict`] or [`StoreError::Unavailable`]; nothing was written then.
    pub async fn durable(self) -> Result<CommitToken, StoreError> {
        self.0.await.unwrap_or_else(|_| Err(writer_stopped()))
    }

    /// Returns whether the writer replied, with success or failure.
    pub(crate) async fn answered(self) -> bool {
        self.0.await.is_ok()
    }

    /// As [`Self::durable`], for a thread that may block.
    ///
    /// # Errors
    /// As [`Self::durable`].
    pub fn durable_blocking(self) -> Result<CommitToken, StoreError> {
        self.0.blocking_recv().unwrap_or_else(|_| Err(writer_stopped()))
    }
}

/// Builds the error for a closed store, which running tasks also get during a normal shutdown.
pub(crate) fn writer_stopped() -> StoreError {
    let reason = "the writer has stopped; restart the node unless it is shutting down";
    StoreError::Unavailable { reason: reason.to_owned() }
}

fn disk_failed(cause: impl fmt::Display) -> StoreError {
    let reason = format!("{cause}; free space or repair the disk, then ask again");
    StoreError::Unavailable { reason }
}

fn parent(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_path_buf(),
        _ => PathBuf::from("."),
    }
}
