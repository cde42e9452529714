//! Small files that hold a secret or guard one.

use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown},
    path::{Path, PathBuf},
};

use proto::settings::{check_secret_file, sync_folder_of};
use zeroize::Zeroizing;

use crate::{Cause, DeviceError};

/// The largest PIN, token, credential or key file, in bytes.
pub(crate) const MAX_BYTES: usize = 64 << 10;

pub(crate) fn unusable(path: &Path, error: &io::Error) -> DeviceError {
    Cause::File.error(format_args!("{}: {error}", path.display()))
}

/// Where systemd has put the credentials of this service.
pub(crate) fn credentials() -> Option<PathBuf> {
    let folder = PathBuf::from(std::env::var_os("CREDENTIALS_DIRECTORY")?);
    folder.is_absolute().then_some(folder)
}

/// Reads into a buffer that never moves, so that no copy stays behind.
pub(crate) fn read_all(source: impl io::Read) -> io::Result<Zeroizing<Vec<u8>>> {
    let room = MAX_BYTES.saturating_add(1);
    let mut bytes = Zeroizing::new(Vec::with_capacity(room.saturating_add(1)));
    let most = u64::try_from(room).unwrap_or(u64::MAX);
    if source.take(most).read_to_end(&mut bytes)? > MAX_BYTES {
        return Err(io::Error::other(format!("larger than {MAX_BYTES} bytes")));
    }
    Ok(bytes)
}

pub(crate) fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, DeviceError> {
    // Whoever opens a pipe waits for its other end.
    if std::fs::metadata(path).is_ok_and(|found| !found.is_file()) {
        let message = format_args!("{} is not a regular file", path.display());
        return Err(Cause::File.error(message));
    }
    let bytes = File::open(path).and_then(read_all);
    bytes.map_err(|error| unusable(path, &error))
}

/// Refuses a secret that others can read. systemd guards credentials by an access list, which looks like a right of the group.
pub(crate) fn check_secret(path: &Path) -> Result<(), DeviceError> {
    if credentials().is_some_and(|folder| path.parent() == Some(&folder)) {
        return Ok(());
    }
    check_secret_file(path).map_err(|message| Cause::File.error(message))
}

/// The one line of a secret file. What an editor adds is left out: with it a right PIN would cost a try.
pub(crate) fn read_line(path: &Path) -> Result<Zeroizing<String>, DeviceError> {
    check_secret(path)?;
    let bytes = read(path)?;
    let wrong = |what: &str| Cause::File.error(format_args!("{} {what}", path.display()));
    let text = core::str::from_utf8(&bytes).ok();
    let text = text.filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| wrong("is not UTF-8, perhaps UTF-16; save it as UTF-8"))?;
    let line = text.trim_start_matches('\u{feff}');
    let line = line.trim_end_matches(['\r', '\n']);
    if line.is_empty() || line.contains(char::is_control) {
        return Err(wrong("must hold one line, and nothing but the secret"));
    }
    Ok(Zeroizing::new(line.to_owned()))
}

/// Gives what root makes in the folder of a service to that service.
pub(crate) fn hand_over(file: &File, path: &Path) {
    if let Some(Ok(folder)) = path.parent().map(|folder| folder.join(".").metadata())
        && folder.uid() != 0
    {
        // Only root may, and only root has to.
        let _not_root = fchown(file, Some(folder.uid()), None);
    }
}

/// Writes a new file that only the owner of its folder can read, and returns once it is on disk.
///
/// # Errors
/// It exists, or cannot be written; no half of a file stays then.
pub fn write_private(path: &Path, bytes: &[u8]) -> Result<(), DeviceError> {
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o600);
    let mut file = options.open(path).map_err(|error| unusable(path, &error))?;
    hand_over(&file, path);
    let written = file
        .write_all(bytes)
        .and_then(|()| file.sync_all())
        .and_then(|()| sync_folder_of(path));
    written.map_err(|error| {
        // The first error is the one to tell.
        let _stays = std::fs::remove_file(path);
        unusable(path, &error)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_is_read_as_editors_save_it_or_not_at_all() {
        let folder = tempfile::tempdir().unwrap();
        let line = |name: &str, bytes: &[u8]| {
            let path = folder.path().join(name);
            write_private(&path, bytes).unwrap();
            read_line(&path).map(|line| line.to_string())
        };
        assert_eq!(line("plain", b"12 34").unwrap(), "12 34");
        assert_eq!(line("windows", b"\xef\xbb\xbf1234\r\n").unwrap(), "1234");
        for (name, bytes, said) in [
            ("wide", &b"\xff\xfe1\x002\x00"[..], "UTF-16"),
            ("bare", b"1\x002\x00", "UTF-16"),
            ("two", b"1234\n5678\n", "one line"),
            ("empty", b"\n", "one line"),
            ("large", &vec![b'1'; MAX_BYTES + 1], "larger than"),
        ] {
            let error = line(name, bytes).unwrap_err();
            assert!(error.message.contains(said), "{name}: {error}");
        }
    }
}
