//! Adds rows to the books, and removes those that a reorg has made void.
//!
//! An id is booked once, and the balance of a *holding*, one asset at one address, changes with
//! each of its rows. A row is *provisional* until the block on which it depends is final, then
//! *final*, and *paged* once a signed page has it. A paged row is never removed; a further row can
//! *reverse* it.
//!
//! A *held* row books funds that cannot be spent. That of a coinbase output is *released* when the
//! output matures: it is reversed, and a deposit takes its place.

use bitcoin::constants::COINBASE_MATURITY;
use quorate_chain_common::database::storage;
use quorate_policy::chain::{Chain, Family};
use quorate_proto::books::{Row, RowKind, SignedAmount};
use serde::{Deserialize, Serialize};

use super::{
    NO_VALUES, Stored, Tx, checks, coverage, execute,
    holdings::{self, Holding},
    ledger::LedgerBlock,
    named, query_all, query_value, query_values, row_ids, unsigned,
};

/// The mark of a loss that the cluster did not sign.
pub(crate) const UNSIGNED: &str = "unsigned";
/// A coinbase output is released this many blocks after its own, because the next may spend it.
const MATURITY_DEPTH: u32 = COINBASE_MATURITY - 1;

/// The event that a row raises when it is final.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Announcement {
    /// A deposit whose senders are screened.
    Confirmed,
    /// A deposit of which only the block is known.
    Found,
    /// Funds from a watched address that credit nobody.
    Internal,
    /// Funds that cannot be spent.
    Held,
    /// A difference without a cause.
    Unexplained,
    /// A loss that only a search has found. Unless the row is marked [`UNSIGNED`] from the start,
    /// it is raised only if no outflow of the row's transaction was checked.
    Unverified,
}

/// A row that is not yet in a page.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) row: Row,
    /// The block on which it depends: its own, or the one at which a difference was read.
    pub(crate) anchor: u64,
    pub(crate) announcement: Option<Announcement>,
}

impl Entry {
    /// Returns the entry for a row that depends on its own block only.
    pub(crate) const fn in_own_block(row: Row, announcement: Option<Announcement>) -> Self {
        Self { anchor: row.block, row, announcement }
    }
}

/// The state of an entry that no page has yet, and that can therefore be discarded.
#[derive(Clone, Copy, Debug)]
pub(super) enum EntryState {
    Provisional,
    Final,
}

/// Returns the sum of the entries' amounts.
pub(crate) fn total(entries: &[Entry]) -> SignedAmount {
    entries.iter().map(|entry| entry.row.amount).sum()
}

pub(super) fn decode_row(body: &str) -> Stored<Row> {
    serde_json::from_str(body).map_err(storage)
}

/// Returns the block of the row with this id, if it is booked.
pub(crate) fn block_of(tx: &Tx<'_>, id: &str) -> Stored<Option<u64>> {
    let select = "SELECT block FROM entry WHERE id = :id";
    Ok(query_value(tx, select, named![id = row_ids::to_digest(id)?])?.map(unsigned))
}

pub(crate) fn is_booked(tx: &Tx<'_>, id: &str) -> Stored<bool> {
    Ok(block_of(tx, id)?.is_some())
}

/// Returns a number that rises with every row.
pub(crate) fn last_number(tx: &Tx<'_>) -> Stored<i64> {
    let select = "SELECT seq FROM sqlite_sequence WHERE name = 'entry'";
    Ok(query_value(tx, select, NO_VALUES)?.unwrap_or(0))
}

/// Adds a provisional row, unless its id is booked. Returns its number if it is new.
pub(crate) fn book(tx: &Tx<'_>, chain: Chain, entry: &Entry) -> Stored<Option<i64>> {
    let row = &entry.row;
    let amount = effect_on_readings(chain, row);
    let announcement = entry.announcement.as_ref().map(serde_json::to_string).transpose();

    let insert = "INSERT INTO entry (id, chain, address, asset, kind, block, anchor, amount, \
        state, body, announcement, matures) \
        VALUES (:id, :chain, :address, :asset, :kind, :block, :anchor, :amount, 'provisional', \
        :body, :announcement, :matures) ON CONFLICT DO NOTHING RETURNING number";
    let values = named![
        id = row_ids::to_digest(&row.id)?,
        chain = row.chain,
        address = row.address,
        asset = row.asset,
        kind = row.kind.as_str(),
        block = row.block,
        anchor = entry.anchor,
        amount = amount.to_string(),
        body = serde_json::to_string(row).map_err(storage)?,
        announcement = announcement.map_err(storage)?,
        matures = maturity_height(chain, row)
    ];
    let Some(number) = query_value(tx, insert, values)? else { return Ok(None) };

    holdings::change_balance(tx, [&row.chain, &row.address, &row.asset], amount)?;

    // A reversed row needs neither an event nor a new search for its cause.
    if let Some(reversed) = &row.reverses {
        let close = "UPDATE entry SET retry_ms = NULL, announcement = NULL WHERE id = :id";
        execute(tx, close, named![id = row_ids::to_digest(reversed)?])?;
    }
    Ok(Some(number))
}

