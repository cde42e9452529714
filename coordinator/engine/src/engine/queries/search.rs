//! Payment search, and the task that maintains its index.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::BoxFuture;
use quorate_coordinator_store::{
    failure::from_store,
    store::{
        RequestId,
        search::{Found, Indexed, Search},
    },
};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
    document::Document,
    transaction::{Scheme, WalletKeys},
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{Failure, FailureCode, TransferMatch},
};

use super::Queries;
use crate::keys::Key;

/// Interval between index updates. It bounds the indexing work left to a search.
const INTERVAL: Duration = Duration::from_millis(500);
/// Delay after a failed update.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// The most searches for one list of transfers. Each finds at most 100 requests.
const MAX_MATCHES: usize = 32;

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

/// Returns the search for a match, unless that is invalid.
fn search_for(wanted: &TransferMatch) -> Option<Search> {
    let mut search = Search::default();
    if !wanted.recipient.is_empty() {
        search.recipient = Some(Address::parse(&wanted.recipient).ok()?);
    }
    if !wanted.amount.is_empty() {
        search.min_amount = Some(Amount::parse(&wanted.amount).ok()?);
        search.max_amount = search.min_amount;
    }
    // A text without words would find nothing.
    if wanted.words.contains(char::is_alphanumeric) {
        search.text = Some(wanted.words.clone());
    }
    Some(search)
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

        self.requests.complete_index().await?;
        let known = self.governance.policy().map(|policy| assets(policy.document()));
        self.store.search(search, known.unwrap_or_default()).await.map_err(from_store)
    }

    /// Returns all indexed requests that match one of `wanted`. Returns `None` if they are too many
    /// or the index cannot tell, so that the caller must consider every transfer.
    pub(crate) async fn find_candidates(&self, wanted: &[TransferMatch]) -> Option<Vec<RequestId>> {
        if !(1..=MAX_MATCHES).contains(&wanted.len()) {
            return None;
        }

        let mut ids = Vec::new();
        for wanted in wanted {
            let found = self.search(search_for(wanted)?).await.ok()?;
            if found.next.is_some() {
                return None;
            }
            ids.extend(found.payments.iter().map(|payment| payment.id));
        }
        Some(ids)
    }

    /// Keeps the index of payments up to date until shutdown.
    pub fn index_payments(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                let began = Instant::now();
                let pause = match self.requests.index_batch().await {
                    Ok(Indexed::Behind) => Duration::ZERO,
                    // Backfill at half speed, to give current payments priority.
                    Ok(Indexed::Newest) => began.elapsed(),
                    // The index is complete.
                    Ok(_) => INTERVAL,
                    Err(error) => {
                        tracing::warn!(%error, "failed to update the payment index; will retry");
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
}
