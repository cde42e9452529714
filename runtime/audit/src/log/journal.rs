//! The write-ahead journal. It holds the newest entries in one file, so that one write and one sync
//! make a whole group durable.
//!
//! A *mark* is an optional number that a caller stores atomically with an entry, to record how far
//! it has copied some source. The header has the index of the first record and the current mark. A
//! record has a length-prefixed entry, its mark, and a MAC under the log's key over both and the
//! index. Reading stops at the first invalid record, such as one that a crash has torn.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_file_guard::FileGuard;

use super::queue::Item;
use crate::{Error, IndexedEntry, LogKey, Origin, disk, index, merkle};

const MAGIC: &[u8] = b"quorate journal 1\n";
/// The length above which the journal is restarted after a checkpoint. This bounds the startup
/// time.
const RESTART_LENGTH: usize = 4 << 20;
/// The maximum file size. It exceeds the restart length plus the largest queue.
const MAX_FILE: u64 = 512 << 20;

/// The parsed contents of a journal.
pub(super) struct Contents {
    /// The index of the first entry.
    pub(super) first: u64,
    pub(super) items: Vec<Item>,
    pub(super) mark: Option<u128>,
    /// The number of bytes after the last complete record.
    pub(super) torn: usize,
}

pub(super) struct Journal {
    pub(super) path: PathBuf,
    key: Arc<LogKey>,
    /// The log's id, which every MAC covers.
    log: [u8; 16],
    /// `None` while the state of the file's end is unknown. After a failed sync, the kernel may
    /// drop the data and report success next time, so the file is never reused.
    file: Option<File>,
    /// The guard of the last file that was written.
    guard: Option<FileGuard>,
    length: usize,
}

fn mark_bytes(mark: Option<u128>) -> Vec<u8> {
    mark.map_or_else(|| vec![0], |mark| [[1].as_slice(), &mark.to_be_bytes()].concat())
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}

/// Reads an optional mark. The outer `None` means that the bytes are malformed.
fn take_mark(bytes: &mut &[u8]) -> Option<Option<u128>> {
    match take(bytes)? {
        [0] => Some(None),
        [1] => Some(Some(u128::from_be_bytes(take(bytes)?))),
        _ => None,
    }
}

impl Journal {
    pub(super) fn new(dir: &Path, key: &Arc<LogKey>, origin: &Origin) -> Self {
        Self {
            path: dir.join(disk::JOURNAL),
            key: Arc::clone(key),
            log: origin.id(),
            file: None,
            guard: None,
            length: 0,
        }
    }

    /// Returns whether `dir` has a journal, of any log, that is longer than a new log's header.
    pub(super) fn has_entries(dir: &Path) -> bool {
        // The magic, the first index, an absent mark and the MAC.
        const NEW: usize = MAGIC.len() + 8 + 1 + 16;
        let file = dir.join(disk::JOURNAL).metadata();
        file.is_ok_and(|file| file.len() > NEW as u64)
    }

    /// Computes the MAC of a record or, with an empty `leaf`, of the header. `leaf` is the entry's
    /// Merkle hash.
    fn tag(&self, index: u64, mark: Option<u128>, leaf: &[u8]) -> [u8; 16] {
        let index = index.to_be_bytes();
        self.key.tag(&[&self.log, &index, &mark_bytes(mark), leaf])
    }

    pub(super) fn read(&self) -> Result<Contents, Error> {
        let bytes = disk::read(&self.path, MAX_FILE)?.ok_or_else(|| Error::missing(&self.path))?;
        let parsed = self.parse(&bytes);
        parsed.ok_or_else(|| Error::damaged(&self.path, "it is not the journal of this log"))
    }

    fn parse(&self, bytes: &[u8]) -> Option<Contents> {
        let mut rest = bytes.strip_prefix(MAGIC)?;
        let first = u64::from_be_bytes(take(&mut rest)?);
        let mut mark = take_mark(&mut rest)?;
        if take::<16>(&mut rest)? != self.tag(first, mark, &[]) {
            return None;
        }

        let mut items = Vec::new();
        for index in first..u64::MAX {
            let Some((item, following)) = self.parse_record(index, rest) else {
                break;
            };
            mark = item.mark.or(mark);
            rest = following;
            items.push(item);
        }
        Some(Contents { first, items, mark, torn: rest.len() })
    }

    /// Parses and authenticates one record, and returns it with the bytes that follow.
    fn parse_record<'a>(&self, index: u64, mut bytes: &'a [u8]) -> Option<(Item, &'a [u8])> {
        let length = u16::from_be_bytes(take(&mut bytes)?);
        let (entry, mut rest) = bytes.split_at_checked(length.into())?;
        let mark = take_mark(&mut rest)?;
        let leaf = merkle::leaf(entry);
        if take::<16>(&mut rest)? != self.tag(index, mark, &leaf) {
            return None;
        }

        let IndexedEntry { entry, bytes, .. } = IndexedEntry::new(index, entry);
        let row = index::row(&entry);
        Some((Item { bytes, leaf, row, mark }, rest))
    }

    fn encode(&self, first: u64, items: &[Item], out: &mut Vec<u8>) {
        for (item, index) in items.iter().zip(first..u64::MAX) {
            item.write_to(out);
            out.extend(mark_bytes(item.mark));
            out.extend(self.tag(index, item.mark, &item.leaf));
        }
    }

    pub(super) const fn is_open(&self) -> bool {
        self.file.is_some()
    }

    pub(super) const fn is_long(&self) -> bool {
        self.length > RESTART_LENGTH
    }

    /// Checks that a restart would read the file that was written.
    pub(super) fn check_path(&self) -> Result<(), Error> {
        self.guard.as_ref().map_or(Ok(()), FileGuard::check).map_err(Error::lost)
    }

    /// Adds entries durably, the first of which has the index `first`.
    pub(super) fn append(&mut self, first: u64, items: &[Item]) -> Result<(), Error> {
        let mut bytes = Vec::new();
        self.encode(first, items, &mut bytes);
        let mut file = self.file.take().ok_or(Error::Closed)?;
        let written = file.write_all(&bytes).and_then(|()| file.sync_data());
        written.map_err(Error::io(&self.path))?;
        self.check_path()?;
        self.file = Some(file);
        self.length = self.length.saturating_add(bytes.len());
        Ok(())
    }

    /// Replaces the journal with one that starts at `first`. A durable checkpoint must cover all
    /// earlier entries, and `mark` is their last mark.
    pub(super) fn restart(
        &mut self,
        first: u64,
        mark: Option<u128>,
        items: &[Item],
    ) -> Result<(), Error> {
        let tag = self.tag(first, mark, &[]);
        let mut bytes = [MAGIC, &first.to_be_bytes(), &mark_bytes(mark), &tag].concat();
        self.encode(first, items, &mut bytes);

        self.file = None;
        let file = disk::replace(&self.path, &bytes)?;
        self.guard = Some(disk::guard(&self.path, &file)?);
        self.check_path()?;
        self.file = Some(file);
        self.length = bytes.len();
        Ok(())
    }
}
