//! Reads files with a size limit. `docs/reference/cli.md` lists the limits.

use std::{fs::File, io, os::fd::AsFd as _, path::Path};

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
