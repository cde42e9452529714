//! The families beyond Bitcoin, Ethereum and Solana, which share the variant `Extension` of each
//! enum. A new family therefore needs no change outside its folder.
//!
//! A *family* is a group of chains with one transaction format, such as Tron's networks. The enums
//! concerned include `Chain`, `Family` and `Address`.

pub mod asset;
pub mod kind;

use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};

use self::asset::TokenStandard;
use super::family::ChainFamily;
use super::types::{Address, Chain, Family};

/// The longest address of an extension family, in bytes.
const MAX_ADDRESS: usize = 64;

/// A family whose chains and addresses are `Extension` variants.
pub(super) trait Extension: ChainFamily {
    /// Returns the canonical text of an address with these bytes.
    fn format_address(&self, bytes: &[u8]) -> String;

    /// Returns the family's token standard, if it has tokens.
    fn token_standard(&self) -> Option<TokenStandard> {
        None
    }
}

/// The identifier of an extension family. It compares by the family's prefix.
#[derive(Clone, Copy)]
pub struct ExtensionId(&'static dyn Extension);

/// A chain of an extension family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExtensionChain {
    pub(super) family: ExtensionId,
    network: &'static str,
}

/// An address of an extension family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExtensionAddress {
    pub(super) family: ExtensionId,
    bytes: [u8; MAX_ADDRESS],
    len: u8,
}

impl ExtensionId {
    pub(super) const fn new(family: &'static dyn Extension) -> Self {
        Self(family)
    }

    pub(super) const fn family(self) -> Family {
        Family::Extension(self)
    }

    pub(super) const fn chain(self, network: &'static str) -> Chain {
        Chain::Extension(ExtensionChain { family: self, network })
    }

    /// Returns `None` for more than [`MAX_ADDRESS`] bytes.
    pub(super) fn address(self, address: &[u8]) -> Option<Address> {
        let mut bytes = [0; MAX_ADDRESS];
        bytes.get_mut(..address.len())?.copy_from_slice(address);
        let len = u8::try_from(address.len()).ok()?;
        Some(Address::Extension(ExtensionAddress { family: self, bytes, len }))
    }

    /// Returns the address with these bytes, whose number is checked at compile time.
    pub(super) fn fixed_address<const N: usize>(self, address: [u8; N]) -> Address {
        const { assert!(N <= MAX_ADDRESS) };
        let bytes = core::array::from_fn(|index| address.get(index).copied().unwrap_or(0));
        let [len, ..] = N.to_le_bytes();
        Address::Extension(ExtensionAddress { family: self, bytes, len })
    }

    pub(super) fn implementation(self) -> &'static dyn ChainFamily {
        self.0
    }

    fn prefix(self) -> &'static str {
        self.0.info().prefix
    }
}

impl ExtensionAddress {
    pub(super) fn bytes(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.len)).unwrap_or_default()
    }
}

impl PartialEq for ExtensionId {
    fn eq(&self, other: &Self) -> bool {
        self.prefix() == other.prefix()
    }
}

impl Eq for ExtensionId {}

impl PartialOrd for ExtensionId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ExtensionId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.prefix().cmp(other.prefix())
    }
}

impl Hash for ExtensionId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.prefix().hash(state);
    }
}

impl fmt::Debug for ExtensionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.prefix())
    }
}

impl fmt::Display for ExtensionChain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.family.prefix(), self.network)
    }
}

impl fmt::Display for ExtensionAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.family.0.format_address(self.bytes()))
    }
}
