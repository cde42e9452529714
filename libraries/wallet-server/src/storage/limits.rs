//! Reads a wallet's limit counters.

use quorate_core::party::shared::FencedStore;

use super::Storage;
use super::maintenance::NoTransport;
use crate::error::Result;

impl Storage {
    /// The amount that a wallet can still charge to `counter`. The server stores no limits, so pass
    /// the `limit` that [`Backend::review`](crate::Backend::review) uses.
    ///
    /// # Errors
    /// As [`Self::party`].
    pub async fn remaining_limit(&self, wallet: &str, counter: &str, limit: u128) -> Result<u128> {
        let store = FencedStore::open(self.store(wallet).await?.without_signing()).await?;
        let mut party = self.party_on(store, NoTransport::default()).await?;
        Ok(party.remaining_limit(wallet, counter, limit, self.now_ms().await?).await?)
    }
}
