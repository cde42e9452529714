//! The queue between the callers that append audit entries and the thread that writes them.
//!
//! No lock here is held during disk I/O, so appending never waits for the disk. A caller that needs
//! its entry on disk asks for a [`Stage`] and waits for it.

use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, OnceLock};

use quorate_file_guard::FileGuard;
use tokio::sync::watch;

use super::{Options, Statistics};
use crate::index::{self, Row};
use crate::merkle::{self, Hash};
use crate::{AuditEntry, Checkpoint, Error, LogKey, Origin, Reader, lock};

type Observer = Arc<dyn Fn(&AuditEntry) + Send + Sync>;

/// An encoded entry that is not yet published.
pub(super) struct Item {
    pub(super) bytes: Vec<u8>,
    /// The entry's hash in the log's Merkle tree.
    pub(super) leaf: Hash,
    /// The entry's row in the search index.
    pub(super) row: Row,
    /// A position in the caller's source, which is stored atomically with the entry.
    pub(super) mark: Option<u128>,
}

impl Item {
    /// Returns the bytes of memory that the item counts against the queue's limit.
    pub(super) fn weight(&self) -> usize {
        self.bytes.len().saturating_add(size_of::<Self>())
    }

    /// Appends the entry in the encoding of the log's files: a 16-bit length, then the bytes.
    pub(super) fn write_to(&self, out: &mut Vec<u8>) {
        let length = u16::try_from(self.bytes.len()).unwrap_or(u16::MAX);
        out.extend(length.to_be_bytes());
        out.extend(&self.bytes);
    }
}

/// The handling of an entry when the queue is full.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Overflow {
    /// The entry is dropped and counted as lost.
    Discard,
    /// The entry is refused, and the caller retries it.
    Reject,
    /// The entry is queued anyway. The writer records losses in this way.
    Force,
}

/// The progress of an entry on its way to disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The entry is synced to the write-ahead journal.
    Durable,
    /// A signed checkpoint covers the entry, so readers see it.
    Published,
}

/// Lost entries that the log has not yet recorded.
pub(super) struct Loss {
    pub(super) entries: u64,
    pub(super) first_ms: u64,
    pub(super) last_ms: u64,
}

#[derive(Default)]
pub(super) struct Queue {
    /// The entries that the writer has not yet taken.
    pub(super) items: Vec<Item>,
    /// The size in bytes of all unpublished entries.
    pub(super) weight: usize,
    /// The mark of the last entry that had one.
    pub(super) mark: Option<u128>,
    pub(super) loss: Option<Loss>,
    /// The log sizes that callers are waiting for.
    pub(super) wanted_durable: u64,
    pub(super) wanted_published: u64,
    /// The stage that the last attempt did not reach.
    pub(super) failure: Option<(Stage, Error)>,
    pub(super) closing: bool,
    pub(super) statistics: Statistics,
}

pub(super) struct Shared {
    pub(super) dir: PathBuf,
    pub(super) folder: FileGuard,
    pub(super) origin: Origin,
    pub(super) key: Arc<LogKey>,
    pub(super) options: Options,
    pub(super) queue: Mutex<Queue>,
    pub(super) wake: Condvar,
    /// Both senders also notify their receivers when a write fails.
    pub(super) durable: watch::Sender<u64>,
    pub(super) published: watch::Sender<u64>,
    pub(super) checkpoint: Mutex<Checkpoint>,
    pub(super) observers: Mutex<Arc<[Observer]>>,
    pub(super) mark_source: OnceLock<Box<dyn Fn() -> u128 + Send + Sync>>,
}

impl Shared {
    /// Reads the source of marks, if there is one.
    pub(super) fn current_mark(&self) -> Option<u128> {
        self.mark_source.get().map(|source| source())
    }

    /// Queues an entry, notifies the observers, and returns the entry's index.
    pub(super) fn push(
        &self,
        entry: &AuditEntry,
        mark: Option<u128>,
        overflow: Overflow,
    ) -> Result<u64, Error> {
        let bytes = entry.to_bytes();
        let item = Item { leaf: merkle::leaf(&bytes), row: index::row(entry), bytes, mark };
        let index = self.enqueue(item, entry.at_ms, overflow);

        if index.is_ok() || overflow == Overflow::Discard {
            let observers = Arc::clone(&lock(&self.observers));
            observers.iter().for_each(|observer| observer(entry));
        }
        index
    }

