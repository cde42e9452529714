//! Copies files durably with the owners and modes that a service needs, regardless of the umask.

use std::{
    fs::{self, File, Permissions},
    io::{self, BufReader, Read},
    os::unix::fs::{
        DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown,
    },
    path::Path,
};

use quorate_node_cli::user::User;
use rustix::fs::{Mode, OFlags};
use tempfile::TempDir;

use crate::{Error, Result};

/// The maximum nesting depth of directories.
const MAX_DEPTH: usize = 16;

/// The ownership of copied files.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ownership {
    user: u32,
    group: Option<u32>,
    /// The service owns everything, not only its secrets.
    writes: bool,
}

impl Ownership {
    /// Configuration stays owned by the installer, and the service reads it through its group.
    /// Secrets are owned by the service.
    pub(super) fn settings(service: &User) -> Self {
        let (user, group) = service.ids();
        Self { user, group, writes: false }
    }

    pub(super) fn state(service: &User) -> Self {
        Self { writes: true, ..Self::settings(service) }
    }

    pub(super) fn finish_folder(self, path: &Path) -> Result<()> {
        let mode = if self.writes { 0o700 } else { 0o750 };
        open(path)
            .and_then(|folder| self.set_access(&folder, self.writes, mode))
            .map_err(|error| Error::write(path, &error))
    }

    fn set_access(self, file: &File, owned: bool, mode: u32) -> io::Result<()> {
        fchown(file, if owned { Some(self.user) } else { None }, self.group)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.sync_all()
    }

    /// Writes a new file, which is private if the original is.
    fn write(self, mut bytes: impl Read, original: &fs::Metadata, to: &Path) -> Result<()> {
        let owned = self.writes || original.permissions().mode() & 0o077 == 0;
        let mut options = File::options();
        let created = options.write(true).create_new(true).mode(0o600).open(to);
        let written = created.and_then(|mut file| {
            io::copy(&mut bytes, &mut file)?;
            self.set_access(&file, owned, if owned { 0o600 } else { 0o640 })
        });
        written.map_err(|error| Error::write(to, &error))
    }
}

/// Creates a world-readable directory if it is missing.
pub(super) fn create_public_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    fs::create_dir_all(path)?;
    fs::set_permissions(path, Permissions::from_mode(0o755))?;
    quorate_file_guard::disk::sync_folder_of(path)
}

/// Creates a private directory that is removed when dropped. It replaces one that a crash has left.
pub(super) fn private_temp_dir(path: &Path) -> io::Result<TempDir> {
    if path.exists() {
        fs::remove_dir_all(path)?;
    }
    tempfile::Builder::new()
        .prefix(path.file_name().unwrap_or_default())
        .rand_bytes(0)
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(path.parent().unwrap_or(path))
}

/// Opens a file or directory, but not a link.
fn open(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(File::from(rustix::fs::open(path, flags, Mode::empty())?))
}

/// Returns whether every file at or below `from` has an identical, separate copy at `to`.
pub(super) fn is_copied(from: &Path, to: &Path) -> bool {
    compare(from, to).unwrap_or(false)
}

fn compare(from: &Path, to: &Path) -> io::Result<bool> {
    let [original, copy] = [from.symlink_metadata()?, to.symlink_metadata()?];
    if original.is_dir() && copy.is_dir() {
        for entry in from.read_dir()? {
            let name = entry?.file_name();
            if !compare(&from.join(&name), &to.join(&name))? {
                return Ok(false);
            }
        }
        return Ok(true);
    }
    let is_same_file = (original.dev(), original.ino()) == (copy.dev(), copy.ino());
    if is_same_file || !original.is_file() || !copy.is_file() {
        return Ok(false);
    }

    let mut copied = BufReader::new(open(to)?).bytes();
    for byte in BufReader::new(open(from)?).bytes() {
        if Some(byte?) != copied.next().transpose()? {
            return Ok(false);
        }
    }
    Ok(copied.next().is_none())
}

/// Writes `text` with the ownership and mode that a copy of `original` would get.
pub(super) fn text(text: &str, original: &Path, to: &Path, ownership: Ownership) -> Result<()> {
    let metadata = original.metadata().map_err(|error| Error::read(original, &error))?;
    ownership.write(text.as_bytes(), &metadata, to)
}

/// Copies a file, or a directory recursively.
pub(super) fn tree(from: &Path, to: &Path, ownership: Ownership) -> Result<()> {
    copy_tree(from, to, ownership, MAX_DEPTH)
}

fn copy_tree(from: &Path, to: &Path, ownership: Ownership, depth: usize) -> Result<()> {
    let unreadable = |error: io::Error| Error::read(from, &error);
    let wrong = |what| Error::invalid(format_args!("{} {what}", from.display()));
    let kind = from.symlink_metadata().map_err(unreadable)?.file_type();
    if kind.is_file() {
        let file = open(from).map_err(unreadable)?;
        return ownership.write(&file, &file.metadata().map_err(unreadable)?, to);
    }
    // Following a link would let root hand any file to the service.
    if !kind.is_dir() {
        return Err(wrong("is a link, device or other special file")
            .hint("nothing was changed; replace it with a regular file, or remove it"));
    }

    let depth = depth.checked_sub(1).ok_or_else(|| wrong("is nested too deeply"))?;
    fs::DirBuilder::new().mode(0o700).create(to).map_err(|error| Error::write(to, &error))?;
    for entry in from.read_dir().map_err(unreadable)? {
        let name = entry.map_err(unreadable)?.file_name();
        copy_tree(&from.join(&name), &to.join(&name), ownership, depth)?;
    }
    ownership.finish_folder(to)
}
