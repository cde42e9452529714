//! Event logs, and the token transfers in them.

use std::collections::BTreeSet;

use alloy_primitives::{Address, B256, Bytes, U64, U256};
use alloy_sol_types::{SolEvent, sol};
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset},
};
use quorate_proto::books::SignedAmount;
use serde::Deserialize;

use super::transaction::{Transfer, to_amount};
use crate::directory::Directory;

sol! {
    event TransferSingle(address indexed operator, address indexed from, address indexed to, uint256 id, uint256 value);
    event TransferBatch(address indexed operator, address indexed from, address indexed to, uint256[] ids, uint256[] values);
    // WETH9 emits these in place of `Transfer` when it wraps and unwraps coins.
    event Deposit(address indexed owner, uint256 amount);
    event Withdrawal(address indexed owner, uint256 amount);
}

pub(super) const TRANSFER_EVENTS: [B256; 3] =
    [Transfer::SIGNATURE_HASH, TransferSingle::SIGNATURE_HASH, TransferBatch::SIGNATURE_HASH];

#[derive(Debug, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Log {
    pub(super) address: Address,
    pub(super) topics: Vec<B256>,
    pub(super) data: Bytes,
    pub(super) block_number: Option<U64>,
    pub(super) block_hash: Option<B256>,
    pub(super) transaction_hash: B256,
    log_index: U64,
}

impl Log {
    /// Returns whether it is an ERC-20 transfer whose amount is not one word.
    pub(super) fn has_malformed_amount(&self) -> bool {
        matches!(*self.topics.as_slice(), [Transfer::SIGNATURE_HASH, _, _])
            && self.data.len() != B256::len_bytes()
    }
}

/// A transfer that a token reports.
pub(super) struct TokenTransfer {
    pub(super) from: ChainAddress,
    pub(super) to: ChainAddress,
    pub(super) asset: Asset,
    pub(super) amount: Amount,
    pub(super) log_index: U64,
}

pub(super) fn account(address: Address) -> ChainAddress {
    ChainAddress::Ethereum(address.into_array())
}

pub(super) fn token_at(contract: Address) -> Asset {
    Asset::Erc20(contract.into_array())
}

/// Returns the contracts of the ERC-20 tokens among these assets.
pub(super) fn contracts_of(tokens: &BTreeSet<Asset>) -> Vec<Address> {
    let contract = |asset: &Asset| match asset {
        Asset::Erc20(token) => Some(Address::from(*token)),
        _ => None,
    };
    tokens.iter().filter_map(contract).collect()
}

/// Returns the known token for which the logs of one transaction show that `owner` has wrapped or
/// unwrapped coins, and the change of its balance. A token that also reports a transfer is left out.
pub(super) fn wrapped_coins(
    logs: &[Log],
    owner: Address,
    directory: &Directory,
) -> Option<(Address, SignedAmount)> {
    let read = |log: &Log| {
        let amount = SignedAmount::from(to_amount(U256::try_from_be_slice(&log.data)?));
        let change = match *log.topics.as_slice() {
            [Deposit::SIGNATURE_HASH, named] if named == owner.into_word() => amount,
            [Withdrawal::SIGNATURE_HASH, named] if named == owner.into_word() => amount.negated(),
            _ => return None,
        };
        let is_known = directory.tokens.contains(&token_at(log.address));
        is_known.then_some((log.address, change))
    };
    let (token, change) = logs.iter().find_map(read)?;

    let is_transfer = |log: &Log| log.address == token && TokenTransfer::read(log).is_some();
    (!logs.iter().any(is_transfer)).then_some((token, change))
}

impl TokenTransfer {
    /// Reads an event of ERC-20, ERC-721 or ERC-1155. Anybody can cause one of zero tokens.
    pub(super) fn read(log: &Log) -> Option<Self> {
        let topics = || log.topics.iter().copied();
        let (from, to, amount) = match *log.topics.as_slice() {
            [Transfer::SIGNATURE_HASH, from, to] => (from, to, U256::try_from_be_slice(&log.data)?),
            [Transfer::SIGNATURE_HASH, from, to, _id] => (from, to, U256::ONE),
            [TransferSingle::SIGNATURE_HASH, _, from, to] => {
                (from, to, TransferSingle::decode_raw_log(topics(), &log.data).ok()?.value)
            }
            [TransferBatch::SIGNATURE_HASH, _, from, to] => {
                let values = TransferBatch::decode_raw_log(topics(), &log.data).ok()?.values;
                (from, to, values.into_iter().fold(U256::ZERO, U256::saturating_add))
            }
            _ => return None,
        };
        if amount.is_zero() {
            return None;
        }

        let [from, to] = [from, to].map(|word| account(Address::from_word(word)));
        let asset = token_at(log.address);
        let amount = to_amount(amount);
        (from != to).then_some(Self { from, to, asset, amount, log_index: log.log_index })
    }

    /// Returns whether it moves a known token from or to a watched address.
    pub(super) fn concerns(&self, directory: &Directory) -> bool {
        directory.tokens.contains(&self.asset)
            && (directory.has(self.from) || directory.has(self.to))
    }
}
