//! Turns a difference between a balance and the books into rows that add up to it.
//!
//! A *holding* is one asset at one address, and its *difference* after a block is its balance on
//! the chain minus the sum of its rows. The search goes back block by block until the difference is
//! zero, and explains each block in which it changes.
//!
//! The *remainder* is what has no explanation yet. Its `undated` part is the difference at the
//! block that the search has reached, and its `dated` parts are changes whose blocks it has passed.
//! At the end, it becomes an opening balance or an `unexplained` row.
//!
//! An *entry* is a row with its *anchor*: the block that must be final before the row is. The
//! remainder's anchor is the last block that the search accounts for. That is the block at which it
//! has started, or the one before if it leaves that block to a later search.

use std::{cmp::Reverse, sync::Arc};

use quorate_chain_access::rpc::RpcError;
use quorate_proto::books::{RowKind, SignedAmount};

use super::{
    explanation::FROM_BALANCE,
    history::ChainHistory,
    investigation::{BlockChange, Investigation, OnFailure},
    remainder::{Difference, Remainder},
};
use crate::watcher::{
    StepError,
    store::{
        Tx,
        breaches::REPLACED_BLOCK,
        checks, coverage,
        entries::{self, Announcement, Entry, total},
        holdings::{self, Holding},
        ledger::HeightRange,
        retries::UnexplainedRow,
        row_ids,
    },
};

/// The most blocks that one search explains, and the most that it fails to explain. A token that
/// accrues interest changes in every block.
const MAX_BLOCKS: usize = 256;
const MAX_UNEXPLAINED_BLOCKS: usize = 8;

/// The rows for a difference.
pub(super) struct DifferenceRows {
    pub(super) entries: Vec<Entry>,
    /// The last block that they account for. A later one needs another comparison.
    pub(super) last_block: u64,
}

/// Returns the rows for a difference that was read at the newest block. A rebasing token changes
/// balances without transfers, so its difference is not searched and becomes an adjustment.
pub(super) async fn rows_for(
    history: &mut ChainHistory<'_>,
    holding: Holding,
    difference: Difference,
    on_failure: OnFailure,
    is_rebasing: bool,
) -> Result<DifferenceRows, StepError> {
    let database = history.database;
    let directory = Arc::clone(history.directory);
    let chain = directory.chain;

    let read_past = move |tx: &Tx<'_>| {
        let corrected_through = holdings::corrected_through(tx, chain, holding)?;
        let mut coverage = coverage::of(tx, chain, holding)?;
        // A holding with a booked difference was compared before, so it gets no opening balance.
        coverage.is_read |= corrected_through > 0;
        // The search ends where the holding came into the books, or at its last booked difference.
        Ok((coverage, coverage.since.max(corrected_through)))
    };
    let (coverage, floor) = database.transact(read_past).await?;

    let SearchResult { mut entries, mut remainder } = if is_rebasing {
        SearchResult { entries: Vec::new(), remainder: Remainder::whole(holding, difference) }
    } else {
        let investigation = Investigation::new(history, holding, on_failure);
        Search::new(investigation, SearchOrigin::NewestBlock, difference, floor).run().await?
    };

    let last_block = remainder.anchor;
    let kind = if is_rebasing { RowKind::Adjustment } else { RowKind::Unexplained };
    let add_remainder = move |tx: &Tx<'_>| {
        if let Some(opening) = remainder.take_opening(tx, &directory, coverage)? {
            entries.insert(0, opening);
        }
        if let Some(rest) = remainder.into_entry(tx, &directory, kind)? {
            entries.push(rest);
        }
        Ok(entries)
    };
    Ok(DifferenceRows { entries: database.transact(add_remainder).await?, last_block })
}

/// Searches again for the cause of an unexplained row. Returns its reversal and the rows that
/// replace it, or nothing.
pub(super) async fn replacement_for(
    history: &mut ChainHistory<'_>,
    holding: Holding,
    unexplained: UnexplainedRow,
) -> Result<Vec<Entry>, StepError> {
    let UnexplainedRow { row, anchor } = unexplained;
    let database = history.database;
    let directory = Arc::clone(history.directory);
    let chain = directory.chain;

    // After the chain has replaced a final block, a deposit from that block can return under
    // another id. Explaining the row could then credit it twice.
    if row.has_mark(REPLACED_BLOCK) {
        return Ok(Vec::new());
    }

    // The search starts from the row's amount. That is the whole difference at the row's block only
    // if the books, which include the row, show no further one there.
    let mut investigation = Investigation::new(history, holding, OnFailure::Abort);
    if investigation.difference_at(row.block).await? != Some(SignedAmount::ZERO) {
        return Ok(Vec::new());
    }

    // It ends where the holding came into the books, or at the difference booked before this one.
    let read_floor = move |tx: &Tx<'_>| {
        let since = coverage::of(tx, chain, holding)?.since;
        Ok(since.max(holdings::corrected_before(tx, chain, holding, anchor)?))
    };
    let floor = database.transact(read_floor).await?;

    let difference = Difference { height: row.block, amount: row.amount };
    let search = Search::new(investigation, SearchOrigin::UnexplainedRow, difference, floor);
    let SearchResult { entries: found, mut remainder } = search.run().await?;
    if found.is_empty() {
        return Ok(Vec::new());
    }

    // Whatever is still unexplained takes the old row's place.
    remainder.anchor = anchor;
    let book_rest = move |tx: &Tx<'_>| remainder.into_entry(tx, &directory, RowKind::Unexplained);
    let rest = database.transact(book_rest).await?;

    let reversal = Entry { row: entries::reversal(&row), anchor, announcement: None };
    Ok([reversal].into_iter().chain(found).chain(rest).collect())
}

