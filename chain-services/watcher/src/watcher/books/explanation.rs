//! Makes the rows that the books lack for one holding in one block, from each kind of evidence.
//!
//! A *holding* is one asset at one address, and an *entry* is a row that is ready to be booked. A
//! *posting* is a balance change that a transaction or its receipt states. An *inner transfer* is a
//! payment of the chain's coin by a contract, which only a *trace* of the transaction shows.
//!
//! No deposit may be credited twice, so it has the same id however it is found: its posting's, or
//! for coins from contracts one id for the address and the block. A token's gain without a posting
//! may be interest, so it never becomes a deposit.

use std::collections::BTreeSet;

use quorate_chain_access::{
    changes::{Cause, InnerTransfer},
    directory::Directory,
};
use quorate_policy::chain::{Asset, token_address};
use quorate_proto::books::{Row, RowKind, SignedAmount};

use super::quorum_reader::RereadBlock;
use crate::watcher::store::{
    Stored, Tx,
    entries::{self, Announcement, Entry, UNSIGNED},
    holdings::{self, Holding},
    ledger,
    postings::{Posting, PostingSource},
    row_ids, screening,
};

/// The mark of a row whose amount follows from the balance, because no receipt or trace states it.
pub(super) const FROM_BALANCE: &str = "from_balance";

/// Returns whether a gain may be an earlier unexplained loss coming back. A loss below a hundredth
/// of the gain, such as a fee that a receipt omits, must not hold up all later deposits.
pub(super) fn may_return_in(loss: SignedAmount, gain: SignedAmount) -> bool {
    let hundredth = gain.magnitude().scaled_floor(1, 100);
    loss.is_negative() && hundredth.is_none_or(|hundredth| hundredth <= loss.magnitude())
}

/// A holding in a block that was read again.
#[derive(Clone, Copy)]
pub(super) struct HoldingInBlock<'a> {
    pub(super) tx: &'a Tx<'a>,
    pub(super) directory: &'a Directory,
    pub(super) holding: Holding,
    pub(super) reread: &'a RereadBlock,
}

impl<'a> HoldingInBlock<'a> {
    /// Returns the entries of the holding's postings that the books lack.
    pub(super) fn missed_postings(self) -> Stored<Vec<Entry>> {
        let Self { tx, directory, holding, reread } = self;

        let mut missed = Vec::new();
        for posting in &reread.postings {
            if posting.holding() == Some(holding)
                && !entries::is_booked(tx, &posting.id)?
                && let Some(entry) =
                    posting.entry(tx, directory, &reread.block, PostingSource::Search)?
            {
                missed.push(entry);
            }
        }
        Ok(missed)
    }

    /// Returns the entries for the block's inner transfers that the books lack.
    pub(super) fn traced(self, transfers: &[InnerTransfer]) -> Stored<Vec<Entry>> {
        if self.holding.asset != Asset::Native {
            return Ok(Vec::new());
        }

        // These change the address's balance: it is their sender or their recipient, but not both.
        // A transfer's position among them is a part of its row's id.
        let address = self.holding.address;
        let own_transfers = transfers
            .iter()
            .filter(|transfer| (transfer.from == address) != (transfer.to == address));

        let mut found = Vec::new();
        let mut deposits = Vec::new();
        for (position, transfer) in own_transfers.enumerate() {
            if self.is_deposit(transfer) {
                deposits.push(transfer);
            } else if let Some(mut entry) = self.inner_transfer(transfer, position) {
                // Its verdict may make it a deposit, which then needs the block's hash.
                if self.may_be_own_payment(transfer)? {
                    entry.row.block_hash = Some(self.reread.block.hash.clone());
                }
                found.push(entry);
            }
        }
        if let Some(entry) = self.traced_deposit(deposits)? {
            found.push(entry);
        }

        let mut missed = Vec::new();
        for entry in found {
            if !entry.row.amount.is_zero() && !entries::is_booked(self.tx, &entry.row.id)? {
                missed.push(entry);
            }
        }
        Ok(missed)
    }

    /// Returns whether an inner transfer brings the address coins that were not the wallet's.
    fn is_deposit(self, transfer: &InnerTransfer) -> bool {
        let address = self.holding.address;
        let is_gain = transfer.to == address && !transfer.amount.is_zero();

        // Coins that pass through a contract stay the wallet's own if the address sent the
        // transaction itself, or another watched address sent it and named this one as the payee.
        let mut chosen_payees = self.reread.chosen_payees.iter();
        let is_chosen = transfer.origin == address
            || chosen_payees
                .any(|payee| payee.address == address && payee.transaction == transfer.transaction);

        is_gain && !self.directory.has(transfer.from) && !is_chosen
    }

