//! The output directory, which only its owner can read.

use std::{
    fs::{self, DirBuilder, File},
    io::Write as _,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use quorate_file_guard::disk::sync_folder_of;
use quorate_node_cli::interrupt::{self, Unfinished};

use crate::Error;

/// A new directory for secrets. An error or a signal before [`Self::keep`] removes it.
pub(crate) struct SecretDirectory {
    path: PathBuf,
    unfinished: Option<Unfinished>,
}

/// Refuses an existing path early, before any key is decrypted.
///
/// # Errors
/// The path exists.
pub fn check_absent(path: &Path) -> Result<(), Error> {
    if path.symlink_metadata().is_err() {
        return Ok(());
    }
    Err(Error::invalid(format_args!("{} already exists", path.display()))
        .hint("nothing is ever overwritten: choose a new directory"))
}

impl SecretDirectory {
    pub(crate) fn create(path: &Path) -> Result<Self, Error> {
        let _deferral = interrupt::defer()?;
        DirBuilder::new().mode(0o700).create(path).map_err(|e| Error::write(path, &e))?;
        let directory = Self { path: path.to_owned(), unfinished: Some(Unfinished::new(path)) };
        // Some file systems, such as FAT, ignore the mode.
        if fs::metadata(path).map_err(|e| Error::write(path, &e))?.mode() & 0o077 != 0 {
            return Err(Error::invalid(format_args!("other users could read {}", path.display()))
                .hint("choose a file system with Unix permissions, such as /dev/shm"));
        }
        Ok(directory)
    }

    pub(crate) fn write(&self, name: &str, contents: &[u8]) -> Result<(), Error> {
        let _deferral = interrupt::defer()?;
        let path = self.path.join(name);
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path);
        file.and_then(|mut file| file.write_all(contents)).map_err(|e| Error::write(&path, &e))
    }

    /// Syncs all files at once, which is much faster than one by one, and keeps the directory.
    pub(crate) fn keep(mut self) -> Result<(), Error> {
        let sync = || {
            #[cfg(target_os = "linux")]
            rustix::fs::syncfs(File::open(&self.path)?)?;
            #[cfg(not(target_os = "linux"))]
            for entry in fs::read_dir(&self.path)? {
                let path = entry?.path();
                File::open(&path)?.sync_all()?;
                sync_folder_of(&path)?;
            }
            sync_folder_of(&self.path)
        };
        sync().map_err(|e| Error::write(&self.path, &e))?;
        interrupt::check()?;
        self.unfinished = None;
        Ok(())
    }
}

impl Drop for SecretDirectory {
    fn drop(&mut self) {
        if self.unfinished.is_some() {
            let _best_effort = fs::remove_dir_all(&self.path);
        }
    }
}
