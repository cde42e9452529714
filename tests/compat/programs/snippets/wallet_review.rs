//! From docs/reference/wallet-server.md.

use quorate_core::party::channel::Charge;
use quorate_wallet_server::{SigningBatch, Storage};
use quorate_wallet_server::review::Reviewer;

use crate::Outcome;

struct MyBackend {
    reviewer: Reviewer,
}

async fn configure(settings: &str, storage: Storage) -> Outcome {
    let reviewer = Reviewer::builder(&toml::from_str(settings)?)?.keep_replaced_limits(&storage).await?;
    Ok(())
}

impl MyBackend {
    // In your `Backend`:
    async fn review(&self, batch: SigningBatch<'_>) -> Result<Vec<Charge>, String> {
        let review = self.reviewer.review(batch).map_err(|refusal| refusal.to_string())?;
        Ok(review.charges)
    }
}
