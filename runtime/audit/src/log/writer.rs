//! The thread that writes an audit log.
//!
//! A checkpoint is signed only over durable entries. The thread therefore writes in this order, and
//! syncs each step before the next:
//!
//! 1. the write-ahead *journal*, which makes the entries *durable*;
//! 2. the *tiles*, the files with the entries and their Merkle tree;
//! 3. the *checkpoint*, the signed size and root, which *publishes* the entries to readers.
//!
//! Entries stay in memory until a checkpoint covers them, so after any failure everything is
//! written again. The *side index* and the *request tables* only speed up searches, so their errors
//! fail no write.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use super::head::{self, Head};
use super::journal::{Contents, Journal};
use super::queue::{Item, Overflow, Shared, Stage};
use crate::disk::Lock;
use crate::index::{self, ROW, Row};
use crate::reader::read_checkpoint;
use crate::tiles::WIDTH;
use crate::{AuditEntry, Checkpoint, Error, Kind, disk, lock};

/// The longest pause after a failure.
const RETRY: Duration = Duration::from_secs(1);
/// The number of tile files that are open at once.
const BATCH: usize = 32;
/// The number of side index rows rebuilt per checkpoint while the index lags.
const CATCH_UP: usize = 16_384;

/// An error, with the stage that the entries did not reach.
type Failure = (Stage, Error);

fn publishing_failed(error: Error) -> Failure {
    (Stage::Published, error)
}

pub(super) struct Writer {
    pub(super) shared: Arc<Shared>,
    _lock: Lock,
    /// The size and the partial tiles of the tree at the last checkpoint.
    head: Head,
    journal: Journal,
    /// The entries after the checkpoint, and how many of them are in the journal.
    pending: Vec<Item>,
    journaled: usize,
    /// The last mark that is known to be in the log, or in `pending`. A mark is a position in a
    /// caller's source, stored atomically with an entry.
    mark: Option<u128>,
    /// The number of valid rows in the side index.
    indexed: u64,
    /// The number of full bundles for which the request tables were last updated.
    tabled: u64,
    /// The tree size up to which obsolete partial tiles have been removed.
    swept: u64,
    /// Set after startup or a failure, when existing folders and file names may not be durable yet.
    folders_unsynced: bool,
    /// The number of bytes after the journal's last complete record at startup.
    torn: usize,
}

impl Writer {
    pub(super) fn new(
        shared: Shared,
        lock: Lock,
        head: Head,
        journal: Journal,
        contents: Contents,
    ) -> Self {
        let rows = shared.dir.join(disk::INDEX).metadata();
        Self {
            shared: Arc::new(shared),
            _lock: lock,
            head,
            journal,
            pending: contents.items,
            journaled: 0,
            mark: contents.mark,
            // The index is synced only when the journal restarts.
            indexed: rows.map_or(0, |file| file.len() / ROW).min(contents.first),
            tabled: 0,
            swept: contents.first,
            folders_unsynced: true,
            torn: contents.torn,
        }
    }

    /// Publishes what a crash has left in the journal.
    pub(super) fn recover(&mut self) {
        if self.torn > 0 {
            self.record_loss(loss_entry("torn-journal").with("bytes", self.torn));
        }
        let _ = self.index_file().and_then(|file| file.set_len(self.indexed.saturating_mul(ROW)));
        let _ = self.attempt(Stage::Published);
    }

    pub(super) fn run(mut self) -> Result<(), Error> {
        let interval = self.shared.options.interval;
        let mut last = Instant::now();
        while let Some(stage) = self.wait(last, interval) {
            let size = self.head.size;
            let is_idle =
                self.attempt(stage).is_ok() && self.pending.is_empty() && self.head.size == size;
            if is_idle && self.update_mark() {
                // The next attempt repeats and reports a failed write.
                let _ = self.restart_journal();
            }
            if stage == Stage::Published {
                last = Instant::now();
            }
        }

        self.attempt(Stage::Published)?;
        // Publish again, for the entry that records losses.
        self.attempt(Stage::Published)?;
        self.update_mark();
        self.restart_journal()
    }

    /// Adopts the source's mark, which may have advanced since the last entry. Returns whether it
    /// has changed.
    fn update_mark(&mut self) -> bool {
        let mark = self.shared.current_mark().or(self.mark);
        std::mem::replace(&mut self.mark, mark) != mark
    }

