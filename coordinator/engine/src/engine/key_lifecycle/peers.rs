//! Loads keys, key operations and evidence that other coordinators have stored.

use std::sync::Arc;

use quorate_coordinator_store::{
    failure::from_store,
    store::{KeyRow, Store, StoreError},
};
use quorate_proto::v1::Failure;

use super::{KeyLifecycle, operations};
use crate::keys::{Key, Keys};

/// Reads every usable key from the store, and passes each generation's row to `note`.
///
/// # Errors
/// A store failure.
pub(super) async fn read_keys(
    store: &Store,
    mut note: impl FnMut(KeyRow),
) -> Result<Keys, StoreError> {
    let keys = Keys::default();
    for row in store.keys().await? {
        if let Some(key) = Key::read(&row)? {
            keys.insert(Arc::new(key));
        }
        note(row);
    }
    for row in store.sharings().await? {
        keys.follow(&row)?;
    }
    Ok(keys)
}

impl KeyLifecycle {
    pub(in crate::engine) async fn reload_keys(&self) -> Result<(), Failure> {
        let read = read_keys(&self.store, |row| self.ceremonies.record(row));
        for key in read.await.map_err(from_store)?.all() {
            // This coordinator may have stored a newer sharing since the read.
            let known = self.keys.get(&key.id());
            if known.is_none_or(|known| known.epoch_and_attempt() < key.epoch_and_attempt()) {
                self.keys.insert(key);
            }
        }
        self.mark_ended_keys();
        Ok(())
    }

    pub(in crate::engine) async fn reload_evidence(&self) -> Result<(), Failure> {
        for row in self.store.evidence().await.map_err(from_store)? {
            self.signing.blame(row.node);
        }
        for set in self.store.failed_sets().await.map_err(from_store)? {
            if set.at_ms >= self.config.signing.forgive_failures_before_ms {
                self.signing.remember_failures(set);
            }
        }
        Ok(())
    }

    /// Reloads the key operations.
    pub(in crate::engine) async fn reload_operations(&self) -> Result<(), Failure> {
        let rows = self.store.key_orders(operations::MAX_LISTED).await;
        self.operations.merge(rows.map_err(from_store)?);
        self.mark_ended_keys();
        Ok(())
    }
}
