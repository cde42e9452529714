//! Small files that hold a secret or guard one.

use std::{
    fs::File,
    io::{self, Read as _, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown},
    path::{Path, PathBuf},
};

use quorate_file_guard::disk::sync_folder_of;
use quorate_host::secrets::{self, SecretOwner};
use quorate_io::text;
use rustix::fs::{Mode, OFlags};
use zeroize::Zeroizing;

use crate::{Cause, DeviceError, UntrustedPath};

/// The largest PIN, token, credential or key file, in bytes.
pub(crate) const MAX_BYTES: usize = 64 << 10;

/// Flags for `OpenOptionsExt::custom_flags` that refuse a symbolic link and do not block on a named
/// pipe.
pub const NO_FOLLOW: i32 = OFlags::NOFOLLOW.union(OFlags::NONBLOCK).bits().cast_signed();

pub(crate) fn unusable(path: &Path, error: &io::Error) -> DeviceError {
    Cause::File.error(format_args!("{}: {error}", path.display()))
}

/// Returns the folder of this service's systemd credentials.
pub(crate) fn credentials() -> Option<PathBuf> {
    let folder = PathBuf::from(std::env::var_os("CREDENTIALS_DIRECTORY")?);
    folder.is_absolute().then_some(folder)
}

/// Reads into a buffer that is never reallocated, so that no copy is left behind.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
pub(crate) fn read_all(source: impl io::Read) -> io::Result<Zeroizing<Vec<u8>>> {
    let capacity = MAX_BYTES.saturating_add(1);
    let mut bytes = Zeroizing::new(Vec::with_capacity(capacity.saturating_add(1)));
    let most = u64::try_from(capacity).unwrap_or(u64::MAX);
    if source.take(most).read_to_end(&mut bytes)? > MAX_BYTES {
        return Err(io::Error::other(format!("larger than {MAX_BYTES} bytes")));
    }
    Ok(bytes)
}

pub(crate) fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, DeviceError> {
    read_owned(path).map(|(bytes, _)| bytes)
}

/// The origin of a file that was read: the part of its path that another user controls, if any.
#[derive(Debug)]
#[cfg_attr(quorate_node_only, expect(dead_code, reason = "only key files check their origin"))]
pub(crate) struct Origin(Option<UntrustedPath>);

#[cfg(not(quorate_node_only))]
impl Origin {
    /// Rejects a file that another user controls. Such a user could choose the code that this
    /// process loads or the secret that it sends.
    pub(crate) fn check(&self) -> Result<(), DeviceError> {
        let Some(untrusted) = &self.0 else {
            return Ok(());
        };
        Err(Cause::File.error(format_args!(
            "{untrusted}, who would choose the module that is loaded or the secret that is sent; {}",
            untrusted.remedy()
        )))
    }
}

/// Reads a file and determines whether another user controls it.
pub(crate) fn read_owned(path: &Path) -> Result<(Zeroizing<Vec<u8>>, Origin), DeviceError> {
    // Opening a pipe would block until it has a writer.
    if std::fs::metadata(path).is_ok_and(|found| !found.is_file()) {
        let message = format_args!("{} is not a regular file", path.display());
        return Err(Cause::File.error(message));
    }

    let read = UntrustedPath::open(path)
        .and_then(|(file, untrusted)| Ok((read_all(&file)?, file.metadata()?, untrusted)));
    let (bytes, found, untrusted) = read.map_err(|error| unusable(path, &error))?;

    // Refuse a file with contents but no length, as under /proc. Such a file can belong to root and
    // hold another user's text.
    if found.len() == 0 && !bytes.is_empty() {
        let message = format_args!("{} is not a file on disk", path.display());
        return Err(Cause::File.error(message));
    }
    Ok((bytes, Origin(untrusted)))
}

/// Rejects a secret file that others can read. systemd credentials are exempt, because their ACL
/// looks like a permission of root's group.
pub(crate) fn check_secret(path: &Path, owner: SecretOwner) -> Result<(), DeviceError> {
    if credentials().is_some_and(|folder| path.parent() == Some(&folder)) {
        return Ok(());
    }
    secrets::check_secret(path, owner).map_err(|message| Cause::File.error(message))
}

/// Reads the single line of a secret file. A byte order mark and line endings are stripped, since
/// they would make a correct PIN fail and use up an attempt.
pub(crate) fn read_line(path: &Path) -> Result<Zeroizing<String>, DeviceError> {
    check_secret(path, SecretOwner::Any)?;
    let bytes = read(path)?;

    let wrong = |what: &str| Cause::File.error(format_args!("{} {what}", path.display()));
    let text = text::decode(&bytes).map(Zeroizing::new);
    let text = text.ok_or_else(|| wrong(&format!("is {}", text::NOT_TEXT)))?;
    let line = text.trim_end_matches(['\r', '\n']);
    if line.is_empty() || line.contains(char::is_control) {
        return Err(wrong("must hold one line, and nothing but the secret"));
    }
    Ok(Zeroizing::new(line.to_owned()))
}