    /// Returns whether another watched address may have paid this deposit address through a
    /// contract, with coins that the books do not have yet.
    fn may_be_own_payment(self, transfer: &InnerTransfer) -> Stored<bool> {
        let address = self.holding.address;
        Ok(transfer.to == address
            && transfer.origin != address
            && self.directory.is_deposit_address(address)
            && !self.directory.has(transfer.from)
            && !self.may_be_booked(transfer.amount.into())?)
    }

    /// Returns the entry for an inner transfer that is no deposit.
    fn inner_transfer(self, transfer: &InnerTransfer, position: usize) -> Option<Entry> {
        let address = self.holding.address;
        let is_incoming = transfer.to == address;
        let counterparty = if is_incoming { transfer.from } else { transfer.to };
        let moved = SignedAmount::from(transfer.amount);
        let amount = if is_incoming { moved } else { moved.negated() };

        // A gain that is no deposit is the wallet's own money, unless its verdict says otherwise.
        let stays_inside = amount.is_positive() || self.directory.has(counterparty);
        let kind = if stays_inside { RowKind::Internal } else { RowKind::Withdrawal };

        let mut row = self.start_row(kind, amount)?;
        row.id = row_ids::inner_transfer(self.directory.chain, address, row.block, position);
        row.transaction_hash = Some(transfer.transaction.clone());
        row.counterparty = Some(counterparty.to_string());
        // Only code at the address can make an inner transfer from it. The cluster never installs
        // any, so the loss raises an alert.
        if amount.is_negative() {
            row.marks.push(UNSIGNED.to_owned());
            return Some(Entry::in_own_block(row, Some(Announcement::Unverified)));
        }
        Some(Entry::in_own_block(row, None))
    }

    /// Returns one deposit for all these inner transfers, unless it may be in the books already.
    fn traced_deposit(self, mut transfers: Vec<&InnerTransfer>) -> Stored<Option<Entry>> {
        let amount: SignedAmount =
            transfers.iter().map(|transfer| SignedAmount::from(transfer.amount)).sum();
        if !amount.is_positive() {
            return Ok(None);
        }
        let Some(mut row) = self.start_contract_deposit(amount) else { return Ok(None) };
        if self.may_be_booked(amount)? {
            return Ok(None);
        }

        // A validator's withdrawal has neither a transaction nor a sender.
        transfers.retain(|transfer| !transfer.transaction.is_empty());
        row.transaction_hash = transfers.first().map(|transfer| transfer.transaction.clone());

        // Mark the row if a contract or a transaction's sender is blocked, or imitates an address.
        let senders: Vec<String> = transfers
            .iter()
            .flat_map(|transfer| [transfer.from, transfer.origin])
            .filter(|sender| !self.directory.has(*sender))
            .map(|sender| sender.to_string())
            .collect();
        screening::screen(self.tx, self.directory, &senders)?.apply_to(&mut row);

        Ok(Some(Entry::in_own_block(row, Some(Announcement::Confirmed))))
    }

    /// Returns the entry for a change of coins that the address's own transactions explain: exactly
    /// the coins that it got for wrapped tokens, or a misstated fee, up to the stated fees.
    pub(super) fn own_change(self, change: SignedAmount) -> Stored<Option<Entry>> {
        let unwrapping = self.postings().find(|posting| unwraps(posting, change));
        let kind = if unwrapping.is_some() {
            RowKind::Internal
        } else if change.magnitude() <= self.fees().magnitude() {
            RowKind::Fee
        } else {
            return Ok(None);
        };

        let Some(mut row) = self.start_row(kind, change) else { return Ok(None) };
        row.id = row_ids::own_change(self.directory.chain, self.holding.address, row.block);
        if entries::is_booked(self.tx, &row.id)? {
            return Ok(None);
        }

        if let Some(posting) = unwrapping {
            row.transaction_hash = Some(posting.transaction.clone());
            row.counterparty.clone_from(&posting.counterparty);
        }
        row.marks.push(FROM_BALANCE.to_owned());
        Ok(Some(Entry::in_own_block(row, None)))
    }

    /// Returns a gain of coins as a deposit of which only the block is known, unless the balance is
    /// no proof of one. `traced` is the amount that traces show instead.
    pub(super) fn untraced_deposit(
        self,
        gain: SignedAmount,
        traced: SignedAmount,
    ) -> Stored<Option<Entry>> {
        let Some(mut row) = self.start_contract_deposit(gain) else { return Ok(None) };
        if self.holding.asset != Asset::Native
            || self.may_be_own_money(gain, traced)
            || self.may_be_misread(gain)?
            || entries::is_booked(self.tx, &row.id)?
            || self.may_be_booked(gain)?
        {
            return Ok(None);
        }

        row.marks.push("unscreened".to_owned());
        Ok(Some(Entry::in_own_block(row, Some(Announcement::Found))))
    }

