//! Reads, searches and proves the entries of an audit log, also while it is written.
//!
//! A *checkpoint* is the log's signed size and Merkle root, which other nodes may cosign. Entries
//! are stored in *bundles* of 256, and the tree's hashes in *tiles*. The *side index* has a row for
//! each entry, with which a search skips bundles that cannot match.

#[cfg(not(quorate_node_only))]
mod inspect;
mod tables;

use std::cmp::Reverse;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use crate::cosigned::CosignedCheckpoints;
use crate::index::{self, Rows};
use crate::keys::prefix;
use crate::tiles::{Bundle, Tiles, WIDTH};
use crate::{
    Checkpoint, Cosigned, Cursor, Error, IndexedEntry, Invalid, Kind, Origin, Proof, PublicKey,
    disk, lock, range,
};

/// The maximum number of entries that [`Reader::request`] returns.
const MAX_OF_REQUEST: usize = 1024;

/// A search filter. An entry must meet all conditions.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Query {
    /// From this index on. Zero stands for the first entry that the folder holds.
    pub from: u64,
    /// Of this request.
    pub request: Option<[u8; 32]>,
    /// At this time or later.
    pub since_ms: Option<u64>,
    /// Before this time.
    pub until_ms: Option<u64>,
    /// Of one of these kinds; empty for any.
    pub kinds: Vec<Kind>,
    /// By this actor.
    pub actor: Option<String>,
    /// Containing this text, ignoring case.
    pub text: Option<String>,
}

impl Query {
    fn matches(&self, IndexedEntry { entry, bytes, .. }: &IndexedEntry) -> bool {
        let holds = |text: &String| {
            // Escape the text as it would appear in the entry's JSON.
            let quoted = serde_json::Value::from(text.to_lowercase()).to_string();
            let inner = quoted.strip_prefix('"').and_then(|t| t.strip_suffix('"'));
            let all = String::from_utf8_lossy(bytes).to_lowercase();
            all.contains(inner.unwrap_or(&quoted))
        };

        (self.request.is_none() || self.request == entry.request)
            && self.since_ms.is_none_or(|since| entry.at_ms >= since)
            && self.until_ms.is_none_or(|until| entry.at_ms < until)
            && (self.kinds.is_empty() || self.kinds.contains(&entry.kind))
            && (self.actor.is_none() || self.actor == entry.actor)
            && self.text.as_ref().is_none_or(holds)
    }
}

/// A read-only view of a log at one checkpoint. Everything it returns is verified against the
/// checkpoint's root.
///
/// The checkpoint is verified only with the key in the same folder. Use [`Cosigned::verify`] to
/// authenticate that key.
///
/// Once a log has been archived, its folder and each archive hold a part of the entries.
#[derive(Debug)]
pub struct Reader {
    dir: PathBuf,
    signed: Cosigned,
    range: Range<u64>,
    tiles: Tiles,
    /// The bundle from which a single entry was last read, with its number.
    last_bundle: Mutex<Option<(u64, Bundle)>>,
}

impl Reader {
    /// Opens the log at its latest checkpoint, in a time that does not depend on its size.
    ///
    /// # Errors
    /// There is no log, or its head is damaged.
    pub fn open(dir: &Path) -> Result<Self, Error> {
        let checkpoint = read_checkpoint(dir)?;
        let path = dir.join(disk::KEY);
        let key = disk::parse(&path)?.ok_or_else(|| Error::missing(&path))?;
        Self::at(dir, &checkpoint, key)
    }

    pub(crate) fn at(dir: &Path, checkpoint: &Checkpoint, key: PublicKey) -> Result<Self, Error> {
        let unsigned = |why: Invalid| Error::damaged(&dir.join(disk::CHECKPOINT), why.to_string());
        let checkpoint = checkpoint.signed_by(&key).map_err(unsigned)?;
        Ok(Self {
            dir: dir.to_owned(),
            range: range::of(dir, &checkpoint)?,
            tiles: Tiles::open(dir, &checkpoint)?,
            signed: Cosigned::alone(checkpoint, key),
            last_bundle: Mutex::default(),
        })
    }

    /// The name of the log.
    #[must_use]
    pub const fn origin(&self) -> &Origin {
        self.checkpoint().origin()
    }

