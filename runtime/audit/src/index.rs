//! The side index: four bytes of the request id and the time in seconds, for each entry.
//!
//! It is only an optimisation. Where it is too short, or zeroed after a crash, searches read the
//! entries themselves.

use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use crate::keys::prefix;
use crate::tiles::WIDTH;
use crate::{AuditEntry, Error, Query, disk};

/// The prefix of an entry's request id, and its time in Unix seconds.
pub(crate) type Row = [[u8; 4]; 2];
/// The size of a row, in bytes.
pub(crate) const ROW: u64 = size_of::<Row>() as u64;
/// A missing row. It may match any query, so the entry itself is read.
pub(crate) const UNKNOWN: Row = [[0; 4]; 2];

fn seconds(ms: u64) -> u32 {
    (ms / 1000).try_into().unwrap_or(u32::MAX)
}

/// Returns the id's prefix, but never zero, which means "no request".
fn request_prefix(id: &[u8; 32]) -> [u8; 4] {
    u32::from_be_bytes(prefix(id)).max(1).to_be_bytes()
}

pub(crate) fn row(entry: &AuditEntry) -> Row {
    let request = entry.request.as_ref().map_or([0; 4], request_prefix);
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
    pub(crate) path: PathBuf,
    file: Option<File>,
}

impl Rows {
    pub(crate) fn open(dir: &Path) -> Self {
        let path = dir.join(disk::INDEX);
        let file = disk::open(&path).ok().flatten();
        Self { path, file }
    }

    /// The rows of a *bundle*: a file of 256 consecutive entries.
    #[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
    pub(crate) fn of(&self, bundle: u64) -> Result<Vec<Row>, Error> {
        const BYTES: u64 = WIDTH * ROW;
        let mut bytes = Vec::with_capacity(size_of::<[Row; 256]>());
        if let Some(mut file) = self.file.as_ref() {
            file.seek(SeekFrom::Start(bundle.saturating_mul(BYTES)))
                .and_then(|_| file.take(BYTES).read_to_end(&mut bytes))
                .map_err(Error::io(&self.path))?;
        }

        let mut rows: Vec<Row> = bytes.as_chunks::<4>().0.as_chunks::<2>().0.to_vec();
        rows.resize(256, UNKNOWN);
        Ok(rows)
    }
}
