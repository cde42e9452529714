//! The entries of logs in a bundle: a file of JSON lines for each log, each line with its proof.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    fs::File,
    io::{BufWriter, Write as _},
    path::{Path, PathBuf},
};

use quorate_audit::{Entry, Origin, Party, Proof, Record, Trust};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{bounded, fail::Fail};

pub(super) const FOLDER: &str = "logs";

/// The most entries of a bundle or a timeline.
pub(crate) const MAX_ENTRIES: usize = 250_000;
/// The most logs of one party in a bundle. A party can begin any number, and each keeps a file open.
pub(super) const MAX_LOGS: usize = 8;
/// The longest line, in bytes.
const MAX_LINE: u64 = 1024 * 1024;

#[derive(Debug, Serialize, Deserialize)]
struct Line {
    log: String,
    index: u64,
    /// Exactly as the log has it.
    entry: String,
    proof: String,
}

/// An entry as it was read back.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub(crate) origin: Origin,
    pub(crate) index: u64,
    pub(crate) entry: Entry,
    /// Its log is one of the trusted cluster, and has committed to it.
    pub(crate) is_proven: bool,
}

/// Index and hash. Two entries that claim one index are both kept: that is a fork.
type Place = (u64, [u8; 32]);

/// Writes each entry once. Every party has an equal part of the room, so that none crowds the others out.
#[derive(Debug)]
pub(super) struct Writer {
    dir: PathBuf,
    logs: BTreeMap<Origin, (BufWriter<File>, BTreeSet<Place>)>,
    taken: BTreeMap<Party, usize>,
    /// The most entries of one party.
    pub(super) room: usize,
}

impl Writer {
    pub(super) fn new(bundle: &Path, parties: usize) -> Result<Self, Fail> {
        let dir = bundle.join(FOLDER);
        std::fs::create_dir(&dir).map_err(|e| Fail::write(&dir, &e))?;
        Ok(Self {
            dir,
            logs: BTreeMap::new(),
            taken: BTreeMap::new(),
            room: MAX_ENTRIES.checked_div(parties).unwrap_or_default(),
        })
    }

    pub(super) fn count(&self) -> usize {
        self.taken.values().sum()
    }

    /// Whether the entry is in the bundle now: not if its party has no room left.
    pub(super) fn add(
        &mut self,
        origin: &Origin,
        record: &Record,
        proof: &Proof,
    ) -> Result<bool, Fail> {
        let place = (record.index, Sha256::digest(&record.bytes).into());
        let taken = self.taken.entry(origin.party()).or_default();
        let of_party = self.logs.keys().filter(|log| log.party() == origin.party());
        match self.logs.get(origin) {
            Some((_, places)) if places.contains(&place) => return Ok(true),
            None if of_party.count() >= MAX_LOGS => return Ok(false),
            _ if *taken >= self.room => return Ok(false),
            _ => {}
        }
        let path = self.dir.join(format!("{}-{}.jsonl", origin.party(), hex::encode(origin.id())));
        let failed = |e: std::io::Error| Fail::write(&path, &e);
        let (file, places) = match self.logs.entry(origin.clone()) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(new) => new.insert((
                BufWriter::new(File::create_new(&path).map_err(failed)?),
                BTreeSet::new(),
            )),
        };
        let line = Line {
            log: origin.to_string(),
            index: record.index,
            entry: String::from_utf8_lossy(&record.bytes).into_owned(),
            proof: proof.to_string(),
        };
        let line = serde_json::to_string(&line).map_err(Fail::failed)?;
        writeln!(file, "{line}").map_err(failed)?;
        places.insert(place);
        *taken = taken.saturating_add(1);
        Ok(true)
    }

    /// Returns once all is on disk.
    pub(super) fn finish(self) -> Result<(), Fail> {
        for (mut file, _) in self.logs.into_values() {
            let written = file.flush().and_then(|()| file.get_ref().sync_all());
            written.map_err(|e| Fail::write(&self.dir, &e))?;
        }
        Ok(())
    }
}

/// Hands on every entry of a bundle. One whose proof does not hold is evidence too, and is marked.
pub(crate) fn read(
    bundle: &Path,
    trust: &Trust,
    mut take: impl FnMut(Found) -> Result<(), Fail>,
) -> Result<(), Fail> {
    let dir = bundle.join(FOLDER);
    for file in dir.read_dir().map_err(|e| Fail::read(&dir, &e))? {
        let path = file.map_err(|e| Fail::read(&dir, &e))?.path();
        for (text, number) in bounded::lines(&path, MAX_LINE)?.zip(1_u64..) {
            let wrong = |why: &dyn std::fmt::Display| {
                Fail::invalid(format_args!("{}, line {number}: {why}", path.display()))
            };
            let line: Line = serde_json::from_str(&text?).map_err(|e| wrong(&e))?;
            let origin = line.log.parse::<Origin>().map_err(|e| wrong(&e))?;
            let proven = line.proof.parse::<Proof>().ok();
            let proven = proven.and_then(|proof| proof.verify(trust).ok());
            let is_proven = proven.is_some_and(|proven| {
                let Record { index, bytes, .. } = proven.record;
                proven.origin == origin && index == line.index && bytes == line.entry.as_bytes()
            });
            take(Found {
                origin,
                index: line.index,
                entry: Entry::parse(line.entry.as_bytes()).map_err(|e| wrong(&e))?,
                is_proven,
            })?;
        }
    }
    Ok(())
}
