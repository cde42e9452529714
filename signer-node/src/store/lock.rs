//! One process for a store: a share must never be active twice.
//!
//! The lock is a file of its own, `node.db.lock`. SQLite has locks on the database file that every `close` of that file in the same
//! process lets go of, and copies take the place of the file. Builds that know only the database file as a lock are kept out by a
//! second lock on it.

use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::path::Path;

use quorate_proto::settings::sync_folder_of;
use rustix::fs::FlockOperation;

use super::StoreError;

/// Both locks of a store; they end when this is dropped.
#[derive(Debug)]
pub(super) struct Lock {
    _own: File,
    _database: File,
}

impl Lock {
    /// Takes the locks of a store that is there.
    pub(super) fn take(path: &Path) -> Result<Self, StoreError> {
        let missing = |reason: String| StoreError::Missing { path: path.to_path_buf(), reason };
        std::fs::metadata(path).map_err(|error| missing(error.to_string()))?;
        // First: nobody else has the database open then, and it may be opened and closed here.
        let own = lock(path)?;
        quorate_proto::settings::check_secret_file(path).map_err(missing)?;
        let database = OpenOptions::new().read(true).write(true).open(path);
        let database = database.map_err(|error| missing(error.to_string()))?;
        hold(path, &database)?;
        Ok(Self { _own: own, _database: database })
    }

    /// Makes an empty database file, with its locks.
    pub(super) fn create(path: &Path) -> Result<Self, StoreError> {
        let failed = |error: std::io::Error| match error.kind() {
            ErrorKind::AlreadyExists => StoreError::Exists(path.to_path_buf()),
            _ => StoreError::Missing { path: path.to_path_buf(), reason: error.to_string() },
        };
        if path.exists() {
            return Err(StoreError::Exists(path.to_path_buf()));
        }
        let own = lock(path)?;
        let database = quorate_keystore::create_private(path).map_err(failed)?;
        hold(path, &database)?;
        sync_folder_of(path).map_err(failed)?;
        Ok(Self { _own: own, _database: database })
    }
}

fn lock(path: &Path) -> Result<File, StoreError> {
    let mut name = path.as_os_str().to_owned();
    name.push(".lock");
    let file = quorate_keystore::open_or_create(Path::new(&name));
    let file =
        file.map_err(|error| StoreError::Missing { path: name.into(), reason: error.to_string() })?;
    hold(path, &file)?;
    Ok(file)
}

fn hold(path: &Path, file: &File) -> Result<(), StoreError> {
    rustix::fs::flock(file, FlockOperation::NonBlockingLockExclusive)
        .map_err(|_| StoreError::Busy(path.to_path_buf()))
}
