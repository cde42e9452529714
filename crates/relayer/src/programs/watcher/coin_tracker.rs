//! Tracks the Bitcoin coins of watched addresses, so that a block's inputs can be attributed.

use super::{StepError, store::coins};
use crate::{
    chains::{bitcoin::BitcoinBlocks, directory::Directory, movement::Block},
    programs::journal::Database,
};

const LOG_TARGET: &str = "quorate_relayer::bitcoin::blocks";

/// One endpoint's blocks, with the coins that its follower has stored.
pub(super) struct CoinTracker {
    pub(super) blocks: BitcoinBlocks,
    pub(super) database: Database,
    pub(super) follower: i64,
}

impl CoinTracker {
    /// Looks up the coins that the addresses had before they were watched.
    pub(super) async fn find_existing_coins(&self, directory: &Directory) -> Result<(), StepError> {
        let (follower, chain, last) = (self.follower, directory.chain, directory.last_scan);
        let new =
            self.database.transact(move |tx| coins::unscanned(tx, chain, follower, last)).await?;
        if new.is_empty() {
            return Ok(());
        }
        let mut scan = self.blocks.coin_scan(chain, &new);
        let addresses = scan.remaining_addresses();
        tracing::info!(target: LOG_TARGET, %chain, addresses, "looking up existing coins");
        while let Some(found) = scan.next_batch().await? {
            self.database.transact(move |tx| coins::add(tx, chain, follower, &found, true)).await?;
        }
        Ok(self.database.transact(move |tx| coins::set_scanned(tx, follower, last)).await?)
    }

    /// Reads a block. Blocks must be read in order, because each adds the coins that later ones
    /// spend.
    pub(super) async fn block(
        &self,
        height: u64,
        directory: &Directory,
    ) -> Result<Block, StepError> {
        let block = self.blocks.block(height).await?;
        let (follower, chain) = (self.follower, directory.chain);
        let (created, inputs) = (block.created_coins(directory), block.spent_outpoints());
        let update = self.database.transact(move |tx| {
            coins::add(tx, chain, follower, &created, false)?;
            coins::spend(tx, follower, height, inputs)
        });
        Ok(block.with_movements(directory, &update.await?))
    }
}