/// Returns the amount by which a row changes the balance that endpoints report.
fn effect_on_readings(chain: Chain, row: &Row) -> SignedAmount {
    // Solana's held tokens are outside the associated token account, and only that one is read.
    if row.kind == RowKind::Held && chain.family() == Family::Solana {
        SignedAmount::ZERO
    } else {
        row.amount
    }
}

/// Returns the block that turns a row into a deposit, if it is of a coinbase output.
fn maturity_height(chain: Chain, row: &Row) -> Option<u64> {
    if row.kind != RowKind::Held || chain.family() != Family::Bitcoin || row.reverses.is_some() {
        return None;
    }
    Some(row.block.saturating_add(MATURITY_DEPTH.into()))
}

/// Has each coinbase output released at its maturity, but not before the block at `next_height`,
/// with which the ledger continues after a gap. A second release of an output books nothing.
pub(super) fn defer_releases(tx: &Tx<'_>, chain: Chain, next_height: u64) -> Stored<()> {
    let update = "UPDATE entry SET matures = max(block + :depth, :next_height) \
        WHERE chain = :chain AND matures NOT NULL";
    let values = named![chain, depth = MATURITY_DEPTH, next_height];
    execute(tx, update, values)
}

/// Returns the row that cancels another one.
pub(crate) fn reversal(original: &Row) -> Row {
    let mut row = original.clone();
    row.id = row_ids::reversal(&original.id);
    row.amount = original.amount.negated();
    row.reverses = Some(original.id.clone());
    row
}

/// Turns the coinbase outputs that mature with this block into deposits.
pub(super) fn release_mature(tx: &Tx<'_>, chain: Chain, block: &LedgerBlock) -> Stored<()> {
    let select = "SELECT body FROM entry WHERE chain = :chain AND matures = :height \
        ORDER BY number";
    let mature: Vec<String> = query_values(tx, select, named![chain, height = block.height])?;

    for body in mature {
        let mut row = decode_row(&body)?;
        row.block = block.height;
        row.time_ms = block.time_ms;
        book(tx, chain, &Entry::in_own_block(reversal(&row), None))?;

        // The deposit gets the id that its webhooks have.
        row.id = hex::encode(row_ids::toggle_held(row_ids::to_digest(&row.id)?));
        row.kind = RowKind::Deposit;
        book(tx, chain, &Entry::in_own_block(row, Some(Announcement::Confirmed)))?;
    }
    Ok(())
}

/// Removes the rows in this state that depend on a block after `height`, and schedules a comparison
/// of their holdings with the chain.
pub(super) fn discard(tx: &Tx<'_>, chain: Chain, state: EntryState, height: u64) -> Stored<()> {
    let removed: Vec<(String, String, String, String)> =
        query_all(tx, discard_statement(state), named![chain, height])?;

    for (address, asset, kind, amount) in removed {
        let holding = Holding::parse(&address, &asset)?;
        let amount = holdings::parse_amount(&amount)?;
        holdings::change_balance(tx, holding.key(chain).each_ref(), amount.negated())?;

        // Only a holding's first comparison books an opening balance, so it starts afresh.
        if RowKind::from_name(&kind) == RowKind::Opening {
            coverage::mark_unread(tx, chain, holding)?;
        }
        checks::add(tx, chain, holding, height)?;
    }
    Ok(())
}

/// Returns the statement of [`discard`]. It names the state's index, because SQLite would otherwise
/// read all of the chain's rows.
pub(super) const fn discard_statement(state: EntryState) -> &'static str {
    match state {
        EntryState::Provisional => {
            "DELETE FROM entry INDEXED BY provisional_entries \
            WHERE chain = :chain AND anchor > :height AND state = 'provisional' \
            RETURNING address, asset, kind, amount"
        }
        EntryState::Final => {
            "DELETE FROM entry INDEXED BY final_entries \
            WHERE chain = :chain AND anchor > :height AND state = 'final' \
            RETURNING address, asset, kind, amount"
        }
    }
}
