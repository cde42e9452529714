//! Finds the confirmed transaction that spent a conflict key, by reading blocks backwards from the
//! tip. It is almost always in the newest block.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use ::bitcoin::{Block, BlockHash, OutPoint, Transaction};

use super::{
    node::{BlockId, Spends},
    shared_chain::{CACHED_BLOCKS, SharedChain},
};
use crate::rpc::RpcError;

/// A search ends this long before the transfer was created, because block times are inexact.
const TIME_MARGIN_MS: u64 = 6 * 60 * 60 * 1000;
/// The time for which the state of a key is kept after its last update.
const RETENTION: Duration = Duration::from_secs(60 * 60);

/// The blocks that do not spend a key. Keyed by hash, they stay valid after a reorg.
type SearchedBlocks = BTreeMap<BlockHash, BlockLink>;

/// The parts of a header with which a search continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BlockLink {
    parent: BlockHash,
    time_ms: u64,
}

/// A confirmed transaction that spends a conflict key.
#[derive(Debug)]
pub(super) struct Spend {
    pub(super) transaction: Transaction,
    pub(super) block: BlockId,
}

/// The state of a conflict key on the best chain.
#[derive(Debug)]
pub(super) enum KeyState {
    Unspent,
    /// It is not among the unspent outputs, and the search has not ended.
    Searching(SearchedBlocks),
    /// No block spends it, so a reorg has removed the transaction that created it.
    Missing(SearchedBlocks),
    Spent(Spend),
}

/// The states of the conflict keys in use.
#[derive(Debug, Default)]
pub(super) struct SpendFinder {
    keys: BTreeMap<OutPoint, (KeyState, Instant)>,
}

impl SpendFinder {
    pub(super) fn state(&self, key: &OutPoint) -> Option<&KeyState> {
        self.keys.get(key).map(|(state, _)| state)
    }

    /// Updates these keys and returns the tip. Each key comes with a time in milliseconds at which
    /// it was unspent.
    pub(super) async fn update(
        &mut self,
        chain: &SharedChain,
        keys: &BTreeMap<OutPoint, u64>,
    ) -> Result<BlockId, RpcError> {
        let mut tip = chain.tip().await?;
        self.keys.retain(|_, (_, updated)| updated.elapsed() < RETENTION);

        let mut wanted = BTreeMap::new();
        for (key, since_ms) in keys {
            let is_confirmed = match self.state(key) {
                Some(KeyState::Spent(Spend { block, .. })) if block.height <= tip.height => {
                    chain.ancestor(tip, block.height).await? == block.hash
                }
                _ => false,
            };
            let is_spent = is_confirmed || chain.node.is_spent(*key, Spends::Confirmed).await?;

            let state = match self.keys.remove(key).map(|(state, _)| state) {
                Some(state) if is_confirmed => state,
                _ if !is_spent => KeyState::Unspent,
                Some(KeyState::Searching(searched) | KeyState::Missing(searched)) => {
                    KeyState::Searching(searched)
                }
                _ => KeyState::Searching(SearchedBlocks::new()),
            };

            if matches!(state, KeyState::Searching(_)) {
                wanted.insert(*key, since_ms.saturating_sub(TIME_MARGIN_MS));
            }
            self.keys.insert(*key, (state, Instant::now()));
        }

        if !wanted.is_empty() {
            // The spend may be in a block that arrived after the tip was read.
            let newest = chain.refresh_tip().await?;
            self.search(chain, newest, wanted).await?;
            // Each spend is verified against one of the two tips, which may be on different
            // branches. Only the lower one overstates no spend's depth.
            tip = std::cmp::min_by_key(tip, newest, |block| block.height);
        }
        Ok(tip)
    }

    /// Searches for all wanted keys at once, each back to its own time.
    async fn search(
        &mut self,
        chain: &SharedChain,
        tip: BlockId,
        mut wanted: BTreeMap<OutPoint, u64>,
    ) -> Result<(), RpcError> {
        let mut cursor = tip;
        let mut downloads_left = CACHED_BLOCKS;
        while !wanted.is_empty() {
            // A block is downloaded unless every wanted key has been searched in it. `None`
            // sorts first, so the minimum is a link only if each key has one.
            let links = wanted.keys().map(|key| self.searched(key)?.get(&cursor.hash).copied());
            let BlockLink { parent, time_ms } = match links.min().flatten() {
                Some(link) => link,
                None if downloads_left == 0 => break,
                None => {
                    downloads_left = downloads_left.saturating_sub(1);
                    self.read(&*chain.block(cursor.hash).await?, cursor, &mut wanted)
                }
            };

            wanted.retain(|key, since_ms| {
                let is_exhausted = time_ms < *since_ms || cursor.height == 0;
                if is_exhausted
                    && let Some((state, _)) = self.keys.get_mut(key)
                    && let KeyState::Searching(searched) = state
                {
                    *state = KeyState::Missing(std::mem::take(searched));
                }
                !is_exhausted
            });
            cursor = BlockId { height: cursor.height.saturating_sub(1), hash: parent };
        }
        Ok(())
    }

    fn searched(&self, key: &OutPoint) -> Option<&SearchedBlocks> {
        match self.state(key)? {
            KeyState::Searching(searched) => Some(searched),
            _ => None,
        }
    }

    /// Records which wanted keys a block spends, and returns its parent and time.
    fn read(
        &mut self,
        block: &Block,
        id: BlockId,
        wanted: &mut BTreeMap<OutPoint, u64>,
    ) -> BlockLink {
        for transaction in &block.txdata {
            let inputs = transaction.input.iter().map(|input| input.previous_output);
            let spent: BTreeSet<_> = inputs.filter(|key| wanted.remove(key).is_some()).collect();
            for key in spent {
                let spend = Spend { transaction: transaction.clone(), block: id };
                self.keys.insert(key, (KeyState::Spent(spend), Instant::now()));
            }
        }

        let time_ms = u64::from(block.header.time).saturating_mul(1000);
        let link = BlockLink { parent: block.header.prev_blockhash, time_ms };
        for key in wanted.keys() {
            if let Some((KeyState::Searching(searched), _)) = self.keys.get_mut(key) {
                searched.insert(id.hash, link);
            }
        }
        link
    }
}
