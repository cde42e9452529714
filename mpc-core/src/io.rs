//! A file store and a Unix socket transport: the only I/O and the only clock in this crate.
//!
//! Both block the calling thread. Give a [`Party`](crate::party::Party) that uses them its own
//! thread or process; any executor will do.

mod file_store;
mod unix_transport;

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

pub use self::file_store::FileStore;
pub use self::unix_transport::UnixTransport;

#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", path.display())]
struct PathError {
    path: PathBuf,
    source: io::Error,
}

/// Adds the path to an error. The original, with the system's error number, becomes its source.
fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |source| io::Error::new(source.kind(), PathError { path: path.to_owned(), source })
}

/// Creates a directory that only its owner can access, or checks that an existing one is such.
fn private_directory(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(at(path)(error)),
        _ => {}
    }
    let metadata = fs::metadata(path).map_err(at(path))?;
    if !metadata.is_dir() {
        return Err(at(path)(io::ErrorKind::NotADirectory.into()));
    }
    if metadata.permissions().mode() & 0o077 != 0 {
        let message = "other users can access this directory; run chmod 700 on it";
        let error = io::Error::new(io::ErrorKind::PermissionDenied, message);
        return Err(at(path)(error));
    }
    Ok(())
}

/// Takes an exclusive lock, which ends when the file is closed or the process dies.
fn lock(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    let options = options.write(true).create(true).mode(0o600);
    let file = options.open(path).map_err(at(path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::Error(error)) => Err(at(path)(error)),
        Err(TryLockError::WouldBlock) => {
            let message = "locked by another process or handle; stop that one first";
            let error = io::Error::new(io::ErrorKind::ResourceBusy, message);
            Err(at(path)(error))
        }
    }
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(path)(error)),
        _ => Ok(()),
    }
}
