//! A simulated disk that can lose unsynced writes.
//!
//! It follows the rules of the node's store: related changes form one transaction, queued
//! transactions are written as one group and synced once, and callers are answered only after the
//! sync. After a crash, a group that was written and not synced is either complete or gone.
//!
//! A transaction holds rows of the modelled ceremonies, rows of the real state, or both.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::session::{Durable, Write};

use crate::clock::ClockCheckpoint;
use crate::simulator::row_store::Rows;
use crate::simulator::seeded_rng::SeededRng;
use crate::store;

/// The kind of a row of the modelled ceremonies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Table {
    /// IDs of all sessions ever joined.
    Replay,
    /// Shares of a key generation that may not be certified yet, by request. Secret.
    Pending,
    /// Certificates of key generations, by request.
    Certified,
    /// Prepared and active shares of later sharings, by key and sharing. Secret.
    Shares,
    /// The lineage of a key, by key.
    Lineage,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A row that must be new.
    Append(Table, Vec<u8>, Vec<u8>),
    /// A row that may replace an older one.
    Put(Table, Vec<u8>, Vec<u8>),
    /// A row to delete.
    Erase(Table, Vec<u8>),
}

/// The rows of a disk at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskImage {
    ceremonies: BTreeMap<(Table, Vec<u8>), Vec<u8>>,
    /// The rows of the real state.
    pub(crate) state: Rows,
}

impl DiskImage {
    /// Returns whether no ceremony has left a row.
    pub(crate) fn has_no_keys(&self) -> bool {
        self.ceremonies.is_empty()
    }

    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Option<&[u8]> {
        self.ceremonies.get(&(table, key.to_vec())).map(Vec::as_slice)
    }

    pub(crate) fn has(&self, table: Table, key: &[u8]) -> bool {
        self.get(table, key).is_some()
    }

    pub(crate) fn rows(&self, table: Table) -> impl Iterator<Item = (&[u8], &[u8])> {
        let rows = self.ceremonies.range((table, Vec::new())..);
        rows.take_while(move |((of, _), _)| *of == table)
            .map(|((_, key), body)| (key.as_slice(), body.as_slice()))
    }

    /// Inserts a row directly, to build a disk image.
    pub(crate) fn put(&mut self, table: Table, key: &[u8], body: &[u8]) {
        self.ceremonies.insert((table, key.to_vec()), body.to_vec());
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Append(table, key, body) | Change::Put(table, key, body) => {
                self.ceremonies.insert((*table, key.clone()), body.clone());
            }
            Change::Erase(table, key) => {
                self.ceremonies.remove(&(*table, key.clone()));
            }
        }
    }
}

/// Identifies a write job within one boot.
pub(crate) type Ticket = u64;

/// Changes that become durable together.
pub(crate) struct Transaction {
    pub(crate) ceremonies: Vec<Change>,
    pub(crate) state: Vec<store::Change>,
    /// The clock checkpoint, which every write stores.
    pub(crate) mark: ClockCheckpoint,
}

impl Transaction {
    fn commit_state(&self, rows: &mut Rows) -> Result<(), store::StoreError> {
        rows.commit(self.state.clone(), Some(self.mark))
    }
}

struct Job {
    ticket: Ticket,
    transaction: Transaction,
    write: Option<Write>,
}

/// The result of a write job.
pub(crate) enum Answer {
    /// The changes survive everything but the loss of the disk. Holds the commit token if the job
    /// had a protocol write.
    Durable(Option<Durable>),
    /// A row that had to be new already exists; nothing was written.
    Conflict,
    /// The disk is full; nothing was written.
    Full,
}

impl Answer {
    pub(crate) const fn is_durable(&self) -> bool {
        matches!(self, Self::Durable(_))
    }
}

/// The disk of one node.
#[derive(Default)]
pub(crate) struct Disk {
    image: DiskImage,
    queue: Vec<Job>,
    /// The jobs that are written and not synced, each with its refusal, if any.
    group: Vec<(Job, Option<Answer>)>,
    pub(crate) full: bool,
    next: Ticket,
}

impl Disk {
    /// Returns the durable rows.
    pub(crate) const fn synced(&self) -> &DiskImage {
        &self.image
    }

    /// Queues changes; the ticket comes back with their answer.
    pub(crate) fn submit(&mut self, transaction: Transaction, write: Option<Write>) -> Ticket {
        self.next += 1;
        self.queue.push(Job { ticket: self.next, transaction, write });
        self.next
    }

    /// Returns the durable rows of the real state, for writes that take no simulated time.
    pub(crate) const fn state_rows(&mut self) -> &mut Rows {
        &mut self.image.state
    }

    /// Returns whether jobs are queued and no write is in progress.
    pub(crate) fn is_due(&self) -> bool {
        self.group.is_empty() && !self.queue.is_empty()
    }

    /// Writes all queued jobs without syncing.
    pub(crate) fn write(&mut self) {
        let mut there: BTreeSet<(Table, Vec<u8>)> = BTreeSet::new();
        let mut state = self.image.state.clone();
        for job in std::mem::take(&mut self.queue) {
            let row = |change: &Change| match change {
                Change::Append(table, key, _) => Some((*table, key.clone())),
                Change::Put(..) | Change::Erase(..) => None,
            };
            let new: Vec<_> = job.transaction.ceremonies.iter().filter_map(row).collect();
            let taken = |row: &(Table, Vec<u8>)| {
                there.contains(row) || self.image.ceremonies.contains_key(row)
            };
            let refused = if self.full {
                Some(Answer::Full)
            } else if new.iter().any(taken) || job.transaction.commit_state(&mut state).is_err() {
                Some(Answer::Conflict)
            } else {
                there.extend(new);
                None
            };
            self.group.push((job, refused));
        }
    }

    /// Syncs the written jobs and returns their results.
    pub(crate) fn sync(&mut self) -> Vec<(Ticket, Answer)> {
        self.apply_group();
        let group = std::mem::take(&mut self.group);
        group
            .into_iter()
            .map(|(job, refused)| {
                let answer =
                    refused.unwrap_or_else(|| Answer::Durable(job.write.map(Write::stored)));
                (job.ticket, answer)
            })
            .collect()
    }

    /// Simulates a power failure: queued jobs are lost, and the unsynced group survives only if it
    /// reached the disk complete and intact.
    pub(crate) fn crash(&mut self, dice: &mut SeededRng) {
        if dice.chance(300) {
            self.apply_group();
        }
        self.queue.clear();
        self.group.clear();
    }

    fn apply_group(&mut self) {
        for (job, _) in self.group.iter().filter(|(_, refused)| refused.is_none()) {
            job.transaction.ceremonies.iter().for_each(|change| self.image.apply(change));
            job.transaction.commit_state(&mut self.image.state).expect("checked when written");
        }
    }

    /// Replaces the disk's contents. The node must be down.
    pub(crate) fn restore(&mut self, image: DiskImage) {
        *self = Self { image, ..Self::default() };
    }
}
