//! The writer thread: many changes, one transaction, one fsync, then the answers.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use quorate_service::metrics::Writes;
use rusqlite::{Connection, TransactionBehavior};
use tokio::sync::oneshot;

use super::draft::Draft;
use super::head::Head;
use super::keyed::{self, Tags};
use super::lock::Lock;
use super::open::failed;
use super::{Change, Receipt, StoreError, wal};
use crate::clock::Mark;
use crate::seal::{Kind, Vault};

/// At most so many jobs share a transaction, so that no answer waits for long.
const MAX_GROUP: usize = 256;

/// Changes that belong together, and who waits for them.
pub(super) struct Job {
    pub(super) changes: Vec<Change>,
    pub(super) mark: Mark,
    pub(super) reply: oneshot::Sender<Result<Receipt, StoreError>>,
}

/// What the writer is told.
pub(super) enum Order {
    Write(Job),
    /// To write what came before, and to let go of the store.
    Close(oneshot::Sender<()>),
}

struct Writer {
    connection: Connection,
    path: PathBuf,
    vault: Arc<Vault>,
    head: Head,
    tags: Arc<Mutex<Tags>>,
    /// Something secret was removed, and copies of its pages may still stand in the write-ahead log.
    unwiped: bool,
    writes: Arc<Writes>,
    // Declared last: the process lock goes after the connection is closed.
    _lock: Lock,
}

pub(super) fn start(
    connection: Connection,
    lock: Lock,
    path: &Path,
    vault: Arc<Vault>,
    head: Head,
    tags: Arc<Mutex<Tags>>,
) -> Result<(Sender<Order>, Arc<Writes>), StoreError> {
    let (sender, receiver) = channel();
    let writes = Arc::default();
    let writer = Writer {
        connection,
        path: path.to_path_buf(),
        vault,
        head,
        tags,
        unwiped: true,
        writes: Arc::clone(&writes),
        _lock: lock,
    };
    std::thread::Builder::new()
        .name("store".to_owned())
        .spawn(move || writer.run(&receiver))
        .map_err(|error| StoreError::Unavailable { reason: error.to_string() })?;
    Ok((sender, writes))
}

impl Writer {
    /// Serves until it is told to close, or until nobody is left who could ask.
    fn run(mut self, orders: &Receiver<Order>) {
        let mut closed = None;
        while closed.is_none()
            && let Ok(first) = orders.recv()
        {
            let more = orders.try_iter().take(MAX_GROUP.saturating_sub(1));
            let mut group = Vec::new();
            for order in core::iter::once(first).chain(more) {
                match order {
                    Order::Write(job) => group.push(job),
                    Order::Close(reply) => {
                        closed = Some(reply);
                        break;
                    }
                }
            }
            if !group.is_empty() {
                self.serve(group);
            }
        }
        self.wipe();
        // The last connection to close moves the write-ahead log into the database and removes it.
        drop(self);
        if let Some(reply) = closed {
            // Whoever asked may have given up waiting.
            let _ = reply.send(());
        }
    }

    fn serve(&mut self, group: Vec<Job>) {
        if self.write(&group).is_ok() {
            self.wipe();
            for job in group {
                answer(job, None);
            }
            return;
        }
        // Nothing of the group was written. One bad job must not fail the others: each goes alone.
        for job in group {
            let outcome = self.write(core::slice::from_ref(&job)).err();
            self.wipe();
            answer(job, outcome);
        }
    }

    /// Empties the write-ahead log after something secret was removed: the database file has been overwritten with zeros there. Whoever
    /// reads the store at this moment may delay it until the next change.
    fn wipe(&mut self) {
        if !self.unwiped {
            return;
        }
        match wal::wipe(&self.connection, &self.path) {
            Ok(true) => self.unwiped = false,
            Ok(false) => tracing::debug!(
                "a reader keeps old pages of the store; they go with the next change"
            ),
            Err(error) => {
                tracing::warn!(%error, "the write-ahead log of the store could not be emptied");
            }
        }
    }

    /// Returns only after the commit is on disk; on an error nothing was written and the head is as before.
    fn write(&mut self, group: &[Job]) -> Result<(), StoreError> {
        let begun = Instant::now();
        let written = self.transact(group);
        match &written {
            Ok(_) => self.writes.done(begun),
            Err(StoreError::Unavailable { .. }) => self.writes.failed(),
            Err(_) => {}
        }
        keyed::lock(&self.tags).end(written.is_ok());
        self.head = written?;
        self.unwiped |= group.iter().flat_map(|job| &job.changes).any(is_erasure);
        Ok(())
    }

    fn transact(&mut self, group: &[Job]) -> Result<Head, StoreError> {
        let transaction = self
            .connection
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(|error| failed(&error))?;
        let mut draft = Draft::new(&transaction, &self.vault, &self.tags, self.head.clone());
        for job in group {
            draft.at_ms = job.mark.witnessed_ms;
            for change in &job.changes {
                draft.apply(change)?;
            }
            let last = draft.head.mark;
            if last.is_none_or(|mark| mark.witnessed_ms <= job.mark.witnessed_ms) {
                draft.head.mark = Some(job.mark);
            }
        }
        let head = draft.finish()?;
        transaction.commit().map_err(|error| failed(&error))?;
        Ok(head)
    }
}

/// Whether a change removes something that must not be found again.
const fn is_erasure(change: &Change) -> bool {
    let Change::Erase { label } = change else {
        return false;
    };
    matches!(label.kind, Kind::Pair | Kind::Pending | Kind::Prepared | Kind::Share)
}

fn answer(job: Job, error: Option<StoreError>) {
    let outcome = error.map_or_else(|| Ok(Receipt::of(&job.changes)), Err);
    // Whoever asked may have given up waiting; the change is durable all the same.
    let _ = job.reply.send(outcome);
}
