//! Restricts a store to one process: a share must never be active twice.
//!
//! The lock is a separate file, `node.db.lock`, because any `close` of the database file in this
//! process releases SQLite's locks on it, and because a copy may replace that file. A second lock
//! on the database file excludes builds that lock only that file.

use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::path::Path;

use quorate_file_guard::disk::sync_folder_of;
use rustix::fs::FlockOperation;

use super::StoreError;

/// Both locks of a store, released on drop.
#[derive(Debug)]
pub(super) struct Lock {
    _lock_file: File,
    _database: File,
}

impl Lock {
    /// Locks an existing store.
    pub(super) fn take(path: &Path) -> Result<Self, StoreError> {
        let missing = |reason: String| StoreError::Missing { path: path.to_path_buf(), reason };
        std::fs::metadata(path).map_err(|error| missing(error.to_string()))?;

        // Take this lock first: then no other user has the database open, so it is safe to open and
        // close it here.
        let lock_file = lock(path)?;
        quorate_host::secrets::check_own_secret(path).map_err(missing)?;

        let database = OpenOptions::new().read(true).write(true).open(path);
        let database = database.map_err(|error| missing(error.to_string()))?;
        lock_exclusively(path, &database)?;
        Ok(Self { _lock_file: lock_file, _database: database })
    }

    /// Creates and locks an empty database file.
    pub(super) fn create(path: &Path) -> Result<Self, StoreError> {
        let failed = |error: std::io::Error| match error.kind() {
            ErrorKind::AlreadyExists => StoreError::Exists(path.to_path_buf()),
            _ => StoreError::Missing { path: path.to_path_buf(), reason: error.to_string() },
        };
        if path.exists() {
            return Err(StoreError::Exists(path.to_path_buf()));
        }

        let lock_file = lock(path)?;
        let database = quorate_keystore::create_private(path).map_err(failed)?;
        lock_exclusively(path, &database)?;
        sync_folder_of(path).map_err(failed)?;
        Ok(Self { _lock_file: lock_file, _database: database })
    }
}

/// Opens and locks the lock file of the database at `path`.
fn lock(path: &Path) -> Result<File, StoreError> {
    let mut name = path.as_os_str().to_owned();
    name.push(".lock");
    let file = quorate_keystore::open_or_create(Path::new(&name));
    let file =
        file.map_err(|error| StoreError::Missing { path: name.into(), reason: error.to_string() })?;
    lock_exclusively(path, &file)?;
    Ok(file)
}

fn lock_exclusively(path: &Path, file: &File) -> Result<(), StoreError> {
    rustix::fs::flock(file, FlockOperation::NonBlockingLockExclusive)
        .map_err(|_| StoreError::Busy(path.to_path_buf()))
}
