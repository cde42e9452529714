//! A simulated disk that can lose unsynced writes.
//!
//! It follows the rules of the node's store: related changes form one transaction, queued
//! transactions are written as one group and synced once, and callers are answered only after the
//! sync. A crash truncates unsynced data at any byte. An incomplete transaction is gone after the
//! restart; a complete one may survive.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::session::{Durable, Write};
use quorate_core::transcript::body_digest;

use crate::simulator::seeded_rng::SeededRng;

/// The kind of a row.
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
    /// Debits and released shares, by intent and package.
    Ledger,
    /// The first-seen time of each intent.
    Seen,
    /// Spent preprocessing entries.
    Entries,
}

impl Table {
    const ALL: [Self; 8] = [
        Self::Replay,
        Self::Pending,
        Self::Certified,
        Self::Shares,
        Self::Lineage,
        Self::Ledger,
        Self::Seen,
        Self::Entries,
    ];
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskImage(BTreeMap<(Table, Vec<u8>), Vec<u8>>);

impl DiskImage {
    pub(crate) fn get(&self, table: Table, key: &[u8]) -> Option<&[u8]> {
        self.0.get(&(table, key.to_vec())).map(Vec::as_slice)
    }

    pub(crate) fn has(&self, table: Table, key: &[u8]) -> bool {
        self.get(table, key).is_some()
    }

    pub(crate) fn rows(&self, table: Table) -> impl Iterator<Item = (&[u8], &[u8])> {
        let rows = self.0.range((table, Vec::new())..);
        rows.take_while(move |((of, _), _)| *of == table)
            .map(|((_, key), body)| (key.as_slice(), body.as_slice()))
    }

    /// Inserts a row directly, to build a disk image.
    pub(crate) fn put(&mut self, table: Table, key: &[u8], body: &[u8]) {
        self.0.insert((table, key.to_vec()), body.to_vec());
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Append(table, key, body) | Change::Put(table, key, body) => {
                self.0.insert((*table, key.clone()), body.clone());
            }
            Change::Erase(table, key) => {
                self.0.remove(&(*table, key.clone()));
            }
        }
    }
}

/// Identifies a write job within one boot.
pub(crate) type Ticket = u64;

struct Job {
    ticket: Ticket,
    changes: Vec<Change>,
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

/// The disk of one node.
#[derive(Default)]
pub(crate) struct Disk {
    image: DiskImage,
    /// Written and not synced.
    tail: Vec<u8>,
    queue: Vec<Job>,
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
    pub(crate) fn submit(&mut self, changes: Vec<Change>, write: Option<Write>) -> Ticket {
        self.next += 1;
        self.queue.push(Job { ticket: self.next, changes, write });
        self.next
    }

    /// Returns whether jobs are queued and no write is in progress.
    pub(crate) fn is_due(&self) -> bool {
        self.group.is_empty() && !self.queue.is_empty()
    }

    /// Writes all queued jobs without syncing.
    pub(crate) fn write(&mut self) {
        let mut there: BTreeSet<(Table, Vec<u8>)> = BTreeSet::new();
        let mut payload = Vec::new();
        for job in std::mem::take(&mut self.queue) {
            let row = |change: &Change| match change {
                Change::Append(table, key, _) => Some((*table, key.clone())),
                Change::Put(..) | Change::Erase(..) => None,
            };
            let new: Vec<_> = job.changes.iter().filter_map(row).collect();
            let taken =
                |row: &(Table, Vec<u8>)| there.contains(row) || self.image.0.contains_key(row);
            let refused = if self.full {
                Some(Answer::Full)
            } else if new.iter().any(taken) {
                Some(Answer::Conflict)
            } else {
                job.changes.iter().for_each(|change| encode(change, &mut payload));
                there.extend(new);
                None
            };
            self.group.push((job, refused));
        }
        self.tail.extend((payload.len() as u32).to_be_bytes());
        self.tail.extend(body_digest(&payload));
        self.tail.extend(payload);
    }

    /// Syncs the written jobs and returns their results.
    pub(crate) fn sync(&mut self) -> Vec<(Ticket, Answer)> {
        recover(&mut self.image, &std::mem::take(&mut self.tail));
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

    /// Simulates a power failure: queued jobs are lost, and unsynced data may be truncated at any
    /// byte.
    pub(crate) fn crash(&mut self, dice: &mut SeededRng) {
        self.queue.clear();
        self.group.clear();
        let mut tail = std::mem::take(&mut self.tail);
        let kept = match dice.below(3) {
            0 => 0,
            1 => tail.len(),
            _ => dice.place(tail.len() + 1),
        };
        tail.truncate(kept);
        // A partly written block may be corrupt.
        if kept > 0 && dice.chance(200) {
            let at = dice.place(kept);
            tail[at] ^= 1 << dice.below(8);
        }
        recover(&mut self.image, &tail);
    }

    /// Replaces the disk's contents. The node must be down.
    pub(crate) fn restore(&mut self, image: DiskImage) {
        *self = Self { image, ..Self::default() };
    }
}

/// Applies the transaction in `tail` if it is complete and intact.
fn recover(image: &mut DiskImage, tail: &[u8]) {
    let Some((len, rest)) = tail.split_first_chunk::<4>() else {
        return;
    };
    let Some((digest, payload)) = rest.split_first_chunk::<32>() else {
        return;
    };
    if payload.len() != u32::from_be_bytes(*len) as usize || body_digest(payload) != *digest {
        return;
    }
    let mut reader = Reader(payload);
    while let Some(change) = reader.change() {
        image.apply(&change);
    }
}

fn encode(change: &Change, out: &mut Vec<u8>) {
    let (kind, table, key, body) = match change {
        Change::Append(table, key, body) => (0, table, key, body.as_slice()),
        Change::Put(table, key, body) => (1, table, key, body.as_slice()),
        Change::Erase(table, key) => (2, table, key, [].as_slice()),
    };
    out.extend([kind, *table as u8]);
    for field in [key.as_slice(), body] {
        out.extend((field.len() as u32).to_be_bytes());
        out.extend(field);
    }
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn change(&mut self) -> Option<Change> {
        let ([kind, table], rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        let table = *Table::ALL.get(usize::from(*table))?;
        let (key, body) = (self.field()?, self.field()?);
        match kind {
            0 => Some(Change::Append(table, key, body)),
            1 => Some(Change::Put(table, key, body)),
            _ => Some(Change::Erase(table, key)),
        }
    }

    fn field(&mut self) -> Option<Vec<u8>> {
        let (len, rest) = self.0.split_first_chunk::<4>()?;
        let (field, rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        self.0 = rest;
        Some(field.to_vec())
    }
}
