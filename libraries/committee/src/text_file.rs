//! Reads the small text files that operators write.

use std::fmt::Display;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use quorate_core::Zeroizing;

use crate::{Error, ErrorKind};

const MAX_BYTES: u16 = u16::MAX;

/// Reads UTF-8, or UTF-16 with a byte order mark. Invalid characters are replaced, so that a
/// comment may have any encoding.
pub(crate) fn read(path: &Path) -> Result<Zeroizing<String>, Error> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(MAX_BYTES.into()));
    let length = File::open(path)
        .and_then(|file| file.take(MAX_BYTES.into()).read_to_end(&mut bytes))
        .map_err(|error| invalid(path, format!("{error}; check the path and its permissions")))?;
    if length == usize::from(MAX_BYTES) {
        return Err(invalid(path, "the file has 64 KiB or more; check the path"));
    }

    let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
    Ok(Zeroizing::new(text.into_owned()))
}

/// Reads a secret key of 64 hexadecimal digits. No error shows the file's content.
pub(crate) fn read_key(path: &Path) -> Result<Zeroizing<[u8; 32]>, Error> {
    let mut key = Zeroizing::new([0; 32]);
    hex::decode_to_slice(read(path)?.trim(), key.as_mut_slice())
        .map_err(|_| invalid(path, "not a key; the file must hold 64 hexadecimal digits"))?;
    Ok(key)
}

pub(crate) fn invalid(path: &Path, problem: impl Display) -> Error {
    ErrorKind::InvalidInput.with(format!("{}: {problem}", path.display()))
}
