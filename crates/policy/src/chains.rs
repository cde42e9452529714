//! The registry of chain families.
//!
//! Everything that is specific to a family lives in its folder, behind [`ChainFamily`]. The rest of
//! the workspace reaches it through this registry. See `docs/internals/adding-a-chain.md`.

pub mod bitcoin;
pub mod evm;
pub(crate) mod family;
pub(crate) mod hooks;
pub(crate) mod refusal;
#[cfg(feature = "bitcoin")]
mod secp256k1;
pub mod solana;
pub(crate) mod types;

use self::family::ChainFamily;
use self::types::{Address, Asset, Chain, Coin, Family};

static FAMILIES: &[&dyn ChainFamily] =
    &[&bitcoin::family::Bitcoin, &evm::family::Evm, &solana::family::Solana];

/// Returns every family of this build.
pub fn families() -> impl Iterator<Item = &'static dyn ChainFamily> {
    FAMILIES.iter().copied()
}

/// Returns the implementation of a family.
#[must_use]
pub fn implementation(family: Family) -> &'static dyn ChainFamily {
    match family {
        Family::Bitcoin => &bitcoin::family::Bitcoin,
        Family::Ethereum => &evm::family::Evm,
        Family::Solana => &solana::family::Solana,
    }
}

/// Returns the family that an address belongs to.
#[must_use]
pub fn family_of_address(address: &Address) -> &'static dyn ChainFamily {
    implementation(address.family())
}

/// Returns the contract or mint of a token, or `None` for a native coin.
#[must_use]
pub const fn token_address(asset: Asset) -> Option<Address> {
    match asset {
        Asset::Erc20(contract) => Some(Address::Ethereum(contract)),
        Asset::Native => None,
        Asset::SplMint(mint) => Some(Address::Solana(mint)),
    }
}

/// Derives the token accounts of `owner` for `mint`, one for each token program. Yields nothing if
/// the family has no token accounts, or if the two addresses belong to different families.
pub fn token_accounts(owner: Address, mint: Address) -> impl Iterator<Item = Address> {
    let hook = family_of_address(&owner).token_accounts().into_iter();
    hook.flat_map(move |hook| {
        (0..hook.programs()).filter_map(move |program| hook.derive(&owner, &mint, program))
    })
}

impl Chain {
    pub(crate) fn implementation(self) -> &'static dyn ChainFamily {
        implementation(self.family())
    }

    pub(crate) fn coin(self) -> Coin {
        self.implementation().coin(self)
    }
}