/// The source of the difference with which a search starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SearchOrigin {
    /// A reading at the newest block.
    NewestBlock,
    /// A row that is to be replaced. The search treats it as removed, but it is still booked.
    UnexplainedRow,
}

/// The entries that a search has found, oldest first, and what they leave.
struct SearchResult {
    entries: Vec<Entry>,
    remainder: Remainder,
}

/// One search for the causes of one holding's difference. The entries and the remainder always add
/// up to that difference, apart from a change in the newest block that is left to a later search.
struct Search<'h, 'a> {
    investigation: Investigation<'h, 'a>,
    origin: SearchOrigin,
    /// The difference with which it has started.
    start: Difference,
    /// The block at which it ends. Only later blocks are searched.
    floor: u64,
    entries: Vec<Entry>,
    remainder: Remainder,
}

impl<'h, 'a> Search<'h, 'a> {
    const fn new(
        investigation: Investigation<'h, 'a>,
        origin: SearchOrigin,
        start: Difference,
        floor: u64,
    ) -> Self {
        let remainder = Remainder::whole(investigation.holding, start);
        Self { investigation, origin, start, floor, entries: Vec::new(), remainder }
    }

    /// Explains the blocks after the floor as far as the endpoints allow.
    async fn run(mut self) -> Result<SearchResult, StepError> {
        let has_history = self.investigation.history.reader.has_history();
        if has_history {
            self.explain_changed_blocks().await?;
        }
        self.trace_mentions().await?;

        // Endpoints that should have old balances have not let the search go back a single block.
        // That may pass, so the difference is booked as unexplained only after repeated failures.
        let undated = self.remainder.undated;
        let has_work_left = undated.height > self.floor && !undated.amount.is_zero();
        let is_stuck = has_history && has_work_left && self.is_newest_block(undated.height);
        if is_stuck && self.investigation.on_failure == OnFailure::Abort {
            let cause = "the endpoints have no state before their newest block";
            return Err(RpcError::Unavailable(cause.to_owned()).into());
        }

        self.entries.sort_by_key(|entry| entry.row.block);
        if self.investigation.suspects_replaced_block {
            self.remainder.may_be_replaced = true;
            self.withhold_contract_deposits();
        }
        Ok(SearchResult { entries: self.entries, remainder: self.remainder })
    }

    /// Explains the blocks in which old balances show a change of the difference, newest first.
    async fn explain_changed_blocks(&mut self) -> Result<(), StepError> {
        for _ in 0..MAX_BLOCKS {
            if self.remainder.undated.amount.is_zero()
                || self.remainder.dated.len() >= MAX_UNEXPLAINED_BLOCKS
            {
                break;
            }
            let Some(change) = self.find_last_change().await? else { break };

            let entries = self.proven_entries(change).await?;
            self.account_for(change, entries);
            self.remainder.undated =
                Difference { height: change.height.saturating_sub(1), amount: change.before };
        }
        Ok(())
    }

    /// Moves the undated difference back to the block in which it last changed, and returns that
    /// change. Returns `None` if it reaches the floor first, or the oldest block whose balances the
    /// endpoints have.
    async fn find_last_change(&mut self) -> Result<Option<BlockChange>, StepError> {
        let undated = &mut self.remainder.undated;

        // Go back by steps that double, until `low` has another difference or no known one.
        let mut stride = 1_u64;
        let mut low;
        let mut at_low;
        loop {
            if undated.height <= self.floor {
                return Ok(None);
            }
            low = undated.height.saturating_sub(stride).max(self.floor);
            at_low = self.investigation.difference_at(low).await?;
            if at_low != Some(undated.amount) {
                break;
            }
            undated.height = low;
            stride = stride.saturating_mul(2);
        }

        // The change lies after `low`, and at or before `undated.height`. Bisect that range.
        while undated.height.abs_diff(low) > 1 {
            let middle = undated.height.midpoint(low);
            let at_middle = self.investigation.difference_at(middle).await?;
            if at_middle == Some(undated.amount) {
                undated.height = middle;
            } else {
                low = middle;
                at_low = at_middle;
            }
        }

        let Some(before) = at_low else { return Ok(None) };
        let amount = undated.amount.saturating_sub(before);
        Ok(Some(BlockChange { height: undated.height, before, amount }))
    }

