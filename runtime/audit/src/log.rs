//! The handle through which a service writes its audit log.
//!
//! Callers put entries into a queue. One thread moves them to the write-ahead journal, where they
//! are *durable*. It then *publishes* them: it writes them to *tiles*, the files of the log's
//! Merkle tree, and signs a *checkpoint* with the new size and root. Readers see only published
//! entries. The log *offers* its checkpoints to *witnesses*, other parties that cosign them.

mod head;
mod journal;
mod open;
mod queue;
mod writer;

use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::watch;

use self::queue::{Overflow, Shared, Stage};
use crate::cosigned::CosignedCheckpoints;
use crate::{
    AuditEntry, Checkpoint, Cosignature, Cosigned, Cosigner, Error, Invalid, LogKey, Offer, Origin,
    Reader, Trust, lock,
};

/// Options for writing a log.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The interval between checkpoints while entries arrive, from 1 ms to one day.
    pub interval: Duration,
    /// The timeout of [`Ticket::durable`] and [`Log::flush`].
    pub patience: Duration,
    /// The size of the queue of unpublished entries, from 256 KiB to 256 MiB. Entries beyond it are
    /// lost.
    pub queue_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(1),
            patience: Duration::from_secs(5),
            queue_bytes: 32 << 20,
        }
    }
}

/// The metrics of a log. Counters start at zero when it is opened.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Statistics {
    /// The number of entries, including queued ones.
    pub entries: u64,
    /// The number of entries on disk.
    pub durable: u64,
    /// The number of entries that the checkpoint covers.
    pub published: u64,
    /// The number of entries appended.
    pub appended: u64,
    /// Their total size in bytes.
    pub bytes: u64,
    /// The number of entries lost because the queue was full.
    pub lost: u64,
    /// The number of failed write attempts.
    pub failures: u64,
    /// The error of the last write attempt, until one succeeds.
    pub failing: Option<String>,
    /// Groups of entries that were written to the journal and synced.
    pub commits: u64,
    /// The total duration of those commits.
    pub commit_time: Duration,
    /// The last cosignature of each witness.
    pub witnesses: Vec<Cosigner>,
}

/// A handle to an open log. Dropping the last handle closes the log.
#[derive(Clone)]
pub struct Log(Arc<Handle>);

struct Handle {
    shared: Arc<Shared>,
    writer: Mutex<Option<JoinHandle<Result<(), Error>>>>,
    /// Locked while the cosignature file is written. Statistics use `witnesses` instead, to avoid
    /// waiting.
    cosigned: Mutex<CosignedCheckpoints>,
    witnesses: Mutex<Vec<Cosigner>>,
    /// Whether this party's own `Witness`, which cosigns other logs, keeps its state in this log's
    /// folder. At most one may.
    witnessing: AtomicBool,
}

impl Handle {
    fn close(&self) -> Result<(), Error> {
        let mut writer = lock(&self.writer);
        self.shared.close();
        let ended = writer.take().map(JoinHandle::join);
        ended.map_or(Ok(()), |ended| ended.unwrap_or(Err(Error::Closed)))
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            tracing::error!(%error, "the audit log was closed with entries that are not in its tiles");
        }
    }
}

impl Log {
    /// Opens or creates the log in `dir`. This blocks, for a time independent of the log's size.
    ///
    /// An existing log also opens on a full or read-only disk, and is written once the disk allows
    /// it.
    ///
    /// # Errors
    /// Another process has it open, it belongs to another party, its head was truncated or edited,
    /// or a new log cannot be written.
    pub fn open(dir: &Path, key: Arc<LogKey>, options: Options) -> Result<Self, Error> {
        let (mut writer, cosigned) = open::open(dir, key, options)?;
        writer.recover();

        let shared = Arc::clone(&writer.shared);
        let thread = std::thread::Builder::new().name("audit".to_owned());
        let thread = thread.spawn(|| writer.run()).map_err(Error::io(dir))?;
        Ok(Self(Arc::new(Handle {
            shared,
            writer: Mutex::new(Some(thread)),
            witnesses: Mutex::new(cosigned.witnesses()),
            cosigned: Mutex::new(cosigned),
            witnessing: AtomicBool::new(false),
        })))
    }

