//! Measures how long each wallet's queue of approved, unmined transfers has not advanced.
//!
//! Invariant: a stall ends only when the oldest transfer of the queue is mined, or the queue is
//! empty. Fee replacements, expiries and payments from other addresses therefore hide none, and a
//! backlog that is being paid is none. No report of a relayer is needed.

use quorate_coordinator_store::{
    ids::TransferId,
    store::{RequestId, StoreError},
    transfer_machine::TransferState,
};
use quorate_policy::{chain::Family, document::Wallet};
use quorate_service::metrics::{MetricDescriptor, Milliseconds, Scrape};

use crate::{clock, engine::requests::Requests};

/// The longest stall that is not reported, in milliseconds, as in the alert `QuorateWalletStalled`.
const TOLERATED_MS: u64 = 300_000;
/// The same for Bitcoin, where an hour without a block is common.
const BITCOIN_TOLERATED_MS: u64 = 7_200_000;
/// The most wallets that a readiness report names, which keeps its metadata small.
const MAX_NAMED: usize = 20;

const STALL: MetricDescriptor = MetricDescriptor::gauge(
    "wallet_stall_seconds",
    "Time for which a wallet's queue of approved, unmined transfers has not advanced",
);

impl Requests {
    /// Reads the head of each wallet's queue, and compares it with the previous one.
    pub(super) async fn update_stalls(&self) -> Result<(), StoreError> {
        let now_ms = clock::now_ms();
        let mut heads = self.transfers.queue_heads(now_ms).await?;
        let previous = self.feed.heads.lock().clone();

        for (wallet, head) in &mut heads {
            let Some(before) = previous.get(wallet) else { continue };
            let has_advanced = head.id != before.id && self.is_mined(before.id).await?;
            head.since_ms = if has_advanced { now_ms } else { before.since_ms };
        }

        *self.feed.heads.lock() = heads;
        Ok(())
    }

    async fn is_mined(&self, id: TransferId) -> Result<bool, StoreError> {
        let Some(transfer) = self.transfers.find(id.request()).await? else { return Ok(false) };
        Ok(matches!(transfer.state, TransferState::Included | TransferState::Final))
    }

    fn stall_ms(&self, wallet: &Wallet) -> u64 {
        let heads = self.feed.heads.lock();
        heads
            .get(wallet.id.as_str())
            .map_or(0, |head| clock::now_ms().saturating_sub(head.since_ms))
    }

    /// Returns the oldest transfer of each queue whose stall is at least this long.
    pub(in crate::engine) fn heads_stalled_for(&self, stall_ms: u64) -> Vec<RequestId> {
        let latest_ms = clock::now_ms().saturating_sub(stall_ms);
        let heads = self.feed.heads.lock();
        let stalled = heads.values().filter(|head| head.since_ms <= latest_ms);
        stalled.map(|head| head.id.request()).collect()
    }

    /// Returns the wallets whose stall is longer than their chain explains.
    pub(crate) fn stalled_wallets(&self) -> Vec<String> {
        let Ok(policy) = self.governance.policy() else { return Vec::new() };
        let stalled = policy.document().wallets().values().filter(|wallet| {
            let is_bitcoin = wallet.chain.family() == Family::Bitcoin;
            let tolerated_ms = if is_bitcoin { BITCOIN_TOLERATED_MS } else { TOLERATED_MS };
            self.stall_ms(wallet) > tolerated_ms
        });
        stalled.take(MAX_NAMED).map(|wallet| wallet.id.to_string()).collect()
    }

    pub(super) fn report_stalls(&self, scrape: &mut Scrape) {
        let Ok(policy) = self.governance.policy() else { return };
        for wallet in policy.document().wallets().values() {
            let chain = wallet.chain.to_string();
            let labels = [("wallet", wallet.id.as_str()), ("chain", chain.as_str())];
            scrape.put(&STALL, &labels, Milliseconds(self.stall_ms(wallet)));
        }
    }
}
