//! The blocks of one endpoint, on the chains where any block can be read by itself.

use quorate_chain_access::{
    directory::Directory,
    evm::EvmBlocks,
    movement::{Block, Head, number_repeats},
    rpc::{Endpoint, RpcError},
    settings::ChainSettings,
    solana::SolanaBlocks,
    tron::TronBlocks,
};
use quorate_policy::chain::Family;

/// A reader of one endpoint's blocks.
pub(super) enum Source {
    Evm(EvmBlocks),
    Solana(SolanaBlocks),
    Tron(TronBlocks),
}

impl Source {
    /// Returns `None` on Bitcoin.
    pub(super) fn new(endpoint: Endpoint, settings: &ChainSettings) -> Option<Self> {
        Some(match settings.chain.family() {
            Family::Bitcoin => return None,
            Family::Ethereum => Self::Evm(EvmBlocks::new(endpoint, settings)),
            Family::Solana => Self::Solana(SolanaBlocks::new(endpoint)),
            #[allow(clippy::allow_attributes, unreachable_patterns, reason = "Tron is optional")]
            _ => Self::Tron(TronBlocks::new(endpoint)),
        })
    }

    pub(super) async fn head(&self) -> Result<Head, RpcError> {
        match self {
            Self::Evm(source) => source.head().await,
            Self::Solana(source) => source.head().await,
            Self::Tron(source) => source.head().await,
        }
    }

    /// Returns the heights in a span at which there are blocks.
    pub(super) async fn heights(&self, first: u64, last: u64) -> Result<Vec<u64>, RpcError> {
        match self {
            Self::Solana(source) => source.slots(first, last).await,
            Self::Evm(_) | Self::Tron(_) => Ok((first..=last).collect()),
        }
    }

    pub(super) async fn hash(
        &self,
        height: u64,
        directory: &Directory,
    ) -> Result<String, RpcError> {
        match self {
            Self::Evm(source) => source.hash(height).await,
            Self::Solana(_) | Self::Tron(_) => Ok(self.block(height, directory).await?.hash),
        }
    }

    pub(super) async fn block(
        &self,
        height: u64,
        directory: &Directory,
    ) -> Result<Block, RpcError> {
        let mut block = match self {
            Self::Evm(source) => source.block(height, directory).await?,
            Self::Solana(source) => source.block(height, directory).await?,
            Self::Tron(source) => source.block(height, directory).await?,
        };
        number_repeats(directory.chain, &mut block.movements);
        Ok(block)
    }
}
