//! Creates a new log, or recovers the state of an existing one.
//!
//! An entry is written first to the write-ahead *journal*, then to a *bundle* of 256 entries with
//! its *tiles* of Merkle hashes. Last, a *checkpoint* signs the log's new size and root. After a
//! crash the journal may thus be ahead of the rest, but never behind. A folder that breaks this
//! order has been cut or edited, and is refused.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, OnceLock};
use std::time::Duration;

use tokio::sync::watch;

use super::head::Head;
use super::journal::{Contents, Journal};
use super::queue::{Item, Queue, Shared};
use super::writer::Writer;
use super::{Options, Statistics};
use crate::cosigned::CosignedCheckpoints;
use crate::disk::Lock;
use crate::reader::read_checkpoint;
use crate::tiles::{Layer, WIDTH};
use crate::{Checkpoint, Error, LogKey, Origin, PublicKey, Reader, disk, merkle, text};

/// Locks and validates the folder, and returns its writer and its stored cosignatures.
pub(super) fn open(
    dir: &Path,
    key: Arc<LogKey>,
    options: Options,
) -> Result<(Writer, CosignedCheckpoints), Error> {
    disk::make_folder(dir)?;
    let lock = Lock::take(dir)?;
    let checkpoint = match read_checkpoint(dir) {
        Err(Error::NoLog(_)) => create(dir, &key)?,
        other => other?,
    };

    let stored = disk::parse::<PublicKey>(&dir.join(disk::KEY)).ok().flatten();
    if stored.as_ref() != Some(key.public()) {
        if stored.is_some() && checkpoint.signed_by(key.public()).is_err() {
            return Err(Error::OtherKey(dir.to_owned()));
        }
        // Repair the key file only if the log verifies under this key.
        Reader::at(dir, &checkpoint, key.public().clone())?;
        write_key(dir, &key)?;
    }

    let reader = Reader::at(dir, &checkpoint, key.public().clone())?;
    if reader.range().end < reader.size() {
        let problem = "it marks this folder as an archive, which no service may write";
        return Err(Error::damaged(&dir.join(disk::RANGE), problem));
    }

    let head = Head::read(&reader)?;
    let size = reader.size();
    let journal = Journal::new(dir, &key, reader.origin());
    let mut contents = journal.read()?;
    contents.items = unpublished(dir, &journal, &mut contents, size)?;
    let cosigned = read_cosigned(dir, &reader)?;

    let queue = Queue {
        weight: contents.items.iter().map(Item::weight).sum(),
        mark: contents.mark,
        statistics: Statistics {
            entries: size.saturating_add(contents.items.len() as u64),
            ..Statistics::default()
        },
        ..Queue::default()
    };

    let min_interval = Duration::from_millis(1);
    let max_interval = Duration::from_secs(24 * 60 * 60);
    let shared = Shared {
        dir: dir.to_owned(),
        folder: lock.guard(dir)?,
        origin: reader.origin().clone(),
        key,
        options: Options {
            interval: options.interval.clamp(min_interval, max_interval),
            queue_bytes: options.queue_bytes.clamp(256 << 10, 256 << 20),
            ..options
        },
        queue: Mutex::new(queue),
        wake: Condvar::new(),
        durable: watch::Sender::new(size),
        published: watch::Sender::new(size),
        checkpoint: Mutex::new(reader.checkpoint().clone()),
        observers: Mutex::default(),
        mark_source: OnceLock::new(),
    };

    Ok((Writer::new(shared, lock, head, journal, contents), cosigned))
}

fn write_key(dir: &Path, key: &LogKey) -> Result<(), Error> {
    let line = format!("{}\n", key.public());
    disk::replace(&dir.join(disk::KEY), line.as_bytes()).map(drop)
}

/// Creates a new log. The checkpoint is written last, so an earlier crash leaves no log.
fn create(dir: &Path, key: &Arc<LogKey>) -> Result<Checkpoint, Error> {
    let path = dir.join(disk::CHECKPOINT);
    if Journal::has_entries(dir) {
        return Err(Error::missing(&path));
    }

    let mut origin = Origin { name: key.public().name.clone(), id: [0; 16] };
    let random = getrandom::fill(&mut origin.id);
    random.map_err(|error| Error::io(dir)(io::Error::other(error.to_string())))?;

    disk::sync_parent(dir)?;
    write_key(dir, key)?;
    Journal::new(dir, key, &origin).restart(0, None, &[])?;
    let checkpoint = Checkpoint::sign(key, origin, 0, merkle::root(&[]));
    disk::replace(&path, checkpoint.to_string().as_bytes())?;
    Ok(checkpoint)
}

/// Returns the journal's entries after the checkpoint. The journal is written first, so it must
/// reach at least as far as every tile.
fn unpublished(
    dir: &Path,
    journal: &Journal,
    contents: &mut Contents,
    size: u64,
) -> Result<Vec<Item>, Error> {
    let Some(covered) = size.checked_sub(contents.first) else {
        let problem =
            format!("it has {size} entries, but one of {} has been signed", contents.first);
        return Err(Error::damaged(&dir.join(disk::CHECKPOINT), problem));
    };

    let end = contents.first.saturating_add(contents.items.len() as u64);
    if end >= size
        && !has_bundle_beyond(dir, end)
        && let Ok(covered) = usize::try_from(covered)
    {
        return Ok(contents.items.split_off(covered));
    }

    let problem = format!("it ends before entry {end}, and the log goes further");
    Err(Error::damaged(&journal.path, problem))
}

/// Returns whether a full or partial bundle on disk holds the entry with the index `size`.
fn has_bundle_beyond(dir: &Path, size: u64) -> bool {
    let n = size / WIDTH;
    let partials = fs::read_dir(Layer::Entries.partials(dir, n));
    let files = partials.into_iter().flatten().flatten();
    let mut widths = files.filter_map(|file| text::number(file.file_name().to_str()?));
    Layer::Entries.path(dir, n, WIDTH).exists() || widths.any(|width| width > size % WIDTH)
}

/// Reads the stored cosignatures. Unreadable ones are dropped, since witnesses will cosign again.
fn read_cosigned(dir: &Path, reader: &Reader) -> Result<CosignedCheckpoints, Error> {
    let mut cosigned = CosignedCheckpoints::read(dir).unwrap_or_else(|error| {
        tracing::warn!(%error, "discarding the audit log's unreadable cosignatures");
        CosignedCheckpoints::default()
    });
    cosigned.checkpoints.retain(|cosigned| cosigned.checkpoint.origin() == reader.origin());

    if let Some(last) = cosigned.checkpoints.last()
        && last.checkpoint.signed_by(reader.key()).is_ok()
        && !reader.continues(&last.checkpoint)?
    {
        let size = last.checkpoint.size();
        let problem = format!("it does not continue the cosigned checkpoint of {size} entries");
        return Err(Error::damaged(&dir.join(disk::CHECKPOINT), problem));
    }
    Ok(cosigned)
}