    /// Queues an entry without waiting for the disk. If the queue is full, the entry is lost and a
    /// later entry records the loss.
    #[expect(clippy::needless_pass_by_value, reason = "entries are built in the call")]
    #[expect(clippy::must_use_candidate, reason = "most callers do not wait")]
    pub fn append(&self, entry: AuditEntry) -> Ticket {
        self.ticket(self.0.shared.push(&entry, self.0.shared.current_mark(), Overflow::Discard))
    }

    /// Makes [`Self::append`] mark each entry with the current value of `source`. The log also
    /// stores that value when it is idle and when it closes. Only the first call has an effect.
    pub fn mark_entries_with(&self, source: impl Fn() -> u128 + Send + Sync + 'static) {
        self.0.shared.mark_source.get_or_init(|| Box::new(source));
    }

    /// Queues an entry with a mark, which survives a crash if and only if the entry does. Use the
    /// mark to record how far a source has been copied.
    ///
    /// # Errors
    /// [`Error::Full`]. This does not count as a loss; retry the same entry.
    #[expect(clippy::needless_pass_by_value, reason = "entries are built in the call")]
    pub fn append_marked(&self, entry: AuditEntry, mark: u128) -> Result<Ticket, Error> {
        let index = self.0.shared.push(&entry, Some(mark), Overflow::Reject)?;
        Ok(self.ticket(Ok(index)))
    }

    fn ticket(&self, index: Result<u64, Error>) -> Ticket {
        let shared = Arc::clone(&self.0.shared);
        Ticket { shared, index }
    }

    /// The mark of the last marked entry.
    #[must_use]
    pub fn mark(&self) -> Option<u128> {
        lock(&self.0.shared.queue).mark
    }

    /// Publishes all appended entries now.
    ///
    /// # Errors
    /// The write failed or timed out. The entries stay in the queue.
    pub async fn flush(&self) -> Result<Checkpoint, Error> {
        let size = lock(&self.0.shared.queue).statistics.entries;
        self.0.shared.reach(Stage::Published, size).await?;
        Ok(self.checkpoint())
    }

    /// Publishes the queued entries and unlocks the folder. This blocks.
    ///
    /// # Errors
    /// Some entries could not be written.
    pub fn close(&self) -> Result<(), Error> {
        self.0.close()
    }

    /// The name of the log.
    #[must_use]
    pub fn origin(&self) -> &Origin {
        &self.0.shared.origin
    }

