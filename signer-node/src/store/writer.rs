//! The writer thread. It commits many changes with one transaction and one fsync, then replies.

use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Instant;

use quorate_file_guard::{LostFile, SqliteGuard};
use quorate_service::metrics::Writes;
use rusqlite::{Connection, TransactionBehavior};
use tokio::sync::oneshot;

use super::draft::Draft;
use super::head::Head;
use super::keyed::{self, Tags};
use super::lock::Lock;
use super::open::failed;
use super::{Change, CommitToken, Position, StoreError, disk_failed, wal};
use crate::clock::ClockCheckpoint;
use crate::seal::{Kind, Vault};

/// A transaction with this many jobs takes no more, which bounds their latency.
const MAX_GROUP: usize = 256;

/// An atomic set of changes, with its reply channel.
pub(super) struct Job {
    pub(super) changes: Vec<Change>,
    pub(super) checkpoint: ClockCheckpoint,
    pub(super) reply: oneshot::Sender<Result<CommitToken, StoreError>>,
}

/// A message to the writer.
pub(super) enum Command {
    Write(Vec<Job>),
    /// Writes the earlier jobs and releases the store.
    Close(oneshot::Sender<()>),
}

struct Writer {
    connection: Connection,
    path: PathBuf,
    files: SqliteGuard,
    /// The error of all further writes once a commit has gone into a lost file. Its callers were
    /// told that it failed, so only a restart makes the memory agree with the store again.
    fatal: Option<StoreError>,
    vault: Arc<Vault>,
    /// The last committed head record, which authenticates all tables.
    head: Head,
    /// The MACs over the rows of keyed tables, which the reader shares.
    tags: Arc<Mutex<Tags>>,
    /// Whether a secret was removed and copies of its pages may remain in the write-ahead log.
    needs_wipe: bool,
    writes: Arc<Writes>,
    position: Arc<Position>,
    // Declared last, so that the process lock is released after the connection closes.
    _lock: Lock,
}

pub(super) fn start(
    connection: Connection,
    lock: Lock,
    path: &Path,
    vault: Arc<Vault>,
    head: Head,
    tags: Arc<Mutex<Tags>>,
    position: Arc<Position>,
) -> Result<(Sender<Command>, Arc<Writes>), StoreError> {
    let (sender, receiver) = channel();
    let writes = Arc::default();
    let writer = Writer {
        connection,
        path: path.to_path_buf(),
        files: SqliteGuard::at(path).map_err(disk_failed)?,
        fatal: None,
        vault,
        head,
        tags,
        // An earlier process may have stopped between an erasure and its wipe.
        needs_wipe: true,
        writes: Arc::clone(&writes),
        position,
        _lock: lock,
    };

    std::thread::Builder::new()
        .name("store".to_owned())
        .spawn(move || writer.run(&receiver))
        .map_err(|error| StoreError::Unavailable { reason: error.to_string() })?;
    Ok((sender, writes))
}

impl Writer {
    /// Runs until it is told to close or all senders are dropped.
    fn run(mut self, commands: &Receiver<Command>) {
        let mut closed = None;
        while closed.is_none()
            && let Ok(first) = commands.recv()
        {
            let mut group = Vec::new();
            for command in core::iter::once(first).chain(commands.try_iter()) {
                match command {
                    Command::Write(jobs) => group.extend(jobs),
                    Command::Close(reply) => closed = Some(reply),
                }
                if closed.is_some() || group.len() >= MAX_GROUP {
                    break;
                }
            }

            if !group.is_empty() {
                self.serve(group);
            }
        }

        let _reported_by_writes = self.files.check_and_rescue(&self.connection);
        self.wipe();
        // The last connection to close moves the write-ahead log into the database and removes it.
        drop(self);
        if let Some(reply) = closed {
            // The caller may have stopped waiting.
            let _ = reply.send(());
        }
    }

