//! Payment search, and the task that maintains its index.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::BoxFuture;
use quorate_coordinator_store::{
    failure::from_store,
    log,
    store::{
        StoreError,
        search::{Found, Indexed, KeyFinder, Search},
    },
};
use quorate_policy::{
    chain::{Address, Asset},
    document::Document,
    transaction::{Scheme, WalletKeys},
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{Failure, FailureCode},
};

use super::Queries;
use crate::keys::Key;

/// Interval between index updates. It bounds the indexing work left to a search.
const INTERVAL: Duration = Duration::from_millis(500);
/// Delay after a failed update.
const RETRY_DELAY: Duration = Duration::from_secs(30);

impl WalletKeys for Key {
    fn scheme(&self) -> Option<Scheme> {
        PackageKeys(&self.package).scheme()
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        PackageKeys(&self.package).public_key_at(path)
    }
}

/// Returns every asset that a policy names, allows at an address or has a rule for.
fn assets(document: &Document) -> BTreeSet<Asset> {
    let named = document.assets().iter().map(|entry| &entry.asset);
    let listed = document.addresses().iter().flat_map(|entry| &entry.assets);
    let ruled = document.rules().iter().flat_map(|rule| rule.matches.assets.iter().flatten());
    named.chain(listed).chain(ruled).copied().collect()
}

impl Queries {
    /// Returns one page of payments, searching all that were submitted before this call.
    ///
    /// # Errors
    /// `MALFORMED` if [`Search::check`] fails or the search needs an asset; `UNAVAILABLE`.
    pub(crate) async fn search(&self, search: Search) -> Result<Found, Failure> {
        search.check().map_err(|error| {
            Failure::new(FailureCode::Malformed, error.to_string())
                .hint("correct it, or leave it out")
        })?;

        self.complete_index().await?;
        let known = self.governance.policy().map(|policy| assets(policy.document()));
        self.store.search(search, known.unwrap_or_default()).await.map_err(from_store)
    }

    /// Returns the paid addresses that equal or resemble one of these.
    pub(crate) async fn paid_resembling(
        &self,
        addresses: Vec<Address>,
    ) -> Result<Vec<Address>, Failure> {
        self.complete_index().await?;
        self.transfers.paid_resembling(addresses).await.map_err(from_store)
    }

    /// Keeps the index of payments up to date until shutdown.
    pub fn index_payments(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                let began = Instant::now();
                let pause = match self.index_batch().await {
                    Ok(Indexed::Behind) => Duration::ZERO,
                    // Backfill at half speed, to give current payments priority.
                    Ok(Indexed::Newest) => began.elapsed(),
                    // The index is complete.
                    Ok(_) => INTERVAL,
                    Err(error) => {
                        log::warn!(%error, "failed to update the payment index; will retry");
                        RETRY_DELAY
                    }
                };
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    () = self.stopping.cancelled() => return,
                }
            }
        })
    }

    /// Indexes every payment that was submitted so far.
    async fn complete_index(&self) -> Result<(), Failure> {
        while self.index_batch().await.map_err(from_store)? == Indexed::Behind {}
        Ok(())
    }

    async fn index_batch(&self) -> Result<Indexed, StoreError> {
        let _turn = self.indexing.lock().await;
        let all = self.key_lifecycle.keys().all();
        let keys: KeyFinder =
            Arc::new(move |id| Some(all.iter().find(|key| key.id().as_bytes() == id).cloned()?));
        self.store.index_payments(keys).await
    }
}
