//! Reads files with a size limit and writes them durably.

use std::{
    fs::{self, File, OpenOptions},
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

use quorate_policy::cluster::ClusterFile;
pub(crate) use quorate_proto::internal::bounded::{CONFIG_FILE, KEY_FILE, POLICY_FILE};
use quorate_proto::{internal::bounded, settings::sync_folder_of};

use crate::{fail::Fail, interrupt};

/// The size limit of a public key package.
pub(crate) const PACKAGE_FILE: u64 = 4 << 20;

/// Reads a whole file of at most `most` bytes.
pub(crate) fn read(path: &Path, most: u64) -> Result<Vec<u8>, Fail> {
    bounded::read(path, most).map_err(|e| Fail::read(path, &e))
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
    let _whole = interrupt::defer()?;
    File::options()
        .write(true)
        .create_new(true)
        .open(path)
        .and_then(|mut f| {
            f.write_all(bytes)?;
            f.sync_all()?;
            sync_folder_of(path)
        })
        .map_err(|e| Fail::write(path, &e))
}

/// Writes a new file that only its owner can read, and syncs it to disk.
///
/// # Errors
/// The file exists or cannot be written.
pub fn write_secret(path: &Path, bytes: &[u8]) -> Result<(), Fail> {
    let _whole = interrupt::defer()?;
    OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
        .and_then(|mut file| {
            file.write_all(bytes)?;
            file.sync_all()?;
            sync_folder_of(path)
        })
        .map_err(|e| Fail::write(path, &e))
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
