//! Raises an alert for each token that has other decimals on its chain than in the policy.
//!
//! The books are in base units, so they stay right, and the token's deposits are still booked.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use quorate_chain_access::{configured::Chains, decimals, rpc::Endpoints, time::now_ms};
use quorate_policy::{
    chain::{Asset, Chain},
    document::Document,
};

use super::{StepError, Task, Wait, Watcher, events, store::outbox};

/// The interval of looking for a new policy version, and of retries.
const STEP_INTERVAL: Duration = Duration::from_secs(10);
/// The interval of comparisons under one policy version. An upgrade can change a contract.
const COMPARISON_INTERVAL: Duration = Duration::from_hours(1);
const NEXT_STEP: &str =
    "correct the token's decimals in the policy; until then, use only its amounts in base units";

/// Compares the decimals of one chain's named tokens.
pub(super) struct DecimalsMonitor {
    chain: Chain,
    endpoints: Endpoints,
    /// The policy version and the time of each token's last comparison.
    compared: BTreeMap<Asset, (u64, Instant)>,
    /// The description of each mismatch that has raised an alert, and still exists.
    mismatches: BTreeMap<Asset, String>,
}

pub(super) fn for_chains(chains: &Chains) -> impl Iterator<Item = DecimalsMonitor> {
    chains.endpoints().map(|(chain, endpoints)| DecimalsMonitor {
        chain,
        endpoints: endpoints.clone(),
        compared: BTreeMap::new(),
        mismatches: BTreeMap::new(),
    })
}

impl DecimalsMonitor {
    fn is_due(&self, asset: Asset, policy: &Document) -> bool {
        self.compared.get(&asset).is_none_or(|(version, compared_at)| {
            *version != policy.version() || compared_at.elapsed() >= COMPARISON_INTERVAL
        })
    }

    /// Raises the alert for a mismatch, unless it has been raised since the watcher's start.
    async fn report(
        &mut self,
        watcher: &Watcher,
        asset: Asset,
        mismatch: String,
    ) -> Result<(), StepError> {
        if self.mismatches.get(&asset) == Some(&mismatch) {
            return Ok(());
        }

        let event = events::alert("token-wrong-decimals", now_ms())
            .with("chain", self.chain.to_string())
            .with("asset", asset.to_string())
            .with("reason", mismatch.as_str())
            .with("next_step", NEXT_STEP);
        watcher.write(move |tx| outbox::queue(tx, &event)).await?;
        self.mismatches.insert(asset, mismatch);
        Ok(())
    }
}

impl Task for DecimalsMonitor {
    fn name(&self) -> String {
        format!("decimals on {}", self.chain)
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let policy = watcher.cluster.policy();
        let chain = self.chain;
        let tokens = Vec::from_iter(policy.assets().iter().filter(|named| named.chain == chain));
        self.mismatches.retain(|asset, _| tokens.iter().any(|token| token.asset == *asset));

        // A token that cannot be read must not hide the mismatch of a later one.
        let mut result = Ok(Wait::For(STEP_INTERVAL));
        for token in tokens {
            if !self.is_due(token.asset, &policy) {
                continue;
            }
            let on_chain = match decimals::read(&self.endpoints, chain, token.asset).await {
                Ok(on_chain) => on_chain,
                Err(error) => {
                    result = Err(error.into());
                    continue;
                }
            };

            if let Some(mismatch) = decimals::mismatch(&token.name, token.decimals, on_chain) {
                self.report(watcher, token.asset, mismatch).await?;
            } else {
                self.mismatches.remove(&token.asset);
            }
            self.compared.insert(token.asset, (policy.version(), Instant::now()));
        }

        watcher.metrics.set_wrong_decimals(chain, self.mismatches.len());
        result
    }

    fn retry_pause(&self, _previous: Duration, _error: &StepError) -> Duration {
        STEP_INTERVAL
    }
}
