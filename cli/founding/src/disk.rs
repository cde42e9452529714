//! Reads files with a size limit, and writes them durably.

use std::{
    fs::{self, File, Permissions},
    io::Write as _,
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

use quorate_file_guard::disk::{folder_of, sync_folder_of};
use quorate_io::bounded;
use quorate_keystore::KeyFile;
pub(crate) use quorate_node_cli::disk::{new_dir, write_new, write_secret};
use quorate_node_cli::interrupt;

use crate::{Error, Result};

pub(crate) fn read(path: &Path, max_bytes: u64) -> Result<Vec<u8>> {
    bounded::read(path, max_bytes).map_err(|error| Error::read(path, &error))
}

pub(crate) fn read_text(path: &Path, max_bytes: u64) -> Result<String> {
    bounded::read_text(path, max_bytes).map_err(|error| Error::read(path, &error))
}

/// Reads a reference to a key in a device. Returns `None` for any other file, including an
/// unreadable one, which the caller reports when it reads it as a key.
pub fn read_device_key(path: &Path) -> Result<Option<KeyFile>> {
    if path.is_file() && File::open(path).is_ok() {
        return Ok(KeyFile::read(path)?);
    }
    Ok(None)
}

pub(crate) fn replace(path: &Path, bytes: &[u8]) -> Result<()> {
    replace_with_mode(path, bytes, 0o666)
}

/// Replaces or creates a file atomically, with these permissions less the umask.
pub fn replace_with_mode(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    let _deferral = interrupt::defer()?;
    let write = || {
        let mode = Permissions::from_mode(mode);
        let mut file = tempfile::Builder::new().permissions(mode).tempfile_in(folder_of(path))?;
        file.write_all(bytes)?;
        file.as_file().sync_all()?;
        file.persist(path).map_err(|error| error.error)?;
        sync_folder_of(path)
    };
    write().map_err(|error| Error::write(path, &error))
}

/// Creates a directory that only its owner can enter, or restricts an empty one.
pub fn private_dir(dir: &Path) -> Result<()> {
    new_dir(dir)?;
    fs::set_permissions(dir, Permissions::from_mode(0o700))
        .map_err(|error| Error::write(dir, &error))
}

/// Waits until no other command holds a directory, and holds it until the result is dropped.
pub(crate) fn lock(dir: &Path) -> Result<File> {
    let folder = File::open(dir).map_err(|error| Error::read(dir, &error))?;
    folder.lock().map_err(|error| Error::read(dir, &error))?;
    Ok(folder)
}