    fn enqueue(&self, item: Item, at_ms: u64, overflow: Overflow) -> Result<u64, Error> {
        let queue = &mut *lock(&self.queue);
        let weight = queue.weight.saturating_add(item.weight());
        if overflow != Overflow::Force && (queue.closing || weight > self.options.queue_bytes) {
            if overflow == Overflow::Discard {
                let loss =
                    queue.loss.get_or_insert(Loss { entries: 0, first_ms: at_ms, last_ms: at_ms });
                loss.entries = loss.entries.saturating_add(1);
                loss.last_ms = at_ms;
                queue.statistics.lost = queue.statistics.lost.saturating_add(1);
            }
            return Err(if queue.closing { Error::Closed } else { Error::Full });
        }

        if self.is_crowded(weight) && !self.is_crowded(queue.weight) {
            self.wake.notify_one();
        }

        let index = queue.statistics.entries;
        let statistics = &mut queue.statistics;
        statistics.entries = index.saturating_add(1);
        statistics.appended = statistics.appended.saturating_add(1);
        statistics.bytes = statistics.bytes.saturating_add(item.bytes.len() as u64);
        queue.weight = weight;
        queue.mark = item.mark.or(queue.mark);
        queue.items.push(item);
        Ok(index)
    }

    /// Returns whether the queue is full enough to publish early, so that a burst does not overflow
    /// it.
    pub(super) const fn is_crowded(&self, weight: usize) -> bool {
        weight > self.options.queue_bytes / 4
    }

    /// Asks the writer to bring `size` entries to `stage`, and waits for it.
    pub(super) async fn reach(&self, stage: Stage, size: u64) -> Result<(), Error> {
        let mut reached = match stage {
            Stage::Durable => self.durable.subscribe(),
            Stage::Published => self.published.subscribe(),
        };

        let wait = async {
            while *reached.borrow_and_update() < size {
                self.ask(stage, size)?;
                reached.changed().await.map_err(|_| Error::Closed)?;
            }
            Ok(())
        };
        let waited = tokio::time::timeout(self.options.patience, wait).await;
        waited.unwrap_or(Err(Error::Late))
    }

    /// Wakes the writer, or fails at once if its last attempt failed at this stage or an earlier
    /// one.
    fn ask(&self, stage: Stage, size: u64) -> Result<(), Error> {
        let queue = &mut *lock(&self.queue);
        if let Some((failed, error)) = &queue.failure
            && (*failed == Stage::Durable || stage == Stage::Published)
        {
            return Err(error.clone());
        }

        let wanted = match stage {
            Stage::Durable => &mut queue.wanted_durable,
            Stage::Published => &mut queue.wanted_published,
        };
        if *wanted < size {
            *wanted = size;
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Checks that `dir` is still the locked folder. Nothing may be written into another one.
    pub(super) fn check_folder(&self) -> Result<(), Error> {
        self.folder.check().map_err(Error::lost)
    }

    pub(super) fn close(&self) {
        lock(&self.queue).closing = true;
        self.wake.notify_one();
    }

    pub(super) fn observe(&self, observer: Observer) {
        let mut all = lock(&self.observers);
        *all = all.iter().cloned().chain([observer]).collect();
    }

    pub(super) fn statistics(&self) -> Statistics {
        let published = *self.published.borrow();
        let durable = *self.durable.borrow();
        let queue = lock(&self.queue);
        Statistics {
            durable,
            published,
            failing: queue.failure.as_ref().map(|(_, error)| error.to_string()),
            ..queue.statistics.clone()
        }
    }

    pub(super) fn reader(&self) -> Result<Reader, Error> {
        let checkpoint = lock(&self.checkpoint).clone();
        Reader::at(&self.dir, &checkpoint, self.key.public().clone())
    }
}