    /// Returns whether the wallet's own transactions in the block may have caused a gain, or have
    /// falsified its amount.
    fn may_be_own_money(self, gain: SignedAmount, traced: SignedAmount) -> bool {
        let fees = self.fees();
        let may_be_fee_refund = !gain.saturating_add(fees).is_positive();
        let may_be_contract_refund = !self.has_only_swept();

        // Less has arrived than the traces show. If a receipt understates the address's fee, that
        // must not be taken from the deposit.
        let may_lack_fee = fees.is_negative() && gain.saturating_sub(traced).is_negative();

        // A watched address has named this one in a call, and so may have paid it.
        let is_chosen_payee =
            self.reread.chosen_payees.iter().any(|payee| payee.address == self.holding.address);

        may_be_fee_refund || may_be_contract_refund || may_lack_fee || is_chosen_payee
    }

    /// Returns whether a gain may stem from balances that are not this block's.
    fn may_be_misread(self, gain: SignedAmount) -> Stored<bool> {
        let Self { tx, directory, holding, reread } = self;
        let chain = directory.chain;
        let height = reread.block.height;

        // An endpoint that ignores the block in a query gives the same balance before and after it.
        // The gain then exactly cancels the block's postings.
        let own_postings = self.postings().filter(|posting| posting.holding() == Some(holding));
        let posted: SignedAmount = own_postings.map(|posting| posting.amount).sum();
        if gain.saturating_add(posted).is_zero() {
            return Ok(true);
        }

        // If the booked block's hash is no longer stored, the chain may have replaced it unnoticed.
        // An outflow that was booked in it and then dropped looks like a gain.
        if ledger::hash_at(tx, chain, height)?.is_none()
            && holdings::has_outflow_in(tx, chain, holding, height)?
        {
            return Ok(true);
        }

        // An endpoint whose newest block this is may already show a gain of the next one.
        holdings::has_amount_in(tx, chain, holding, height.saturating_add(1), gain)
    }

    /// Returns whether a gain of coins may be in the books already, as a deposit in a final block
    /// that was replaced.
    fn may_be_booked(self, gain: SignedAmount) -> Stored<bool> {
        // A posting that is booked at another height has moved, so a booked block was replaced.
        for posting in self.postings() {
            let booked_in = entries::block_of(self.tx, &posting.id)?;
            if booked_in.is_some_and(|height| height != self.reread.block.height) {
                return Ok(true);
            }
        }

        let losses = holdings::unexplained_losses(self.tx, self.directory.chain, self.holding)?;
        Ok(may_return_in(losses, gain))
    }

    /// Returns whether every transaction of the address in the block paid a watched address. It has
    /// then called no contract that could return its coins.
    fn has_only_swept(self) -> bool {
        let mut sweeps = BTreeSet::new();
        for loss in self.losses() {
            if self.has_watched_counterparty(loss) {
                sweeps.insert(&loss.transaction);
            }
        }

        self.losses().all(|loss| {
            let is_fee_of_sweep = loss.cause == Cause::Fee && sweeps.contains(&loss.transaction);
            is_fee_of_sweep || self.has_watched_counterparty(loss)
        })
    }

    fn has_watched_counterparty(self, posting: &Posting) -> bool {
        let Some(counterparty) = &posting.counterparty else { return false };
        self.directory.account(counterparty).is_some()
    }

    /// Returns the postings of the address in the block, of any asset.
    fn postings(self) -> impl Iterator<Item = &'a Posting> {
        let address = self.holding.address.to_string();
        self.reread.postings.iter().filter(move |posting| posting.address == address)
    }

    fn losses(self) -> impl Iterator<Item = &'a Posting> {
        self.postings().filter(|posting| posting.amount.is_negative())
    }

    /// Returns the fees that the address paid in the block, as a negative amount.
    fn fees(self) -> SignedAmount {
        self.postings().filter(|posting| posting.cause == Cause::Fee).map(|fee| fee.amount).sum()
    }

    /// Starts a row without an id. Returns `None` if the address is not watched.
    fn start_row(self, kind: RowKind, amount: SignedAmount) -> Option<Row> {
        let mut row = self.holding.start_row(self.directory, &self.reread.block, amount)?;
        row.kind = kind;
        Some(row)
    }

    /// Starts the one deposit row for all coins that contracts sent to the address in the block.
    fn start_contract_deposit(self, amount: SignedAmount) -> Option<Row> {
        let mut row = self.start_row(RowKind::Deposit, amount)?;
        row.id = row_ids::contract_deposit(self.directory.chain, self.holding.address, row.block);
        row.block_hash = Some(self.reread.block.hash.clone());
        Some(row)
    }
}

/// Returns whether a posting gives back to a token's own contract as many tokens as these coins.
fn unwraps(posting: &Posting, coins: SignedAmount) -> bool {
    if !coins.is_positive() || posting.amount != coins.negated() {
        return false;
    }
    let contract = posting.holding().and_then(|holding| token_address(holding.asset));
    contract.is_some_and(|contract| posting.counterparty == Some(contract.to_string()))
}

#[cfg(test)]
mod tests;
