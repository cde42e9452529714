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
use quorate_io::backoff::Backoff;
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

/// The pauses after failed scans, each of which sends megabytes.
const SCAN_BACKOFF: Backoff = Backoff::new(RETRY_PAUSE, Duration::from_secs(10 * 60));

/// The stored coins that a block spends.
struct SpentCoins {
    by_outpoint: HashMap<String, WatchedCoin>,
    /// Unless this is complete, the block may also spend old coins that are not stored.
    coverage: ScanCoverage,
}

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
        let spent = self.spent_coins(&block, height, directory).await?;
        Ok(block.with_movements(directory, &spent.by_outpoint))
    }

    /// Finds all watched coins that a block spends, from the cheapest source that has them.
    async fn spent_coins(
        &self,
        block: &BitcoinBlock,
        height: u64,
        directory: &Directory,
    ) -> Result<SpentCoins, StepError> {
        let add_and_spend = |coins, age| self.add_and_spend(block, height, directory, coins, age);

        let mut known = add_and_spend(block.created_coins(directory), DepositAge::New).await?;
        if known.coverage == ScanCoverage::Complete
            || !block.may_spend_other_coins(directory, &known.by_outpoint)
        {
            return Ok(known);
        }

        if let Some(listed) = self.blocks.spent_coins(block, directory).await? {
            return add_and_spend(listed, DepositAge::Old).await;
        }

        tracing::warn!(
            chain = %directory.chain,
            height,
            "the endpoint lists no spent outputs, so this block depends on the scan; use a node that serves getblock at verbosity 3"
        );
        while known.coverage == ScanCoverage::Pending {
            sleep(RETRY_PAUSE).await;
            known = add_and_spend(Vec::new(), DepositAge::New).await?;
        }

        // A scan after the block lacks the coins that it spends, so only its witnesses show them.
        if known.coverage == ScanCoverage::TooLate {
            return add_and_spend(block.revealed_coins(directory), DepositAge::Old).await;
        }
        Ok(known)
    }

    /// Stores the coins that were found, and marks the block's inputs as spent. It can be repeated.
    async fn add_and_spend(
        &self,
        block: &BitcoinBlock,
        height: u64,
        directory: &Directory,
        found: Vec<WatchedCoin>,
        age: DepositAge,
    ) -> Result<SpentCoins, StepError> {
        let follower = self.follower;
        let Directory { chain, last_scan, .. } = *directory;
        let inputs = block.spent_outpoints();
        let update = self.database.transact(move |tx| {
            coins::add(tx, chain, follower, &found, age)?;
            Ok(SpentCoins {
                by_outpoint: coins::spend(tx, follower, height, inputs)?,
                coverage: coin_scans::coverage(tx, follower, last_scan, height)?,
            })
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
}

impl CoinScanner {
    pub(super) const fn new(tracker: CoinTracker, chain: Chain, endpoint: String) -> Self {
        Self { tracker, chain, endpoint, part_size: MAX_SCRIPTS }
    }

    /// Scans the next addresses up to scan number `last`. Returns `false` if there are none.
    async fn scan_part(&mut self, last: u64) -> Result<bool, StepError> {
        let CoinTracker { blocks, database, follower } = &self.tracker;
        let follower = *follower;
        let chain = self.chain;
        let size = self.part_size;
        let next =
            database.transact(move |tx| coin_scans::next_part(tx, chain, follower, last, size));
        let Some(part) = next.await? else { return Ok(false) };

        let addresses = part.addresses.len();
        tracing::info!(%chain, addresses, "looking up existing coins");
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
        let last = watcher.directories.get(self.chain).map_or(0, |directory| directory.last_scan);
        let had_work = self.scan_part(last).await?;
        Ok(if had_work { Wait::None } else { Wait::ForChange })
    }

    fn retry_pause(&self, previous: Duration, _: &StepError) -> Duration {
        SCAN_BACKOFF.after(previous)
    }
}
