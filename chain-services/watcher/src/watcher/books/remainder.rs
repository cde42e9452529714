//! Books the part of a difference that has no cause, so that the rows add up to the balance.
//!
//! A *holding* is one asset at one address, and its *difference* is its balance on the chain minus
//! the sum of its rows. An *opening balance* is what it had before the watcher began to book it.
//! An *entry* is a row with its *anchor*: the block that must be final before the row is.

use quorate_chain_access::directory::Directory;
use quorate_chain_common::database::storage;
use quorate_policy::chain::{Asset, Family};
use quorate_proto::books::{Row, RowKind, SignedAmount};

use crate::watcher::store::{
    Stored, Tx,
    breaches::REPLACED_BLOCK,
    checks,
    coverage::HoldingCoverage,
    entries::{self, Announcement, Entry},
    holdings::Holding,
    ledger::{self, HeightRange, LedgerBlock},
    row_ids,
};

/// An amount by which a balance exceeds the books, with the block that it is dated to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Difference {
    pub(super) height: u64,
    pub(super) amount: SignedAmount,
}

/// The part of a holding's difference that a search has not explained.
pub(super) struct Remainder {
    pub(super) holding: Holding,
    /// The part that arose in an unknown block, at or before its `height`.
    pub(super) undated: Difference,
    /// The changes whose blocks are known, newest first.
    pub(super) dated: Vec<Difference>,
    /// The last block that the search accounts for, and so the anchor of the remainder's entries.
    pub(super) anchor: u64,
    /// Whether it may stem from a final block that the chain has since replaced.
    pub(super) may_be_replaced: bool,
}

impl Remainder {
    /// Returns the remainder of a difference that is not searched yet.
    pub(super) const fn whole(holding: Holding, difference: Difference) -> Self {
        Self {
            holding,
            undated: difference,
            dated: Vec::new(),
            anchor: difference.height,
            may_be_replaced: false,
        }
    }

    /// Takes the undated part out as an opening balance, if it can be one. Its row is dated to
    /// `coverage.since`, the last block before the holding came into the books.
    pub(super) fn take_opening(
        &mut self,
        tx: &Tx<'_>,
        directory: &Directory,
        coverage: HoldingCoverage,
    ) -> Stored<Option<Entry>> {
        if !self.has_opening(tx, directory, coverage)? {
            return Ok(None);
        }

        let chain = directory.chain;
        let opening = Difference { height: coverage.since, amount: self.undated.amount };
        let mut row = self.start_row(tx, directory, opening)?;
        row.id = row_ids::opening(chain, self.holding);
        row.kind = RowKind::Opening;

        // A balance that was first read later may include coins that a contract sent meanwhile.
        let has_contracts = !matches!(chain.family(), Family::Bitcoin | Family::Solana);
        let is_read_later = self.undated.height > coverage.since;
        if is_read_later && has_contracts && self.holding.asset == Asset::Native {
            row.marks.push("late".to_owned());
        }

        self.undated.amount = SignedAmount::ZERO;
        Ok(Some(Entry { row, anchor: self.anchor, announcement: None }))
    }

    /// Returns whether the undated part can be an opening balance. It must not hide a deposit.
    fn has_opening(
        &self,
        tx: &Tx<'_>,
        directory: &Directory,
        coverage: HoldingCoverage,
    ) -> Stored<bool> {
        // Only the holding's first comparison with the chain can find one.
        if coverage.is_read || !self.undated.amount.is_positive() {
            return Ok(false);
        }

        // If the address came in after the books opened, a customer may have paid it in between.
        let opened = ledger::extent(tx, directory.chain)?.map_or(0, |extent| extent.opened);
        if coverage.since > opened && directory.is_deposit_address(self.holding.address) {
            return Ok(false);
        }

        // A mention is a block with a transaction that names the address without a visible payment.
        // A contract has then probably paid it.
        let unsearched = HeightRange { low: coverage.since, high: self.undated.height };
        Ok(checks::mentions(tx, directory.chain, self.holding, unsearched)?.is_empty())
    }

    /// Returns one row of this kind for all of it, in its newest block, unless it adds up to zero.
    pub(super) fn into_entry(
        self,
        tx: &Tx<'_>,
        directory: &Directory,
        kind: RowKind,
    ) -> Stored<Option<Entry>> {
        let dated: SignedAmount = self.dated.iter().map(|change| change.amount).sum();
        let amount = dated.saturating_add(self.undated.amount);
        if amount.is_zero() {
            return Ok(None);
        }

        let newest = self.dated.first().unwrap_or(&self.undated);
        let mut row =
            self.start_row(tx, directory, Difference { height: newest.height, amount })?;
        // The number of the books' last row keeps two remainders with one anchor apart.
        let last_number = entries::last_number(tx)?;
        row.id = row_ids::difference(directory.chain, kind, self.holding, self.anchor, last_number);
        row.kind = kind;
        if self.may_be_replaced {
            row.marks.push(REPLACED_BLOCK.to_owned());
        }

        let announcement =
            if kind == RowKind::Unexplained { Some(Announcement::Unexplained) } else { None };
        Ok(Some(Entry { row, anchor: self.anchor, announcement }))
    }

    /// Starts a row without id or kind. Its time is that of the booked block, or of the opening of
    /// the books if it lies before them.
    fn start_row(&self, tx: &Tx<'_>, directory: &Directory, difference: Difference) -> Stored<Row> {
        let chain = directory.chain;
        let Difference { height, amount } = difference;
        let extent = ledger::extent(tx, chain)?.ok_or_else(|| storage("a ledger is missing"))?;

        let time_ms = if height > extent.opened {
            // After a reorg there is no such block, and the row is discarded.
            ledger::time_from(tx, chain, height)?.unwrap_or(extent.opened_ms)
        } else {
            extent.opened_ms
        };

        let block = LedgerBlock { height, hash: String::new(), time_ms };
        let row = self.holding.start_row(directory, &block, amount);
        row.ok_or_else(|| storage("an address is not watched"))
    }
}
