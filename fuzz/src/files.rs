//! Files for the decoders that take a path.

use std::io::Write as _;

use tempfile::NamedTempFile;

/// Writes a file that only its owner can read, and that is deleted when it is dropped.
#[must_use]
pub fn temporary(contents: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a temporary file");
    file.write_all(contents).expect("space for a temporary file");
    file
}
