//! Selects a threshold of backups of one sharing, and rebuilds their key.
//!
//! A *sharing* is the set of shares from one attempt at one epoch. Every sharing of a key gives the
//! same secret, so the newest complete one is used. A file that is unusable is reported, and fails
//! the command only if the others do not suffice.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use quorate_core::{
    id::PartyIndex,
    identity::ExchangeKey,
    keys::{KeyShare, PublicKeyPackage},
};
use quorate_node_cli::{
    backup::{Problem, file::BackupFile, shelf},
    output::printable,
};

use crate::{
    Error, ErrorKind, RecoveredKey, Reporter,
    input::{self, BACKUP_FILE},
};

/// The extension of a file with governance records.
pub(crate) const RECORDS: &str = "records";

/// The most files of one kind that one run reads.
const MAX_FILES: usize = 10_000;

/// The most skipped files that a failure names.
const MAX_CAUSES: usize = 3;

type NamedBackup = (PathBuf, BackupFile);

/// The decrypted shares of one sharing.
struct ShareSet {
    package: PublicKeyPackage,
    shares: BTreeMap<PartyIndex, KeyShare>,
    nodes: BTreeSet<u16>,
}

/// The files that were skipped, each with its cause.
struct SkippedFiles<'a> {
    reporter: &'a dyn Reporter,
    causes: Vec<Error>,
}

impl SkippedFiles<'_> {
    fn add(&mut self, cause: Error) {
        self.reporter.warn(&format!("skipped {}", cause.message));
        self.causes.push(cause);
    }

    /// Adds the causes to a failure. The first one decides its kind and hint.
    fn explain(&self, error: Error) -> Error {
        let Some(first) = self.causes.first() else { return error };
        let causes = self.causes.iter().take(MAX_CAUSES).map(|cause| cause.message.as_str());
        let message = format!("{}; {}", error.message, causes.collect::<Vec<_>>().join("; "));
        Error { message, kind: first.kind, hint: first.hint.clone().or(error.hint) }
    }
}

/// Rebuilds a key from backup files and directories of them. `wanted` selects one key by name or id.
///
/// # Errors
/// No sharing of that key has a threshold of backups that the recovery keys open.
pub fn recover(
    reporter: &dyn Reporter,
    paths: &[PathBuf],
    wanted: Option<&str>,
    recovery_keys: &[ExchangeKey],
) -> Result<RecoveredKey, Error> {
    let _task = reporter.begin("decrypting backups", None);
    let mut skipped = SkippedFiles { reporter, causes: Vec::new() };
    let mut backups = Vec::new();
    for path in list_backups(paths)? {
        match read(&path) {
            Ok(file) => backups.push((path, file)),
            Err(cause) => skipped.add(cause),
        }
    }
    backups.sort_by_key(|(_, file)| Reverse(file.age()));
    let backups = select_key(backups, wanted, &mut skipped)?;

    let mut sets: Vec<ShareSet> = Vec::new();
    let mut opened = BTreeSet::new();
    for (path, file) in &backups {
        let (epoch, attempt, _) = file.age();
        // A nightly job leaves many backups of the same share.
        if opened.contains(&(epoch, attempt, file.node())) {
            continue;
        }
        let share = match decrypt(file, recovery_keys) {
            Ok(share) => share,
            Err(problem) => {
                skipped.add(error_in(path, problem));
                continue;
            }
        };
        opened.insert((epoch, attempt, file.node()));

        let mut set = match sets.iter().position(|set| set.package == *share.public()) {
            Some(position) => sets.remove(position),
            None => ShareSet {
                package: share.public().clone(),
                shares: BTreeMap::new(),
                nodes: BTreeSet::new(),
            },
        };
        set.nodes.insert(file.node());
        set.shares.insert(share.index(), share);
        if set.shares.len() >= usize::from(set.package.params().threshold()) {
            reporter.note(&format!("using key {}, {}", printable(file.key()), set.describe()));
            return RecoveredKey::from_shares(set.package, &set.shares);
        }
        sets.push(set);
    }
    Err(skipped.explain(too_few(&sets)))
}

/// Lists the named backups, and those in the named directories.
pub(crate) fn list_backups(paths: &[PathBuf]) -> Result<BTreeSet<PathBuf>, Error> {
    let mut files = list(paths, "backup")?;
    // A shell pattern such as `backups/*` also matches the records files.
    files.retain(|file| file.extension().is_none_or(|extension| extension != RECORDS));
    Ok(files)
}

