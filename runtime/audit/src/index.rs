//! The side index: four bytes of the request id and the time in seconds, for each entry.
//!
//! It is only an optimisation. Where it is too short, or zeroed after a crash, searches read the
//! entries themselves.

use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::Path;

use crate::keys::prefix;
use crate::tiles::WIDTH;
use crate::{AuditEntry, Query, disk};

/// The prefix of an entry's request id, and its time in Unix seconds.
pub(crate) type Row = [[u8; 4]; 2];
/// The size of a row, in bytes.
pub(crate) const ROW: u64 = size_of::<Row>() as u64;
/// A missing row. It may match any query, so the entry itself is read.
pub(crate) const UNKNOWN: Row = [[0; 4]; 2];
/// The prefix in the row of an entry without a request.
pub(crate) const NO_REQUEST: [u8; 4] = [0; 4];

fn seconds(ms: u64) -> u32 {
    (ms / 1000).try_into().unwrap_or(u32::MAX)
}

/// Returns the id's prefix, but never [`NO_REQUEST`].
pub(crate) fn request_prefix(id: &[u8; 32]) -> [u8; 4] {
    u32::from_be_bytes(prefix(id)).max(1).to_be_bytes()
}

pub(crate) fn row(entry: &AuditEntry) -> Row {
    let request = entry.request.as_ref().map_or(NO_REQUEST, request_prefix);
    [request, seconds(entry.at_ms).to_be_bytes()]
}

/// Returns `false` only if the row's entry cannot match the query.
pub(crate) fn may_match(row: Row, query: &Query) -> bool {
    let [request, time] = row;
    let time = u32::from_be_bytes(time);
    row == UNKNOWN
        || (query.request.is_none_or(|id| request_prefix(&id) == request)
            && query.since_ms.is_none_or(|since| time >= seconds(since))
            && query.until_ms.is_none_or(|until| time <= seconds(until)))
}

/// A reader of the side index for one search.
pub(crate) struct Rows {
    file: Option<File>,
}

impl Rows {
    pub(crate) fn open(dir: &Path) -> Self {
        Self { file: disk::open(&dir.join(disk::INDEX)).ok().flatten() }
    }

    /// The rows of a *bundle*: a file of 256 consecutive entries. Unreadable rows are [`UNKNOWN`].
    #[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
    pub(crate) fn of(&self, bundle: u64) -> Vec<Row> {
        const BYTES: u64 = WIDTH * ROW;
        let mut bytes = Vec::with_capacity(size_of::<[Row; 256]>());
        if let Some(mut file) = self.file.as_ref() {
            let start = file.seek(SeekFrom::Start(bundle.saturating_mul(BYTES)));
            let _ = start.and_then(|_| file.take(BYTES).read_to_end(&mut bytes));
        }

        let mut rows: Vec<Row> = bytes.as_chunks::<4>().0.as_chunks::<2>().0.to_vec();
        rows.resize(256, UNKNOWN);
        rows
    }
}