    /// Waits for work. Returns `None` once the log is closed.
    fn wait(&self, last: Instant, interval: Duration) -> Option<Stage> {
        let mut queue = lock(&self.shared.queue);
        while !queue.closing {
            let failed = queue.failure.as_ref().map(|(stage, _)| *stage);
            let pause = failed.map_or(interval, |_| interval.min(RETRY));
            let left = pause.saturating_sub(last.elapsed());
            let urgent =
                queue.wanted_published > self.head.size || self.shared.is_crowded(queue.weight);
            if left.is_zero() || (urgent && failed.is_none()) {
                return Some(Stage::Published);
            }
            if queue.wanted_durable > self.durable() && failed != Some(Stage::Durable) {
                return Some(Stage::Durable);
            }

            let woken = self.shared.wake.wait_timeout(queue, left);
            queue = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
        None
    }

    fn durable(&self) -> u64 {
        self.head.size.saturating_add(self.journaled as u64)
    }

    /// Brings all appended entries to `stage`, and records the outcome for waiting callers.
    fn attempt(&mut self, stage: Stage) -> Result<(), Error> {
        let done = self.commit().and_then(|()| match stage {
            Stage::Durable => Ok(()),
            Stage::Published => self.publish(),
        });

        let mut queue = lock(&self.shared.queue);
        match done {
            Ok(()) if stage == Stage::Durable => Ok(()),
            Ok(()) => {
                let failure = queue.failure.take();
                let lost = queue.loss.take();
                drop(queue);
                if failure.is_some() {
                    tracing::info!("audit log writes have resumed");
                }
                if let Some(lost) = lost {
                    let entry = loss_entry("no-room").with("entries", lost.entries);
                    self.record_loss(
                        entry.with("first_ms", lost.first_ms).with("last_ms", lost.last_ms),
                    );
                }
                Ok(())
            }
            Err((failed, error)) => {
                queue.statistics.failures = queue.statistics.failures.saturating_add(1);
                let before = queue.failure.replace((failed, error.clone()));
                drop(queue);
                if before.is_none() {
                    tracing::error!(%error, "the audit log cannot be written; entries wait in memory");
                }
                self.folders_unsynced = true;
                // Wake the waiting callers, so that they see the failure.
                self.shared.durable.send_modify(|_| ());
                self.shared.published.send_modify(|_| ());
                Err(error)
            }
        }
    }

    fn record_loss(&self, entry: AuditEntry) {
        let _ = self.shared.push(&entry.with("outcome", "failed"), None, Overflow::Force);
    }

    /// Makes all appended entries durable.
    fn commit(&mut self) -> Result<(), Failure> {
        self.pending.append(&mut lock(&self.shared.queue).items);
        self.head.check_files(&self.shared.dir).map_err(|error| (Stage::Durable, error))?;
        let new = self.pending.get(self.journaled..).unwrap_or_default();
        let began = Instant::now();

        let written = if let Err(lost) = self.journal.check_path() {
            self.replace_lost_journal(lost)
        } else if !self.journal.is_open() {
            self.restart_journal()
        } else if new.is_empty() {
            return Ok(());
        } else {
            self.journal.append(self.durable(), new)
        };
        written.map_err(|error| (Stage::Durable, error))?;
        self.journaled = self.pending.len();

        let mut queue = lock(&self.shared.queue);
        queue.statistics.commits = queue.statistics.commits.saturating_add(1);
        queue.statistics.commit_time = queue.statistics.commit_time.saturating_add(began.elapsed());
        // The journal works, so an earlier failure now blocks only publishing.
        if let Some((failed, _)) = &mut queue.failure {
            *failed = Stage::Published;
        }
        drop(queue);
        self.shared.durable.send_replace(self.durable());
        Ok(())
    }

    /// Commits entries that callers are waiting for. Runs between tile syncs, so that they need not
    /// wait for a whole checkpoint.
    fn commit_awaited(&mut self) -> Result<(), Failure> {
        let wanted = lock(&self.shared.queue).wanted_durable;
        if wanted > self.durable() { self.commit() } else { Ok(()) }
    }

    /// Writes the journal again from memory if only it is lost, because no log opens without one.
    /// Anywhere else, a journal would keep a restart from beginning a new log.
    fn replace_lost_journal(&mut self, lost: Error) -> Result<(), Error> {
        self.shared.check_folder()?;
        if read_checkpoint(&self.shared.dir).is_err() {
            return Err(lost);
        }

        self.restart_journal()?;
        let path = self.journal.path.display();
        tracing::warn!(%path, "the audit log's journal was lost and is written again; find out what removed or replaced it");
        Ok(())
    }

    fn restart_journal(&mut self) -> Result<(), Error> {
        self.shared.check_folder()?;
        // The new journal requires the checkpoint's rename to be durable.
        if self.folders_unsynced {
            disk::sync_folder(&self.shared.dir)?;
        }
        let _ = self.index_file().and_then(|file| file.sync_data());
        self.journal.restart(self.head.size, self.mark, &self.pending)
    }

    /// Writes the tiles and a new checkpoint for the durable entries, and cleans up after them.
    fn publish(&mut self) -> Result<(), Failure> {
        let shared = Arc::clone(&self.shared);
        let count = self.journaled;
        if count > 0 {
            let mut head = self.head.clone();
            let files = head.grow(&shared.dir, &self.pending);
            self.store(&files)?;

            let checkpoint =
                Checkpoint::sign(&shared.key, shared.origin.clone(), head.size, head.root());
            let path = shared.dir.join(disk::CHECKPOINT);
            disk::swap(&path, checkpoint.to_string().as_bytes()).map_err(publishing_failed)?;
            // Readers may now use these tiles, so they are never rewritten, even if a later step
            // fails.
            self.advance(head, count, checkpoint);
        }

        if self.swept < self.head.size {
            disk::sync_folder(&shared.dir).map_err(publishing_failed)?;
            head::sweep(&shared.dir, &(self.swept..self.head.size));
            self.swept = self.head.size;
        }
        if let Err(error) = self.catch_up_index().and_then(|()| self.update_tables()) {
            tracing::debug!(%error, "failed to update the audit log's index");
        }

        if self.journal.is_long() {
            self.restart_journal().map_err(|error| (Stage::Durable, error))?;
        }
        Ok(())
    }

    /// Writes files and syncs them with their folders.
    fn store(&mut self, files: &[(PathBuf, Vec<u8>)]) -> Result<(), Failure> {
        let shared = Arc::clone(&self.shared);
        // Only the first checkpoint creates the tile folder. A later one would hide its loss.
        let is_first = self.head.size == 0;
        let root = if is_first { shared.dir.clone() } else { shared.dir.join(disk::TILES) };

        let mut folders = BTreeSet::new();
        for batch in files.chunks(BATCH) {
            // All are written before the first is synced: the file system then commits them
            // together.
            let mut written = Vec::new();
            for (path, bytes) in batch {
                let (file, new_folder) =
                    write_tile(&root, path, bytes).map_err(publishing_failed)?;
                let above = path.ancestors().skip(1).take_while(|dir| dir.starts_with(&shared.dir));
                let sync_all_ancestors = new_folder || self.folders_unsynced;
                folders.extend(above.take(if sync_all_ancestors { usize::MAX } else { 1 }));
                written.push((path, file));
            }

            for (path, file) in written {
                self.commit_awaited()?;
                file.sync_data().map_err(Error::io(path)).map_err(publishing_failed)?;
            }
        }

        for folder in folders {
            self.commit_awaited()?;
            disk::sync_folder(folder).map_err(publishing_failed)?;
        }
        self.folders_unsynced = false;
        Ok(())
    }

    /// Adopts a stored checkpoint, and frees the `count` pending entries that it covers.
    fn advance(&mut self, head: Head, count: usize, checkpoint: Checkpoint) {
        let covered: Vec<Item> = self.pending.drain(..count).collect();
        self.journaled = self.journaled.saturating_sub(count);
        self.mark = covered.iter().rev().find_map(|item| item.mark).or(self.mark);

        if self.indexed == self.head.size {
            let rows: Vec<Row> = covered.iter().map(|item| item.row).collect();
            let _ = self.add_rows(&rows);
        }
        self.head = head;

        let weight = covered.iter().map(Item::weight).sum();
        let mut queue = lock(&self.shared.queue);
        queue.weight = queue.weight.saturating_sub(weight);
        drop(queue);
        *lock(&self.shared.checkpoint) = checkpoint;
        self.shared.published.send_replace(self.head.size);
    }

    fn index_file(&self) -> io::Result<File> {
        disk::writable().open(self.shared.dir.join(disk::INDEX))
    }

    fn add_rows(&mut self, rows: &[Row]) -> io::Result<()> {
        let bytes = rows.as_flattened().as_flattened();
        let at = self.indexed.saturating_mul(ROW);
        self.index_file()?.write_all_at(bytes, at)?;
        self.indexed = self.indexed.saturating_add(rows.len() as u64);
        Ok(())
    }

    fn update_tables(&mut self) -> Result<(), Error> {
        let bundles = self.head.size / WIDTH;
        if self.tabled == bundles || self.indexed < self.head.size {
            return Ok(());
        }

        let is_complete = self.shared.reader()?.update_tables();
        // A failure is repeated only after the next bundle, because a table takes long to build.
        if is_complete != Ok(false) {
            self.tabled = bundles;
        }
        is_complete.map(drop)
    }

    fn catch_up_index(&mut self) -> Result<(), Error> {
        if self.indexed >= self.head.size {
            return Ok(());
        }
        let reader = self.shared.reader()?;
        self.indexed = self.indexed.max(reader.range().start);
        let records = reader.entries(self.indexed).take(CATCH_UP);
        let rows = records.map(|record| Ok(index::row(&record?.entry)));
        let rows: Vec<Row> = rows.collect::<Result<_, Error>>()?;
        self.add_rows(&rows).map_err(Error::io(&self.shared.dir))
    }
}

/// Writes a tile below `root`, which must exist. Also returns whether its folder was created.
fn write_tile(root: &Path, path: &Path, bytes: &[u8]) -> Result<(File, bool), Error> {
    let written = match (disk::write(path, bytes), path.parent()) {
        (Err(error), Some(folder)) if error.kind() == io::ErrorKind::NotFound => {
            disk::make_subfolder(root, folder)?;
            disk::write(path, bytes).map(|file| (file, true))
        }
        (written, _) => written.map(|file| (file, false)),
    };
    written.map_err(Error::io(path))
}

fn loss_entry(event: &str) -> AuditEntry {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now_ms = now.as_millis().try_into().unwrap_or(u64::MAX);
    AuditEntry::new(Kind::LOSS, now_ms).with("event", event)
}