/// Lists the named files, and those with this extension in the named directories.
pub(crate) fn list(paths: &[PathBuf], extension: &str) -> Result<BTreeSet<PathBuf>, Error> {
    let mut files = BTreeSet::new();
    let mut add = |file: PathBuf| {
        files.insert(file);
        if files.len() > MAX_FILES {
            return Err(Error::invalid(format_args!(
                "more than {MAX_FILES} {extension} files were given"
            ))
            .hint("pass only the newest files of each node"));
        }
        Ok(())
    };

    for path in paths {
        if fs::metadata(path).map_err(|e| Error::read(path, &e))?.is_dir() {
            for entry in fs::read_dir(path).map_err(|e| Error::read(path, &e))? {
                let file = entry.map_err(|e| Error::read(path, &e))?.path();
                if file.extension().is_some_and(|found| found == extension) {
                    add(file)?;
                }
            }
        } else {
            add(path.clone())?;
        }
    }
    Ok(files)
}

pub(crate) fn read(path: &Path) -> Result<BackupFile, Error> {
    BackupFile::parse_saved(&input::read(path, BACKUP_FILE)?)
        .map_err(|problem| error_in(path, problem))
}

/// Keeps the backups of the wanted key, or of the only key.
fn select_key(
    mut backups: Vec<NamedBackup>,
    wanted: Option<&str>,
    skipped: &mut SkippedFiles<'_>,
) -> Result<Vec<NamedBackup>, Error> {
    // A damaged file can state any key, so each key needs one file that verifies.
    let mut names: BTreeMap<String, String> = BTreeMap::new();
    backups.retain(|(path, file)| {
        if names.contains_key(file.key_id()) {
            return true;
        }
        match file.verify_contents() {
            Ok(_) => {
                names.insert(file.key_id().to_owned(), file.key().to_owned());
                true
            }
            Err(problem) => {
                skipped.add(error_in(path, problem));
                false
            }
        }
    });

    let all: Vec<_> =
        names.iter().map(|(id, name)| format!("{} ({id})", printable(name))).collect();
    let all = all.join(", ");
    names.retain(|id, name| wanted.is_none_or(|wanted| wanted == id || wanted == name));
    match (names.len(), wanted) {
        (1, _) => {
            backups.retain(|(_, file)| names.contains_key(file.key_id()));
            Ok(backups)
        }
        (0, Some(wanted)) if !all.is_empty() => Err(skipped.explain(
            Error::invalid(format_args!("no backup is of key {wanted}; the backups are of {all}"))
                .hint("add the backups of that key, or pass one of these names or ids with --key"),
        )),
        (0, _) => Err(skipped.explain(too_few(&[]))),
        _ => Err(Error::invalid(format_args!("the backups are of different keys: {all}"))
            .hint("choose one by its name or id with --key")),
    }
}

fn decrypt(file: &BackupFile, recovery_keys: &[ExchangeKey]) -> Result<KeyShare, Problem> {
    let verified = file.verify_contents()?;
    let public_key = |key: &ExchangeKey| hex::encode(key.public());
    let is_listed =
        |key: &&ExchangeKey| file.recovery_keys().any(|listed| listed == public_key(key));
    let Some(key) = recovery_keys.iter().find(is_listed) else {
        return Err(Problem::NotFor(
            Vec::from_iter(recovery_keys.iter().map(public_key)).join(" or "),
        ));
    };
    verified.open(key).map(|(_, _, held)| held.share)
}

impl ShareSet {
    fn describe(&self) -> String {
        let nodes: Vec<_> = self.nodes.iter().map(|node| format!("node {node}")).collect();
        format!(
            "epoch {} attempt {}: {} of {} needed shares ({})",
            self.package.epoch().0,
            self.package.attempt().0,
            self.shares.len(),
            self.package.params().threshold(),
            nodes.join(", ")
        )
    }
}

fn too_few(sets: &[ShareSet]) -> Error {
    let found = sets.iter().map(ShareSet::describe).collect::<Vec<_>>().join("; ");
    match sets {
        [] => Error::invalid("no usable backup was found")
            .hint("pass the files that `quorate backup create` wrote, or their directories"),
        [_] => Error::invalid(format_args!("too few backups: {found}"))
            .hint("add backups of the same epoch from other nodes"),
        _ => Error::new(
            ErrorKind::Conflict,
            format_args!("the backups are of different epochs, which cannot be combined: {found}"),
        )
        .hint("add backups until one epoch has enough; it need not be the latest"),
    }
}

fn error_in(path: &Path, problem: Problem) -> Error {
    shelf::named(path, problem).into()
}
