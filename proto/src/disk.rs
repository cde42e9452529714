//! Names files and replaces them atomically.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use crate::settings::sync_folder_of;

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
    let draft = with_suffix(path, ".part");
    // A leftover draft may be a link, or readable by others.
    let _absent = fs::remove_file(&draft);
    let file = File::options().write(true).create_new(true).mode(0o600).open(&draft)?;

    write_and_rename(file, bytes, &draft, path)?;
    sync_folder_of(path)
}
