//! The files of governance records beside a node's backups.
//!
//! *Governance records* are the signed policy versions, freezes and other decisions that a node has
//! accepted. A backup writes them to `node<N>-<date>.records`. Any other `.records` file is taken
//! for a *policy export*, which belongs to no node.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use prost::{Message as _, bytes::Bytes};
use quorate_policy::cluster::ClusterFile;
use quorate_proto::v1::Records;
use quorate_signer_node::engine::{
    backup::records::BackupRecords, recovery::request::MAX_SUPPLIED_BYTES,
};

use super::shelf;
use crate::{disk, fail::Fail, output::Output};

const EXTENSION: &str = "records";

pub(crate) fn is_records_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == EXTENSION) && !path.is_dir()
}

/// Writes a node's records file into a folder of backups.
pub(crate) fn write(
    folder: &Path,
    node: u16,
    made_ms: u64,
    records: &Records,
) -> Result<PathBuf, Fail> {
    let name = format!("node{node}-{}.{EXTENSION}", shelf::date(made_ms));
    shelf::put(folder, &name, records.encode_to_vec())
}

/// Reads a records file or a policy export.
pub(crate) fn read(path: &Path) -> Result<Records, Fail> {
    let bytes = disk::read(path, u64::try_from(MAX_SUPPLIED_BYTES).unwrap_or(u64::MAX))?;
    let records = Records::decode(Bytes::from(bytes)).ok();
    records.filter(|file| !file.records.is_empty()).ok_or_else(|| {
        Fail::invalid(format_args!("{} contains no governance records", path.display())).hint(
            "pass a .records file from `backup create`, a file from `policy export`, or a policy with --statement",
        )
    })
}

/// Returns the node that a file is named after, if `backup create` has named it.
fn node_of(path: &Path) -> Option<u16> {
    path.file_name()?.to_str()?.strip_prefix("node")?.split_once('-')?.0.parse().ok()
}

/// Lists the records files in a folder, the latest date of each node first.
fn list(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> =
        entries.map(|entry| entry.path()).filter(|path| is_records_file(path)).collect();
    files.sort_unstable_by(|path, other| other.cmp(path));
    files
}

/// Lists each node's newest records file in a folder, and all policy exports.
pub(crate) fn newest_in(folder: &Path) -> Vec<PathBuf> {
    let mut files = list(folder);
    let mut nodes = BTreeSet::new();
    files.retain(|path| node_of(path).is_none_or(|node| nodes.insert(node)));
    files
}

/// Finds the node's own history for a restore from `paths`: in a records file among them, or else
/// in the newest valid one in their folders. A restore works without one, so no file can fail it.
pub(crate) fn find_own(
    output: Output,
    paths: &[PathBuf],
    cluster: &ClusterFile,
    node: u16,
    now_ms: u64,
) -> Option<(PathBuf, BackupRecords)> {
    let folder_of = |path: &PathBuf| match path.parent() {
        _ if path.is_dir() => path.clone(),
        Some(folder) if !folder.as_os_str().is_empty() => folder.to_owned(),
        _ => PathBuf::from("."),
    };
    let mut files: Vec<PathBuf> =
        paths.iter().filter(|path| is_records_file(path)).cloned().collect();
    if files.is_empty() {
        let folders: BTreeSet<PathBuf> = paths.iter().map(folder_of).collect();
        files.extend(folders.iter().flat_map(|folder| list(folder)));
    }

    files.sort_unstable_by(|path, other| other.file_name().cmp(&path.file_name()));
    files.retain(|path| node_of(path).is_none_or(|named| named == node));
    // The node's own files come before policy exports.
    files.sort_by_key(|path| node_of(path).is_none());

    for path in files {
        let history = read(&path).map_err(|fail| fail.message).and_then(|file| {
            BackupRecords::of(&file, (cluster, node), now_ms).map_err(|error| error.to_string())
        });
        match history {
            Ok(history) if history.version().is_some() => return Some((path, history)),
            Ok(_) => {}
            Err(why) => output.must_see(&format!("skipped {}: {why}", path.display())),
        }
    }
    None
}
