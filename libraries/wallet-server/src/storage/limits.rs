//! Reads a wallet's limit counters.

use super::Storage;
use crate::error::Result;

impl Storage {
    /// The amount that a wallet can still charge to `counter`. The server stores no limits, so pass
    /// the `limit` that [`Backend::review`](crate::Backend::review) uses.
    ///
    /// # Errors
    /// As [`Self::party`].
    pub async fn remaining_limit(&self, wallet: &str, counter: &str, limit: u128) -> Result<u128> {
        let mut party = self.local_party(wallet).await?;
        Ok(party.remaining_limit(wallet, counter, limit, self.now_ms().await?).await?)
    }
}
