//! The confirmed coins of one address: scanned once, then updated from new blocks.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use ::bitcoin::{Block, OutPoint, ScriptBuf};

use super::{
    node::{BlockId, Node},
    scan,
};
use crate::chains::{driver::Account, rpc::RpcError};

/// The most blocks that are downloaded in place of a new scan.
const MAX_NEW_BLOCKS: u64 = 12;
/// One endpoint makes each scan, and may omit coins.
const SCAN_LIFETIME: Duration = Duration::from_secs(6 * 60 * 60);

/// A confirmed, unspent output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Coin {
    pub(super) outpoint: OutPoint,
    /// In satoshi.
    pub(super) value: u64,
    pub(super) height: u64,
}

/// The coins of one script. Each is checked against a quorum before it is spent.
#[derive(Debug)]
pub(super) struct CoinSet {
    script: ScriptBuf,
    coins: BTreeMap<OutPoint, Coin>,
    /// The block that `coins` is valid for, and the time of the last scan.
    position: Option<(BlockId, Instant)>,
}

pub(super) fn total<'a>(coins: impl IntoIterator<Item = &'a Coin>) -> u64 {
    coins.into_iter().fold(0, |sum, coin| sum.saturating_add(coin.value))
}

impl CoinSet {
    pub(super) const fn new(script: ScriptBuf) -> Self {
        Self { script, coins: BTreeMap::new(), position: None }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Coin> {
        self.coins.values()
    }

    pub(super) fn get(&self, outpoint: &OutPoint) -> Option<Coin> {
        self.coins.get(outpoint).copied()
    }

    pub(super) async fn update(
        &mut self,
        account: &Account,
        node: &Node,
        tip: BlockId,
    ) -> Result<(), RpcError> {
        if !self.follow(node, tip).await? {
            let (block, coins) = scan::coins_of(account, &self.script).await?;
            self.coins = coins.into_iter().map(|coin| (coin.outpoint, coin)).collect();
            self.position = Some((block, Instant::now()));
        }
        Ok(())
    }

    /// Applies the blocks up to the tip. Returns `false` after a reorg or a long pause.
    async fn follow(&mut self, node: &Node, tip: BlockId) -> Result<bool, RpcError> {
        let Some((known, scanned)) = self.position else { return Ok(false) };
        if scanned.elapsed() > SCAN_LIFETIME || tip.height.abs_diff(known.height) > MAX_NEW_BLOCKS {
            return Ok(false);
        }
        // The endpoint that scanned was ahead of the others.
        if known.height > tip.height {
            return Ok(true);
        }
        let (mut blocks, mut hash) = (Vec::new(), tip.hash);
        for height in (known.height.saturating_add(1)..=tip.height).rev() {
            let block = node.block(hash).await?;
            hash = block.header.prev_blockhash;
            blocks.push((height, block));
        }
        if hash != known.hash {
            return Ok(false);
        }
        for (height, block) in blocks.iter().rev() {
            self.apply(*height, block);
        }
        self.position = Some((tip, scanned));
        Ok(true)
    }

    fn apply(&mut self, height: u64, block: &Block) {
        for transaction in &block.txdata {
            for input in &transaction.input {
                self.coins.remove(&input.previous_output);
            }
            let mut txid = None;
            for (vout, output) in (0..).zip(&transaction.output) {
                if output.script_pubkey == self.script {
                    let txid = *txid.get_or_insert_with(|| transaction.compute_txid());
                    let (outpoint, value) = (OutPoint { txid, vout }, output.value.to_sat());
                    self.coins.insert(outpoint, Coin { outpoint, value, height });
                }
            }
        }
    }
}
