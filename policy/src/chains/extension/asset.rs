//! The tokens of extension families.
//!
//! An *extension family* is a group of chains that a cargo feature adds, such as Tron. All such
//! families share one `Extension` variant in each enum.

use core::fmt;

use super::ExtensionId;
use crate::chains::families;
use crate::chains::types::{Address, Asset, Family};

/// The longest address of a token, in bytes. It is that of the basic assets, since every ledger
/// entry holds an [`Asset`].
const MAX_TOKEN: usize = 32;

/// The tokens of one family, each identified by an address.
#[derive(Clone, Copy, Debug)]
pub(in crate::chains) struct TokenStandard {
    /// A number that no other family uses. Assets sort by it, also in signed text, so it never
    /// changes.
    pub(in crate::chains) number: u8,
    /// The part of an asset's name before the colon.
    pub(in crate::chains) prefix: &'static str,
}

/// A token of an extension family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExtensionAsset {
    pub(super) standard: u8,
    bytes: [u8; MAX_TOKEN],
    len: u8,
}

impl ExtensionAsset {
    /// Returns the token at an address, if the address belongs to an extension family with tokens.
    pub(in crate::chains) fn at(address: &Address) -> Option<Asset> {
        let Address::Extension(address) = address else {
            return None;
        };
        let standard = address.family.0.token_standard()?.number;
        let mut bytes = [0; MAX_TOKEN];
        bytes.get_mut(..address.bytes().len())?.copy_from_slice(address.bytes());
        Some(Asset::Extension(Self { standard, bytes, len: address.len }))
    }

    pub(in crate::chains) fn address(&self) -> Option<Address> {
        self.family()?.0.address(self.bytes.get(..usize::from(self.len))?)
    }

    fn family(&self) -> Option<(ExtensionId, TokenStandard)> {
        families().find_map(|family| {
            let Family::Extension(id) = family.info().family else {
                return None;
            };
            let standard = id.0.token_standard()?;
            if standard.number == self.standard { Some((id, standard)) } else { None }
        })
    }
}

impl fmt::Display for ExtensionAsset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.family(), self.address()) {
            (Some((_, standard)), Some(address)) => write!(f, "{}:{address}", standard.prefix),
            _ => Ok(()),
        }
    }
}
