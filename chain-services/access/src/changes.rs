//! The changes of watched balances in a block, from which the watcher writes its books.
//!
//! The changes of an address and asset in a block add up to the change of its balance, except for
//! coins that contracts send and tokens that move without an event. They follow from the block and
//! the directory alone, in the same order at every endpoint, whichever queries it serves.

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};
use quorate_proto::books::SignedAmount;
use serde::{Deserialize, Serialize};

use crate::{
    directory::Directory,
    movement::{Block, Movement, MovementKind},
};

/// The cause of a [`BalanceChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// A payment from or to the address.
    Transfer,
    /// The fee of a transaction.
    Fee,
    /// Coins locked in a Solana account, or returned from one.
    Rent,
    /// Tokens in a Solana account that no transfer can spend. Balance readings leave them out.
    Unspendable,
    /// A coinbase output, which only a much later block can spend.
    Immature,
}

/// A change of one watched address's balance, never zero. A transfer between two watched addresses
/// is two changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalanceChange {
    /// The watched address.
    pub address: Address,
    /// The coin or token.
    pub asset: Asset,
    /// Negative for a loss.
    pub amount: SignedAmount,
    /// The reason for the change.
    pub cause: Cause,
    /// As in a movement.
    pub transaction: String,
    /// The sender of a gain, or the recipient of a loss.
    pub counterparty: Option<Address>,
    /// The position, among the block's movements, of the deposit that reports this gain.
    pub deposit: Option<usize>,
}

/// A watched address that a transaction names in its data or events. A contract may have paid it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mention {
    /// The watched address.
    pub address: Address,
    /// That transaction, if a watched address sent it and its input names the address.
    pub own_transaction: Option<String>,
}

/// Coins that a contract sent to or from a watched address, in a call that was not reverted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InnerTransfer {
    /// Empty for a validator's withdrawal, which has no sender either.
    pub transaction: String,
    /// The sender of the transaction.
    pub origin: Address,
    /// The account that lost the coins.
    pub from: Address,
    /// The account that gained them.
    pub to: Address,
    /// In base units.
    pub amount: Amount,
}

/// Adds the movements and changes of one transaction to its block.
pub struct ChangeLog<'a> {
    /// The watched addresses.
    pub directory: &'a Directory,
    /// The transaction's hash or signature.
    pub transaction: String,
    /// The block that is being read.
    pub block: &'a mut Block,
}

impl ChangeLog<'_> {
    /// Returns the movement's position in the block.
    pub fn add_movement(&mut self, movement: Movement) -> usize {
        let position = self.block.movements.len();
        self.block.movements.push(movement);
        position
    }

    /// Adds a change, unless it is zero or its address is not watched.
    pub fn add(
        &mut self,
        address: Address,
        (asset, amount): (Asset, SignedAmount),
        cause: Cause,
        counterparty: Option<Address>,
        deposit: Option<usize>,
    ) {
        if !amount.is_zero() && self.directory.has(address) {
            let transaction = self.transaction.clone();
            let change =
                BalanceChange { address, asset, amount, cause, transaction, counterparty, deposit };
            self.block.changes.push(change);
        }
    }

    pub(crate) fn add_fee(&mut self, payer: Address, fee: Amount) {
        self.add(payer, (Asset::Native, SignedAmount::from(fee).negated()), Cause::Fee, None, None);
    }

    /// Adds each watched side of a transfer, and the deposit of a watched recipient.
    pub fn add_transfer(
        &mut self,
        (from, to): (Address, Option<Address>),
        value @ (asset, amount): (Asset, Amount),
    ) {
        let gain = SignedAmount::from(amount);
        self.add(from, (asset, gain.negated()), Cause::Transfer, to, None);
        if let Some(to) = to
            && !gain.is_zero()
            && self.directory.has(to)
        {
            let deposit =
                Movement::new(MovementKind::Deposit, to, &self.transaction, value, [from]);
            let deposit = self.add_movement(deposit);
            self.add(to, (asset, gain), Cause::Transfer, Some(from), Some(deposit));
        }
    }
}

/// Describes each change as `ADDRESS AMOUNT [token] CAUSE [COUNTERPARTY] [#DEPOSIT]`.
#[cfg(test)]
pub(crate) fn describe(block: &Block, names: &[(Address, &str)]) -> Vec<String> {
    crate::fuzzing::assert_deposits_have_changes(block);
    let name = |address| {
        names.iter().find(|named| named.0 == address).map_or("?", |named| named.1).to_owned()
    };
    let line = |change: &BalanceChange| {
        let parts = [
            Some(format!("{} {}", name(change.address), change.amount)),
            (change.asset != Asset::Native).then(|| "token".to_owned()),
            Some(format!("{:?}", change.cause)),
            change.counterparty.map(name),
            change.deposit.map(|position| format!("#{position}")),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join(" ")
    };
    block.changes.iter().map(line).collect()
}
