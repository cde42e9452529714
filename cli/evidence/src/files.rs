//! Reads and writes the files of receipts and bundles. Every read has a size limit.

use std::{
    fs::File,
    io::{BufRead as _, BufReader, Read as _},
    path::Path,
};

use quorate_audit::Reader;
use quorate_io::bounded;
use quorate_policy::document::Document;

use crate::Error;

/// Opens a copy of a service's audit log.
///
/// # Errors
/// The folder is not an audit log.
pub fn open_log(dir: &Path) -> Result<Reader, Error> {
    Reader::open(dir).map_err(|error| {
        Error::invalid_file(dir, error)
            .hint("a log is the folder `audit` beside the store of a node or coordinator")
    })
}

/// Reads a whole file of at most `most` bytes.
pub(crate) fn read(path: &Path, most: u64) -> Result<Vec<u8>, Error> {
    bounded::read(path, most).map_err(|e| Error::read(path, &e))
}

pub(crate) fn read_policy(path: &Path, most: u64) -> Result<Document, Error> {
    Document::parse(&read(path, most)?).map_err(|e| Error::invalid_file(path, e))
}

pub(crate) fn write_new(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    Ok(quorate_node_cli::disk::write_new(path, bytes)?)
}

/// Iterates over the lines of a UTF-8 file, each of at most `most` bytes. Callers must stop at the
/// first error.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
pub(crate) fn lines(
    path: &Path,
    most: u64,
) -> Result<impl Iterator<Item = Result<String, Error>>, Error> {
    let mut file = BufReader::new(File::open(path).map_err(|e| Error::read(path, &e))?);
    Ok(std::iter::from_fn(move || {
        let mut line = String::new();
        let mut rest = (&mut file).take(most.saturating_add(1));
        match rest.read_line(&mut line) {
            Ok(0) => None,
            Ok(_) if rest.limit() == 0 => {
                let message = format!("{} has a line longer than {most} bytes", path.display());
                Some(Err(Error::invalid(message)))
            }
            Ok(_) => Some(Ok(line)),
            Err(error) => Some(Err(Error::read(path, &error))),
        }
    }))
}
