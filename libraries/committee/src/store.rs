//! A host's encrypted store and its key.

use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use quorate_core::Zeroizing;
#[cfg(not(test))]
use quorate_core::io::FileStore;
use quorate_core::party::{EncryptedStore, RecordStore, Rotation};
use quorate_core::secret::SecretBytes;
use tokio::sync::Mutex;

#[cfg(test)]
use crate::tests::FaultyStore as FileStore;
use crate::{Error, text_file};

/// The key that encrypts one host's store: 32 random bytes, wiped when dropped.
///
/// Give each host its own, and keep it off the store's disk, for example in a secret manager.
/// Losing it loses that member.
pub struct StoreKey(SecretBytes<32>);

impl StoreKey {
    /// Reads a file of 64 hexadecimal digits, such as the output of `openssl rand -hex 32`.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`](crate::ErrorKind::InvalidInput).
    pub fn read(path: impl AsRef<Path>) -> Result<Self, Error> {
        let mut bytes = text_file::read_key(path.as_ref())?;
        Ok(Self::take(&mut bytes))
    }

    /// Takes a key from memory, and wipes the source. So call it once, outside any retry loop: a
    /// second call gives zeros, which no store accepts. A password is not a key.
    #[must_use]
    pub fn take(bytes: &mut [u8; 32]) -> Self {
        Self(SecretBytes::take(bytes))
    }

    /// A copy for a thread that may outlive its caller.
    pub(crate) fn duplicate(&self) -> Self {
        Self::take(&mut Zeroizing::new(*self.0.expose_secret()))
    }
}

impl fmt::Debug for StoreKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreKey").finish_non_exhaustive()
    }
}

/// A handle to the store. `Party` owns one. Others write confirmations and failed checks.
#[derive(Clone)]
pub(crate) struct HostStore(Arc<Mutex<EncryptedStore<FileStore>>>);

impl HostStore {
    pub(crate) async fn open(path: &Path, key: &StoreKey) -> io::Result<Self> {
        let store = EncryptedStore::open(FileStore::open(path)?, key.0.expose_secret()).await?;
        Ok(Self(Arc::new(Mutex::new(store))))
    }

    pub(crate) async fn rotate_key(
        path: &Path,
        old: &StoreKey,
        new: &StoreKey,
    ) -> io::Result<Rotation> {
        let store = FileStore::open(path)?;
        EncryptedStore::rotate_key(store, old.0.expose_secret(), new.0.expose_secret()).await
    }
}

impl RecordStore for HostStore {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        self.0.lock().await.get(key).await
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        self.0.lock().await.list(prefix).await
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.0.lock().await.create(key, value).await
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.0.lock().await.put(key, value).await
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        self.0.lock().await.erase(key).await
    }

    async fn replace(&mut self, key: &str, old: Option<&[u8]>, value: &[u8]) -> io::Result<bool> {
        self.0.lock().await.replace(key, old, value).await
    }
}
