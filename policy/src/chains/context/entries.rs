//! The entries of a policy that decoders read.

use std::collections::BTreeMap;

use crate::chains::types::{Address, Asset, Chain};

/// The unit of one asset, in which its amounts are displayed and may be written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AssetEntry {
    /// The chain it is on.
    pub chain: Chain,
    /// A token, or the coin of an EVM chain other than Ethereum.
    pub asset: Asset,
    /// The symbol after its amounts, such as `USDC`.
    pub name: String,
    /// The number of decimals.
    pub decimals: u8,
}

/// An ERC-4337 contract wallet that implements the standard `execute` functions. Nodes cannot read
/// its code, so the policy's signers vouch for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SmartAccount {
    pub(crate) chain: Chain,
    pub(crate) address: Address,
    /// The contract that verifies its user operations.
    pub(crate) entry_point: Address,
}

/// The smart accounts of a document, by chain and address.
pub(crate) type SmartAccounts = BTreeMap<(Chain, Address), SmartAccount>;

impl SmartAccount {
    pub(crate) const fn key(&self) -> (Chain, Address) {
        (self.chain, self.address)
    }

    /// Returns the name under which changes to the entry are reported.
    pub(crate) fn name(&self) -> String {
        format!("{} ({})", self.address, self.chain)
    }
}
