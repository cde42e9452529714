//! The files that settings name: where they are, and whether they can be used.

use std::{
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

/// Where a public file of the cluster is: at the place that the settings name or, if nothing is there, beside the settings under the same
/// name.
///
/// So the folder of a service, which has copies of these files, is complete wherever it is moved, and together with the others of its
/// cluster they all read one file.
#[must_use]
pub fn public_file(settings: &Path, named: PathBuf) -> PathBuf {
    let beside = named.file_name().map(|name| settings.with_file_name(name));
    match beside {
        Some(beside) if matches!(named.try_exists(), Ok(false)) && beside.exists() => beside,
        _ => named,
    }
}

/// Refuses a public file of the cluster that [`public_file`] found in neither place, or that this process cannot read.
///
/// # Errors
/// A sentence that names the file and what is wrong with it.
pub fn check_public_file(path: &Path) -> Result<(), String> {
    if matches!(path.try_exists(), Ok(false)) {
        return Err(format!(
            "{} is not there; a copy beside this configuration does as well",
            path.display()
        ));
    }
    check_readable(path)
}

/// Refuses a file that this process cannot read.
///
/// # Errors
/// A sentence that names the file, the cause and, where it is a matter of rights, the owner.
pub fn check_readable(path: &Path) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("{}: {error}", path.display());
    let metadata = std::fs::metadata(path).map_err(failed)?;
    if metadata.is_dir() {
        return Err(format!("{} is a folder", path.display()));
    }
    // Whoever opens a pipe waits for its other end.
    if metadata.is_file()
        && let Err(error) = std::fs::File::open(path)
    {
        let owner = metadata.uid();
        return Err(format!("{}; the file belongs to user id {owner}", failed(error)));
    }
    Ok(())
}

/// Refuses a secret file that others than its owner can read or write, or that this process cannot read.
///
/// # Errors
/// A sentence that names the file, its mode and the remedy.
pub fn check_secret_file(path: &Path) -> Result<(), String> {
    let metadata =
        std::fs::metadata(path).map_err(|error| format!("{}: {error}", path.display()))?;
    if !metadata.is_file() {
        return Err(format!("{} is not a regular file", path.display()));
    }
    let mode = metadata.permissions().mode() & 0o7777;
    if mode & 0o177 != 0 {
        return Err(format!(
            "{path} has mode {mode:04o}; a secret must be readable by its owner only: chmod 600 {path}",
            path = path.display()
        ));
    }
    check_readable(path)
}

/// Makes the name of a file last that was created, renamed or removed: until its folder is on disk, a crash of the machine may undo that,
/// however well the file itself was synced.
///
/// # Errors
/// What the system says of the folder.
pub fn sync_folder_of(file: &Path) -> std::io::Result<()> {
    let folder = match file.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        _ => Path::new("."),
    };
    std::fs::File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_file_is_where_it_is_named_or_else_beside_the_settings() {
        let folder = tempfile::tempdir().expect("folder");
        let own = folder.path().join("node-1");
        std::fs::create_dir(&own).expect("folder");
        let settings = own.join("node.toml");
        let find = || public_file(&settings, own.join("../ca/ca.pem"));
        assert_eq!(find(), own.join("../ca/ca.pem"), "nothing is anywhere");
        std::fs::write(own.join("ca.pem"), "copy").expect("file");
        assert_eq!(find(), own.join("ca.pem"));
        std::fs::create_dir(folder.path().join("ca")).expect("folder");
        std::fs::write(folder.path().join("ca/ca.pem"), "shared").expect("file");
        assert_eq!(find(), own.join("../ca/ca.pem"));
    }
}
