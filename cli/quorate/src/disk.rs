//! Writes files durably.

use std::{
    fs::File,
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use quorate_node_cli::interrupt;
use rustix::fs::{Mode, OFlags, fchmod, open, openat};

use crate::fail::Fail;

/// Writes a new file and syncs it to disk.
///
/// # Errors
/// The file exists or cannot be written.
pub(crate) fn write_new(path: &Path, bytes: &[u8]) -> Result<(), Fail> {
    quorate_node_cli::disk::write_new(path, bytes).map_err(Fail::from)
}

/// Replaces or creates a file atomically.
///
/// # Errors
/// The file cannot be written.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> Result<(), Fail> {
    replace_with_mode(path, bytes, 0o666)
}

/// Like [`replace`], with these permissions less the umask.
pub(crate) fn replace_with_mode(path: &Path, bytes: &[u8], mode: u32) -> Result<(), Fail> {
    Ok(quorate_founding::disk::replace_with_mode(path, bytes, mode)?)
}

/// Writes a new world-readable file for a service, regardless of the umask. Creates its directory
/// if needed, and refuses a directory that is a symbolic link.
///
/// # Errors
/// The file exists or cannot be written, or its directory is a link.
pub(crate) fn write_public(path: &Path, bytes: &[u8]) -> Result<(), Fail> {
    let _deferral = interrupt::defer()?;
    // `components` drops a trailing slash, with which a link would be followed.
    let folder: PathBuf = path.with_file_name("").components().collect();

    let write = || {
        let is_new = folder.symlink_metadata().is_err();
        std::fs::create_dir_all(&folder)?;
        if folder.is_symlink() {
            return Err(io::Error::other("its folder is a symbolic link; remove it"));
        }

        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let folder = File::from(open(&folder, flags, Mode::empty())?);
        let metadata = folder.metadata()?;
        if is_new && metadata.uid() == rustix::process::geteuid().as_raw() {
            folder.set_permissions(std::fs::Permissions::from_mode(metadata.mode() | 0o055))?;
        }

        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let name = path.file_name().unwrap_or_default();
        let mut file = File::from(openat(&folder, name, flags, Mode::empty())?);
        fchmod(&file, Mode::from(0o644))?;
        file.write_all(bytes)?;
        file.sync_all()?;
        folder.sync_all()
    };

    write().map_err(|error| Fail::write(path, &error))
}