    /// Its folder.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.0.shared.dir
    }

    /// Watches the number of entries on disk.
    #[must_use]
    pub fn durable(&self) -> watch::Receiver<u64> {
        self.0.shared.durable.subscribe()
    }

    /// Watches the number of entries that the checkpoint covers, which a [`Reader`] sees.
    #[must_use]
    pub fn published(&self) -> watch::Receiver<u64> {
        self.0.shared.published.subscribe()
    }

    /// The latest checkpoint.
    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        lock(&self.0.shared.checkpoint).clone()
    }

    /// Opens a reader at the latest checkpoint. This blocks.
    ///
    /// # Errors
    /// Its last tiles are damaged.
    pub fn reader(&self) -> Result<Reader, Error> {
        self.0.shared.reader()
    }

    /// Registers a callback for every appended entry, including lost ones. It runs on the appending
    /// thread.
    pub fn observe(&self, observer: impl Fn(&AuditEntry) + Send + Sync + 'static) {
        self.0.shared.observe(Arc::new(observer));
    }

    /// Returns the metrics without waiting for the disk.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        Statistics { witnesses: lock(&self.0.witnesses).clone(), ..self.0.shared.statistics() }
    }

    /// Builds an offer of `checkpoint` for a witness whose latest is `held`. If the witness is
    /// already past it, offers the log's latest checkpoint instead. This blocks.
    ///
    /// # Errors
    /// This log has not signed both checkpoints, or a tile is damaged.
    pub fn offer(
        &self,
        checkpoint: &Checkpoint,
        held: Option<&Checkpoint>,
    ) -> Result<Offer, Error> {
        // Never sign a size that a relay made up, or the offer could later be used as evidence of a
        // rollback.
        let old = held.map(|held| self.verify_own(held)).transpose()?;
        let old = old.map_or(0, |held| held.size());

        let reader = self.reader()?;
        let mut new = self.verify_own(checkpoint)?;
        if old > new.size() {
            new = reader.checkpoint().clone();
        }
        let proof = reader.consistency(old.min(new.size()), new.size())?;
        Ok(Offer::sign(self.key(), new, old, &proof))
    }

    /// Verifies another node's cosignature and stores it for proofs. This blocks.
    ///
    /// # Errors
    /// It is not from another node of the cluster, is not for this log, or cannot be written.
    pub fn cosigned(&self, cosignature: &Cosignature, trust: &Trust) -> Result<(), Error> {
        self.check_open()?;
        let bare = self.verify_own(&cosignature.checkpoint)?;

        let claimed = Cosigned {
            checkpoint: cosignature.checkpoint.clone(),
            key: self.key().public().clone(),
            witnesses: vec![cosignature.key.clone()],
        };
        if claimed.verify(trust)?.is_empty() {
            return Err(Invalid::Untrusted(cosignature.key.name.to_string()).into());
        }
        if !self.reader()?.continues(&bare)? {
            return Err(Error::OtherLog);
        }

        let mut cosigned = lock(&self.0.cosigned);
        cosigned.add(Cosigned::alone(bare, claimed.key), cosignature);
        cosigned.write(self.dir())?;
        *lock(&self.0.witnesses) = cosigned.witnesses();
        Ok(())
    }

    /// Verifies that this log signed a checkpoint, and returns it without other signatures.
    fn verify_own(&self, checkpoint: &Checkpoint) -> Result<Checkpoint, Error> {
        if checkpoint.origin() != self.origin() {
            return Err(Error::OtherLog);
        }
        Ok(checkpoint.signed_by(self.key().public())?)
    }

    pub(crate) fn key(&self) -> &LogKey {
        &self.0.shared.key
    }

    /// Checks that the log is open, and that its folder is still at its path.
    pub(crate) fn check_open(&self) -> Result<(), Error> {
        let closing = lock(&self.0.shared.queue).closing;
        if closing { Err(Error::Closed) } else { self.0.shared.check_folder() }
    }

    /// Sets whether a local `Witness` uses the log's folder, and returns the previous value.
    pub(crate) fn set_witnessing(&self, witnessing: bool) -> bool {
        self.0.witnessing.swap(witnessing, Ordering::SeqCst)
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Log({})", self.origin())
    }
}

/// A handle to an appended entry. Dropping it has no effect.
pub struct Ticket {
    shared: Arc<Shared>,
    index: Result<u64, Error>,
}

impl Ticket {
    /// The entry's index, unless it was lost. After a crash, the index of an entry that was not yet
    /// durable is reused.
    #[must_use]
    pub fn index(&self) -> Option<u64> {
        self.index.as_ref().ok().copied()
    }

    /// Writes all queued entries now, and returns this entry's index once it is on disk.
    ///
    /// # Errors
    /// The entry was lost, or the write failed or timed out. While the disk is failing, this
    /// returns immediately.
    pub async fn durable(self) -> Result<u64, Error> {
        let index = self.index?;
        self.shared.reach(Stage::Durable, index.saturating_add(1)).await?;
        Ok(index)
    }
}

impl fmt::Debug for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ticket({:?})", self.index)
    }
}