    /// The number of entries.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.checkpoint().size()
    }

    /// The indices of the entries that this folder holds: all of them, until the log is archived.
    #[must_use]
    pub fn range(&self) -> Range<u64> {
        self.range.clone()
    }

    /// The checkpoint at which it is read.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.signed.checkpoint
    }

    /// The key that has signed it.
    #[must_use]
    pub const fn key(&self) -> &PublicKey {
        &self.signed.key
    }

    pub(crate) const fn tiles(&self) -> &Tiles {
        &self.tiles
    }

    /// Returns whether this log is an append-only extension of `earlier`. Signatures are not
    /// checked.
    ///
    /// # Errors
    /// A tile is damaged.
    pub fn continues(&self, earlier: &Checkpoint) -> Result<bool, Error> {
        Ok(earlier.origin() == self.origin()
            && earlier.size() <= self.size()
            && self.tiles.hash(0..earlier.size())? == *earlier.root())
    }

    /// Returns the stored cosigned checkpoints, unverified, followed by the reader's own
    /// checkpoint.
    ///
    /// # Errors
    /// Their file cannot be read.
    pub fn cosigned(&self) -> Result<Vec<Cosigned>, Error> {
        let mut all = CosignedCheckpoints::read(&self.dir)?.checkpoints;
        all.push(self.signed.clone());
        Ok(all)
    }

    /// Returns the numbers of this folder's bundles, starting with the one that has entry `from`.
    fn bundles(&self, from: u64) -> Range<u64> {
        from / WIDTH..self.range.end.div_ceil(WIDTH)
    }

    fn out_of_range(&self, index: u64) -> Error {
        Error::OutOfRange { path: self.dir.clone(), index }
    }

    /// Returns the matching entries of one bundle, which is read only if the index allows a match.
    fn matches_in(
        &self,
        bundle: u64,
        query: &Query,
        rows: &Rows,
    ) -> Result<Vec<IndexedEntry>, Error> {
        let indices = bundle.saturating_mul(WIDTH)..self.size();
        let wanted = |(index, row)| index >= query.from && index::may_match(row, query);
        let wanted: Vec<bool> = indices.clone().zip(rows.of(bundle)).map(wanted).collect();
        if !wanted.contains(&true) {
            return Ok(Vec::new());
        }

        let bundle = self.tiles.bundle(bundle)?;
        let entries = indices.zip(bundle.entries()).zip(wanted);
        let records = entries
            .filter(|(_, wanted)| *wanted)
            .map(|((index, bytes), _)| IndexedEntry::new(index, bytes));
        Ok(records.filter(|record| query.matches(record)).collect())
    }

    /// Iterates over the entries from an index, which must not have been archived. Iteration ends
    /// after an error.
    pub fn entries(&self, from: u64) -> impl Iterator<Item = Result<IndexedEntry, Error>> + '_ {
        self.scan(Query { from, ..Query::default() })
    }

    /// Iterates over the matching entries in order, using the side index for request and time.
    /// Iteration ends after an error.
    pub fn search(&self, query: Query) -> impl Iterator<Item = Result<IndexedEntry, Error>> + '_ {
        let from = if query.from == 0 { self.range.start } else { query.from };
        self.scan(Query { from, ..query })
    }

    /// Searches lazily, one bundle at a time. An error empties `bundles`, which ends the iteration.
    fn scan(&self, query: Query) -> impl Iterator<Item = Result<IndexedEntry, Error>> + '_ {
        let rows = Rows::open(&self.dir);
        let mut bundles = self.bundles(query.from);
        let mut found = Vec::new().into_iter();
        let mut archived = (query.from < self.range.start).then(|| self.out_of_range(query.from));

        std::iter::from_fn(move || {
            if let Some(error) = archived.take() {
                bundles = Range::default();
                return Some(Err(error));
            }
            loop {
                if let Some(record) = found.next() {
                    return Some(Ok(record));
                }
                match self.matches_in(bundles.next()?, &query, &rows) {
                    Ok(records) => found = records.into_iter(),
                    Err(error) => {
                        bundles = Range::default();
                        return Some(Err(error));
                    }
                }
            }
        })
    }

    /// The first 1,024 entries of a request.
    ///
    /// # Errors
    /// A tile or bundle is damaged.
    pub fn request(&self, id: &[u8; 32]) -> Result<Vec<IndexedEntry>, Error> {
        self.entries_of(&[*id]).collect()
    }

    /// Iterates in order over the entries of these requests, up to 1,024 times their number.
    pub fn entries_of(
        &self,
        ids: &[[u8; 32]],
    ) -> impl Iterator<Item = Result<IndexedEntry, Error>> {
        let candidates = self.spans().into_iter().flat_map(|span| self.candidates(&span, ids));
        let records = candidates.map(|index| self.record(index)).filter(|record| match record {
            Ok(record) => record.entry.request.is_some_and(|id| ids.contains(&id)),
            Err(_) => true,
        });
        records.take(MAX_OF_REQUEST.saturating_mul(ids.len()))
    }

    fn record(&self, index: u64) -> Result<IndexedEntry, Error> {
        let beyond = Error::Beyond { size: self.size() };
        if !self.range.contains(&index) {
            return Err(if index < self.size() { self.out_of_range(index) } else { beyond });
        }

        let mut last = lock(&self.last_bundle);
        let number = index / WIDTH;
        let bundle = match last.take() {
            Some((known, bundle)) if known == number => bundle,
            _ => self.tiles.bundle(number)?,
        };
        let (_, bundle) = last.insert((number, bundle));

        // A bundle has 256 entries, so the lowest byte is the offset within it.
        let [.., offset] = index.to_be_bytes();
        let bytes = bundle.entries().nth(offset.into()).ok_or(beyond)?;
        Ok(IndexedEntry::new(index, bytes))
    }

    fn hashes(&self, ranges: Vec<Range<u64>>) -> Result<Vec<[u8; 32]>, Error> {
        let ranges = ranges.into_iter();
        ranges.map(|range| self.tiles.hash(range)).collect()
    }

    /// Proves an entry against the checkpoint with the most cosignatures among those that cover it.
    ///
    /// # Errors
    /// There is no such entry yet, or a file is damaged.
    pub fn prove(&self, index: u64) -> Result<Proof, Error> {
        let entry = String::from_utf8(self.record(index)?.bytes);
        let mut all = self.cosigned()?;
        all.sort_by_key(|kept| Reverse((kept.witnesses.len(), kept.checkpoint.size())));

        for cosigned in all {
            let size = cosigned.checkpoint.size();
            if index < size && self.continues(&cosigned.checkpoint)? {
                return Ok(Proof {
                    entry: entry.map_err(|_| Invalid::Malformed("an entry"))?,
                    index,
                    path: self.hashes(crate::merkle::inclusion(index, size))?,
                    cosigned,
                });
            }
        }
        Err(Error::Beyond { size: self.size() })
    }

    /// Returns the RFC 6962 consistency proof from size `old` to size `new`.
    ///
    /// # Errors
    /// The sizes are not in order, or a tile is damaged.
    pub fn consistency(&self, old: u64, new: u64) -> Result<Vec<[u8; 32]>, Error> {
        if old > new || new > self.size() {
            let size = new.min(self.size());
            return Err(Error::Beyond { size });
        }
        self.hashes(crate::merkle::consistency(old, new))
    }

    /// Validates a cursor and returns the index at which to resume.
    ///
    /// # Errors
    /// [`Error::OtherLog`] if the entry before the cursor is not in this log.
    pub fn resume(&self, cursor: &Cursor) -> Result<u64, Error> {
        let next = cursor.next();
        if cursor.log != self.origin().id() || cursor.index >= self.size() {
            return Err(Error::OtherLog);
        }
        if !(self.range.start..=self.range.end).contains(&next) {
            return Err(self.out_of_range(next));
        }
        if self.cursor(cursor.index)? == *cursor { Ok(next) } else { Err(Error::OtherLog) }
    }

    /// Returns the cursor after an entry, which may be the one before the folder's first.
    ///
    /// # Errors
    /// The folder has no hash of this entry, or a tile is damaged.
    pub fn cursor(&self, index: u64) -> Result<Cursor, Error> {
        if index >= self.size() {
            return Err(Error::Beyond { size: self.size() });
        }
        let leaf = prefix(&self.tiles.hash(index..index.saturating_add(1))?);
        Ok(Cursor { log: self.origin().id(), index, leaf })
    }
}

pub(crate) fn read_checkpoint(dir: &Path) -> Result<Checkpoint, Error> {
    let path = dir.join(disk::CHECKPOINT);
    disk::parse(&path)?.ok_or_else(|| {
        if dir.join(disk::TILES).exists() {
            Error::missing(&path)
        } else {
            Error::NoLog(dir.to_owned())
        }
    })
}
