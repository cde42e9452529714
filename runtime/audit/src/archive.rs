//! Moves a log's oldest entries to an archive, also while the log is written.
//!
//! At every instant, each entry is durable in a folder whose `range` includes it. The steps are
//! therefore, each synced before the next:
//!
//! 1. copy the tiles, the checkpoint and the cosignatures to the archive, and extend its range;
//! 2. read the copy back and verify it;
//! 3. shorten the log's range;
//! 4. remove the log's files outside that range.
//!
//! Repeating an interrupted run completes it. An archive is a log folder with a part of the entries,
//! so a [`Reader`] searches and proves it like any other.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::cosigned::CosignedCheckpoints;
use crate::disk::{self, Lock};
use crate::index::{self, ROW, Row};
use crate::range::StoredRange;
use crate::tiles::{LEVELS, Layer, WIDTH};
use crate::{Error, IndexedEntry, Reader};

/// The names that may exist in a folder that becomes an archive: one from the file system, and one
/// from an interrupted first run.
const IGNORED_NAMES: [&str; 2] = ["lost+found", "range.new"];

/// Moves the entries before `end` from the log in `dir` to the archive `to`, and returns the indices
/// of those moved. It moves whole bundles of 256 entries, and never the last entry.
///
/// `to` is a new or empty folder, or the archive that ends where the log begins. `progress` is called
/// after each change to either folder.
///
/// # Errors
/// A file of either folder is damaged or cannot be written, `to` is unsuitable, or another process
/// is archiving this log. No entry is lost.
pub fn archive(
    dir: &Path,
    to: &Path,
    end: u64,
    progress: &mut dyn FnMut(),
) -> Result<Range<u64>, Error> {
    // The service holds the lock on `dir` itself.
    let _log_lock = Lock::take(&dir.join(disk::TILES))?;
    // In this order, the checkpoint is at least as recent as the cosignatures.
    let cosigned = CosignedCheckpoints::read(dir)?;
    let log = Reader::open(dir)?;
    let Range { start: first, end: size } = log.range();
    if size < log.size() {
        return Err(unsuitable(dir, "it is itself an archive"));
    }

    let end = (end.min(size.saturating_sub(1)) / WIDTH).saturating_mul(WIDTH).max(first);
    if end == first && !to.join(disk::RANGE).exists() {
        return Ok(first..end);
    }

    let _archive_lock = lock_archive(dir, to)?;
    let mut job = Job { log: &log, dir, to, folders: BTreeSet::new(), progress };
    let held = job.open_archive()?;
    if end > first {
        if !(held.start..=held.end).contains(&first) {
            let problem = format!(
                "it holds the entries from {} and before {}, but the log begins at {first}",
                held.start, held.end
            );
            return Err(unsuitable(to, problem));
        }
        job.copy(first..end, cosigned)?;
        job.write_range(to, held.start, Some(held.end.max(end)))?;
    } else if held.is_empty() {
        return Ok(first..end);
    }

    let removable = job.verify(end)?;
    if end > first {
        job.write_range(dir, end, None)?;
    }
    job.remove(&removable, end)?;
    Ok(first..end)
}

fn unsuitable(path: &Path, problem: impl Into<String>) -> Error {
    Error::Unsuitable { path: path.to_owned(), problem: problem.into() }
}

/// Creates the archive's folder if necessary, and locks it. The parent must exist, so that a disk
/// that is not mounted is noticed.
fn lock_archive(dir: &Path, to: &Path) -> Result<Lock, Error> {
    let real = |path: &Path| path.canonicalize().map_err(Error::io(path));
    let parent = to.parent().filter(|parent| !parent.as_os_str().is_empty());
    let existing = if to.exists() { to } else { parent.unwrap_or_else(|| Path::new(".")) };
    if real(existing)?.starts_with(real(dir)?) {
        return Err(unsuitable(to, "it is inside the log's folder"));
    }
    disk::make_folder(to)?;
    disk::sync_parent(to)?;
    Lock::take(to)
}

