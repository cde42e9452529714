//! The addresses and tokens that a block reader looks for.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use quorate_policy::{
    chain::{Address, Asset, Chain},
    document::Document,
    wallet_selector::wallet_id,
};

/// The watched addresses of one chain, with the facts that describe their movements.
#[derive(Debug)]
pub struct Directory {
    /// The chain.
    pub chain: Chain,
    /// The number of endpoints that must report a movement before it is trusted.
    pub quorum: usize,
    /// The wallet selector of each address.
    pub accounts: Arc<HashMap<Address, String>>,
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
        self.accounts.contains_key(&address)
    }

    /// Returns the wallet selector of an address in text form.
    pub fn account(&self, address: &str) -> Option<&str> {
        self.accounts.get(&Address::parse(address).ok()?).map(String::as_str)
    }

    /// Returns the id of a watched address's wallet.
    pub fn wallet(&self, address: Address) -> Option<&str> {
        self.accounts.get(&address).map(|account| wallet_id(account))
    }

    /// Returns whether an address has a selector such as `hot/7`.
    pub fn is_deposit_address(&self, address: Address) -> bool {
        self.accounts.get(&address).is_some_and(|account| wallet_id(account) != account)
    }

    /// Returns a value that differs between directories that find different movements.
    pub fn scope(&self) -> String {
        format!("{} {} {}", self.accounts.len(), self.tokens.len(), self.last_scan)
    }
}
