//! The second layer: the chain families, their registry, and the types that their interface names.
//!
//! Everything that is specific to a family lives in its folder, behind [`ChainFamily`]. The rest of
//! the workspace reaches it through this registry. See `docs/internals/adding-a-chain.md`.
//!
//! A *family* is a group of chains with one transaction format. A *kind* is the name by which rules
//! match an effect, such as `erc20_transfer`; the *basic* kinds are those that every build has.
//! An *opaque* message is signed without being decoded.

pub mod address;
pub mod attempts;
pub mod bitcoin;
pub mod calls;
pub mod conflict;
pub mod context;
pub mod evm;
#[cfg_attr(not(feature = "tron"), expect(dead_code, reason = "only the families use some helpers"))]
pub mod extension;
pub mod family;
pub mod hooks;
pub mod intent;
pub mod message;
#[cfg(feature = "opaque")]
mod opaque;
#[cfg(not(quorate_node_only))]
pub mod pasted;
pub mod payload;
pub(crate) mod refusal;
#[cfg(feature = "bitcoin")]
mod secp256k1;
pub mod solana;
#[cfg(feature = "testchain")]
mod testchain;
pub(crate) mod transaction;
#[cfg(feature = "tron")]
mod tron;
pub(crate) mod types;

use self::family::ChainFamily;
use self::types::{Address, Asset, Chain, Coin, Family, Kind};

/// Declares the registry. Each argument is an optional family: its cargo feature, which is also its
/// chain prefix, and its implementation.
macro_rules! registry {
    ($($feature:literal => $family:expr,)*) => {
        static FAMILIES: &[&dyn ChainFamily] = &[
            &bitcoin::family::Bitcoin,
            &evm::family::Evm,
            &solana::family::Solana,
            $(#[cfg(feature = $feature)] &$family,)*
        ];
        pub(crate) const OPTIONAL_FAMILIES: &[&str] = &[$($feature),*];
    };
}

registry! {
    "opaque" => opaque::Opaque,
    "testchain" => testchain::TestChain,
    "tron" => tron::Tron,
}

/// Parses a chain name in a policy. If the family exists but is not in this build, the error names
/// the feature that adds it.
pub(crate) fn parse_in_policy(text: &str) -> Result<Chain, String> {
    Chain::parse(text).map_err(|error| {
        let prefix = text.split_once(':').map_or(text, |(prefix, _)| prefix);
        let is_built = families().any(|family| family.info().prefix == prefix);
        if is_built || !OPTIONAL_FAMILIES.contains(&prefix) {
            return error.to_string();
        }
        format!(
            "this build does not support {prefix} chains; use a build with the cargo feature `quorate-policy/{prefix}`"
        )
    })
}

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
        Family::Extension(id) => id.implementation(),
    }
}

/// Returns the payload of a request for an opaque message, or `None` if the family decodes its own.
#[cfg(not(quorate_node_only))]
#[must_use]
pub fn opaque_payload(family: Family, message: &[u8]) -> Option<Vec<u8>> {
    Some([opaque_prefix(family)?, message].concat())
}

/// Returns the message in the payload of a request, if it is an opaque one.
#[cfg(not(quorate_node_only))]
#[must_use]
pub fn opaque_message(family: Family, raw: &[u8]) -> Option<&[u8]> {
    raw.strip_prefix(opaque_prefix(family)?)
}

#[cfg(not(quorate_node_only))]
fn opaque_prefix(family: Family) -> Option<&'static [u8]> {
    let family = Some(implementation(family)).filter(|family| !family.decodes_effects())?;
    Some(family.messages()?.text_prefix())
}

/// Returns the family that an address belongs to.
#[must_use]
pub fn family_of_address(address: &Address) -> &'static dyn ChainFamily {
    implementation(address.family())
}

/// Returns the mint of a token that wraps the native coin, one to one.
pub(crate) fn wrapping_mint(asset: Asset) -> Option<Address> {
    let mint = token_address(asset)?;
    family_of_address(&mint).token_accounts()?.native_mints().contains(&mint).then_some(mint)
}

/// Returns the contract or mint of a token, or `None` for a native coin.
#[must_use]
pub fn token_address(asset: Asset) -> Option<Address> {
    match asset {
        Asset::Erc20(contract) => Some(Address::Ethereum(contract)),
        Asset::Native => None,
        Asset::SplMint(mint) => Some(Address::Solana(mint)),
        Asset::Extension(token) => token.address(),
    }
}

/// Returns the token with this contract or mint, or `None` if the address's family has no tokens.
#[must_use]
pub fn token_at(address: Address) -> Option<Asset> {
    match address {
        Address::Bitcoin(_) => None,
        Address::Ethereum(contract) => Some(Asset::Erc20(contract)),
        Address::Solana(mint) => Some(Asset::SplMint(mint)),
        Address::Extension(_) => extension::asset::ExtensionAsset::at(&address),
    }
}

/// Returns the basic kind that a kind acts like, which for a basic kind is itself.
#[must_use]
pub const fn kind_class(kind: Kind) -> Kind {
    kind.class()
}

/// Returns every transfer kind of this build, the basic ones first.
pub fn all_kinds() -> impl Iterator<Item = Kind> {
    Kind::all()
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

    /// Returns whether signers know what a signature on this chain does.
    pub(crate) fn decodes_effects(self) -> bool {
        self.implementation().decodes_effects()
    }

    pub(crate) fn coin(self) -> Coin {
        self.implementation().coin(self)
    }
}
