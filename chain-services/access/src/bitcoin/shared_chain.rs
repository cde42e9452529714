//! The tip, blocks and fee rates of a chain, read once for all its accounts.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use ::bitcoin::{Block, BlockHash, ScriptBuf};
use tokio::{
    sync::{Mutex, OnceCell},
    time::Instant,
};

use super::{
    fees::{FeeRates, FeeReader},
    node::{BlockId, Node},
    scan_queue::{PendingScan, ScanQueue},
};
use crate::{
    driver::Account,
    rpc::RpcError,
    tracker::{ChainTracker, PolledValue},
};

/// The number of blocks in memory. No update of an account reads more.
pub(super) const CACHED_BLOCKS: usize = 16;

/// A block that is downloaded by the first account that needs it.
type BlockSlot = Arc<OnceCell<Arc<Block>>>;

#[derive(Default)]
struct Caches {
    /// The last reading and its time. Errors are shared too, so an outage adds no calls.
    tip: Mutex<Option<(Result<BlockId, RpcError>, Instant)>>,
    /// The hashes below one tip, by that tip and their height.
    ancestors: Mutex<BTreeMap<(BlockHash, u64), BlockHash>>,
    /// The most recently used comes first.
    blocks: Mutex<VecDeque<(BlockHash, BlockSlot)>>,
    fee_rates: PolledValue<FeeRates>,
    fee_reader: FeeReader,
    scans: Arc<ScanQueue>,
}

/// An account's access to the shared state of its chain.
pub(super) struct SharedChain {
    /// Makes the calls that concern one account only.
    pub(super) node: Node,
    tracker: Arc<ChainTracker>,
    poll_interval: Duration,
    caches: Arc<Caches>,
}

impl SharedChain {
    pub(super) fn of(account: &Account) -> Self {
        Self {
            node: Node::new(account.endpoints.clone()),
            tracker: Arc::clone(&account.tracker),
            poll_interval: account.settings.poll_interval,
            caches: account.tracker.shared(),
        }
    }

    /// Returns the highest block that a quorum had at the last poll.
    pub(super) async fn tip(&self) -> Result<BlockId, RpcError> {
        let mut last = self.caches.tip.lock().await;
        let height = self.tracker.height().await?;
        if let Some((tip, read_at)) = &*last
            && read_at.elapsed() < self.poll_interval
            && !tip.as_ref().is_ok_and(|tip| tip.height < height)
        {
            return tip.clone();
        }
        let tip = self.node.hash_at(height).await.map(|hash| BlockId { height, hash });
        *last = Some((tip.clone(), Instant::now()));
        tip
    }

    /// Reads the tip without waiting for the next poll.
    pub(super) async fn refresh_tip(&self) -> Result<BlockId, RpcError> {
        let tip = self.node.tip().await?;
        *self.caches.tip.lock().await = Some((Ok(tip), Instant::now()));
        Ok(tip)
    }

    /// Returns the hash at a height of the best chain. It is read once for each tip.
    pub(super) async fn ancestor(&self, tip: BlockId, height: u64) -> Result<BlockHash, RpcError> {
        if height == tip.height {
            return Ok(tip.hash);
        }
        let mut known = self.caches.ancestors.lock().await;
        if let Some(hash) = known.get(&(tip.hash, height)) {
            return Ok(*hash);
        }
        let hash = self.node.hash_at(height).await?;
        known.retain(|(known_tip, _), _| *known_tip == tip.hash);
        known.insert((tip.hash, height), hash);
        Ok(hash)
    }

    /// Returns a block that is verified against its hash.
    pub(super) async fn block(&self, hash: BlockHash) -> Result<Arc<Block>, RpcError> {
        let slot = {
            let mut blocks = self.caches.blocks.lock().await;
            let index = blocks.iter().position(|(known, _)| *known == hash);
            let known = index.and_then(|index| blocks.remove(index));
            let slot = known.map(|(_, slot)| slot).unwrap_or_default();
            blocks.push_front((hash, Arc::clone(&slot)));
            blocks.truncate(CACHED_BLOCKS);
            slot
        };
        slot.get_or_try_init(|| async { self.node.block(hash).await.map(Arc::new) }).await.cloned()
    }

    pub(super) async fn fee_rates(&self, tip: BlockId) -> Result<FeeRates, RpcError> {
        let read = self.caches.fee_reader.read(self.node.endpoints(), tip);
        let rates = self.caches.fee_rates.get(self.poll_interval, read).await?;
        self.tracker.publish_fee_rate(rates.market.div_ceil(1_000));
        Ok(rates)
    }

    pub(super) fn start_scan(&self, script: ScriptBuf, earlier_scans: usize) -> PendingScan {
        Arc::clone(&self.caches.scans).request(self.node.clone(), script, earlier_scans)
    }
}
