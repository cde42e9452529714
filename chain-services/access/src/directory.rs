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
pub(crate) struct Directory {
    pub(crate) chain: Chain,
    /// The number of endpoints that must report a movement before it is trusted.
    pub(crate) quorum: usize,
    /// The wallet selector of each address.
    pub(crate) accounts: Arc<HashMap<Address, String>>,
    pub(crate) tokens: BTreeSet<Asset>,
    /// The number of the newest addresses that may have coins from before they were watched.
    pub(crate) last_scan: u64,
    pub(crate) policy: Arc<Document>,
    pub(crate) blocked: Arc<HashSet<Address>>,
}

impl Directory {
    pub(crate) fn has(&self, address: Address) -> bool {
        self.accounts.contains_key(&address)
    }

    /// Returns the wallet selector of an address in text form.
    pub(crate) fn account(&self, address: &str) -> Option<&str> {
        self.accounts.get(&Address::parse(address).ok()?).map(String::as_str)
    }

    pub(crate) fn wallet(&self, address: Address) -> Option<&str> {
        self.accounts.get(&address).map(|account| wallet_id(account))
    }

    /// Returns whether an address has a selector such as `hot/7`.
    pub(crate) fn is_deposit_address(&self, address: Address) -> bool {
        self.accounts.get(&address).is_some_and(|account| wallet_id(account) != account)
    }

    /// Returns a value that differs between directories that find different movements.
    pub(crate) fn scope(&self) -> String {
        format!("{} {} {}", self.accounts.len(), self.tokens.len(), self.last_scan)
    }
}
