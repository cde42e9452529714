//! Adds the stored requests to the index of payments.

use std::sync::Arc;

use quorate_coordinator_store::{
    failure::from_store,
    store::{
        StoreError,
        search::{Indexed, KeyFinder},
    },
};
use quorate_proto::v1::Failure;

use super::Requests;

impl Requests {
    /// Indexes every payment that was submitted so far.
    pub(in crate::engine) async fn complete_index(&self) -> Result<(), Failure> {
        while self.index_batch().await.map_err(from_store)? == Indexed::Behind {}
        Ok(())
    }

    pub(in crate::engine) async fn index_batch(&self) -> Result<Indexed, StoreError> {
        let _turn = self.indexing.lock().await;
        let all = self.key_lifecycle.keys().all();
        let keys: KeyFinder =
            Arc::new(move |id| Some(all.iter().find(|key| key.id().as_bytes() == id).cloned()?));
        self.store.index_payments(keys).await
    }
}
