//! The backup directory: dated file names, atomic writes, and selection of the newest backup per
//! key.
//!
//! A file is named `<key>-e<epoch>.<attempt>-node<N>-<date>.backup`. The epoch and attempt, its
//! *position*, say which generation of the key's shares it belongs to.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use quorate_policy::{cluster::ClusterFile, time};

use super::{Problem, file::BackupFile, records};
use crate::{disk, fail::Fail};

const SUFFIX: &str = ".backup";

/// Returns a unique file name that ends with the date.
#[must_use]
pub fn name(key: &str, position: (u32, u32), node: u16, made_ms: u64) -> String {
    format!("{}-{}{SUFFIX}", stem(key, position, node), date(made_ms))
}

/// Returns the part of a file name before its date.
pub(super) fn stem(key: &str, (epoch, attempt): (u32, u32), node: u16) -> String {
    format!("{key}-e{epoch}.{attempt}-node{node}")
}

/// Lists the backup with the latest date for each [`stem`] in a folder.
pub(super) fn latest_by_stem(folder: &Path) -> Result<BTreeMap<String, PathBuf>, Fail> {
    let entries = fs::read_dir(folder).map_err(|e| Fail::read(folder, &e))?;
    let mut names: Vec<String> =
        entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
    names.sort_unstable();

    let mut latest = BTreeMap::new();
    for name in names.iter().filter(|name| name.ends_with(SUFFIX)) {
        if let Some((stem, _date)) = name.rsplit_once('-') {
            latest.insert(stem.to_owned(), folder.join(name));
        }
    }
    Ok(latest)
}

/// Formats a date for a file name. It has no colons, which `scp` reads as a host.
pub(super) fn date(made_ms: u64) -> String {
    let mut date = time::format_utc(made_ms);
    date.retain(|c| c != '-' && c != ':');
    date
}

/// Writes a file atomically and never overwrites one.
///
/// # Errors
/// The file exists, or the directory is not writable.
pub fn put(folder: &Path, name: &str, contents: impl AsRef<[u8]>) -> Result<PathBuf, Fail> {
    let path = folder.join(name);
    disk::create_atomically(&path, |file| file.write_all(contents.as_ref()))?;
    Ok(path)
}

/// Verifies the text of a new backup exactly as a peer will, and writes it.
pub(crate) fn add(
    folder: &Path,
    file: &BackupFile,
    cluster: &ClusterFile,
    made_ms: u64,
) -> Result<PathBuf, Fail> {
    let text = file.render();
    BackupFile::parse(text.as_bytes())?.verify(cluster)?;

    let (epoch, attempt, _) = file.age();
    put(folder, &name(file.key(), (epoch, attempt), file.node(), made_ms), text)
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
    let mut taken = Taken::default();
    // A shell pattern such as `backups/*` also matches the records files.
    for path in paths.iter().filter(|path| !records::is_records_file(path)) {
        if path.is_dir() {
            let files = fs::read_dir(path).map_err(|e| Fail::read(path, &e))?;
            let files = files.filter_map(|entry| Some(entry.ok()?.path()));
            let files = files.filter(|file| is_backup(file)).collect();
            taken.newest(path, files, node, cluster)?;
        } else if path.exists() {
            let file = read(path)?.map_err(|problem| named(path, problem))?;
            taken.files.push((path.clone(), file));
        } else {
            taken.newest(path, dated(path), None, cluster)?;
        }
    }
    Ok(taken)
}

