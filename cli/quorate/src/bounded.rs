//! Reads files with a size limit. `docs/reference/cli.md` lists the limits.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read as _},
    os::fd::AsFd as _,
    path::Path,
};

pub(crate) use quorate_io::bounded::{CONFIG_FILE, KEY_FILE, POLICY_FILE, TLS_FILE};
use quorate_io::{bounded, text};

use crate::fail::Fail;

/// The size limit of a statement, its body or its SSH signature.
pub(crate) const STATEMENT_FILE: u64 = 1 << 20;
/// The size limit of a transaction, message or intent. A PSBT shrinks before it is submitted.
pub(crate) const TRANSACTION_FILE: u64 = 64 << 20;
/// The size limit of a list of addresses.
pub(crate) const LIST_FILE: u64 = 64 << 20;
/// The size limit of an ABI or an ERC-7730 descriptor. Build artifacts also hold bytecode.
pub(crate) const ABI_FILE: u64 = 16 << 20;
/// The size limit of evidence against a node.
pub(crate) const EVIDENCE_FILE: u64 = 64 << 20;
/// The size limit of the encrypted shares of an exported key.
pub(crate) const EXPORT_FILE: u64 = 64 << 20;
/// The size limit of exported governance records.
pub(crate) const RECORDS_FILE: u64 = 1 << 30;

/// Reads a whole file or pipe of at most `most` bytes.
pub(crate) fn read(path: &Path, most: u64) -> Result<Vec<u8>, Fail> {
    bounded::read(path, most).map_err(|e| Fail::read(path, &e))
}

/// Like [`read`], but converts text to plain UTF-8. For files that may also be binary.
pub(crate) fn read_as_utf8(path: &Path, most: u64) -> Result<Vec<u8>, Fail> {
    read(path, most).map(text::to_utf8)
}

/// Like [`read`], for text in UTF-8 or UTF-16.
pub(crate) fn read_text(path: &Path, most: u64) -> Result<String, Fail> {
    bounded::read_text(path, most).map_err(|e| Fail::read(path, &e))
}

/// Like [`read`], but `-` is standard input.
pub(crate) fn read_or_stdin(path: &Path, most: u64) -> Result<Vec<u8>, Fail> {
    if path != Path::new("-") {
        return read(path, most);
    }
    // The buffer of `Stdin` would keep a copy of a secret.
    let input = io::stdin().as_fd().try_clone_to_owned().map(File::from);
    let bytes = input.and_then(|input| bounded::read_open(&input, most));
    bytes.map_err(|e| Fail::read(Path::new("standard input"), &e))
}

/// Iterates over the lines of a UTF-8 file, each of at most `most` bytes. Callers must stop at the
/// first error.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
pub(crate) fn lines(
    path: &Path,
    most: u64,
) -> Result<impl Iterator<Item = Result<String, Fail>>, Fail> {
    let mut file = BufReader::new(File::open(path).map_err(|e| Fail::read(path, &e))?);
    Ok(std::iter::from_fn(move || {
        let (mut line, mut rest) = (String::new(), (&mut file).take(most.saturating_add(1)));
        match rest.read_line(&mut line) {
            Ok(0) => None,
            Ok(_) if rest.limit() == 0 => {
                let message = format!("{} has a line longer than {most} bytes", path.display());
                Some(Err(Fail::invalid(message)))
            }
            Ok(_) => Some(Ok(line)),
            Err(error) => Some(Err(Fail::read(path, &error))),
        }
    }))
}
