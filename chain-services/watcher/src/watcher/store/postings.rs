//! *Postings*: the balance changes on which endpoints vote, and the rows that they become.
//!
//! A block lists each deposit twice: as a *movement*, which raises the webhooks, and as a balance
//! change. The change's row takes the movement's id, so that a backend credits the deposit once. A
//! deposit is *held* if it cannot be spent; one transaction can pay both a held and a spendable
//! part to a *holding*, which is one asset at one address.

use std::collections::HashMap;

use quorate_chain_access::{
    changes::{BalanceChange, Cause},
    directory::Directory,
    movement::{Block, Movement},
};
use quorate_policy::chain::Chain;
use quorate_proto::books::{RowKind, SignedAmount};
use serde::{Deserialize, Serialize};

use super::{
    Stored, Tx,
    entries::{Announcement, Entry},
    holdings::Holding,
    ledger::LedgerBlock,
    row_ids::{self, ChangeIds},
    screening,
};

/// A balance change with its row's id. It names no block, so that it stays the same in a reorg.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Posting {
    pub(crate) id: String,
    pub(crate) address: String,
    pub(crate) asset: String,
    pub(crate) amount: SignedAmount,
    pub(crate) cause: Cause,
    pub(crate) transaction: String,
    pub(crate) counterparty: Option<String>,
    /// The known senders, if it is a deposit.
    senders: Option<Vec<String>>,
    /// Whether it has a movement of its own, which then raises the deposit's events.
    is_movement: bool,
}

/// The way in which a posting has reached the books.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PostingSource {
    /// A quorum reported it with its block.
    Vote,
    /// A search found it later, so its deposit has raised no event, and its outflow may be
    /// unchecked.
    Search,
}

pub(super) const fn is_held(cause: Cause) -> bool {
    matches!(cause, Cause::Unspendable | Cause::Immature)
}

/// A holding in one transaction. The held and the spendable part of a deposit have it in common.
#[derive(PartialEq, Eq, Hash)]
struct DepositKey<'a> {
    transaction: &'a str,
    holding: Holding,
}

impl<'a> DepositKey<'a> {
    fn of(change: &'a BalanceChange) -> Self {
        let holding = Holding { address: change.address, asset: change.asset };
        Self { transaction: &change.transaction, holding }
    }
}

/// The deposits of a block that have a held part.
struct HeldDeposits<'a> {
    movements: &'a [Movement],
    /// The position of each among the movements.
    positions: HashMap<DepositKey<'a>, usize>,
}

impl<'a> HeldDeposits<'a> {
    fn of(block: &'a Block) -> Self {
        let mut positions = HashMap::new();
        for change in &block.changes {
            if is_held(change.cause)
                && let Some(position) = change.deposit
            {
                positions.insert(DepositKey::of(change), position);
            }
        }
        Self { movements: &block.movements, positions }
    }

    /// Returns the held deposit of which a change is the spendable part, if any.
    fn with_spendable_part(&self, change: &'a BalanceChange) -> Option<&'a Movement> {
        if change.cause != Cause::Transfer || !change.amount.is_positive() {
            return None;
        }
        let position = self.positions.get(&DepositKey::of(change))?;
        self.movements.get(*position)
    }
}

/// Returns a block's postings. Equal movements in it must be numbered, so that their ids differ.
pub(crate) fn of_block(chain: Chain, block: &Block) -> Vec<Posting> {
    let held_deposits = HeldDeposits::of(block);
    let mut change_ids = ChangeIds::default();

    let mut postings = Vec::with_capacity(block.changes.len());
    for change in &block.changes {
        let counterparty = change.counterparty.map(|address| address.to_string());

        // A deposit with a held and a spendable part has one movement, and only the held part
        // points to it. The spendable part finds it by its transaction and holding.
        let own_movement = change.deposit.and_then(|position| block.movements.get(position));
        let deposit = own_movement.or_else(|| held_deposits.with_spendable_part(change));

        let id = match deposit {
            Some(deposit) => deposit_row_id(chain, deposit, change.cause),
            None => change_ids.assign(chain, change, counterparty.as_deref().unwrap_or_default()),
        };
        postings.push(Posting {
            id,
            address: change.address.to_string(),
            asset: change.asset.to_string(),
            amount: change.amount,
            cause: change.cause,
            transaction: change.transaction.clone(),
            counterparty,
            senders: deposit.map(|deposit| deposit.counterparties.clone()),
            is_movement: own_movement.is_some(),
        });
    }
    postings
}

/// Returns the id of the row for one part of a deposit.
///
/// Backends credit a deposit under its movement's id, so only spendable funds get that id. Held
/// funds get another one, which is derived from it.
fn deposit_row_id(chain: Chain, deposit: &Movement, cause: Cause) -> String {
    let movement_id = deposit.id(chain);
    let row_id = if is_held(cause) { row_ids::toggle_held(movement_id) } else { movement_id };
    hex::encode(row_id)
}

impl Posting {
    pub(crate) fn holding(&self) -> Option<Holding> {
        Holding::parse(&self.address, &self.asset).ok()
    }