/// One run of [`archive`].
struct Job<'a> {
    log: &'a Reader,
    dir: &'a Path,
    to: &'a Path,
    /// The archive's folders that have new files and are not synced yet.
    folders: BTreeSet<PathBuf>,
    progress: &'a mut dyn FnMut(),
}

impl Job<'_> {
    /// Returns the archive's range. An empty folder becomes an archive that starts where the log does.
    fn open_archive(&mut self) -> Result<Range<u64>, Error> {
        match StoredRange::read(self.to)? {
            Some(StoredRange { log, .. }) if log != self.log.origin().to_string() => {
                Err(unsuitable(self.to, "it belongs to another log"))
            }
            Some(StoredRange { first, end: Some(end), .. }) => Ok(first..end),
            _ => {
                for file in fs::read_dir(self.to).map_err(Error::io(self.to))? {
                    let name = file.map_err(Error::io(self.to))?.file_name();
                    if !IGNORED_NAMES.iter().any(|ignored| name == *ignored) {
                        return Err(unsuitable(self.to, "it is neither empty nor an archive"));
                    }
                }
                let first = self.log.range().start;
                self.write_range(self.to, first, Some(first))?;
                Ok(first..first)
            }
        }
    }

    fn write_range(&mut self, dir: &Path, first: u64, end: Option<u64>) -> Result<(), Error> {
        let range = StoredRange { log: self.log.origin().to_string(), first, end };
        disk::replace(&dir.join(disk::RANGE), format!("{range}\n").as_bytes())?;
        (self.progress)();
        Ok(())
    }

    /// Copies entries with everything that their proofs need. The archive stays readable throughout.
    fn copy(
        &mut self,
        entries: Range<u64>,
        mut cosigned: CosignedCheckpoints,
    ) -> Result<(), Error> {
        let log = self.log;
        let to = self.to;
        // The archive of a log that was rewritten since is evidence, and must not be overwritten.
        if to.join(disk::CHECKPOINT).exists() && !log.continues(Reader::open(to)?.checkpoint())? {
            let problem = "the log does not continue this checkpoint of its archive";
            return Err(Error::damaged(&to.join(disk::CHECKPOINT), problem));
        }
        self.copy_entries(entries.start / WIDTH..entries.end / WIDTH)?;

        cosigned.checkpoints.retain(|kept| log.continues(&kept.checkpoint) == Ok(true));
        let mut needed = needed_tiles(&cosigned, entries.start);
        // The archive's earlier cosignatures stay in use until they are replaced below.
        needed.extend(needed_tiles(&CosignedCheckpoints::read(to)?, entries.start));
        for n in needed.into_iter().chain([log.size() / WIDTH]) {
            match self.copy_hashes(0, n) {
                // The run that removed it from the log has copied it.
                Err(Error::OutOfRange { .. }) => {}
                other => other?,
            }
        }

        for level in 1..LEVELS {
            for n in 0..=Layer::Hashes(level).count(log.size()) / WIDTH {
                self.copy_hashes(level, n)?;
            }
        }
        self.put(&to.join(disk::KEY), format!("{}\n", log.key()).as_bytes())?;

        for folder in std::mem::take(&mut self.folders) {
            disk::sync_folder(&folder)?;
        }
        disk::replace(&to.join(disk::CHECKPOINT), log.checkpoint().to_string().as_bytes())?;
        (self.progress)();
        cosigned.write(to)?;
        (self.progress)();
        Ok(())
    }

    /// Copies bundles with their hashes and index rows.
    fn copy_entries(&mut self, bundles: Range<u64>) -> Result<(), Error> {
        let path = self.to.join(disk::INDEX);
        let file = disk::writable().open(&path).map_err(Error::io(&path))?;
        for n in bundles {
            let bundle = self.log.tiles().bundle(n)?;
            let first = n.saturating_mul(WIDTH);
            self.put(&Layer::Entries.path(self.to, n, WIDTH), &bundle.0)?;
            self.copy_hashes(0, n)?;
            let row = |(bytes, at)| index::row(&IndexedEntry::new(at, bytes).entry);
            let rows: Vec<Row> = bundle.entries().zip(first..u64::MAX).map(row).collect();
            file.write_all_at(rows.as_flattened().as_flattened(), first.saturating_mul(ROW))
                .map_err(Error::io(&path))?;
        }
        file.sync_data().map_err(Error::io(&path))
    }

    fn copy_hashes(&mut self, level: u32, n: u64) -> Result<(), Error> {
        let tile = self.log.tiles().tile(level, n)?;
        if tile.is_empty() {
            return Ok(());
        }
        self.put(&Layer::Hashes(level).path(self.to, n, tile.len() as u64), tile.as_flattened())
    }

    /// Writes and syncs a file of the archive. A correct file is not rewritten, since a crash would
    /// then damage it.
    fn put(&mut self, path: &Path, bytes: &[u8]) -> Result<(), Error> {
        let folders = path.ancestors().skip(1).take_while(|folder| folder.starts_with(self.to));
        self.folders.extend(folders.map(Path::to_owned));
        let file = if disk::read(path, bytes.len() as u64).ok().flatten().as_deref() == Some(bytes)
        {
            File::open(path)
        } else {
            path.parent().map_or(Ok(()), disk::make_folder)?;
            disk::write(path, bytes)
        };
        let file = file.map_err(Error::io(path))?;
        file.sync_data().map_err(Error::io(path))?;

        // Drop the cached pages, so that the verification reads what the disk has stored.
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        (self.progress)();
        Ok(())
    }

    /// Verifies the archive's copy of each bundle before `end` of which the log still has files, and
    /// returns their numbers.
    fn verify(&self, end: u64) -> Result<Vec<u64>, Error> {
        let archive = Reader::open(self.to)?;
        self.log.check_archive(&archive)?;

        let held = archive.range();
        let exists = |layer: Layer, n| layer.path(self.dir, n, WIDTH).exists();
        let bundles = held.start / WIDTH..held.end.min(end) / WIDTH;
        let bundles: Vec<u64> = bundles
            .filter(|n| exists(Layer::Entries, *n) || exists(Layer::Hashes(0), *n))
            .collect();
        archive.verify_bundles(bundles.iter().copied())?;
        archive.prove(held.end.saturating_sub(1))?;
        Ok(bundles)
    }

    /// Removes bundles from the log, whose range starts at `first`.
    fn remove(&mut self, bundles: &[u64], first: u64) -> Result<(), Error> {
        // A run that was interrupted may have renamed the range without syncing it.
        disk::sync_folder(self.dir)?;
        let needed = needed_tiles(&CosignedCheckpoints::read(self.dir)?, first);

        for &n in bundles {
            let hashes = (!needed.contains(&n)).then_some(Layer::Hashes(0));
            for layer in [Layer::Entries].into_iter().chain(hashes) {
                let _ = fs::remove_dir_all(layer.partials(self.dir, n));
                let path = layer.path(self.dir, n, WIDTH);
                match fs::remove_file(&path) {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    other => other.map_err(Error::io(&path))?,
                }
                (self.progress)();
            }
        }

        // Rows are found by their offset, so the file keeps its length. A file system without holes
        // keeps the 8 bytes per entry.
        #[cfg(target_os = "linux")]
        if let Ok(file) = disk::writable().create(false).open(self.dir.join(disk::INDEX)) {
            use rustix::fs::FallocateFlags as Flags;
            let hole = Flags::PUNCH_HOLE | Flags::KEEP_SIZE;
            let _ = rustix::fs::fallocate(&file, hole, 0, first.saturating_mul(ROW));
        }
        Ok(())
    }
}

/// Returns the tiles of leaf hashes that a folder needs although it may lack their entries: the one
/// in which each cosigned checkpoint ends, for proofs to or from it, and the one before `first`, for
/// a cursor that points to `first`.
fn needed_tiles(cosigned: &CosignedCheckpoints, first: u64) -> BTreeSet<u64> {
    let sizes = cosigned.checkpoints.iter().map(|kept| kept.checkpoint.size());
    sizes.chain(first.checked_sub(1)).map(|index| index / WIDTH).collect()
}
