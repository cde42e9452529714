//! Names files and replaces them atomically.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

/// Returns the folder that contains a file; `.` for a bare file name.
#[must_use]
pub fn folder_of(file: &Path) -> &Path {
    match file.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        _ => Path::new("."),
    }
}

/// Appends `suffix` to the text of a path, without adding a separator.
#[must_use]
pub fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Syncs a file's parent folder. Until then, a crash can undo the file's creation, renaming or
/// removal, even if the file itself was synced.
///
/// # Errors
/// The folder cannot be opened or synced.
pub fn sync_folder_of(file: &Path) -> io::Result<()> {
    File::open(folder_of(file))?.sync_all()
}

/// Creates the *draft* that holds a file's next content, for its owner only. A leftover file or link
/// of that name is removed, never written through.
///
/// Drafts have fixed names, so that crashes leave no growing number of copies of a secret.
///
/// # Errors
/// The leftover cannot be removed, or the file cannot be created.
pub fn create_draft(draft: &Path) -> io::Result<File> {
    if let Err(error) = fs::remove_file(draft)
        && error.kind() != io::ErrorKind::NotFound
    {
        return Err(error);
    }

    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create_new(true).open(draft)
}

/// Writes and syncs `file`, which the caller has just created at `draft`, and renames it to `path`.
/// The rename is durable only after [`sync_folder_of`].
///
/// # Errors
/// The I/O error. `path` is then unchanged, and the draft remains.
pub fn write_and_rename(mut file: File, bytes: &[u8], draft: &Path, path: &Path) -> io::Result<()> {
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(draft, path)
}

/// Replaces or creates a file that only its owner can read, atomically and durably.
///
/// # Errors
/// The file cannot be written, or its folder cannot be synced.
pub fn replace_private(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_through(&with_suffix(path, ".part"), path, bytes)
}

/// Like [`replace_private`], with another name for the draft.
///
/// # Errors
/// As for [`replace_private`].
pub fn replace_through(draft: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_and_rename(create_draft(draft)?, bytes, draft, path)?;
    sync_folder_of(path)
}
