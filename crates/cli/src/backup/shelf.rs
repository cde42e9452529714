//! The backup directory: dated file names, atomic writes, and selection of the newest backup per
//! key.

use std::path::{Path, PathBuf};

use quorate_node_cli::backup::shelf as shared;
use quorate_policy::cluster::ClusterFile;

use super::{Problem, file::BackupFile};
use crate::fail::Fail;

/// Returns a unique file name that ends with the date. It has no colons, which `scp` reads as a
/// host.
#[must_use]
pub fn name(key: &str, (epoch, attempt): (u32, u32), node: u16, made_ms: u64) -> String {
    shared::name(key, (epoch, attempt), node, made_ms)
}

/// Writes a file atomically and never overwrites one.
///
/// # Errors
/// The file exists, or the directory is not writable.
pub fn put(folder: &Path, name: &str, text: &str) -> Result<PathBuf, Fail> {
    shared::put(folder, name, text).map_err(Fail::from_shared)
}

/// The selected backups, with notes on the selection.
#[derive(Debug, Default)]
pub struct Taken {
    /// The files.
    pub files: Vec<(PathBuf, BackupFile)>,
    /// Notes on the files that were selected from directories or skipped.
    pub notes: Vec<String>,
}

/// Reads the backups at `paths`. A directory selects the newest valid backup of each key and node
/// in it, only of `node` if given. A file name without its date selects the newest file with that
/// name.
///
/// # Errors
/// A file is unreadable or not a backup, or a directory contains none.
pub fn take(paths: &[PathBuf], node: Option<u16>, cluster: &ClusterFile) -> Result<Taken, Fail> {
    let taken = shared::take(paths, node, cluster).map_err(Fail::from_shared)?;
    let files = taken.files.into_iter().map(|(path, shared)| (path, BackupFile { shared }));
    Ok(Taken { files: files.collect(), notes: taken.notes })
}

/// Converts a problem to a failure that names the file.
#[must_use]
pub fn named(path: &Path, problem: Problem) -> Fail {
    Fail::from_shared(shared::named(path, problem.into_shared()))
}
