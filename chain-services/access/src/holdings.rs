//! The balances of many addresses at one block. Each family's `holdings` module reads them.

use std::collections::BTreeMap;

use ::bitcoin::OutPoint;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};

/// The most concurrent calls to a chain or to the coordinator.
pub(crate) const CONCURRENCY: usize = 8;

/// An unspent Bitcoin output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Utxo {
    pub(crate) outpoint: OutPoint,
    /// In satoshi.
    pub(crate) value: u64,
    pub(crate) height: u64,
}

/// The assets of one address.
#[derive(Clone, Debug, Default)]
pub(crate) struct Holdings {
    pub(crate) balances: BTreeMap<Asset, Amount>,
    pub(crate) coins: Vec<Utxo>,
}

/// The funded addresses of one chain at one block.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) block: u64,
    /// `None` on Solana, whose balances cannot be read at a chosen slot.
    pub(crate) block_hash: Option<String>,
    pub(crate) accounts: BTreeMap<Address, Holdings>,
}

impl Snapshot {
    pub(crate) const fn new(block: u64, block_hash: Option<String>) -> Self {
        Self { block, block_hash, accounts: BTreeMap::new() }
    }

    /// Records a balance, unless it is zero.
    pub(crate) fn add(&mut self, address: Address, asset: Asset, amount: Amount) {
        if !amount.is_zero() {
            self.accounts.entry(address).or_default().balances.insert(asset, amount);
        }
    }

    pub(crate) fn balances(&self) -> impl Iterator<Item = (Address, Asset, Amount)> {
        self.accounts.iter().flat_map(|(address, holdings)| {
            holdings.balances.iter().map(|(asset, amount)| (*address, *asset, *amount))
        })
    }

    /// Returns the mismatch if the chain has no block of this height, or another one.
    pub(crate) fn block_mismatch(&self, newest: u64, hash: Option<String>) -> Option<String> {
        let block = self.block;
        match hash {
            None => Some(format!("block {block} does not exist yet; the newest is {newest}")),
            Some(hash) if Some(&hash) == self.block_hash.as_ref() => None,
            Some(hash) => Some(format!("block {block} has the hash {hash}, not the stated one")),
        }
    }
}

/// The result of comparing a snapshot with its chain.
#[derive(Debug)]
pub(crate) struct Comparison {
    pub(crate) newest_block: u64,
    pub(crate) mismatches: Vec<String>,
}
