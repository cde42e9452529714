//! Records in memory, on which a party works before they are stored in one transaction.

use std::collections::BTreeMap;
use std::io;

use quorate_core::party::RecordStore;
use zeroize::Zeroizing;

#[derive(Default)]
pub(super) struct RecordSet(pub(super) BTreeMap<String, Zeroizing<Vec<u8>>>);

impl RecordStore for RecordSet {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        Ok(self.0.get(key).cloned())
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        Ok(self.0.keys().filter(|key| key.starts_with(prefix)).cloned().collect())
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.replace(key, None, value).await
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.0.insert(key.to_owned(), value.to_vec().into());
        Ok(())
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        self.0.remove(key);
        Ok(())
    }
}
