//! Audit log entries in a bundle: one JSON Lines file per log, each line with its inclusion proof.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    fs::File,
    io::{BufWriter, Write as _},
    path::{Path, PathBuf},
};

use quorate_audit::{AuditEntry, IndexedEntry, Origin, Party, Proof, Trust};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{Error, files};

pub(super) const FOLDER: &str = "logs";

/// Maximum number of entries in a bundle or timeline.
pub(crate) const MAX_ENTRIES: usize = 250_000;
/// Maximum number of logs per service in a bundle. A service can start any number, and each needs
/// an open file.
pub(super) const MAX_LOGS: usize = 8;
/// Maximum line length in bytes.
const MAX_LINE: u64 = 1024 * 1024;

#[derive(Debug, Serialize, Deserialize)]
struct Line {
    log: String,
    index: u64,
    /// The entry, byte for byte as logged.
    entry: String,
    proof: String,
}

/// An entry read from a bundle or log.
#[derive(Clone, Debug)]
pub struct CollectedEntry {
    /// The log that it claims to be from.
    pub origin: Origin,
    /// Its position in that log.
    pub index: u64,
    /// The entry.
    pub entry: AuditEntry,
    /// Whether a log of the trusted cluster provably contains the entry.
    pub is_proven: bool,
}

/// Index and hash. Two different entries with one index are both kept, as evidence of a fork.
type EntryKey = (u64, [u8; 32]);

#[derive(Debug)]
struct LogFile {
    file: BufWriter<File>,
    written: BTreeSet<EntryKey>,
}

/// Writes each entry once. Every service has an equal share of the entry limit, so none can crowd
/// out the others.
#[derive(Debug)]
pub(super) struct Writer {
    dir: PathBuf,
    logs: BTreeMap<Origin, LogFile>,
    counts: BTreeMap<Party, usize>,
    /// Maximum number of entries per service.
    pub(super) capacity: usize,
}

impl Writer {
    pub(super) fn new(bundle: &Path, parties: usize) -> Result<Self, Error> {
        let dir = bundle.join(FOLDER);
        std::fs::create_dir(&dir).map_err(|e| Error::write(&dir, &e))?;
        Ok(Self {
            dir,
            logs: BTreeMap::new(),
            counts: BTreeMap::new(),
            capacity: MAX_ENTRIES.checked_div(parties).unwrap_or_default(),
        })
    }

    pub(super) fn count(&self) -> usize {
        self.counts.values().sum()
    }

    /// Adds an entry. Returns `false` if its service has reached its limit.
    pub(super) fn add(
        &mut self,
        origin: &Origin,
        record: &IndexedEntry,
        proof: &Proof,
    ) -> Result<bool, Error> {
        let key = (record.index, Sha256::digest(&record.bytes).into());
        let count = self.counts.entry(origin.party()).or_default();
        let of_party = self.logs.keys().filter(|log| log.party() == origin.party());
        match self.logs.get(origin) {
            Some(log) if log.written.contains(&key) => return Ok(true),
            None if of_party.count() >= MAX_LOGS => return Ok(false),
            _ if *count >= self.capacity => return Ok(false),
            _ => {}
        }

        let path = self.dir.join(format!("{}-{}.jsonl", origin.party(), hex::encode(origin.id())));
        let failed = |e: std::io::Error| Error::write(&path, &e);
        let LogFile { file, written } = match self.logs.entry(origin.clone()) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(new) => new.insert(LogFile {
                file: BufWriter::new(File::create_new(&path).map_err(failed)?),
                written: BTreeSet::new(),
            }),
        };

        let line = Line {
            log: origin.to_string(),
            index: record.index,
            entry: String::from_utf8_lossy(&record.bytes).into_owned(),
            proof: proof.to_string(),
        };
        let line = serde_json::to_string(&line).map_err(Error::internal)?;
        writeln!(file, "{line}").map_err(failed)?;

        written.insert(key);
        *count = count.saturating_add(1);
        Ok(true)
    }

    /// Flushes and syncs all files.
    pub(super) fn finish(self) -> Result<(), Error> {
        for LogFile { mut file, .. } in self.logs.into_values() {
            let written = file.flush().and_then(|()| file.get_ref().sync_all());
            written.map_err(|e| Error::write(&self.dir, &e))?;
        }
        Ok(())
    }
}

/// Passes every entry of a bundle to `take`. Entries with an invalid proof are evidence too, and
/// are marked as unproven.
///
/// # Errors
/// A file is malformed, or `take` fails.
pub fn read(
    bundle: &Path,
    trust: &Trust,
    mut take: impl FnMut(CollectedEntry) -> Result<(), Error>,
) -> Result<(), Error> {
    let dir = bundle.join(FOLDER);
    for file in dir.read_dir().map_err(|e| Error::read(&dir, &e))? {
        let path = file.map_err(|e| Error::read(&dir, &e))?.path();
        for (text, number) in files::lines(&path, MAX_LINE)?.zip(1_u64..) {
            let invalid = |why: &dyn std::fmt::Display| {
                Error::invalid(format_args!("{}, line {number}: {why}", path.display()))
            };
            let line: Line = serde_json::from_str(&text?).map_err(|e| invalid(&e))?;
            let origin = line.log.parse::<Origin>().map_err(|e| invalid(&e))?;

            let proven = line.proof.parse::<Proof>().ok();
            let proven = proven.and_then(|proof| proof.verify(trust).ok());
            let is_proven = proven.is_some_and(|proven| {
                let IndexedEntry { index, bytes, .. } = proven.record;
                proven.origin == origin && index == line.index && bytes == line.entry.as_bytes()
            });

            take(CollectedEntry {
                origin,
                index: line.index,
                entry: AuditEntry::parse(line.entry.as_bytes()).map_err(|e| invalid(&e))?,
                is_proven,
            })?;
        }
    }
    Ok(())
}