    /// Returns the entries for a change. A deposit that no transaction shows rests on two balances
    /// alone, so it counts only if they show the same change when they are read again.
    async fn proven_entries(&mut self, change: BlockChange) -> Result<Vec<Entry>, StepError> {
        let mut entries = self.investigation.explain(change).await?;
        if !entries.iter().any(is_untraced_deposit) {
            return Ok(entries);
        }

        // `change` is measured against the books without the row that is being replaced, and new
        // readings against the books with it. In that row's block, they show its amount less.
        let mut expected = change.amount;
        if self.origin == SearchOrigin::UnexplainedRow && change.height == self.start.height {
            expected = expected.saturating_sub(self.start.amount);
        }
        if !self.investigation.recurs(change.height, expected).await? {
            entries.retain(|entry| !is_untraced_deposit(entry));
        }
        Ok(entries)
    }

    /// Keeps the entries for a change, and adds what they leave of it to the remainder.
    fn account_for(&mut self, change: BlockChange, entries: Vec<Entry>) {
        let unexplained = change.amount.saturating_sub(total(&entries));

        // An endpoint can answer for its newest block with a part of the next one applied. Such a
        // balance alone is no proof.
        let rests_on_balance = !unexplained.is_zero() || entries.iter().any(is_from_balance);
        if rests_on_balance && self.is_newest_block(change.height) {
            // Book nothing for this block. A later search finds its change again if it is real.
            self.remainder.anchor = self.remainder.anchor.saturating_sub(1);
            return;
        }

        if !unexplained.is_zero() {
            self.remainder.dated.push(Difference { height: change.height, amount: unexplained });
        }
        self.entries.extend(entries);
    }

    /// Explains the undated difference without old balances, by the *mentions*: the blocks in which
    /// a transaction names the address. Their traces show the coins that contracts have moved.
    async fn trace_mentions(&mut self) -> Result<(), StepError> {
        let undated = &mut self.remainder.undated;
        let heights = HeightRange { low: self.floor, high: undated.height };
        // A deposit from a replaced final block is booked already, and must not be found again.
        if undated.amount.is_zero()
            || self.investigation.note_if_replaced(heights, undated.amount).await?
        {
            return Ok(());
        }

        let holding = self.investigation.holding;
        let chain = self.investigation.history.reader.chain;
        let query = move |tx: &Tx<'_>| checks::mentions(tx, chain, holding, heights);
        let mentions = self.investigation.history.database.transact(query).await?;

        for height in mentions.into_iter().take(MAX_BLOCKS) {
            let traced = self.investigation.trace_mention(height, undated.height).await?;

            // Traces count only for coins that the balance shows too.
            let left = undated.amount.saturating_sub(total(&traced));
            if !left.is_negative() {
                undated.amount = left;
                self.entries.extend(traced);
            }
            if undated.amount.is_zero() {
                break;
            }
        }
        Ok(())
    }

    /// Moves the deposits from contracts to the remainder, because each may be a deposit from a
    /// replaced final block that has returned under another id. The search goes backwards, so it
    /// has accepted them before it finds the replacement.
    fn withhold_contract_deposits(&mut self) {
        let chain = self.investigation.history.reader.chain;
        let address = self.investigation.holding.address;
        let is_contract_deposit = |entry: &mut Entry| {
            entry.row.id == row_ids::contract_deposit(chain, address, entry.row.block)
        };

        let dated = &mut self.remainder.dated;
        for Entry { row, .. } in self.entries.extract_if(.., is_contract_deposit) {
            dated.push(Difference { height: row.block, amount: row.amount });
        }
        dated.sort_by_key(|change| Reverse(change.height));
    }

    /// Returns whether this was the chain's newest block when the difference was read.
    fn is_newest_block(&self, height: u64) -> bool {
        self.origin == SearchOrigin::NewestBlock && height == self.start.height
    }
}

/// Returns whether an entry is a deposit of which only the block is known.
fn is_untraced_deposit(entry: &Entry) -> bool {
    entry.announcement == Some(Announcement::Found)
}

/// Returns whether only balances show an entry's amount.
fn is_from_balance(entry: &Entry) -> bool {
    is_untraced_deposit(entry) || entry.row.has_mark(FROM_BALANCE)
}
