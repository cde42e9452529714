//! The file `range`, which says which entries a folder holds once its log has been archived.
//!
//! The file is not signed, because the log's owner could sign any range. It only tells readers where
//! not to look: a verifier must account for every entry outside it.

use std::ops::Range;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::tiles::WIDTH;
use crate::{Checkpoint, Error, disk, text};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredRange {
    /// The log's name.
    pub(crate) log: String,
    pub(crate) first: u64,
    /// The index after an archive's last entry; `None` in the folder that the service writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) end: Option<u64>,
}

text::text_as_json!(StoredRange, "a range of entries");

impl StoredRange {
    pub(crate) fn read(dir: &Path) -> Result<Option<Self>, Error> {
        disk::parse(&dir.join(disk::RANGE))
    }
}

/// Returns the indices of the entries that a folder holds. `checkpoint` is the log's signed size
/// and Merkle root.
pub(crate) fn of(dir: &Path, checkpoint: &Checkpoint) -> Result<Range<u64>, Error> {
    let size = checkpoint.size();
    let Some(StoredRange { log, first, end }) = StoredRange::read(dir)? else {
        return Ok(0..size);
    };
    // Archiving moves whole files of `WIDTH` entries, and never the last entry.
    let is_boundary = |index: u64| index.is_multiple_of(WIDTH) && index < size;
    if log == checkpoint.origin().to_string()
        && is_boundary(first)
        && end.is_none_or(|end| is_boundary(end) && end >= first)
    {
        Ok(first..end.unwrap_or(size))
    } else {
        Err(Error::damaged(&dir.join(disk::RANGE), "it does not match the checkpoint"))
    }
}
