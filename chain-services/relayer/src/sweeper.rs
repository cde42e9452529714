//! The sweeper: moves deposits to their wallet's main address, and from there what exceeds a
//! ceiling to a vault.
//!
//! A *pass* sweeps every wallet once. It takes the balances from the coordinator's copy of the
//! books, and the fees from the relayer's *quotes*. Both are unverified, so they choose only which
//! addresses are swept, and how much: the recipient is derived here, and no fee cap exceeds the
//! wallet's default.

mod ceilings;
mod error;
mod keys;
mod pass;
mod spending;
mod submit;
mod summary;
mod targets;

use std::{sync::Arc, time::Duration};

use quorate_chain_common::initiator::Initiator;
use quorate_client::{Client, delays::Delays};
use quorate_policy::document::Document;

pub use self::{
    error::SweepError,
    summary::{SkipReason, Summary, Sweep, SweepFailure, SweepKind},
    targets::{Purpose, Thresholds},
};
use self::{
    pass::{Lifetime, Pass},
    targets::check_names,
};

/// The longest pause after a pass that could not start.
pub const RETRY_PAUSE: Duration = Duration::from_secs(15);

/// The settings that all passes share.
#[derive(Debug)]
pub struct Sweeper {
    /// The balances above which deposit addresses are swept.
    pub thresholds: Thresholds,
    /// The balances above which a main address pays its vault.
    pub ceilings: Thresholds,
    /// The ids of the wallets to sweep. Without any, all wallets are swept.
    pub wallets: Vec<String>,
    /// The lifetime of each transfer; `None` for a default that outlasts the policy's delay.
    pub valid_for: Option<Duration>,
    /// Whether transfers are only planned.
    pub is_dry_run: bool,
    /// The signer of all transfers.
    pub initiator: Arc<Initiator>,
}

impl Sweeper {
    /// Sweeps all wallets once, under the active policy. A pass can stop anywhere, because the next
    /// one finds its transfers by their idempotency keys.
    ///
    /// # Errors
    /// The pass cannot start. The summary lists the failures of single wallets and addresses.
    pub async fn run_pass(&self, client: Client, policy: Document) -> Result<Summary, SweepError> {
        check_names(&policy, &self.wallets, [&self.thresholds, &self.ceilings])?;
        let swept_wallets = self.thresholds.select_wallets(&policy, &self.wallets)?;
        let lifetime = match self.valid_for {
            Some(stated) => Lifetime::Stated(stated),
            None => Lifetime::Default(Delays::fetch(&client).await?),
        };
        let pass = Arc::new(Pass {
            client,
            policy,
            initiator: Arc::clone(&self.initiator),
            lifetime,
            is_dry_run: self.is_dry_run,
        });

        let mut summary = Summary::default();
        for swept in &swept_wallets {
            // One wallet's failure must not hold up the others.
            if let Err(error) = pass.sweep_wallet(swept, &mut summary).await {
                summary.add_failure(swept.wallet.id.as_str(), error);
            }
        }

        match self.ceilings.select_wallets(&pass.policy, &self.wallets) {
            Ok(capped_wallets) => {
                for target in capped_wallets.iter().flat_map(|wallet| &wallet.targets) {
                    if let Err(error) = pass.keep_below(target, &mut summary).await {
                        summary.add_failure(target.wallet_id(), error);
                    }
                }
            }
            Err(error) if swept_wallets.is_empty() => return Err(error),
            // Sweeps go on if the last vault has been removed.
            Err(error) => summary.add_failure(Purpose::Ceiling.flag(), error),
        }
        Ok(summary)
    }
}
