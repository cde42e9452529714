//! Caches the endpoints' answers about past blocks. Each query is made once, also if it fails, so
//! the searches of one batch share their calls.
//!
//! A *holding* is one asset at one address, and its *difference* is its balance on the chain minus
//! the sum of its rows. A *search* looks for the blocks in which a difference arose.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
};

use quorate_chain_access::{changes::InnerTransfer, directory::Directory, rpc::RpcError};
use quorate_chain_common::database::Database;
use quorate_proto::books::SignedAmount;

use super::{
    comparison::{Comparison, ComparisonTarget},
    quorum_reader::{QuorumReader, RereadBlock},
};
use crate::watcher::{
    StepError,
    store::{
        holdings::Holding,
        ledger::{self, LedgerBlock},
    },
};

/// The results of one query, by height.
type Answers<T> = HashMap<u64, Result<T, RpcError>>;

/// A cache of the endpoints' answers about past blocks.
pub(super) struct ChainHistory<'a> {
    pub(super) reader: &'a QuorumReader,
    pub(super) database: &'a Database,
    pub(super) directory: &'a Arc<Directory>,
    /// The holdings that are searched. One call compares them all.
    holdings: Vec<Holding>,
    comparisons: Answers<Vec<Comparison>>,
    blocks: Answers<Arc<RereadBlock>>,
    hashes: Answers<String>,
    traces: Answers<Option<Vec<InnerTransfer>>>,
}

impl<'a> ChainHistory<'a> {
    pub(super) fn new(
        reader: &'a QuorumReader,
        database: &'a Database,
        directory: &'a Arc<Directory>,
        holdings: Vec<Holding>,
    ) -> Self {
        Self {
            reader,
            database,
            directory,
            holdings,
            comparisons: Answers::new(),
            blocks: Answers::new(),
            hashes: Answers::new(),
            traces: Answers::new(),
        }
    }

    /// Returns a holding's difference after a block, or `None` if that cannot be read any more.
    pub(super) async fn difference(
        &mut self,
        holding: Holding,
        height: u64,
    ) -> Result<Option<SignedAmount>, StepError> {
        let target = ComparisonTarget::Past(height);
        let query = self.reader.compare(self.database, &self.holdings, target);
        let comparisons = cached(&mut self.comparisons, height, query).await?;

        let position = self.holdings.iter().position(|searched| *searched == holding);
        let own_comparison = position.and_then(|position| comparisons.get(position));
        match own_comparison {
            None | Some(Comparison::Undecided) => {
                let cause = format!("the endpoints disagree about a balance in block {height}");
                Err(RpcError::Disagreement(cause).into())
            }
            Some(comparison) => Ok(comparison.difference()),
        }
    }

    /// Reads a block again. Fails if the endpoints now have another block than the booked one.
    pub(super) async fn block(&mut self, height: u64) -> Result<Arc<RereadBlock>, StepError> {
        let query = async { Ok(Arc::new(self.reader.reread(height, self.directory).await?)) };
        let reread = cached(&mut self.blocks, height, query).await?;

        let chain = self.reader.chain;
        let booked = self.database.transact(move |tx| ledger::hash_at(tx, chain, height)).await?;
        if booked.is_some_and(|hash| hash != reread.block.hash) {
            return Err(RpcError::Disagreement(format!("block {height} has been replaced")).into());
        }
        Ok(Arc::clone(reread))
    }

    /// Returns the hash of the block that the chain now has at this height.
    pub(super) async fn hash(&mut self, height: u64) -> Result<&String, StepError> {
        let query = async { Ok(self.reader.hash(height, self.directory).await?) };
        cached(&mut self.hashes, height, query).await
    }

    /// Returns the coins that contracts moved in a block. They show only in traces of its
    /// transactions, so the result is empty unless a quorum has the same traces.
    pub(super) async fn inner_transfers(
        &mut self,
        block: &LedgerBlock,
    ) -> Result<&[InnerTransfer], StepError> {
        let query = async { Ok(self.reader.inner_transfers(block, self.directory).await?) };
        match cached(&mut self.traces, block.height, query).await {
            Ok(Some(transfers)) => Ok(transfers.as_slice()),
            // Without a quorum for the traces, the balances still prove the block.
            Ok(None) | Err(StepError::Rpc(RpcError::Disagreement(_))) => Ok(&[]),
            Err(error) => Err(error),
        }
    }
}

/// Returns the result for a height, and runs `query` only if there is none yet. A failure of the
/// endpoints is kept like an answer; one of the journal is not.
async fn cached<T>(
    answers: &mut Answers<T>,
    height: u64,
    query: impl Future<Output = Result<T, StepError>>,
) -> Result<&T, StepError> {
    let result = match answers.entry(height) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(slot) => match query.await {
            Ok(answer) => slot.insert(Ok(answer)),
            Err(StepError::Rpc(error)) => slot.insert(Err(error)),
            Err(error) => return Err(error),
        },
    };
    result.as_ref().map_err(|error| error.clone().into())
}
