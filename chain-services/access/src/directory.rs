//! The addresses and tokens that a block reader looks for.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
};

use quorate_policy::{
    chain::{Address, Asset, BitcoinAddress, Chain},
    document::Document,
    wallet_selector::wallet_id,
};

/// An address in half the space of an [`Address`], which has room for the longest of any chain.
#[derive(Debug)]
enum CompactAddress {
    Bitcoin(BitcoinAddress),
    Ethereum([u8; 20]),
    Other(Box<Address>),
}

impl CompactAddress {
    fn new(address: Address) -> Self {
        match address {
            Address::Bitcoin(address) => Self::Bitcoin(address),
            Address::Ethereum(bytes) => Self::Ethereum(bytes),
            other => Self::Other(Box::new(other)),
        }
    }

    fn get(&self) -> Address {
        match self {
            Self::Bitcoin(address) => Address::Bitcoin(*address),
            Self::Ethereum(bytes) => Address::Ethereum(*bytes),
            Self::Other(address) => **address,
        }
    }
}

/// Distinct addresses, each with its wallet selector. There can be millions, so they are a sorted
/// list: a hash map takes several times the memory.
#[derive(Debug, Default)]
pub struct Accounts(Vec<(CompactAddress, Arc<str>)>);

impl Accounts {
    /// Returns the wallet selector of an address.
    pub fn get(&self, address: Address) -> Option<&str> {
        let index = self.0.binary_search_by_key(&address, |(known, _)| known.get()).ok()?;
        self.0.get(index).map(|(_, selector)| &**selector)
    }

    /// Returns the number of addresses.
    pub const fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = Address> {
        self.0.iter().map(|(address, _)| address.get())
    }
}

impl<S: Into<Arc<str>>> FromIterator<(Address, S)> for Accounts {
    fn from_iter<I: IntoIterator<Item = (Address, S)>>(accounts: I) -> Self {
        let compact = |(address, selector): (_, S)| (CompactAddress::new(address), selector.into());
        let mut accounts = Vec::from_iter(accounts.into_iter().map(compact));
        accounts.sort_unstable_by_key(|(address, _)| address.get());
        Self(accounts)
    }
}

/// The watched addresses of one chain, with the facts that describe their movements.
#[derive(Debug)]
pub struct Directory {
    /// The chain.
    pub chain: Chain,
    /// The number of endpoints that must report a movement before it is trusted.
    pub quorum: usize,
    /// The watched addresses.
    pub accounts: Arc<Accounts>,
    /// The tokens that the policy trusts.
    pub tokens: BTreeSet<Asset>,
    /// It rises whenever addresses are added that may have coins from before they were watched.
    pub last_scan: u64,
    /// The active policy.
    pub policy: Arc<Document>,
    /// The addresses on the block lists.
    pub blocked: Arc<HashSet<Address>>,
}

impl Directory {
    /// Returns whether an address is watched.
    pub fn has(&self, address: Address) -> bool {
        self.accounts.get(address).is_some()
    }

    /// Returns the wallet selector of an address in text form.
    pub fn account(&self, address: &str) -> Option<&str> {
        self.accounts.get(Address::parse(address).ok()?)
    }

    /// Returns the id of a watched address's wallet.
    pub fn wallet(&self, address: Address) -> Option<&str> {
        self.accounts.get(address).map(wallet_id)
    }

    /// Returns whether an address has a selector such as `hot/7`.
    pub fn is_deposit_address(&self, address: Address) -> bool {
        self.accounts.get(address).is_some_and(|account| wallet_id(account) != account)
    }

    /// Returns a value that differs between directories that find different movements.
    pub fn scope(&self) -> String {
        format!("{} {} {}", self.accounts.count(), self.tokens.len(), self.last_scan)
    }
}
