//! The folder that a nightly job fills: names with a date, whole files, and the newest backup of each key.

use std::path::{Path, PathBuf};

use quorate_node_cli::backup::shelf as shared;
use quorate_policy::cluster::ClusterFile;

use super::{Problem, file::BackupFile};
use crate::fail::Fail;

/// A file name that no earlier backup has. It ends with the date, without the colons that mean another machine to `scp`.
#[must_use]
pub fn name(key: &str, (epoch, attempt): (u32, u32), node: u16, made_ms: u64) -> String {
    shared::name(key, (epoch, attempt), node, made_ms)
}

/// Writes a whole file or none, and nothing over another one.
///
/// # Errors
/// The name is taken, or the folder cannot be written.
pub fn put(folder: &Path, name: &str, text: &str) -> Result<PathBuf, Fail> {
    shared::put(folder, name, text).map_err(Fail::from_shared)
}

/// Backups that were named, and what has to be said about the choice.
#[derive(Debug, Default)]
pub struct Taken {
    /// The files.
    pub files: Vec<(PathBuf, BackupFile)>,
    /// Which were taken out of folders, and which do not read.
    pub notes: Vec<String>,
}

/// Reads the backups that are meant. A folder stands for the newest good one of each key and node in it, a name without its date for the
/// newest with that name; with `node`, only its own are looked for in folders.
///
/// # Errors
/// A file cannot be read or is no backup, or a folder has none.
pub fn take(paths: &[PathBuf], node: Option<u16>, cluster: &ClusterFile) -> Result<Taken, Fail> {
    let taken = shared::take(paths, node, cluster).map_err(Fail::from_shared)?;
    let files = taken.files.into_iter().map(|(path, shared)| (path, BackupFile { shared }));
    Ok(Taken { files: files.collect(), notes: taken.notes })
}

/// A problem with the file that has it.
#[must_use]
pub fn named(path: &Path, problem: Problem) -> Fail {
    Fail::from_shared(shared::named(path, problem.into_shared()))
}
