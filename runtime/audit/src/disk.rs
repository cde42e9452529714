//! The files of a log's folder, and how they are read and written.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::str::FromStr;

use quorate_file_guard::FileGuard;
use rustix::fs::{Mode, OFlags};

use crate::{Error, Invalid, MAX_MESSAGE};

/// The signed size and Merkle root of the log.
pub(crate) const CHECKPOINT: &str = "checkpoint";
/// The checkpoints that other parties have cosigned.
pub(crate) const COSIGNED: &str = "cosigned";
/// The index for searches by request and time.
pub(crate) const INDEX: &str = "index";
/// The write-ahead journal of the newest entries.
pub(crate) const JOURNAL: &str = "journal";
/// The public key that signs the checkpoints.
pub(crate) const KEY: &str = "key.pub";
/// The range of entries that this folder holds, once the log has been archived.
pub(crate) const RANGE: &str = "range";
/// The folder with the tables that find a request's entries.
pub(crate) const REQUESTS: &str = "requests";
/// The folder with the entries and the hashes of their Merkle tree.
pub(crate) const TILES: &str = "tile";
/// The folder with the checkpoints of other logs that this party has cosigned.
pub(crate) const WITNESS: &str = "witness";

/// An exclusive lock on a folder.
pub(crate) struct Lock(File);

impl Lock {
    pub(crate) fn take(dir: &Path) -> Result<Self, Error> {
        let folder = File::open(dir).map_err(Error::io(dir))?;
        match folder.try_lock() {
            Ok(()) => Ok(Self(folder)),
            Err(TryLockError::WouldBlock) => Err(Error::Locked(dir.to_owned())),
            Err(TryLockError::Error(error)) => Err(Error::io(dir)(error)),
        }
    }

    /// Returns a guard of the locked folder, which was opened at `dir`.
    pub(crate) fn guard(&self, dir: &Path) -> Result<FileGuard, Error> {
        guard(dir, &self.0)
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Unlock explicitly, because a child process that is starting may hold a copy of the
        // descriptor.
        let _ = self.0.unlock();
    }
}

/// Returns a guard of the file that was opened at `path`.
pub(crate) fn guard(path: &Path, file: &File) -> Result<FileGuard, Error> {
    Ok(FileGuard::new(path, &file.metadata().map_err(Error::io(path))?))
}

/// Opens a file for reading if it exists. It does not block on a named pipe, since the folder may
/// be untrusted.
pub(crate) fn open(path: &Path) -> Result<Option<File>, Error> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = match rustix::fs::open(path, flags, Mode::empty()).map_err(io::Error::from) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => File::from(other.map_err(Error::io(path))?),
    };
    if file.metadata().map_err(Error::io(path))?.is_file() {
        Ok(Some(file))
    } else {
        Err(Error::damaged(path, "it is not a file"))
    }
}

#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
pub(crate) fn read(path: &Path, most: u64) -> Result<Option<Vec<u8>>, Error> {
    let Some(file) = open(path)? else {
        return Ok(None);
    };
    let length = file.metadata().map_err(Error::io(path))?.len();
    if length > most {
        return Err(Error::damaged(path, format!("it has more than {most} bytes")));
    }

    let mut bytes = Vec::with_capacity(length.try_into().unwrap_or(0));
    let read = file.take(most).read_to_end(&mut bytes);
    read.map(|_| Some(bytes)).map_err(Error::io(path))
}

/// Reads a checkpoint, a key or a range.
pub(crate) fn parse<T: FromStr<Err = Invalid>>(path: &Path) -> Result<Option<T>, Error> {
    let bytes = read(path, MAX_MESSAGE as u64)?;
    let parsed = bytes.map(|bytes| String::from_utf8_lossy(&bytes).parse());
    let damaged = |invalid: Invalid| Error::damaged(path, invalid.to_string());
    parsed.transpose().map_err(damaged)
}

/// Returns options for writing. Files are group-readable, so that auditors need not be the
/// service's user. Symbolic links are refused.
pub(crate) fn writable() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).create(true).mode(0o640);
    options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed());
    options
}

/// Writes a file that no reader looks at yet. It is not synced.
pub(crate) fn write(path: &Path, bytes: &[u8]) -> io::Result<File> {
    let mut file = writable().truncate(true).open(path)?;
    file.write_all(bytes)?;
    Ok(file)
}

/// Replaces a file atomically. The rename is durable only once the folder is synced.
pub(crate) fn swap(path: &Path, bytes: &[u8]) -> Result<File, Error> {
    let draft = path.with_extension("new");
    let swapped = write(&draft, bytes).and_then(|file| {
        file.sync_data()?;
        fs::rename(&draft, path)?;
        Ok(file)
    });
    if swapped.is_err() {
        // Free the space, since the disk may be full.
        let _ = fs::remove_file(&draft);
    }
    swapped.map_err(Error::io(path))
}

/// Replaces a file atomically and durably.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> Result<File, Error> {
    let file = swap(path, bytes)?;
    sync_parent(path)?;
    Ok(file)
}

pub(crate) fn sync_folder(dir: &Path) -> Result<(), Error> {
    let synced = File::open(dir).and_then(|dir| dir.sync_all());
    synced.map_err(Error::io(dir))
}

pub(crate) fn sync_parent(path: &Path) -> Result<(), Error> {
    let parent = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    sync_folder(parent.unwrap_or_else(|| Path::new(".")))
}

pub(crate) fn make_folder(dir: &Path) -> Result<(), Error> {
    let made = DirBuilder::new().recursive(true).mode(0o750).create(dir);
    made.map_err(Error::io(dir))
}

/// Creates a folder below `root`, but never `root` itself: a restart would refuse the remains of a
/// removed log.
pub(crate) fn make_subfolder(root: &Path, dir: &Path) -> Result<(), Error> {
    let below_root: Vec<&Path> = dir.ancestors().take_while(|folder| *folder != root).collect();
    for folder in below_root.into_iter().rev() {
        if let Err(error) = DirBuilder::new().mode(0o750).create(folder)
            && !folder.is_dir()
        {
            return Err(Error::io(folder)(error));
        }
    }
    Ok(())
}