impl Taken {
    /// Adds the newest valid backup among `files` for each key and node.
    fn newest(
        &mut self,
        source: &Path,
        files: Vec<PathBuf>,
        node: Option<u16>,
        cluster: &ClusterFile,
    ) -> Result<(), Fail> {
        let mut found: BTreeMap<(u16, String), Vec<(PathBuf, BackupFile)>> = BTreeMap::new();
        for path in files {
            let file = match read(&path)? {
                Ok(file) => file,
                Err(problem) => {
                    self.skip(&path, &problem);
                    continue;
                }
            };
            if node.is_some_and(|node| node != file.node()) {
                continue;
            }
            let name = (file.node(), file.key_id().to_owned());
            found.entry(name).or_default().push((path, file));
        }

        if found.is_empty() {
            let whose = node.map_or_else(String::new, |node| format!(" of node {node}"));
            return Err(Fail::invalid(format_args!(
                "no backup{whose} found at {}",
                source.display()
            ))
            .hint("pass a file that `quorate backup create` wrote, or its directory"));
        }

        for mut backups in found.into_values() {
            let count = backups.len();
            backups.sort_by_key(|(_, file)| Reverse(file.age()));
            let mut failure = None;
            for (path, file) in backups {
                // A tampered file can claim to be the newest, so verify before selecting.
                if let Err(problem) = file.verify(cluster).map(drop) {
                    self.skip(&path, &problem);
                    failure = Some(named(&path, problem));
                    continue;
                }

                failure = None;
                let choice = match count {
                    1 => String::new(),
                    _ => format!(" (the newest valid backup of {count})"),
                };
                self.notes.push(format!(
                    "using {} for key {} of node {}{choice}",
                    path.display(),
                    file.key(),
                    file.node()
                ));
                self.files.push((path, file));
                break;
            }
            if let Some(failure) = failure {
                return Err(failure);
            }
        }
        Ok(())
    }

    fn skip(&mut self, path: &Path, problem: &Problem) {
        self.notes.push(format!("skipped {}: {problem}", path.display()));
    }
}

/// Reads a backup. An oversized file is malformed, so that it does not hide the valid ones.
pub(super) fn read(path: &Path) -> Result<Result<BackupFile, Problem>, Fail> {
    let max_bytes = u64::try_from(super::file::MAX_FILE).unwrap_or(u64::MAX);
    match quorate_io::bounded::read(path, max_bytes) {
        Ok(bytes) => Ok(BackupFile::parse_saved(&bytes)),
        Err(error) if error.kind() == std::io::ErrorKind::FileTooLarge => {
            Ok(Err(Problem::Malformed(format!("the file is too large: {error}"))))
        }
        Err(error) => Err(Fail::read(path, &error)),
    }
}

fn is_backup(path: &Path) -> bool {
    path.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.ends_with(SUFFIX))
}

/// Lists the files whose name is that of `path` plus a date.
fn dated(path: &Path) -> Vec<PathBuf> {
    let name = path.file_name().and_then(|name| name.to_str());
    let Some(stem) = name.and_then(|name| name.strip_suffix(SUFFIX)) else {
        return Vec::new();
    };
    let folder = match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        _ => Path::new("."),
    };

    let is_dated = |name: &str| {
        let date = name
            .strip_prefix(stem)
            .and_then(|rest| rest.strip_prefix('-'))
            .and_then(|rest| rest.strip_suffix(SUFFIX));
        date.is_some_and(|date| {
            date.starts_with(|c: char| c.is_ascii_digit()) && date.ends_with('Z')
        })
    };

    let files = fs::read_dir(folder).into_iter().flatten();
    files
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter(|name| is_dated(name))
        .map(|name| folder.join(name))
        .collect()
}

/// Converts a problem to a failure that names the file.
#[must_use]
pub fn named(path: &Path, problem: Problem) -> Fail {
    let mut fail = Fail::from(problem);
    fail.message = format!("{}: {}", path.display(), fail.message);
    fail
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_names_are_unique_and_files_are_never_overwritten() {
        let at = |text| time::parse_utc(text).expect("an instant");
        let first = name("hot", (3, 1), 2, at("2026-12-22T02:00:00Z"));
        assert_eq!(first, "hot-e3.1-node2-20261222T020000Z.backup");
        let folder = tempfile::tempdir().expect("a temporary directory");
        let path = put(folder.path(), &first, "one").expect("a new file");
        let again = put(folder.path(), &first, "two").expect_err("the name is taken");
        assert!(again.message.contains("already exists"), "{again}");
        assert_eq!(fs::read(&path).expect("a file"), b"one");
        let second = name("hot", (3, 1), 2, at("2026-12-23T02:00:00.004Z"));
        put(folder.path(), &second, "two").expect("another night");
        let other = name("hot", (3, 1), 22, at("2026-12-23T02:00:00Z"));
        put(folder.path(), &other, "three").expect("another node");
        assert_eq!(fs::read_dir(folder.path()).expect("a folder").count(), 3);
        let mut found = dated(&folder.path().join("hot-e3.1-node2.backup"));
        found.sort();
        assert_eq!(found, [path, folder.path().join(second)]);
    }
}
