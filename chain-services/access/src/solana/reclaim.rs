//! Takes back the lamports of markers whose transfers expired more than a week ago. A marker is
//! the account that a transfer's payment creates. The core treats a reclaim as a cancellation,
//! because it pays no transfer.

use quorate_policy::{
    chain::Address,
    solana::{
        LAMPORTS_PER_SIGNATURE,
        attempt::{MIN_COMPUTE_UNITS, SolanaOptions, solana_reclaim},
        marker::{MARKER_LAMPORTS, Marker},
    },
};

use super::{MIN_BALANCE, SolanaDriver, message::AttemptTerms};
use crate::{
    driver::{Draft, Plan, Workload},
    obstacle::saturating_u64,
    rpc::RpcError,
};

/// The most markers in one transaction.
const MAX_MARKERS: usize = 8;
/// The pause after each check. It outlasts finalization, and spares the limit on cancellations.
const INTERVAL_MS: u64 = 2 * 60 * 1000;

impl SolanaDriver {
    pub(super) async fn plan_reclaim(
        &mut self,
        work: &Workload,
        plan: &mut Plan,
    ) -> Result<(), RpcError> {
        let is_idle = work.due_cleanups.is_empty() && work.cancellations.is_empty();
        if is_idle || work.monotonic_now < self.next_reclaim_at {
            return Ok(());
        }
        self.next_reclaim_at = work.monotonic_now.plus_ms(INTERVAL_MS);

        for earlier in &work.cancellations {
            match AttemptTerms::parse(&earlier.transaction) {
                Some(terms) if self.node.is_valid(terms.blockhash).await? => return Ok(()),
                _ => plan.finished_cancellations.push(earlier.id),
            }
        }

        let funded = self.funded_markers(work, plan).await?;
        let Some(fee_cap) = work.cancellation_fee_cap else { return Ok(()) };
        if funded.is_empty() {
            return Ok(());
        }

        // The chain takes the fee first, and that must leave the minimum balance.
        let spare = self.node.lamports(self.sender).await?.amount.saturating_sub(MIN_BALANCE);
        let is_deposit_address = self.account.wallet.address != self.account.main.address;
        if spare < LAMPORTS_PER_SIGNATURE && is_deposit_address {
            // Waiting would keep a worker running for every emptied deposit address.
            plan.finished_cleanups.extend(funded.iter().map(|marker| Vec::from(marker.seed())));
            return Ok(());
        }

        // A fee above the lamports of one marker could exceed what the transaction returns.
        let max_fee = saturating_u64(fee_cap).min(MARKER_LAMPORTS).min(spare);
        let market = self.market_price().await?;
        let Ok(unit_price) = market.unit_price(MIN_COMPUTE_UNITS, 0, max_fee) else {
            return Ok(());
        };

        let blockhash = self.node.blockhash().await?;
        let options = SolanaOptions { blockhash, unit_limit: MIN_COMPUTE_UNITS, unit_price };
        for markers in funded.chunks(MAX_MARKERS) {
            if let Some(transaction) = solana_reclaim(self.sender, markers, options) {
                plan.drafts.push(Draft { transaction, number: 0, claims: Vec::new() });
            }
        }
        Ok(())
    }

    /// Returns the due markers that can be emptied, and finishes the others.
    async fn funded_markers(
        &self,
        work: &Workload,
        plan: &mut Plan,
    ) -> Result<Vec<Marker>, RpcError> {
        let markers: Vec<_> =
            work.due_cleanups.iter().map(|seed| Marker::from_seed(seed)).collect();
        let address = |marker: &Option<Marker>| marker.as_ref()?.address(self.sender);
        // The sender only holds the place of a malformed seed, whose balance is ignored.
        let addresses: Vec<Address> =
            markers.iter().map(|marker| address(marker).unwrap_or(self.sender)).collect();
        let balances = self.node.final_balances(&addresses).await?;

        let mut funded = Vec::new();
        for ((seed, marker), balance) in work.due_cleanups.iter().zip(markers).zip(balances) {
            // Nodes sign only the exact amount. If somebody has added lamports, the remainder could
            // be below the minimum balance and fail the whole transaction.
            match marker {
                Some(marker) if balance == MARKER_LAMPORTS => funded.push(marker),
                _ => plan.finished_cleanups.push(seed.clone()),
            }
        }
        Ok(funded)
    }
}
