//! Request tables, which find a request's entries without a scan of the side index.
//!
//! The log is divided into *spans* whose lengths are powers of two, the longest first. The table of
//! a span has a *slot* for each entry with a request: four bytes of the id, then the entry's offset
//! in the span. Slots are sorted, and their number follows them. A table never changes. Its name is
//! the span's Merkle hash, so it is never used for another history. Where a table is missing or
//! incomplete, the side index is read instead.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use super::Reader;
use crate::index::{self, Row, Rows};
use crate::tiles::WIDTH;
use crate::{Error, disk};

/// The most entries of a span. No entry becomes durable while the log's writer builds a table.
const MAX_SPAN: u64 = 1 << 20;
/// The size of a slot, in bytes.
const SLOT: u64 = 8;

/// Returns the end of a table with this many slots. A truncated or zeroed file lacks it.
fn trailer(count: u64) -> Row {
    [[0xff; 4], u32::try_from(count).unwrap_or(u32::MAX).to_be_bytes()]
}

/// Returns the indices that a table lists under these prefixes of ids.
fn search(table: &fs::File, start: u64, prefixes: &BTreeSet<[u8; 4]>) -> io::Result<BTreeSet<u64>> {
    let count = (table.metadata()?.len() / SLOT).saturating_sub(1);
    let read = |position: u64| {
        let mut slot = Row::default();
        table.read_exact_at(slot.as_flattened_mut(), position.saturating_mul(SLOT)).map(|()| slot)
    };
    if read(count)? != trailer(count) {
        return Err(io::ErrorKind::InvalidData.into());
    }

    let mut found = BTreeSet::new();
    for wanted in prefixes {
        let mut low = 0;
        let mut high = count;
        while low < high {
            let middle = low.midpoint(high);
            let [prefix, _] = read(middle)?;
            if prefix < *wanted { low = middle.saturating_add(1) } else { high = middle }
        }

        for position in low..count {
            let [prefix, offset] = read(position)?;
            if prefix != *wanted {
                break;
            }
            found.insert(start.saturating_add(u32::from_be_bytes(offset).into()));
        }
    }
    Ok(found)
}

impl Reader {
    /// Returns the spans of which the folder holds entries. The partial bundle is the last one.
    pub(super) fn spans(&self) -> Vec<Range<u64>> {
        let mut spans = Vec::new();
        let mut start = 0;
        while start < self.range.end {
            let left = self.range.end.saturating_sub(start);
            let length = if left < WIDTH { left } else { MAX_SPAN.min(1 << left.ilog2()) };
            let end = start.saturating_add(length);
            if end > self.range.start {
                spans.push(start..end);
            }
            start = end;
        }
        spans
    }

    fn table_path(&self, span: &Range<u64>) -> Result<PathBuf, Error> {
        let name = hex::encode(self.tiles.hash(span.clone())?);
        Ok(self.dir.join(disk::REQUESTS).join(name))
    }

    /// Iterates over the indices and rows of the entries that the folder holds of a span.
    fn rows(&self, span: &Range<u64>) -> impl Iterator<Item = (u64, Row)> {
        let rows = Rows::open(&self.dir);
        let first = span.start.max(self.range.start);
        (first..span.end).zip(self.bundles(first).flat_map(move |bundle| rows.of(bundle)))
    }

    /// Returns the indices of a span's entries that may belong to these requests.
    pub(super) fn candidates(&self, span: &Range<u64>, ids: &[[u8; 32]]) -> BTreeSet<u64> {
        let prefixes = ids.iter().map(index::request_prefix).collect();
        if let Ok(Some(table)) = self.table_path(span).and_then(|path| disk::open(&path))
            && let Ok(mut found) = search(&table, span.start, &prefixes)
        {
            found.retain(|index| span.contains(index) && self.range.contains(index));
            return found;
        }

        let may_match =
            |row @ [prefix, _]: Row| row == index::UNKNOWN || prefixes.contains(&prefix);
        self.rows(span).filter(|(_, row)| may_match(*row)).map(|(index, _)| index).collect()
    }

    fn build_table(&self, span: &Range<u64>) -> Result<Vec<Row>, Error> {
        let mut slots = Vec::new();
        for (index, row) in self.rows(span) {
            let is_known = row != index::UNKNOWN;
            let [prefix, _] = if is_known { row } else { index::row(&self.record(index)?.entry) };
            let offset = u32::try_from(index.saturating_sub(span.start)).unwrap_or(u32::MAX);
            if prefix != index::NO_REQUEST {
                slots.push([prefix, offset.to_be_bytes()]);
            }
        }
        slots.sort_unstable();
        Ok(slots)
    }

    /// Writes the missing tables, and removes the obsolete ones. Returns false if it has stopped
    /// early, after a table of the longest span.
    pub(crate) fn update_tables(&self) -> Result<bool, Error> {
        let folder = self.dir.join(disk::REQUESTS);
        disk::make_subfolder(&self.dir, &folder)?;

        let mut current = BTreeSet::new();
        for span in self.spans().iter().filter(|span| span.end.is_multiple_of(WIDTH)) {
            let path = self.table_path(span)?;
            // Without its rows, the writer would have to parse every entry of the span.
            if !path.exists() && self.rows(span).all(|(_, row)| row != index::UNKNOWN) {
                let mut table = self.build_table(span)?;
                table.push(trailer(table.len() as u64));
                disk::swap(&path, table.as_flattened().as_flattened())?;
                if span.end.is_multiple_of(MAX_SPAN) {
                    return Ok(false);
                }
            }
            current.insert(path);
        }

        for file in fs::read_dir(&folder).map_err(Error::io(&folder))?.flatten() {
            if !current.contains(&file.path()) {
                let _ = fs::remove_file(file.path());
            }
        }
        Ok(true)
    }

    /// Checks that no table hides an entry. The side index must be verified first.
    #[cfg(not(quorate_node_only))]
    pub(super) fn verify_tables(&self) -> Result<(), Error> {
        for span in self.spans() {
            let path = self.table_path(&span)?;
            let Some(bytes) = disk::read(&path, (MAX_SPAN + 1) * SLOT)? else { continue };
            let rows: &[Row] = bytes.as_chunks().0.as_chunks().0;
            let table = rows.split_last().map_or(rows, |(_trailer, slots)| slots);

            // A table may also list entries that were archived later.
            let is_listed = |slot: &Row| table.binary_search(slot).is_ok();
            if !table.is_sorted() || !self.build_table(&span)?.iter().all(is_listed) {
                let problem =
                    "it hides entries from proofs; remove the file, and the next start rebuilds it";
                return Err(Error::damaged(&path, problem));
            }
        }
        Ok(())
    }
}
