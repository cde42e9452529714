//! Asks a chain's endpoints about balances and past blocks. Only a quorum's answer counts.
//!
//! A *holding* is one asset at one address. A *reading* is one endpoint's balances of several
//! holdings, with the range of blocks from which it may have answered. The *ledger* is the branch
//! of blocks that is booked, and its *tip* the newest.

use std::time::Duration;

use quorate_chain_access::{
    balances::{BalanceReader, BlockRef, Reading},
    changes::InnerTransfer,
    directory::Directory,
    movement::Block,
    rpc::{Endpoints, ErrorClass, Priority, RpcError, too_few},
    settings::ChainSettings,
};
use quorate_chain_common::database::Database;
use quorate_policy::chain::{Address, Asset, Chain};
use tokio::time::{Instant, sleep};

use super::{
    comparison::{self, Comparison, ComparisonTarget},
    quorum::{self, CallResults, EndpointCall},
};
use crate::watcher::{
    StepError,
    source::Source,
    store::{
        Stored, Tx,
        holdings::Holding,
        ledger::{self, LedgerBlock},
        postings::{self, Posting},
    },
};

/// The longest wait for the ledger to reach the block of a reading, and the pause between looks.
const LEDGER_WAIT: Duration = Duration::from_secs(30);
const LEDGER_POLL: Duration = Duration::from_millis(200);

/// A block as a quorum reads it now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RereadBlock {
    pub(super) block: LedgerBlock,
    /// The changes of watched balances that its transactions and receipts state.
    pub(super) postings: Vec<Posting>,
    pub(super) chosen_payees: Vec<ChosenPayee>,
    /// The withdrawals of validators, which no trace shows.
    pub(super) payouts: Vec<InnerTransfer>,
    /// Whether all its transactions are readable. Otherwise a gain without a posting may be the
    /// wallet's own money, so neither a trace nor a balance makes it a deposit.
    pub(super) is_complete: bool,
}

/// A watched address that is named in the input of a transaction from a watched address. Coins that
/// reach it in that transaction are the wallet's own, not a deposit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ChosenPayee {
    pub(super) address: Address,
    pub(super) transaction: String,
}

impl RereadBlock {
    fn new(chain: Chain, height: u64, block: Block) -> Self {
        let postings = postings::of_block(chain, &block);

        let mut chosen_payees = Vec::new();
        for mention in block.mentions {
            if let Some(transaction) = mention.own_transaction {
                chosen_payees.push(ChosenPayee { address: mention.address, transaction });
            }
        }

        Self {
            block: LedgerBlock { height, hash: block.hash, time_ms: block.time_ms },
            postings,
            chosen_payees,
            payouts: block.payouts,
            is_complete: block.unreadable.is_empty(),
        }
    }
}

/// The endpoints of one chain.
pub(super) struct QuorumReader {
    pub(super) chain: Chain,
    quorum: usize,
    balances: Vec<BalanceReader>,
    /// Empty on Bitcoin, whose blocks are never read again.
    blocks: Vec<Source>,
}

impl QuorumReader {
    pub(super) fn new(settings: &ChainSettings, endpoints: &Endpoints) -> Self {
        let endpoints = endpoints.with_priority(Priority::Search);
        let blocks =
            endpoints.iter().filter_map(|endpoint| Source::new(endpoint.clone(), settings));
        let balances =
            endpoints.iter().map(|endpoint| BalanceReader::new(endpoint.clone(), settings));
        Self {
            chain: settings.chain,
            quorum: endpoints.quorum(),
            balances: balances.collect(),
            blocks: blocks.collect(),
        }
    }

    /// Returns the most holdings that one comparison should be given.
    pub(super) fn batch_size(&self) -> usize {
        self.balances.iter().map(BalanceReader::batch_size).min().unwrap_or(1).max(1)
    }

    /// Returns the calls that comparing this many holdings takes at the least capable endpoint.
    pub(super) fn calls(&self, holdings: usize) -> u32 {
        self.balances.iter().map(|reader| reader.calls(holdings)).max().unwrap_or(0)
    }

    /// Returns whether the endpoints can be asked for the balances after a given block.
    pub(super) fn has_history(&self) -> bool {
        self.balances.iter().all(BalanceReader::has_history)
    }

    /// Compares balances with the books, each after the block that its reading names.
    pub(super) async fn compare(
        &self,
        database: &Database,
        holdings: &[Holding],
        target: ComparisonTarget,
    ) -> Result<Vec<Comparison>, StepError> {
        let chain = self.chain;
        let quorum = self.quorum;
        let height = target.height();

        let hash = database.transact(move |tx| ledger::hash_at(tx, chain, height)).await?;
        let CallResults { answers: mut readings, errors } =
            self.read_balances(holdings, &BlockRef { height, hash }).await;

        // An endpoint lacks a past block's state if it says so, or answers from another block.
        let mut without_state =
            errors.iter().filter(|error| error.class() == ErrorClass::Pruned).count();
        if matches!(target, ComparisonTarget::Past(_)) {
            let from_other_block =
                readings.extract_if(.., |reading| reading.heights != (height..=height)).count();
            without_state = without_state.saturating_add(from_other_block);
        }

        // If too few endpoints are left for a quorum, asking again will not help.
        if self.has_history() && self.balances.len().saturating_sub(without_state) < quorum {
            return Ok(vec![Comparison::Pruned; holdings.len()]);
        }
        if readings.len() < quorum {
            return Err(too_few(readings.len(), quorum, errors).into());
        }

        if matches!(target, ComparisonTarget::Tip(_)) {
            self.await_ledger(database, &readings).await?;
        }
        let holdings = holdings.to_vec();
        let compare =
            move |tx: &Tx<'_>| comparison::compare(tx, chain, quorum, &holdings, &readings, target);
        Ok(database.transact(compare).await?)
    }

