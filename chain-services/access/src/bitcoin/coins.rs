//! The confirmed coins of one address: scanned once, then updated from new blocks.

use std::{collections::BTreeMap, time::Duration};

use ::bitcoin::{Block, OutPoint, ScriptBuf};
use tokio::time::{Instant, timeout};

use super::{node::BlockId, scan_queue::PendingScan, shared_chain::SharedChain};
use crate::rpc::RpcError;

/// The depth from which a coinbase output can be spent.
pub(super) const COINBASE_MATURITY: u64 = ::bitcoin::constants::COINBASE_MATURITY as u64;
/// The most blocks that are downloaded in place of a new scan.
const MAX_NEW_BLOCKS: u64 = 12;
/// One endpoint makes each scan, and may omit coins.
const SCAN_LIFETIME: Duration = Duration::from_secs(6 * 60 * 60);
/// The pause after a failed scan, while the coins of an earlier one are in use.
const RESCAN_PAUSE: Duration = Duration::from_secs(10 * 60);
/// The longest time for which a scan delays the tracking of sent transactions.
const SCAN_WAIT: Duration = Duration::from_secs(5);

/// A confirmed, unspent output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Coin {
    pub(super) outpoint: OutPoint,
    /// In satoshi.
    pub(super) value: u64,
    pub(super) height: u64,
    /// May be `false` for a coinbase output that was mature when it was found.
    pub(super) is_coinbase: bool,
}

impl Coin {
    pub(super) const fn is_mature(&self, tip: BlockId) -> bool {
        !self.is_coinbase || tip.confirmations_of(self.height) >= COINBASE_MATURITY
    }
}

/// The coins of one script. Each is checked against a quorum before it is spent.
#[derive(Debug)]
pub(super) struct CoinSet {
    script: ScriptBuf,
    coins: BTreeMap<OutPoint, Coin>,
    /// The block that `coins` is valid for.
    position: Option<BlockId>,
    next_scan: Option<Instant>,
    scan: Option<PendingScan>,
    ended_scans: usize,
}

pub(super) fn total<'a>(coins: impl IntoIterator<Item = &'a Coin>) -> u64 {
    coins.into_iter().fold(0, |sum, coin| sum.saturating_add(coin.value))
}

impl CoinSet {
    pub(super) const fn new(script: ScriptBuf) -> Self {
        Self {
            script,
            coins: BTreeMap::new(),
            position: None,
            next_scan: None,
            scan: None,
            ended_scans: 0,
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Coin> {
        self.coins.values()
    }

    pub(super) fn get(&self, outpoint: &OutPoint) -> Option<Coin> {
        self.coins.get(outpoint).copied()
    }

    /// Brings the coins up to the tip. Returns `false` while that takes a scan that has not ended.
    pub(super) async fn update(
        &mut self,
        chain: &SharedChain,
        tip: BlockId,
    ) -> Result<bool, RpcError> {
        let is_current = self.follow(chain, tip).await?;
        if is_current
            && self.scan.is_none()
            && self.next_scan.is_some_and(|due| Instant::now() < due)
        {
            return Ok(true);
        }

        let scan = self
            .scan
            .get_or_insert_with(|| chain.start_scan(self.script.clone(), self.ended_scans));
        let wait = if is_current { Duration::ZERO } else { SCAN_WAIT };
        let Ok(result) = timeout(wait, scan).await else { return Ok(is_current) };
        self.scan = None;
        self.ended_scans = self.ended_scans.wrapping_add(1);

        let interrupted = |_| Err(RpcError::Unavailable("the scan was interrupted".to_owned()));
        match result.unwrap_or_else(interrupted) {
            Ok((block, coins)) => {
                self.coins = coins.into_iter().map(|coin| (coin.outpoint, coin)).collect();
                self.position = Some(block);
                self.next_scan = Instant::now().checked_add(SCAN_LIFETIME);
                self.follow(chain, tip).await?;
            }
            Err(_) if is_current => self.next_scan = Instant::now().checked_add(RESCAN_PAUSE),
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Applies the blocks up to the tip. Returns `false` after a reorg or a long pause.
    async fn follow(&mut self, chain: &SharedChain, tip: BlockId) -> Result<bool, RpcError> {
        let Some(known) = self.position else { return Ok(false) };
        if tip.height.abs_diff(known.height) > MAX_NEW_BLOCKS {
            return Ok(false);
        }
        // The endpoint that scanned was ahead of the others.
        if known.height > tip.height {
            return Ok(true);
        }

        let mut blocks = Vec::new();
        let mut hash = tip.hash;
        for height in (known.height.saturating_add(1)..=tip.height).rev() {
            let block = chain.block(hash).await?;
            hash = block.header.prev_blockhash;
            blocks.push((height, block));
        }
        if hash != known.hash {
            return Ok(false);
        }

        for (height, block) in blocks.iter().rev() {
            self.apply(*height, block);
        }
        self.position = Some(tip);
        Ok(true)
    }

    fn apply(&mut self, height: u64, block: &Block) {
        for transaction in &block.txdata {
            for input in &transaction.input {
                self.coins.remove(&input.previous_output);
            }

            let is_coinbase = transaction.is_coinbase();
            let mut txid = None;
            for (vout, output) in (0..).zip(&transaction.output) {
                if output.script_pubkey == self.script {
                    let txid = *txid.get_or_insert_with(|| transaction.compute_txid());
                    let outpoint = OutPoint { txid, vout };
                    let value = output.value.to_sat();
                    self.coins.insert(outpoint, Coin { outpoint, value, height, is_coinbase });
                }
            }
        }
    }
}
