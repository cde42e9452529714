//! The finality, prices and receipts' blocks that all accounts of an EVM chain share.
//!
//! A block is final only if a quorum gives its hash for a final height. The earlier check for reorgs
//! only lets a removed transaction be sent again sooner.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use alloy_primitives::B256;
use futures_util::future::join_all;
use parking_lot::Mutex;
use quorate_policy::chain::Chain;
use tokio::time::Instant;

use super::{
    chain::{ChainReader, Finality},
    extra_fees::ExtraFees,
    fees::Market,
};
use crate::{
    driver::Account,
    rpc::{Priority, RpcError},
    tracker::{ChainTracker, PolledValue},
};

/// The most blocks that one check confirms as final, because all accounts wait for the check.
const MAX_FINAL_BLOCKS: usize = 64;
/// The time for which a rejected transaction type selects legacy transactions. A provider that
/// suspends broadcasts gives an error of the same class.
const LEGACY_LIFETIME: Duration = Duration::from_secs(3_600);

/// The end of the wait for a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlockOutcome {
    Final,
    Replaced,
}

/// A block that holds a receipt. It is checked for as long as an account keeps it.
#[derive(Debug)]
pub(super) struct TrackedBlock {
    height: u64,
    hash: B256,
    /// Whether it was on the chain together with a newer tracked block, whose hash covers it.
    is_covered: AtomicBool,
    outcome: OnceLock<BlockOutcome>,
}

impl TrackedBlock {
    pub(super) fn outcome(&self) -> Option<BlockOutcome> {
        self.outcome.get().copied()
    }

    fn settle(&self, outcome: BlockOutcome) {
        self.outcome.get_or_init(|| outcome);
    }
}

#[derive(Debug, Default)]
struct Cache {
    finality: PolledValue<Arc<Finality>>,
    prices: PolledValue<(Market, Option<ExtraFees>)>,
    block_check: PolledValue<()>,
    blocks: Mutex<BTreeMap<(u64, B256), Weak<TrackedBlock>>>,
    has_no_extra_fees: AtomicBool,
    legacy_since: Mutex<Option<Instant>>,
}

/// An account's handle on the shared state of its chain.
#[derive(Debug)]
pub(super) struct SharedChain {
    pub(super) tracker: Arc<ChainTracker>,
    pub(super) chain: Chain,
    cache: Arc<Cache>,
    reader: ChainReader,
    poll_interval: Duration,
    min_tip: u128,
}

impl SharedChain {
    pub(super) fn of(Account { chain, tracker, endpoints, settings, .. }: &Account) -> Self {
        Self {
            tracker: Arc::clone(tracker),
            chain: *chain,
            cache: tracker.shared(),
            reader: ChainReader {
                // Main addresses wait for these calls too, whichever account makes them.
                endpoints: endpoints.with_priority(Priority::Tracking),
                address: alloy_primitives::Address::ZERO,
                confirmations: settings.confirmations,
            },
            poll_interval: settings.poll_interval,
            min_tip: settings.min_fee_rate.into(),
        }
    }

    /// Returns the gas prices, and the allowance for one transaction's extra fees.
    pub(super) async fn prices(
        &self,
        height: u64,
    ) -> Result<(Market, Option<ExtraFees>), RpcError> {
        let read = async {
            let market = self.reader.market(height, self.min_tip).await?;
            self.tracker.publish_fee_rate(u64::try_from(market.price()).unwrap_or(u64::MAX));
            if self.cache.has_no_extra_fees.load(Ordering::Relaxed) {
                return Ok((market, None));
            }
            let fees = ExtraFees::read(&self.reader.endpoints, self.chain, height).await?;
            self.cache.has_no_extra_fees.store(fees.is_none(), Ordering::Relaxed);
            Ok((market, fees))
        };
        let (mut market, extra_fees) = self.cache.prices.get(self.poll_interval, read).await?;

        let since = *self.cache.legacy_since.lock();
        if since.is_some_and(|since| since.elapsed() < LEGACY_LIFETIME) {
            market = Market { base_fee: None, tip: market.price() };
        }
        Ok((market, extra_fees))
    }