/// Returns whether two paths lead to the same file, or `None` if that cannot be determined.
#[must_use]
pub fn is_same_file(first: &Path, other: &Path) -> Option<bool> {
    let id = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    Some(first == other || id(first)? == id(other)?)
}

/// The least access with which a folder can be opened.
#[cfg(target_os = "linux")]
const SEARCH_ONLY: OFlags = OFlags::PATH;
#[cfg(not(target_os = "linux"))]
const SEARCH_ONLY: OFlags = OFlags::RDONLY;

/// Creates an empty file, open for reading and writing, that only the folder's owner can read. A
/// file that root creates in a service's folder therefore belongs to the service.
///
/// # Errors
/// The I/O error. A symbolic link counts as an existing file.
pub fn create_private(path: &Path) -> io::Result<File> {
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    // Keep the folder open, so that the owner is read from the same folder that the file is created
    // in.
    let flags = SEARCH_ONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let folder = rustix::fs::open(path.with_file_name("."), flags, Mode::empty())?;
    let owner = rustix::fs::fstat(&folder)?.st_uid;

    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::openat(&folder, name, flags, Mode::RUSR | Mode::WUSR)?);
    if owner != 0 {
        // Only root can change the owner, and only root needs to.
        let _not_root = fchown(&file, Some(owner), None);
    }
    Ok(file)
}

/// Opens a file for writing, or creates it with [`create_private`]. A symbolic link is refused; a
/// hard link, as some backup tools make, is not.
///
/// # Errors
/// The file cannot be opened or created, or is a symbolic link.
pub fn open_or_create(path: &Path) -> io::Result<File> {
    match create_private(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            if path.is_symlink() {
                return Err(io::Error::other("it is a symbolic link; remove it"));
            }
            File::options().write(true).custom_flags(NO_FOLLOW).open(path)
        }
        made => made,
    }
}

/// Opens a regular file for reading and writing, and rejects symbolic and hard links. Root writes
/// in services' folders, whose users could place a link to any file there.
///
/// # Errors
/// An I/O error, or the file is a link, has a second name, or is not a regular file.
pub fn open_in_place(path: &Path) -> io::Result<File> {
    let link_error =
        || io::Error::other("it is a link or not a regular file, so it is not written; remove it");
    let opened = File::options().read(true).write(true).custom_flags(NO_FOLLOW).open(path);

    // Check the path, not the descriptor: a hard link may have been removed since the file was
    // opened.
    let named = path.symlink_metadata()?;
    if !named.is_file() || named.nlink() != 1 {
        return Err(link_error());
    }

    let file = opened?;
    let found = file.metadata()?;
    if (found.dev(), found.ino()) != (named.dev(), named.ino()) {
        return Err(link_error());
    }
    Ok(file)
}

/// Durably writes a new file that only the folder's owner can read.
///
/// # Errors
/// The file exists or cannot be written. No partial file is left behind.
pub fn write_private(path: &Path, bytes: &[u8]) -> Result<(), DeviceError> {
    let mut file = create_private(path).map_err(|error| unusable(path, &error))?;
    let written =
        file.write_all(bytes).and_then(|()| file.sync_all()).and_then(|()| sync_folder_of(path));
    written.map_err(|error| {
        // Report the write error, not a failure to clean up.
        let _stays = std::fs::remove_file(path);
        unusable(path, &error)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pin_file_tolerates_bom_and_crlf_and_rejects_other_content() {
        let folder = tempfile::tempdir().unwrap();
        let line = |name: &str, bytes: &[u8]| {
            let path = folder.path().join(name);
            write_private(&path, bytes).unwrap();
            read_line(&path).map(|line| line.to_string())
        };
        assert_eq!(line("plain", b"12 34").unwrap(), "12 34");
        assert_eq!(line("windows", b"\xef\xbb\xbf1234\r\n").unwrap(), "1234");
        assert_eq!(line("wide", b"\xff\xfe1\x002\x00").unwrap(), "12");
        for (name, bytes, said) in [
            ("cut", &b"\xff\xfe1\x002"[..], "UTF-16"),
            ("two", b"1234\n5678\n", "one line"),
            ("empty", b"\n", "one line"),
            ("large", &vec![b'1'; MAX_BYTES + 1], "larger than"),
        ] {
            let error = line(name, bytes).unwrap_err();
            assert!(error.message.contains(said), "{name}: {error}");
        }
    }
}
