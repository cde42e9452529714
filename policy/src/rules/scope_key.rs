//! The scopes in which spending is summed.

use core::fmt;

use crate::base::id::WalletId;
use crate::chains::types::{Address, Asset, Chain};

/// The scope of a sum or count. Its text is unique and suitable as a row key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScopeKey {
    /// An asset, from every wallet of the chain.
    Asset {
        /// The chain.
        chain: Chain,
        /// The asset.
        asset: Asset,
    },
    /// A destination, from every wallet of the chain.
    Destination {
        /// The chain.
        chain: Chain,
        /// The destination.
        to: Address,
        /// One asset, or `None` for all, which is meaningful only for counts.
        asset: Option<Asset>,
    },
    /// One wallet.
    Wallet {
        /// The wallet.
        wallet: WalletId,
        /// One asset, or `None` for all, which is meaningful only for counts.
        asset: Option<Asset>,
    },
}

impl fmt::Display for ScopeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let any =
            |asset: &Option<Asset>| asset.map_or_else(|| "*".to_owned(), |asset| asset.to_string());
        match self {
            Self::Asset { chain, asset } => write!(f, "asset/{chain}/{asset}"),
            Self::Destination { chain, to, asset } => {
                write!(f, "destination/{chain}/{to}/{}", any(asset))
            }
            Self::Wallet { wallet, asset } => write!(f, "wallet/{wallet}/{}", any(asset)),
        }
    }
}
