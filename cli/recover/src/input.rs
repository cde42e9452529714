//! Reads the small input files of a recovery: packages, bare secrets and recovery keys.

use std::path::{Path, PathBuf};

use quorate_core::{identity::ExchangeKey, keys::PublicKeyPackage};
use quorate_io::bounded::{self, KEY_FILE};
use quorate_node_cli::backup::recovery;
use zeroize::Zeroizing;

use crate::{
    Error,
    key::{KeySource, RecoveredKey},
};

/// The size limit of a backup, an exit kit or a public key package.
pub(crate) const BACKUP_FILE: u64 = 4 << 20;

/// Reads a whole file of at most `most` bytes.
pub(crate) fn read(path: &Path, most: u64) -> Result<Vec<u8>, Error> {
    bounded::read(path, most).map_err(|e| Error::read(path, &e))
}

/// Reads a text file that may hold a secret.
pub(crate) fn read_text(path: &Path, most: u64) -> Result<Zeroizing<String>, Error> {
    bounded::read_text(path, most).map(Zeroizing::new).map_err(|e| Error::read(path, &e))
}

/// Reads a public key package in hexadecimal.
///
/// # Errors
/// The file has other content.
pub fn read_package(path: &Path) -> Result<PublicKeyPackage, Error> {
    let bytes = hex::decode(read_text(path, BACKUP_FILE)?.trim()).ok();
    bytes.and_then(|bytes| PublicKeyPackage::decode(&bytes).ok()).ok_or_else(|| {
        Error::invalid(format_args!("{} is not a public key package", path.display()))
            .hint("`quorate key show KEY --package FILE` writes one")
    })
}

/// Reads the secret of a package, in hexadecimal.
///
/// # Errors
/// The file has other content, or another key.
pub fn read_secret(path: &Path, package: PublicKeyPackage) -> Result<RecoveredKey, Error> {
    let mut secret = Zeroizing::new([0; 32]);
    let text = read_text(path, KEY_FILE)?;
    hex::decode_to_slice(text.trim(), secret.as_mut_slice()).map_err(|_| {
        Error::invalid(format_args!("{} does not contain 64 hexadecimal digits", path.display()))
            .hint("pass the file that `quorate key export-open` wrote")
    })?;
    RecoveredKey::new(package, secret, KeySource::Export)
}

/// Reads a file from `backup keygen`, with whichever passphrase file opens it.
///
/// # Errors
/// The file has other content, or no passphrase opens it.
pub fn read_recovery_key(path: &Path, passphrases: &[PathBuf]) -> Result<ExchangeKey, Error> {
    let mut result = recovery::read(path, None);
    for passphrase in passphrases {
        result = result.or_else(|_| recovery::read(path, Some(passphrase)));
    }
    Ok(result?)
}
