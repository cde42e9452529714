//! A device's store, which can be shared, copied and made to crash.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use quorate_core::Zeroizing;
use quorate_core::party::RecordStore;
use quorate_core::party::shared::{RecordChange, SharedStore};

type StoreSnapshot = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Default)]
pub(crate) struct MemoryStore {
    pub(crate) records: Arc<Mutex<StoreSnapshot>>,
    /// If set, collects the records before each swap.
    pub(crate) history: Option<Arc<Mutex<Vec<StoreSnapshot>>>>,
    /// The swaps that succeed before this handle and its clones fail.
    pub(crate) swaps_left: Option<Arc<Mutex<usize>>>,
    /// A defect: other handles can run between the comparison and the changes.
    pub(crate) is_racy: bool,
}

impl RecordStore for MemoryStore {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        Ok(self.records.lock().unwrap().get(key).cloned().map(Zeroizing::new))
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        Ok(self
            .records
            .lock()
            .unwrap()
            .keys()
            .filter(|key| key.starts_with(prefix))
            .cloned()
            .collect())
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.compare_and_swap(key, None, &[(key, Some(value))]).await
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.records.lock().unwrap().insert(key.to_owned(), value.to_vec());
        Ok(())
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        self.records.lock().unwrap().remove(key);
        Ok(())
    }
}

/// Atomic only among the tasks of one thread.
impl SharedStore for MemoryStore {
    async fn compare_and_swap(
        &mut self,
        key: &str,
        expected: Option<&[u8]>,
        changes: &[RecordChange<'_>],
    ) -> io::Result<bool> {
        if let Some(mut left) = self.swaps_left.as_ref().map(|left| left.lock().unwrap()) {
            *left = left.checked_sub(1).ok_or(io::ErrorKind::StorageFull)?;
        }
        if self.get(key).await?.as_deref().map(Vec::as_slice) != expected {
            return Ok(false);
        }
        if self.is_racy {
            tokio::task::yield_now().await;
        }
        if let Some(history) = &self.history {
            history.lock().unwrap().push(self.records.lock().unwrap().clone());
        }
        for (key, value) in changes {
            match value {
                Some(value) => self.put(key, value).await?,
                None => self.erase(key).await?,
            }
        }
        Ok(true)
    }
}
