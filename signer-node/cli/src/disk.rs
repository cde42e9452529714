//! Reads files with a size limit and writes them durably.

use std::{
    fs::{self, File, Permissions},
    io::{self, Write},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

use quorate_file_guard::disk::{folder_of, sync_folder_of};
use quorate_io::bounded;
pub(crate) use quorate_io::bounded::{CONFIG_FILE, KEY_FILE, POLICY_FILE};
use quorate_policy::cluster::ClusterFile;

use crate::{fail::Fail, interrupt};

/// The size limit of a public key package.
pub(crate) const PACKAGE_FILE: u64 = 4 << 20;

/// Reads a whole file of at most `max_bytes` bytes.
pub(crate) fn read(path: &Path, max_bytes: u64) -> Result<Vec<u8>, Fail> {
    bounded::read(path, max_bytes).map_err(|e| Fail::read(path, &e))
}

/// Like [`read`], for text in UTF-8 or UTF-16.
pub(crate) fn read_text(path: &Path, max_bytes: u64) -> Result<String, Fail> {
    bounded::read_text(path, max_bytes).map_err(|e| Fail::read(path, &e))
}

/// Reads and parses a cluster file.
pub(crate) fn read_cluster(path: &Path) -> Result<ClusterFile, Fail> {
    ClusterFile::parse(&read(path, CONFIG_FILE)?)
        .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))
}

/// Writes a new file and syncs it to disk.
///
/// # Errors
/// The file exists or cannot be written.
pub fn write_new(path: &Path, bytes: &[u8]) -> Result<(), Fail> {
    write_with_mode(path, bytes, 0o666)
}

/// Writes a new file that only its owner can read, and syncs it to disk.
///
/// # Errors
/// The file exists or cannot be written.
pub fn write_secret(path: &Path, bytes: &[u8]) -> Result<(), Fail> {
    write_with_mode(path, bytes, 0o600)
}

fn write_with_mode(path: &Path, bytes: &[u8], mode: u32) -> Result<(), Fail> {
    let _deferral = interrupt::defer()?;
    let write = || {
        let mut file = File::options().write(true).create_new(true).mode(mode).open(path)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        sync_folder_of(path)
    };
    write().map_err(|e| Fail::write(path, &e))
}

/// Creates a file that gets its name only once it is complete and synced.
///
/// # Errors
/// The file exists or cannot be written.
pub fn create_atomically(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<(), Fail> {
    let create = || {
        let mode = Permissions::from_mode(0o666);
        let mut file = tempfile::Builder::new().permissions(mode).tempfile_in(folder_of(path))?;
        let _unfinished = interrupt::Unfinished::new(file.path());

        write(&mut file)?;
        file.as_file().sync_all()?;
        file.persist_noclobber(path).map_err(|error| error.error)?;
        sync_folder_of(path)
    };
    create().map_err(|e| Fail::write(path, &e))
}

/// Creates a directory, or accepts an empty one.
///
/// # Errors
/// The directory is not empty or cannot be created.
pub fn new_dir(dir: &Path) -> Result<(), Fail> {
    fs::create_dir_all(dir).map_err(|e| Fail::write(dir, &e))?;
    let mut entries = fs::read_dir(dir).map_err(|e| Fail::read(dir, &e))?;
    if entries.next().is_some() {
        return Err(Fail::invalid(format_args!("{} is not empty", dir.display()))
            .hint("nothing is ever overwritten: choose another directory, or move this one away"));
    }
    Ok(())
}
