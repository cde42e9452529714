//! Tracks the Bitcoin coins of watched addresses, so that a block's inputs can be attributed.
//!
//! A block is reported only with all the watched coins that it spends. Otherwise a theft would be
//! missed, and change would pass for a deposit. The coins from before an address was watched come
//! from a scan, or for the blocks up to that scan from the endpoint's list of spent outputs.

#[cfg(test)]
mod tests;

use std::{collections::HashMap, time::Duration};

use quorate_chain_access::{
    bitcoin::{BitcoinBlock, BitcoinBlocks, MAX_SCRIPTS, WatchedCoin},
    directory::Directory,
    movement::Block,
    rpc::ErrorClass,
};
use quorate_chain_common::{cluster::RETRY_PAUSE, database::Database};
use quorate_policy::chain::Chain;
use tokio::time::sleep;

use super::{
    StepError, Task, Wait, Watcher,
    store::{
        addresses::DepositAge,
        coin_scans::{self, ScanCoverage},
        coins,
    },
};

const LOG_TARGET: &str = "quorate_relayer::bitcoin::blocks";

/// The longest pause after failed scans, each of which sends megabytes.
const MAX_SCAN_PAUSE: Duration = Duration::from_secs(10 * 60);

/// One endpoint's blocks, with the coins that its follower has stored.
#[derive(Clone)]
pub(super) struct CoinTracker {
    pub(super) blocks: BitcoinBlocks,
    pub(super) database: Database,
    pub(super) follower: i64,
}

impl CoinTracker {
    /// Reads a block. Blocks must be read in order, because each adds the coins that later ones
    /// spend.
    pub(super) async fn block(
        &self,
        height: u64,
        directory: &Directory,
    ) -> Result<Block, StepError> {
        let block = self.blocks.block(height).await?;
        let record = |coins, age| self.record(&block, height, directory, coins, age);
        let (mut spent, mut coverage) =
            record(block.created_coins(directory), DepositAge::New).await?;

        if coverage != ScanCoverage::Complete && block.may_spend_other_coins(directory, &spent) {
            if let Some(old) = self.blocks.spent_coins(&block, directory).await? {
                (spent, _) = record(old, DepositAge::Old).await?;
            } else {
                tracing::warn!(
                    target: LOG_TARGET,
                    chain = %directory.chain,
                    height,
                    "the endpoint lists no spent outputs, so this block depends on the scan; use a node that serves getblock at verbosity 3"
                );
                while coverage == ScanCoverage::Pending {
                    sleep(RETRY_PAUSE).await;
                    (spent, coverage) = record(Vec::new(), DepositAge::New).await?;
                }
                if coverage == ScanCoverage::TooLate {
                    (spent, _) = record(block.revealed_coins(directory), DepositAge::Old).await?;
                }
            }
        }

        Ok(block.with_movements(directory, &spent))
    }

    /// Adds coins, and returns the known ones that a block spends.
    async fn record(
        &self,
        block: &BitcoinBlock,
        height: u64,
        directory: &Directory,
        found: Vec<WatchedCoin>,
        age: DepositAge,
    ) -> Result<(HashMap<String, WatchedCoin>, ScanCoverage), StepError> {
        let (follower, chain, last) = (self.follower, directory.chain, directory.last_scan);
        let inputs = block.spent_outpoints();
        let update = self.database.transact(move |tx| {
            coins::add(tx, chain, follower, &found, age)?;
            let spent = coins::spend(tx, follower, height, inputs)?;
            Ok((spent, coin_scans::coverage(tx, follower, last, height)?))
        });
        Ok(update.await?)
    }
}

/// The task that looks up, at one endpoint, the coins from before their addresses were watched.
pub(super) struct CoinScanner {
    tracker: CoinTracker,
    chain: Chain,
    endpoint: String,
    /// The most addresses in one call.
    part_size: usize,
    /// The pause after a failure, which doubles with each one.
    pause: Duration,
}

impl CoinScanner {
    pub(super) const fn new(tracker: CoinTracker, chain: Chain, endpoint: String) -> Self {
        Self { tracker, chain, endpoint, part_size: MAX_SCRIPTS, pause: Duration::ZERO }
    }

    /// Scans the next addresses up to scan number `last`. Returns `false` if there are none.
    async fn scan_part(&mut self, last: u64) -> Result<bool, StepError> {
        let CoinTracker { blocks, database, follower } = &self.tracker;
        let (follower, chain, size) = (*follower, self.chain, self.part_size);
        let next =
            database.transact(move |tx| coin_scans::next_part(tx, chain, follower, last, size));
        let Some(part) = next.await? else { return Ok(false) };
        let addresses = part.addresses.len();
        tracing::info!(target: LOG_TARGET, %chain, addresses, "looking up existing coins");
        match blocks.scan(chain, &part.addresses).await {
            Ok((height, found)) => {
                let save = database.transact(move |tx| {
                    coins::add(tx, chain, follower, &found, DepositAge::Old)?;
                    coin_scans::finish_part(tx, follower, &part, height)
                });
                save.await?;
            }
            Err(error) if error.class() == ErrorClass::TooLarge && addresses > 1 => {
                self.part_size = addresses / 2;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(true)
    }
}

impl Task for CoinScanner {
    fn name(&self) -> String {
        format!("coin scan at endpoint {}", self.endpoint)
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let last = watcher.directories.get(self.chain).map_or(0, |it| it.last_scan);
        let result = self.scan_part(last).await;
        self.pause = match result {
            Ok(_) => Duration::ZERO,
            Err(_) => self.pause.saturating_mul(2).clamp(RETRY_PAUSE, MAX_SCAN_PAUSE),
        };
        Ok(if result? { Wait::None } else { Wait::ForChange })
    }

    fn retry_pause(&self) -> Duration {
        self.pause
    }
}
