//! The recovery key file: readable only by its owner, and optionally encrypted with a passphrase.

use std::path::Path;

use quorate_core::identity::ExchangeKey;
use quorate_node_cli::backup::recovery as shared;

use crate::fail::Fail;

/// Writes a recovery key to a new file, encrypted with the passphrase in the file `passphrase` if
/// given.
///
/// # Errors
/// A file cannot be read or written.
pub fn write(path: &Path, key: &ExchangeKey, passphrase: Option<&Path>) -> Result<(), Fail> {
    shared::write(path, key, passphrase).map_err(Fail::from_shared)
}

/// Reads a file from [`write()`]; refuses one that other users can read.
///
/// # Errors
/// The file cannot be read, or is not a recovery key;
/// [`Problem::WrongPassphrase`](super::Problem::WrongPassphrase),
/// [`Problem::PassphraseMissing`](super::Problem::PassphraseMissing).
pub fn read(path: &Path, passphrase: Option<&Path>) -> Result<ExchangeKey, Fail> {
    shared::read(path, passphrase).map_err(Fail::from_shared)
}

/// Reconstructs a recovery key from printed parts.
///
/// # Errors
/// A file cannot be read; [`Problem::Part`](super::Problem::Part) with the file and the word.
pub fn join(files: &[std::path::PathBuf]) -> Result<ExchangeKey, Fail> {
    shared::join(files).map_err(Fail::from_shared)
}
