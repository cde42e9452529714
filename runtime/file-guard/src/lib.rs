//! Writes that survive a crash: [`disk`] replaces a file atomically, and a [`FileGuard`] detects
//! that an open file is no longer at its path. Any item may change in any release.
//!
//! A write counts only if a restart will find it. Writes through an open handle still succeed after
//! the file was removed, moved or replaced, so a service checks its guard after each sync, before
//! it acts on the write.
#![forbid(unsafe_code)]

pub mod disk;

use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};

/// A file that is no longer at its path. The remedy depends on the service, which adds it.
#[derive(Debug, thiserror::Error)]
#[error("{} was removed, moved or replaced while in use", .0.display())]
pub struct LostFile(PathBuf);

/// The identity of the file or folder at a path. Keep the file open: the system may otherwise give
/// its identity to another.
#[derive(Debug)]
pub struct FileGuard {
    path: PathBuf,
    identity: (u64, u64),
}

impl FileGuard {
    /// Guards the file with this metadata, which was opened at `path`.
    #[must_use]
    pub fn new(path: &Path, metadata: &Metadata) -> Self {
        Self { path: path.to_owned(), identity: identity(metadata) }
    }

    /// Guards the file that is at `path` now.
    ///
    /// # Errors
    /// There is none.
    pub fn at(path: &Path) -> io::Result<Self> {
        Ok(Self::new(path, &fs::metadata(path)?))
    }

    /// Checks that the path still leads to the file, with one `stat`.
    ///
    /// # Errors
    /// It does not.
    pub fn check(&self) -> Result<(), LostFile> {
        match fs::metadata(&self.path) {
            Ok(found) if identity(&found) == self.identity => Ok(()),
            _ => Err(LostFile(self.path.clone())),
        }
    }
}

#[cfg(unix)]
fn identity(metadata: &Metadata) -> (u64, u64) {
    use std::os::unix::fs::MetadataExt as _;
    (metadata.dev(), metadata.ino())
}

/// Other systems are checked only for the file's presence.
#[cfg(not(unix))]
const fn identity(_metadata: &Metadata) -> (u64, u64) {
    (0, 0)
}

/// Guards a SQLite database in WAL mode, with its `-wal` and `-shm` files.
#[cfg(feature = "sqlite")]
#[derive(Debug)]
pub struct SqliteGuard(Vec<FileGuard>);

#[cfg(feature = "sqlite")]
impl SqliteGuard {
    /// Guards the database at `path`. A connection must have read it, and must stay open: SQLite
    /// creates the other files at the first read, and removes them with the last connection.
    ///
    /// # Errors
    /// There is no such database.
    pub fn at(path: &Path) -> io::Result<Self> {
        let mut files = vec![FileGuard::at(&std::path::absolute(path)?)?];

        // SQLite puts them beside the target of a symbolic link, and needs no `-shm` file in
        // exclusive locking mode.
        let target = fs::canonicalize(path)?;
        for suffix in ["-wal", "-shm"] {
            let mut name = target.clone().into_os_string();
            name.push(suffix);
            files.extend(FileGuard::at(Path::new(&name)).ok());
        }
        Ok(Self(files))
    }

    /// Checks that every file is at its path.
    ///
    /// # Errors
    /// One is not.
    pub fn check(&self) -> Result<(), LostFile> {
        self.0.iter().try_for_each(FileGuard::check)
    }

    /// Like [`Self::check`], for a connection that is outside a transaction.
    ///
    /// After a loss, this moves all commits from the write-ahead log into the open database file.
    /// A restart would otherwise miss those of a removed log, or apply them to another database.
    ///
    /// # Errors
    /// A file is not at its path.
    pub fn check_and_rescue(&self, connection: &rusqlite::Connection) -> Result<(), LostFile> {
        self.check().inspect_err(|_| {
            // If a reader blocks this, the next check repeats it.
            let _repeated = connection.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)");
        })
    }
}
