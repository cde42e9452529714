//! Reads files with a size limit. `docs/reference/cli.md` lists the limits.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Read},
    os::unix::fs::FileTypeExt as _,
    path::Path,
};

use zeroize::{Zeroize as _, Zeroizing};

use super::text;

/// The size limit of a key or profile.
pub const KEY_FILE: u64 = 64 << 10;
/// The size limit of a passphrase file. Any file can serve as one, and it protects existing stores.
pub const PASSPHRASE_FILE: u64 = 64 << 20;

/// The size limit of a configuration or cluster file.
pub const CONFIG_FILE: u64 = 1 << 20;

/// The size limit of a file with certificates or a revocation list.
pub const TLS_FILE: u64 = 4 << 20;

/// The size limit of a policy or restriction file. It exceeds the limit of a document, so that the
/// parser can report by how much a document is too large.
pub const POLICY_FILE: u64 = 4 << 20;

/// Reads a file or pipe of at most `most` bytes. A larger file is refused without reading it.
///
/// # Errors
/// The file is unreadable, or too large ([`io::ErrorKind::FileTooLarge`]).
pub fn read(path: &Path, most: u64) -> io::Result<Vec<u8>> {
    read_open(&File::open(path)?, most)
}

/// Like [`read`], for text in any encoding that [`text::decode`] accepts.
///
/// # Errors
/// Also if the file is not such text.
pub fn read_text(path: &Path, most: u64) -> io::Result<String> {
    text::decode(&Zeroizing::new(read(path, most)?))
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, text::NOT_TEXT))
}

/// Like [`read`], for an open file.
///
/// # Errors
/// As for [`read`].
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
pub fn read_open(mut file: &File, most: u64) -> io::Result<Vec<u8>> {
    let metadata = file.metadata()?;
    if metadata.file_type().is_char_device() && !file.is_terminal() {
        // /dev/null is an empty file. Other devices, such as /dev/zero, never end.
        return match file.read(&mut [0])? {
            0 => Ok(Vec::new()),
            _ => Err(io::Error::other("it is a device, not a file")),
        };
    }

    let size = if metadata.is_file() { metadata.len() } else { most.min(KEY_FILE) };
    if size > most {
        return Err(too_large(most));
    }

    // Allocate once, so that a growing buffer leaves no copy of a secret behind.
    let mut bytes = Vec::new();
    bytes.try_reserve_exact(usize::try_from(size.saturating_add(1)).unwrap_or(usize::MAX))?;

    // Reading one byte beyond the limit shows whether the input exceeds it.
    let mut rest = file.take(most.saturating_add(1));
    let error = match rest.read_to_end(&mut bytes) {
        Ok(_) if rest.limit() > 0 => return Ok(bytes),
        Ok(_) => too_large(most),
        Err(error) => error,
    };

    // The file may hold a secret.
    bytes.zeroize();
    Err(error)
}

fn too_large(most: u64) -> io::Error {
    let units = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];
    let whole = units.into_iter().find(|(unit, _)| most.is_multiple_of(*unit));
    let rounded =
        whole.and_then(|(unit, name)| Some(format!(" ({} {name})", most.checked_div(unit)?)));
    let message = format!("larger than {most} bytes{}", rounded.unwrap_or_default());
    io::Error::new(io::ErrorKind::FileTooLarge, message)
}
