//! The balances of many addresses at one block. Each family's `holdings` module reads them.

use std::collections::BTreeMap;

use ::bitcoin::OutPoint;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};

/// The most concurrent calls to a chain or to the coordinator.
pub const CONCURRENCY: usize = 8;

/// An unspent Bitcoin output.
#[derive(Clone, Copy, Debug)]
pub struct Utxo {
    /// Its transaction and index.
    pub outpoint: OutPoint,
    /// In satoshi.
    pub value: u64,
    /// The height of the block that created it.
    pub height: u64,
}

/// The assets of one address.
#[derive(Clone, Debug, Default)]
pub struct Holdings {
    /// The balances above zero.
    pub balances: BTreeMap<Asset, Amount>,
    /// On Bitcoin, the outputs that make up the balance.
    pub coins: Vec<Utxo>,
}

/// The funded addresses of one chain at one block.
#[derive(Debug)]
pub struct Snapshot {
    /// The block's height.
    pub block: u64,
    /// `None` on Solana, whose balances cannot be read at a chosen slot.
    pub block_hash: Option<String>,
    /// The assets of each address.
    pub accounts: BTreeMap<Address, Holdings>,
}

impl Snapshot {
    /// Creates a snapshot without addresses.
    pub const fn new(block: u64, block_hash: Option<String>) -> Self {
        Self { block, block_hash, accounts: BTreeMap::new() }
    }

    /// Records a balance, unless it is zero.
    pub fn add(&mut self, address: Address, asset: Asset, amount: Amount) {
        if !amount.is_zero() {
            self.accounts.entry(address).or_default().balances.insert(asset, amount);
        }
    }

    /// Returns each address's balance of each asset.
    pub fn balances(&self) -> impl Iterator<Item = (Address, Asset, Amount)> {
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
pub struct Comparison {
    /// The height of the chain at the time.
    pub newest_block: u64,
    /// A description of each difference.
    pub mismatches: Vec<String>,
}
