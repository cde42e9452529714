//! Writing a log.
//!
//! Callers put entries into a queue. One thread moves them to the journal, where they are durable, and from there into tiles
//! under a new checkpoint.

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

use self::queue::{Room, Shared, Stage};
use crate::cosigned::Kept;
use crate::{
    Checkpoint, Cosignature, Cosigned, Cosigner, Entry, Error, Invalid, LogKey, Offer, Origin,
    Reader, Trust, lock,
};

/// How a log is written.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The time between two checkpoints, while entries come. At least a millisecond, at most a day.
    pub interval: Duration,
    /// How long [`Ticket::durable`] and [`Log::flush`] wait.
    pub patience: Duration,
    /// How much may wait for a checkpoint before entries are lost. At least 256 KiB, at most 256 MiB.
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

/// The figures of a log. Counters begin when it is opened.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Statistics {
    /// Its size, with the entries that wait.
    pub entries: u64,
    /// How many of them are on disk.
    pub durable: u64,
    /// How many of them the checkpoint covers.
    pub published: u64,
    /// Entries taken.
    pub appended: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Entries for which there was no room.
    pub lost: u64,
    /// Attempts to write that have failed.
    pub failures: u64,
    /// Why the last attempt failed, until one succeeds.
    pub failing: Option<String>,
    /// Groups of entries that were written to the journal and synced.
    pub commits: u64,
    /// The time that they took together.
    pub commit_time: Duration,
    /// The last cosignature of each witness.
    pub witnesses: Vec<Cosigner>,
}

/// A handle of an open log. When the last is dropped, the log is closed.
#[derive(Clone)]
pub struct Log(Arc<Handle>);

struct Handle {
    shared: Arc<Shared>,
    writer: Mutex<Option<JoinHandle<Result<(), Error>>>>,
    /// Held while their file is written; who only counts takes `witnesses`.
    kept: Mutex<Kept>,
    witnesses: Mutex<Vec<Cosigner>>,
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
    /// Opens the log in `dir`, or begins one. It blocks, for a time that does not depend on the log's size.
    ///
    /// A log that exists opens on a full or read-only disk too, and is written when the disk allows it.
    ///
    /// # Errors
    /// Another process has it, it is another party's, its head was cut or edited, or a new one cannot be written.
    pub fn open(dir: &Path, key: Arc<LogKey>, options: Options) -> Result<Self, Error> {
        let (mut writer, kept) = open::open(dir, key, options)?;
        writer.recover();
        let shared = Arc::clone(&writer.shared);
        let thread = std::thread::Builder::new().name("audit".to_owned());
        let thread = thread.spawn(|| writer.run()).map_err(Error::io(dir))?;
        Ok(Self(Arc::new(Handle {
            shared,
            writer: Mutex::new(Some(thread)),
            witnesses: Mutex::new(kept.witnesses()),
            kept: Mutex::new(kept),
            witnessing: AtomicBool::new(false),
        })))
    }

    /// Queues an entry, and never waits for the disk. If there is no room the entry is lost, and a later entry says so.
    #[expect(clippy::needless_pass_by_value, reason = "entries are built in the call")]
    #[expect(clippy::must_use_candidate, reason = "most callers do not wait")]
    pub fn append(&self, entry: Entry) -> Ticket {
        self.ticket(self.0.shared.push(&entry, None, Room::OrLose))
    }

    /// Queues an entry with a mark that survives a crash exactly if the entry does: how far a source has been copied.
    ///
    /// # Errors
    /// [`Error::Full`], which is no loss: the caller tries the same entry again.
    #[expect(clippy::needless_pass_by_value, reason = "entries are built in the call")]
    pub fn append_marked(&self, entry: Entry, mark: u128) -> Result<Ticket, Error> {
        let index = self.0.shared.push(&entry, Some(mark), Room::OrRefuse)?;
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

    /// Publishes all that has been appended, now.
    ///
    /// # Errors
    /// The disk fails or is late; the entries stay in the queue.
    pub async fn flush(&self) -> Result<Checkpoint, Error> {
        let size = lock(&self.0.shared.queue).figures.entries;
        self.0.shared.reach(Stage::Published, size).await?;
        Ok(self.checkpoint())
    }

    /// Publishes what waits, and frees the folder. It blocks.
    ///
    /// # Errors
    /// The disk has not taken everything.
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

    /// How many entries are on disk.
    #[must_use]
    pub fn durable(&self) -> watch::Receiver<u64> {
        self.0.shared.durable.subscribe()
    }

    /// How many entries the checkpoint covers, and a [`Reader`] sees.
    #[must_use]
    pub fn published(&self) -> watch::Receiver<u64> {
        self.0.shared.published.subscribe()
    }

    /// The latest checkpoint.
    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        lock(&self.0.shared.checkpoint).clone()
    }

