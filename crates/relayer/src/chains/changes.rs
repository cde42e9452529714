//! The changes of watched balances in a block, from which the watcher writes its books.
//!
//! The changes of an address and asset in a block add up to the change of its balance, except for
//! coins that contracts send and tokens that move without an event. They follow from the block and
//! the directory alone, in the same order at every endpoint, whichever queries it serves.

use quorate_policy::chain::{Address, Asset};
use quorate_proto::books::SignedAmount;
use serde::{Deserialize, Serialize};

/// The cause of a [`BalanceChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Cause {
    Transfer,
    Fee,
    /// Coins locked in a Solana account, or returned from one.
    Rent,
    /// Tokens in a Solana account that no transfer can spend. Balance readings leave them out.
    Unspendable,
    /// A coinbase output, which a transaction in the block at this height can first spend.
    Immature(u64),
}

/// A change of one watched address's balance, never zero. A transfer between two watched addresses
/// is two changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BalanceChange {
    pub(crate) address: Address,
    pub(crate) asset: Asset,
    pub(crate) amount: SignedAmount,
    pub(crate) cause: Cause,
    /// As in a movement.
    pub(crate) transaction: String,
    /// The sender of a gain, or the recipient of a loss.
    pub(crate) counterparty: Option<Address>,
    /// The position, among the block's movements, of the deposit that reports this gain.
    pub(crate) deposit: Option<usize>,
}

/// A watched address that a transaction names in its data or events. A contract may have paid it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mention {
    pub(crate) address: Address,
    /// Whether a watched address sent that transaction, with coins.
    pub(crate) is_own_payment: bool,
}

/// Coins that a contract sent to or from a watched address, in a call that was not reverted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InnerTransfer {
    pub(crate) transaction: String,
    /// The sender of the transaction.
    pub(crate) origin: Address,
    pub(crate) from: Address,
    pub(crate) to: Address,
    pub(crate) amount: quorate_policy::amount::Amount,
}