    /// Returns its entry, or `None` if the address is no longer watched.
    pub(crate) fn entry(
        &self,
        tx: &Tx<'_>,
        directory: &Directory,
        block: &LedgerBlock,
        source: PostingSource,
    ) -> Stored<Option<Entry>> {
        let Some(holding) = self.holding() else { return Ok(None) };
        let Some(mut row) = holding.start_row(directory, block, self.amount) else {
            return Ok(None);
        };
        row.id.clone_from(&self.id);
        row.transaction_hash = Some(self.transaction.clone());
        row.counterparty.clone_from(&self.counterparty);

        let mut is_from_outside = false;
        if let Some(senders) = &self.senders {
            let screening = screening::screen(tx, directory, senders)?;
            if !screening.is_internal {
                is_from_outside = true;
                screening.apply_to(&mut row);
            }
        }

        row.kind = match self.cause {
            Cause::Fee => RowKind::Fee,
            Cause::Rent => RowKind::Rent,
            Cause::Unspendable | Cause::Immature => RowKind::Held,
            Cause::Transfer => self.transfer_kind(directory, is_from_outside),
        };
        let announcement = self.announcement(row.kind, source);
        Ok(Some(Entry::in_own_block(row, announcement)))
    }

    /// Returns the kind of a transfer. A gain is a deposit only if `is_from_outside`: the block
    /// lists it as a deposit, and none of its senders is watched.
    fn transfer_kind(&self, directory: &Directory, is_from_outside: bool) -> RowKind {
        let is_loss = self.amount.is_negative();

        if let Some(other) = &self.counterparty
            && directory.account(other).is_some()
        {
            return if is_loss {
                kind_between(directory, &self.address, other)
            } else {
                kind_between(directory, other, &self.address)
            };
        }

        if is_loss {
            RowKind::Withdrawal
        } else if is_from_outside && self.amount.is_positive() {
            RowKind::Deposit
        } else {
            RowKind::Internal
        }
    }

    /// Returns the event that its row must raise, which is any that no movement has raised.
    fn announcement(&self, kind: RowKind, source: PostingSource) -> Option<Announcement> {
        let is_missed = source == PostingSource::Search;
        match kind {
            RowKind::Held if self.is_movement => Some(Announcement::Held),
            RowKind::Deposit if is_missed || !self.is_movement => Some(Announcement::Confirmed),
            RowKind::Withdrawal if is_missed => Some(Announcement::Unverified),
            // It may be a payment to a customer, which is credited only if it was checked.
            RowKind::Internal if is_missed && self.amount.is_negative() => {
                Some(Announcement::Unverified)
            }
            _ => None,
        }
    }
}

/// Returns the kind of a transfer between two watched addresses. One to a deposit address counts as
/// internal until its block is final, because only its request tells a payment from gas.
fn kind_between(directory: &Directory, from: &str, to: &str) -> RowKind {
    // The account of a deposit address is like `hot/7`, and that of a main address like `hot`.
    let is_from_deposit_address =
        directory.account(from).is_some_and(|account| account.contains('/'));
    let is_to_main_address = directory.account(to).is_some_and(|account| !account.contains('/'));

    if is_from_deposit_address && is_to_main_address { RowKind::Sweep } else { RowKind::Internal }
}
