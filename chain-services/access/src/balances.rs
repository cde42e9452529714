//! The balances of watched addresses at one endpoint, with which the watcher reconciles its books.

use std::{ops::RangeInclusive, sync::Arc};

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};

use crate::{
    bitcoin::{self, BitcoinBalances},
    changes::InnerTransfer,
    directory::Directory,
    evm::{self, EvmBalances, TraceReader},
    families,
    rpc::{Endpoint, Priority, RpcError},
    settings::ChainSettings,
    solana::{self, SolanaBalances},
    tron::{self, TronBalances, TronBlocks},
};

/// The block after which balances are wanted.
#[derive(Clone, Debug)]
pub struct BlockRef {
    /// Its height.
    pub height: u64,
    /// `None` for a final block, which its height identifies.
    pub hash: Option<String>,
}

/// The balances that one endpoint reports.
#[derive(Clone, Debug)]
pub struct Reading {
    /// Each amount is the balance after some block in this range.
    pub heights: RangeInclusive<u64>,
    /// The hash of that block, if the range is one block and the endpoint names it.
    pub hash: Option<String>,
    /// One for each pair; `None` if the token does not report a balance.
    pub amounts: Vec<Option<Amount>>,
}

enum Source {
    Bitcoin(BitcoinBalances),
    Evm(EvmBalances, TraceReader),
    Solana(SolanaBalances),
    Tron(TronBalances, Box<TronBlocks>),
}

/// The balances at one endpoint. Its clones share what they learn about the endpoint's limits.
#[derive(Clone)]
pub struct BalanceReader {
    endpoint: Endpoint,
    source: Arc<Source>,
}

impl BalanceReader {
    /// Chooses the reader of the chain's family.
    pub fn new(endpoint: Endpoint, settings: &ChainSettings) -> Self {
        // At this priority, only a rate limit pauses the endpoint for its other users.
        let own = || endpoint.with_priority(Priority::Search);
        let source = match families::name(settings.chain) {
            "bitcoin" => Source::Bitcoin(BitcoinBalances::new(own())),
            "solana" => Source::Solana(SolanaBalances::new(own())),
            "tron" => Source::Tron(TronBalances::new(own()), Box::new(TronBlocks::new(own()))),
            _ => Source::Evm(EvmBalances::new(own()), TraceReader::new(own())),
        };
        Self { endpoint, source: Arc::new(source) }
    }

    /// Returns the most pairs that one [`Self::read`] should be given.
    pub fn batch_size(&self) -> usize {
        match *self.source {
            Source::Bitcoin(_) => bitcoin::MAX_SCRIPTS,
            Source::Evm(..) => evm::MAX_BALANCES,
            Source::Solana(_) => solana::MAX_ACCOUNTS,
            Source::Tron(..) => tron::MAX_BALANCES,
        }
    }

    /// Returns the calls that a read of this many pairs takes, with the limits that are known now.
    pub fn calls(&self, pairs: usize) -> u32 {
        let calls = match &*self.source {
            Source::Bitcoin(_) | Source::Solana(_) => pairs.div_ceil(self.batch_size()),
            Source::Evm(balances, _) => balances.calls(pairs),
            Source::Tron(..) => TronBalances::calls(pairs),
        };
        u32::try_from(calls).unwrap_or(u32::MAX)
    }

    /// Returns whether [`Self::read`] asks for the given block, which an endpoint may ignore.
    /// Otherwise it reads the final state, or on Bitcoin the newest.
    pub fn has_history(&self) -> bool {
        matches!(*self.source, Source::Evm(..))
    }

    /// Reads the balance of each address and asset. If the endpoint has deleted the block's state,
    /// the error has the class `Pruned`.
    pub async fn read(
        &self,
        pairs: &[(Address, Asset)],
        at: &BlockRef,
    ) -> Result<Reading, RpcError> {
        self.endpoint.check_identity().await?;
        match &*self.source {
            Source::Bitcoin(balances) => balances.read(pairs).await,
            Source::Evm(balances, _) => balances.read(pairs, at).await,
            Source::Solana(balances) => balances.read(pairs).await,
            Source::Tron(balances, _) => balances.read(pairs).await,
        }
    }

    /// Returns the coins that contracts moved from or to watched addresses in a block, sorted, or
    /// `None` if the endpoint cannot tell. On Bitcoin and Solana, a block's changes are complete.
    pub async fn inner_transfers(
        &self,
        height: u64,
        hash: &str,
        directory: &Directory,
    ) -> Result<Option<Vec<InnerTransfer>>, RpcError> {
        self.endpoint.check_identity().await?;
        let mut found = match &*self.source {
            Source::Bitcoin(_) | Source::Solana(_) => Some(Vec::new()),
            Source::Evm(_, traces) => traces.inner_transfers(height, hash, directory).await?,
            Source::Tron(_, blocks) => blocks.inner_transfers(height, hash, directory).await?,
        };
        if let Some(transfers) = &mut found {
            transfers.sort();
        }
        Ok(found)
    }
}
