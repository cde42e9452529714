//! Proofs of reserves: signed ownership messages, and balances at named blocks.

mod format;
mod prove;
mod verify;

use std::collections::BTreeSet;

use quorate_chain_access::{
    access::{ChainAccess, ChainError},
    bitcoin, evm,
    holdings::{Comparison, Snapshot},
    solana,
};
use quorate_policy::chain::{Address, Asset, Chain};

pub use self::{
    format::{RESERVES_STATEMENT, ReserveProof, check_challenge},
    prove::{FundedAddresses, PendingSignature, ProofOutcome},
    verify::{ChainReserves, ReserveReport},
};

/// A chain family whose reserves can be proved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProvableFamily {
    Bitcoin,
    Evm,
    Solana,
}

impl ProvableFamily {
    const fn of(chain: Chain) -> Option<Self> {
        match chain {
            Chain::Bitcoin(_) => Some(Self::Bitcoin),
            Chain::Ethereum(_) => Some(Self::Evm),
            Chain::SolanaDevnet | Chain::SolanaLocalnet | Chain::SolanaMainnet => {
                Some(Self::Solana)
            }
            #[allow(clippy::allow_attributes, unreachable_patterns, reason = "Tron is optional")]
            _ => None,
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
    let mut pairs = Vec::new();
    for &address in addresses {
        for &asset in &assets {
            pairs.push((address, asset));
        }
    }

    let (settings, endpoints) = access.open(chain)?;
    Ok(match family(chain)? {
        ProvableFamily::Bitcoin => bitcoin::holdings::read(endpoints, addresses).await?,
        ProvableFamily::Evm => {
            evm::holdings::read(endpoints, settings.confirmations, &pairs).await?
        }
        ProvableFamily::Solana => solana::holdings::read(&endpoints, &pairs).await?,
    })
}

/// Compares stated balances with the chain.
async fn compare(
    access: &ChainAccess,
    chain: Chain,
    snapshot: &Snapshot,
) -> Result<Comparison, ChainError> {
    let (_, endpoints) = access.open(chain)?;
    Ok(match family(chain)? {
        ProvableFamily::Bitcoin => bitcoin::holdings::compare(endpoints, snapshot).await?,
        ProvableFamily::Evm => evm::holdings::compare(endpoints, snapshot).await?,
        ProvableFamily::Solana => solana::holdings::compare(&endpoints, snapshot).await?,
    })
}
