//! Chains, addresses, assets and transfer kinds, as a policy names them.

pub use crate::chains::bitcoin::address::{BitcoinAddress, BitcoinScript};
pub use crate::chains::types::{
    Address, Asset, Chain, ChainError, Coin, Family, Kind, Network, Selector, SpellingError,
};
pub use crate::chains::{
    all_kinds, families, family_of_address, implementation, kind_class, token_accounts,
    token_address, token_at,
};
#[cfg(not(quorate_node_only))]
pub use crate::chains::{opaque_message, opaque_payload};
