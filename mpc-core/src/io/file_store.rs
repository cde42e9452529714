//! A store with one file per record.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::ops::Bound;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use super::{at, lock, private_directory, remove_if_present};
use crate::Store;
use crate::party::{MAX_RECORD_KEY, RecordStore};
use crate::session::{Write, WriteKind};

// Neither is a valid record key.
const LOCK: &str = ".lock";
const TEMPORARY: &str = ".tmp";

/// A directory with one file per record, for a [`Party`](crate::party::Party) or for
/// [`drive`](crate::drive()). Changes are atomic and synced, and only the owner has access.
///
/// # Security
/// Files are not encrypted, and erasing unlinks a file without clearing its blocks. Wrap the store
/// in an [`EncryptedStore`](crate::party::EncryptedStore), or encrypt its volume. Keep it on a local
/// disk, and exclude it from snapshots and backups: they would keep old shares.
pub struct FileStore {
    path: PathBuf,
    directory: File,
    _lock: File,
    /// The keys of all records, so that listing a few reads no directory. The lock keeps it current.
    keys: BTreeSet<String>,
    /// Set if syncing the directory failed: it may show changes that are not durable.
    unsynced: bool,
}

impl FileStore {
    /// Opens the directory at `path`, and creates it if its parent exists.
    ///
    /// If this user owns the store and all its files, the directory's mode is reset to 0700.
    /// Kubernetes widens it whenever it mounts a volume with `fsGroup`. A directory that everybody
    /// can write is refused.
    ///
    /// # Errors
    /// `ResourceBusy` if the store is open elsewhere, `PermissionDenied` if other users can still
    /// access the directory, or the error of the file system.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        reset_mode(path.as_ref()).map_err(at(path.as_ref()))?;
        private_directory(path.as_ref())?;
        let path = fs::canonicalize(&path).map_err(at(path.as_ref()))?;
        let mut store = Self {
            _lock: lock(&path.join(LOCK))?,
            directory: File::open(&path).map_err(at(&path))?,
            keys: read_keys(&path).map_err(at(&path))?,
            path,
            unsynced: false,
        };
        // A crash may have left a secret here, and a rename that is visible but not yet durable.
        remove_if_present(&store.path.join(TEMPORARY))?;
        store.sync()?;
        if let Some(parent) = store.path.parent() {
            let synced = File::open(parent).and_then(|parent| parent.sync_all());
            synced.map_err(at(parent))?;
        }
        Ok(store)
    }

    fn check_synced(&self) -> io::Result<()> {
        if self.unsynced {
            let message = "an earlier sync failed; check the disk and reopen the store";
            return Err(at(&self.path)(io::Error::other(message)));
        }
        Ok(())
    }

    fn file(&self, key: &str) -> io::Result<PathBuf> {
        self.check_synced()?;
        if !is_valid_key(key) {
            let message = "invalid record key; see the documentation of RecordStore";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        }
        Ok(self.path.join(key))
    }

    fn sync(&mut self) -> io::Result<()> {
        let result = self.directory.sync_all();
        self.unsynced = result.is_err();
        result.map_err(at(&self.path))
    }

    fn write_file(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        let file = self.file(key)?;
        let temporary = self.path.join(TEMPORARY);
        let written = write_new(&temporary, value).and_then(|()| fs::rename(&temporary, &file));
        if let Err(error) = written {
            remove_if_present(&temporary)?;
            return Err(at(&file)(error));
        }

        self.keys.insert(key.to_owned());
        self.sync()
    }
}

impl core::fmt::Debug for FileStore {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("FileStore").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Closes a store of this user to all others. Any other directory stays as it is: a mistyped path
/// must not lock users out of a shared one, and another user may have planted files.
fn reset_mode(path: &Path) -> io::Result<()> {
    let Ok(directory) = fs::metadata(path) else { return Ok(()) };
    let is_private = directory.mode() & 0o077 == 0;
    let is_world_writable = directory.mode() & 0o002 != 0;
    if is_private || is_world_writable || !directory.is_dir() {
        return Ok(());
    }

    let user = current_user()?;
    if directory.uid() == user && is_store_of(path, user)? {
        fs::set_permissions(path, Permissions::from_mode(0o700))?;
        // Until then, the group could still add a file.
        if !is_store_of(path, user)? {
            fs::set_permissions(path, directory.permissions())?;
        }
    }
    Ok(())
}

/// Returns whether a directory is empty, or has a store's lock and only plain files of `user`.
fn is_store_of(path: &Path, user: u32) -> io::Result<bool> {
    let has_lock = fs::exists(path.join(LOCK))?;
    for entry in fs::read_dir(path)? {
        let file = entry?.metadata()?;
        if !has_lock || !file.is_file() || file.uid() != user {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The owner of a new pipe. The standard library has no `geteuid`, and a safe wrapper would add
/// three crates to every user's build.
fn current_user() -> io::Result<u32> {
    let (reader, _writer) = io::pipe()?;
    Ok(File::from(OwnedFd::from(reader)).metadata()?.uid())
}

fn read_keys(path: &Path) -> io::Result<BTreeSet<String>> {
    let mut keys = BTreeSet::new();
    for entry in fs::read_dir(path)? {
        if let Ok(name) = entry?.file_name().into_string()
            && is_valid_key(&name)
        {
            keys.insert(name);
        }
    }
    Ok(keys)
}

fn write_new(path: &Path, value: &[u8]) -> io::Result<()> {
    let mut options = File::options();
    let options = options.write(true).create_new(true).mode(0o600);
    let mut file = options.open(path)?;
    file.write_all(value)?;
    file.sync_all()
}

fn is_valid_key(key: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.');
    key.len() <= MAX_RECORD_KEY
        && key.starts_with(|first: char| first.is_ascii_lowercase())
        && key.bytes().all(is_allowed)
}

impl RecordStore for FileStore {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        let file = self.file(key)?;
        match fs::read(&file) {
            Ok(value) => Ok(Some(Zeroizing::new(value))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(at(&file)(error)),
        }
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        self.check_synced()?;
        let later = self.keys.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        Ok(later.take_while(|key| key.starts_with(prefix)).cloned().collect())
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        let file = self.file(key)?;
        // The lock rules out another writer between the check and the rename.
        if fs::exists(&file).map_err(at(&file))? {
            return Ok(false);
        }
        self.write_file(key, value).map(|()| true)
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.write_file(key, value)
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        remove_if_present(&self.file(key)?)?;
        self.keys.remove(key);
        self.sync()
    }
}

/// Stores each write under [`Write::key`]. A second use of a session or an entry fails with
/// `AlreadyExists`.
impl Store for FileStore {
    type Error = io::Error;

    async fn commit(&mut self, write: &Write) -> io::Result<()> {
        let key = write.key();
        match write.kind() {
            WriteKind::Certificate | WriteKind::Share => self.put(&key, write.bytes()).await,
            WriteKind::Entry | WriteKind::Replay => {
                if self.create(&key, write.bytes()).await? {
                    return Ok(());
                }
                let message = format!("{key} was used before; start a new session");
                Err(io::Error::new(io::ErrorKind::AlreadyExists, message))
            }
        }
    }
}
