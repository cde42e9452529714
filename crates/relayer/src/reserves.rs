//! Proofs of reserves: signed ownership messages, and balances at named blocks.

mod format;
mod prove;
mod verify;

use std::collections::{BTreeMap, BTreeSet};

use ::bitcoin::OutPoint;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
};

use crate::access::{ChainAccess, ChainError};

pub(crate) mod api {
    pub use super::{
        format::{RESERVES_STATEMENT, ReserveProof, check_challenge},
        is_provable,
        prove::{FundedAddresses, PendingSignature, ProofOutcome},
        verify::{ChainReserves, ReserveReport},
    };
}

/// The most concurrent calls to a chain or to the coordinator.
pub(crate) const CONCURRENCY: usize = 8;

/// An unspent Bitcoin output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Utxo {
    pub(crate) outpoint: OutPoint,
    /// In satoshi.
    pub(crate) value: u64,
    pub(crate) height: u64,
}

/// The assets of one address.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holdings {
    pub(crate) balances: BTreeMap<Asset, Amount>,
    pub(crate) coins: Vec<Utxo>,
}

/// The funded addresses of one chain at one block.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) block: u64,
    /// `None` on Solana, whose balances cannot be read at a chosen slot.
    pub(crate) block_hash: Option<String>,
    pub(crate) accounts: BTreeMap<Address, Holdings>,
}

impl Snapshot {
    pub(crate) const fn new(block: u64, block_hash: Option<String>) -> Self {
        Self { block, block_hash, accounts: BTreeMap::new() }
    }

    /// Records a balance, unless it is zero.
    pub(crate) fn add(&mut self, address: Address, asset: Asset, amount: Amount) {
        if !amount.is_zero() {
            self.accounts.entry(address).or_default().balances.insert(asset, amount);
        }
    }

    pub(crate) fn balances(&self) -> impl Iterator<Item = (Address, Asset, Amount)> {
        self.accounts.iter().flat_map(|(address, holdings)| {
            holdings.balances.iter().map(|(asset, amount)| (*address, *asset, *amount))
        })
    }

    /// Returns the mismatch if the chain has no block of this height, or another one.
    pub(crate) fn block_mismatch(&self, newest: u64, hash: Option<String>) -> Option<String> {
        let block = self.block;
        match hash {
            None => Some(format!("block {block} does not exist yet; the newest is {newest}")),
            Some(hash) if Some(&hash) == self.block_hash.as_ref() => None,
            Some(hash) => Some(format!("block {block} has the hash {hash}, not the stated one")),
        }
    }
}

/// The result of comparing a snapshot with its chain.
#[derive(Debug)]
pub(crate) struct Comparison {
    pub(crate) newest_block: u64,
    pub(crate) mismatches: Vec<String>,
}

/// A chain family whose reserves can be proved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProvableFamily {
    Bitcoin,
    Evm,
    Solana,
}

impl ProvableFamily {
    const fn of(chain: Chain) -> Option<Self> {
        if matches!(chain, Chain::Bitcoin(_)) {
            Some(Self::Bitcoin)
        } else if matches!(chain, Chain::Ethereum(_)) {
            Some(Self::Evm)
        } else if matches!(
            chain,
            Chain::SolanaDevnet | Chain::SolanaLocalnet | Chain::SolanaMainnet
        ) {
            Some(Self::Solana)
        } else {
            None
        }
    }
}

/// Returns whether proofs of reserves support a chain.
#[must_use]
pub const fn is_provable(chain: Chain) -> bool {
    ProvableFamily::of(chain).is_some()
}

fn family(chain: Chain) -> Result<ProvableFamily, ChainError> {
    let unsupported = || ChainError::Invalid(format!("proofs of reserves do not support {chain}"));
    ProvableFamily::of(chain).ok_or_else(unsupported)
}

/// Reads the coin and token balances of addresses.
async fn read(
    access: &ChainAccess,
    chain: Chain,
    addresses: &[Address],
    tokens: BTreeSet<Asset>,
) -> Result<Snapshot, ChainError> {
    let assets: Vec<Asset> = tokens.into_iter().chain([Asset::Native]).collect();
    let pairs = addresses.iter().flat_map(|it| assets.iter().map(|asset| (*it, *asset)));
    let pairs: Vec<(Address, Asset)> = pairs.collect();
    let (settings, endpoints) = access.open(chain)?;
    Ok(match family(chain)? {
        ProvableFamily::Bitcoin => crate::bitcoin::holdings::read(endpoints, addresses).await?,
        ProvableFamily::Evm => {
            crate::evm::holdings::read(endpoints, settings.confirmations, &pairs).await?
        }
        ProvableFamily::Solana => crate::solana::holdings::read(&endpoints, &pairs).await?,
    })
}

async fn compare(
    access: &ChainAccess,
    chain: Chain,
    snapshot: &Snapshot,
) -> Result<Comparison, ChainError> {
    let (_, endpoints) = access.open(chain)?;
    Ok(match family(chain)? {
        ProvableFamily::Bitcoin => crate::bitcoin::holdings::compare(endpoints, snapshot).await?,
        ProvableFamily::Evm => crate::evm::holdings::compare(endpoints, snapshot).await?,
        ProvableFamily::Solana => crate::solana::holdings::compare(&endpoints, snapshot).await?,
    })
}