    async fn read_balances(&self, holdings: &[Holding], block: &BlockRef) -> CallResults<Reading> {
        let pairs: Vec<(Address, Asset)> =
            holdings.iter().map(|holding| (holding.address, holding.asset)).collect();

        let mut calls: Vec<EndpointCall<'_, Reading>> = Vec::with_capacity(self.balances.len());
        for reader in &self.balances {
            calls.push(Box::pin(reader.read(&pairs, block)));
        }
        quorum::collect(calls, self.quorum, is_same_reading).await
    }

    /// Waits until the ledger has the blocks of a quorum's readings, which can be newer than the
    /// tip that was asked for. Only then can they be compared with the books.
    async fn await_ledger(&self, database: &Database, readings: &[Reading]) -> Stored<()> {
        let chain = self.chain;
        let started = Instant::now();

        while started.elapsed() < LEDGER_WAIT {
            let extent = database.transact(move |tx| ledger::extent(tx, chain)).await?;
            let reached = extent.map_or(0, |extent| {
                readings.iter().filter(|reading| *reading.heights.end() <= extent.tip).count()
            });
            if reached >= self.quorum {
                break;
            }
            sleep(LEDGER_POLL).await;
        }
        Ok(())
    }

    /// Returns whether a token may be the chain's coin under another name: its balance at an
    /// address is that of the coin, divided by one of the `scales`.
    pub(super) async fn mirrors_coins(
        &self,
        token: Holding,
        scales: &[u64],
        height: u64,
    ) -> Result<bool, RpcError> {
        let pairs = &[(token.address, Asset::Native), (token.address, token.asset)];
        let block = &BlockRef { height, hash: None };

        let mut calls: Vec<EndpointCall<'_, bool>> = Vec::with_capacity(self.balances.len());
        for reader in &self.balances {
            calls.push(Box::pin(async move {
                let reading = reader.read(pairs, block).await?;
                Ok(may_be_mirror(&reading, scales))
            }));
        }
        quorum::agreed(calls, self.quorum).await
    }

    /// Returns the block that the chain now has at this height.
    pub(super) async fn reread(
        &self,
        height: u64,
        directory: &Directory,
    ) -> Result<RereadBlock, RpcError> {
        let mut calls: Vec<EndpointCall<'_, RereadBlock>> = Vec::with_capacity(self.blocks.len());
        for source in &self.blocks {
            calls.push(Box::pin(async move {
                let block = source.block(height, directory).await?;
                Ok(RereadBlock::new(directory.chain, height, block))
            }));
        }
        quorum::agreed(calls, self.quorum).await
    }

    /// Returns the hash of the block that the chain now has at this height.
    pub(super) async fn hash(
        &self,
        height: u64,
        directory: &Directory,
    ) -> Result<String, RpcError> {
        let mut calls: Vec<EndpointCall<'_, String>> = Vec::with_capacity(self.blocks.len());
        for source in &self.blocks {
            calls.push(Box::pin(source.hash(height, directory)));
        }
        quorum::agreed(calls, self.quorum).await
    }

    /// Returns the coins that contracts moved in a block, as traces of its transactions show them,
    /// or `None` if a quorum has no traces.
    pub(super) async fn inner_transfers(
        &self,
        block: &LedgerBlock,
        directory: &Directory,
    ) -> Result<Option<Vec<InnerTransfer>>, RpcError> {
        let mut calls: Vec<EndpointCall<'_, _>> = Vec::with_capacity(self.balances.len());
        for reader in &self.balances {
            calls.push(Box::pin(reader.inner_transfers(block.height, &block.hash, directory)));
        }
        quorum::agreed(calls, self.quorum).await
    }
}

/// Compares the blocks too, so that an endpoint which names a wrong one cannot end the wait with
/// the right amounts.
fn is_same_reading(left: &Reading, right: &Reading) -> bool {
    left.amounts == right.amounts && left.heights == right.heights && left.hash == right.hash
}

/// Returns whether a reading of the coin and a token leaves open that the token is the coin under
/// another name. Only two balances of one block can rule that out.
fn may_be_mirror(reading: &Reading, scales: &[u64]) -> bool {
    let &[Some(coins), Some(tokens)] = reading.amounts.as_slice() else { return true };
    if reading.heights.start() != reading.heights.end() {
        return true;
    }
    scales.iter().any(|&scale| coins.scaled_floor(1, scale) == Some(tokens))
}