    /// Notes that the chain rejects EIP-1559 transactions although its blocks have a base fee.
    pub(super) fn note_legacy_only(&self) {
        *self.cache.legacy_since.lock() = Some(Instant::now());
    }

    /// Returns the interval of the calls for finality and for reorgs. With the head, that makes two
    /// calls per poll interval.
    const fn check_interval(&self) -> Duration {
        self.poll_interval.saturating_mul(2)
    }

    pub(super) async fn finality(&self) -> Result<Arc<Finality>, RpcError> {
        let read = async {
            let finality = self.reader.finality().await?;
            self.tracker.publish_final_height(finality.height);
            Ok(Arc::new(finality))
        };
        self.cache.finality.get(self.check_interval(), read).await
    }

    pub(super) fn track(&self, height: u64, hash: B256) -> Arc<TrackedBlock> {
        let mut blocks = self.cache.blocks.lock();
        // A second reorg can bring a replaced block back, which is then tracked anew.
        if let Some(known) = blocks.get(&(height, hash)).and_then(Weak::upgrade)
            && known.outcome() != Some(BlockOutcome::Replaced)
        {
            return known;
        }

        let is_covered = AtomicBool::new(false);
        let block = Arc::new(TrackedBlock { height, hash, is_covered, outcome: OnceLock::new() });
        blocks.insert((height, hash), Arc::downgrade(&block));
        block
    }

    /// Settles the tracked blocks that are final or replaced.
    pub(super) async fn check_blocks(&self) -> Result<(), RpcError> {
        let check = async {
            let head = self.tracker.height().await?;
            let finality = self.finality().await?;
            let (old, recent): (Vec<_>, Vec<_>) =
                self.open_blocks().into_iter().partition(|block| block.height <= finality.height);
            self.check_reorg(&recent, head).await;

            let mut checks = Vec::new();
            for block in old.iter().take(MAX_FINAL_BLOCKS) {
                checks.push(self.check_final(block, &finality));
            }
            // A failed call is repeated in the next check and must not hold up the other blocks, so
            // this check fails only if every call does.
            join_all(checks).await.into_iter().reduce(Result::or).unwrap_or(Ok(()))
        };
        self.cache.block_check.get(self.check_interval(), check).await
    }

    /// Returns the tracked blocks without an outcome, oldest first.
    fn open_blocks(&self) -> Vec<Arc<TrackedBlock>> {
        let mut blocks = self.cache.blocks.lock();
        blocks.retain(|_, block| block.strong_count() > 0);
        let tracked = blocks.values().filter_map(Weak::upgrade);
        tracked.filter(|block| block.outcome().is_none()).collect()
    }

    async fn check_final(&self, block: &TrackedBlock, finality: &Finality) -> Result<(), RpcError> {
        let is_final = self.reader.final_hash(finality, block.height).await? == block.hash;
        block.settle(if is_final { BlockOutcome::Final } else { BlockOutcome::Replaced });
        Ok(())
    }

    /// Checks the newest block, and those that no block on the chain is known to cover.
    async fn check_reorg(&self, blocks: &[Arc<TrackedBlock>], head: u64) {
        let mut is_next_on_chain = false;
        for block in blocks.iter().rev() {
            if is_next_on_chain && block.is_covered.load(Ordering::Relaxed) {
                continue;
            }
            let is_on_chain = match self.reader.block_hash(block.height).await {
                Ok(hash) => hash == block.hash,
                // The chain has become shorter.
                Err(_) if block.height > head => false,
                Err(_) => return block.is_covered.store(false, Ordering::Relaxed),
            };
            if !is_on_chain {
                block.settle(BlockOutcome::Replaced);
            }
            block.is_covered.store(is_next_on_chain, Ordering::Relaxed);
            is_next_on_chain = is_on_chain;
        }
    }
}