    /// Commits a group of jobs, and replies to each.
    fn serve(&mut self, group: Vec<Job>) {
        if self.write(&group).is_ok() {
            self.wipe();
            for job in group {
                answer(job, None);
            }
            return;
        }

        // The group was rolled back. Retry each job alone, so that one bad job does not fail the
        // others.
        for job in group {
            let outcome = self.write(core::slice::from_ref(&job)).err();
            self.wipe();
            answer(job, outcome);
        }
    }

    /// Wipes the write-ahead log after a secret was removed; the database file is already zeroed
    /// there. An active reader may delay this until the next change.
    fn wipe(&mut self) {
        // The log is overwritten by its path, which must not lead to another store's.
        if !self.needs_wipe || self.files.check().is_err() {
            return;
        }
        match wal::wipe(&self.connection, &self.path) {
            Ok(true) => self.needs_wipe = false,
            Ok(false) => tracing::debug!(
                "a reader blocks wiping the write-ahead log; will retry after the next change"
            ),
            Err(error) => {
                tracing::warn!(%error, "failed to wipe the store's write-ahead log");
            }
        }
    }

    /// Returns only after the commit is on disk, in the files that a restart would open.
    fn write(&mut self, group: &[Job]) -> Result<(), StoreError> {
        let started = Instant::now();
        let written = self.commit(group);
        match &written {
            Ok(()) => {
                self.writes.done(started);
                self.position.advance(&self.head);
            }
            Err(StoreError::Unavailable { .. }) => self.writes.failed(),
            Err(_) => {}
        }
        written
    }

    /// On an error nothing was written and the head is as before, unless the error is `fatal`.
    fn commit(&mut self, group: &[Job]) -> Result<(), StoreError> {
        let checked = self.files.check_and_rescue(&self.connection);
        checked.map_err(|file| lost(&file, "put it back, or restart the node"))?;
        self.fatal.clone().map_or(Ok(()), Err)?;

        let written = self.transact(group);
        keyed::lock(&self.tags).end(written.is_ok());
        self.head = written?;
        self.needs_wipe |= group.iter().flat_map(|job| &job.changes).any(is_erasure);

        if let Err(file) = self.files.check_and_rescue(&self.connection) {
            self.fatal = Some(lost(&file, "put it back if it was moved, and restart the node"));
        }
        self.fatal.clone().map_or(Ok(()), Err)
    }

    fn transact(&mut self, group: &[Job]) -> Result<Head, StoreError> {
        let transaction = self
            .connection
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(|error| failed(&error))?;

        let mut draft = Draft::new(&transaction, &self.vault, &self.tags, self.head.clone());
        for job in group {
            draft.at_ms = job.checkpoint.witnessed_ms;
            for change in &job.changes {
                draft.apply(change)?;
            }

            // The stored clock checkpoint never moves back, whatever the order of the jobs.
            let last = draft.head.checkpoint;
            if last.is_none_or(|checkpoint| checkpoint.witnessed_ms <= job.checkpoint.witnessed_ms)
            {
                draft.head.checkpoint = Some(job.checkpoint);
            }
        }

        let head = draft.finish()?;
        transaction.commit().map_err(|error| failed(&error))?;
        Ok(head)
    }
}

fn lost(file: &LostFile, remedy: &str) -> StoreError {
    StoreError::Unavailable { reason: format!("{file}; {remedy}") }
}

/// Returns whether a change removes a secret that must be unrecoverable.
const fn is_erasure(change: &Change) -> bool {
    let Change::Erase { label } = change else {
        return false;
    };
    matches!(label.kind, Kind::Pair | Kind::Pending | Kind::Prepared | Kind::Share)
}

fn answer(job: Job, error: Option<StoreError>) {
    let outcome = match error {
        Some(error) => Err(error),
        None => Ok(CommitToken::of(&job.changes)),
    };
    // The caller may have stopped waiting; that does not affect the change.
    let _ = job.reply.send(outcome);
}