    /// The log at its latest checkpoint. It blocks.
    ///
    /// # Errors
    /// Its last tiles are damaged.
    pub fn reader(&self) -> Result<Reader, Error> {
        self.0.shared.reader()
    }

    /// Has `observer` called with each entry that is appended, lost ones too, on the thread that appends.
    pub fn observe(&self, observer: impl Fn(&Entry) + Send + Sync + 'static) {
        self.0.shared.observe(Arc::new(observer));
    }

    /// The figures, without waiting for the disk.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        Statistics { witnesses: lock(&self.0.witnesses).clone(), ..self.0.shared.figures() }
    }

    /// Offers `checkpoint` to a witness that holds `held`; the latest, if the witness is further already. It blocks.
    ///
    /// # Errors
    /// This log has not signed both checkpoints, or a tile is damaged.
    pub fn offer(
        &self,
        checkpoint: &Checkpoint,
        held: Option<&Checkpoint>,
    ) -> Result<Offer, Error> {
        // A size that a relay has made up must not get signed: the offer would later pass for a shrink.
        let old = held.map(|held| self.own(held)).transpose()?;
        let old = old.map_or(0, |held| held.size());
        let (reader, mut new) = (self.reader()?, self.own(checkpoint)?);
        if old > new.size() {
            new = reader.checkpoint().clone();
        }
        let proof = reader.consistency(old.min(new.size()), new.size())?;
        Ok(Offer::sign(self.key(), new, old, &proof))
    }

    /// Checks the cosignature of another node and keeps it for proofs. It blocks.
    ///
    /// # Errors
    /// It is not that of another node of the cluster, not of this log, or cannot be written.
    pub fn cosigned(&self, cosignature: &Cosignature, trust: &Trust) -> Result<(), Error> {
        self.check_open()?;
        let bare = self.own(&cosignature.checkpoint)?;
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
        let mut kept = lock(&self.0.kept);
        kept.add(Cosigned::alone(bare, claimed.key), cosignature);
        kept.write(self.dir())?;
        *lock(&self.0.witnesses) = kept.witnesses();
        Ok(())
    }

    fn own(&self, checkpoint: &Checkpoint) -> Result<Checkpoint, Error> {
        if checkpoint.origin() != self.origin() {
            return Err(Error::OtherLog);
        }
        Ok(checkpoint.signed_by(self.key().public())?)
    }

    pub(crate) fn key(&self) -> &LogKey {
        &self.0.shared.key
    }

    pub(crate) fn check_open(&self) -> Result<(), Error> {
        let closing = lock(&self.0.shared.queue).closing;
        if closing { Err(Error::Closed) } else { Ok(()) }
    }

    /// Gives what it was before.
    pub(crate) fn set_witnessing(&self, witnessing: bool) -> bool {
        self.0.witnessing.swap(witnessing, Ordering::SeqCst)
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Log({})", self.origin())
    }
}

/// For an entry that was appended. Dropping it changes nothing.
pub struct Ticket {
    shared: Arc<Shared>,
    index: Result<u64, Error>,
}

impl Ticket {
    /// The place of the entry, unless it was lost. A crash before it is durable gives the place to another.
    #[must_use]
    pub fn index(&self) -> Option<u64> {
        self.index.as_ref().ok().copied()
    }

    /// Has the entry written now, with all others that wait, and gives its place once it is on disk.
    ///
    /// # Errors
    /// It was lost, or the disk fails or is late. While the disk fails, the answer comes at once.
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
