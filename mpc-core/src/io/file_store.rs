//! A store with one file per record.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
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
#[derive(Debug)]
pub struct FileStore {
    path: PathBuf,
    directory: File,
    _lock: File,
    /// Set if syncing the directory failed: it may show changes that are not durable.
    unsynced: bool,
}

impl FileStore {
    /// Opens the directory at `path`, and creates it if its parent exists.
    ///
    /// # Errors
    /// `ResourceBusy` if the store is open elsewhere, `PermissionDenied` if other users can access
    /// the directory, or the error of the file system.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        private_directory(path.as_ref())?;
        let path = fs::canonicalize(&path).map_err(at(path.as_ref()))?;
        let mut store = Self {
            _lock: lock(&path.join(LOCK))?,
            directory: File::open(&path).map_err(at(&path))?,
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

    fn write_file(&mut self, file: &Path, value: &[u8]) -> io::Result<()> {
        let temporary = self.path.join(TEMPORARY);
        let written = write_new(&temporary, value).and_then(|()| fs::rename(&temporary, file));
        if let Err(error) = written {
            remove_if_present(&temporary)?;
            return Err(at(file)(error));
        }
        self.sync()
    }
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
        let mut keys = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(at(&self.path))? {
            let name = entry.map_err(at(&self.path))?.file_name().into_string();
            let is_listed = |key: &String| key.starts_with(prefix) && is_valid_key(key);
            keys.extend(name.ok().filter(is_listed));
        }
        Ok(keys)
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        let file = self.file(key)?;
        // The lock rules out another writer between the check and the rename.
        if fs::exists(&file).map_err(at(&file))? {
            return Ok(false);
        }
        self.write_file(&file, value).map(|()| true)
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.write_file(&self.file(key)?, value)
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        remove_if_present(&self.file(key)?)?;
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
