//! Rebuilds the books from *pages*, after the journal has lost them.
//!
//! A page is a signed list of final rows, of which the coordinator has a copy. It also has newly
//! seen wallet keys, and each chain's *progress*: the block through which its rows are complete.
//! The *ledger*, the branch whose blocks are booked, resumes after that block.

use quorate_chain_common::database::storage;
use quorate_policy::chain::Chain;
use quorate_proto::books::{BooksPage, ChainProgress, KeyPin, Row, RowKind};

use super::{
    NO_VALUES, Stored, Tx, coverage,
    entries::{self, Entry, EntryState},
    execute, followers,
    holdings::Holding,
    ledger::{self, LedgerBlock},
    named, pages, passes, query_values, retries,
};

/// A page from the coordinator whose signature is verified.
#[derive(Debug)]
pub(crate) struct RecoveredPage {
    pub(crate) page: BooksPage,
    /// The encoding that was signed.
    pub(crate) content: Vec<u8>,
}

/// Takes over pages that follow the newest stored one.
///
/// The journal's own rows that no page has are removed first. The recovered pages may have the same
/// changes under other ids, which would then count twice.
pub(crate) fn import(tx: &Tx<'_>, recovered: &[RecoveredPage]) -> Stored<()> {
    let Some(last) = recovered.last() else { return Ok(()) };
    let last_progress = &last.page.chains;
    forget_unpaged_state(tx)?;

    for RecoveredPage { page, content } in recovered {
        pages::insert(tx, page, content)?;

        for KeyPin { wallet, key, .. } in &page.keys {
            let values = named![wallet, key = hex::decode(key).map_err(storage)?];
            execute(tx, "INSERT OR REPLACE INTO wallet_key VALUES (:wallet, :key)", values)?;
        }
        for row in &page.rows {
            import_row(tx, row, last_progress)?;
        }
    }

    for progress in last_progress {
        resume(tx, progress)?;
    }
    followers::mark_replays(tx)
}

/// Removes the rows that no page has, the blocks that are not final, and all progress.
fn forget_unpaged_state(tx: &Tx<'_>) -> Stored<()> {
    for chain in query_values::<String>(tx, "SELECT chain FROM ledger", NO_VALUES)? {
        let chain = Chain::parse(&chain).map_err(storage)?;
        // A row that a page has is in neither state. Height zero selects all blocks.
        entries::discard(tx, chain, EntryState::Provisional, 0)?;
        entries::discard(tx, chain, EntryState::Final, 0)?;
    }

    let not_final = "DELETE FROM ledger_block \
        WHERE height > (SELECT final FROM ledger WHERE ledger.chain = ledger_block.chain)";
    execute(tx, not_final, NO_VALUES)?;
    tx.execute_batch("DELETE FROM ledger; DELETE FROM reported_block; DELETE FROM rotation;")?;
    Ok(())
}

/// Books a row as paged, so that it raises no event.
fn import_row(tx: &Tx<'_>, row: &Row, last_progress: &[ChainProgress]) -> Stored<()> {
    let chain = Chain::parse(&row.chain).map_err(storage)?;

    // A deposit from contracts, the only row with a block's hash, could be booked twice if the
    // chain has replaced that block. The block can be later than the page's progress, so it is
    // marked too.
    if row.block_hash.is_some() {
        mark_recovered(tx, &row.chain, row.block)?;
    }

    let entry = Entry::in_own_block(row.clone(), None);
    let Some(number) = entries::book(tx, chain, &entry)? else { return Ok(()) };

    // The cause of an unexplained row is searched again after a pause. Counted from time zero, that
    // pause is over.
    if row.kind == RowKind::Unexplained && row.reverses.is_none() {
        retries::schedule(tx, number, 0)?;
    }

    // A balance that was compared with the chain since this row must not get an opening row again.
    let was_reconciled = last_progress.iter().any(|progress| {
        progress.chain == row.chain
            && progress.reconciled_block.is_some_and(|height| height > row.block)
    });
    if was_reconciled {
        coverage::mark_read(tx, chain, Holding::parse(&row.address, &row.asset)?)?;
    }

    pages::mark_paged(tx, number)
}

/// Starts a chain's ledger at the block that the last page states.
fn resume(tx: &Tx<'_>, progress: &ChainProgress) -> Stored<()> {
    let chain = Chain::parse(&progress.chain).map_err(storage)?;
    let tip = LedgerBlock {
        height: progress.block,
        hash: progress.block_hash.clone(),
        time_ms: progress.block_ms,
    };
    ledger::start(tx, chain, progress.opened_block, progress.opened_ms, &tip)?;
    mark_recovered(tx, &progress.chain, tip.height)?;
    // The pages may end with skipped blocks, in which no coinbase output was released.
    entries::defer_releases(tx, chain, tip.height.saturating_add(1))?;

    if let Some(height) = progress.reconciled_block {
        passes::assume_complete(tx, chain, height)?;
    }
    Ok(())
}

/// Records that the chain may have replaced final blocks up to this height. The lost journal would
/// have known.
fn mark_recovered(tx: &Tx<'_>, chain: &str, height: u64) -> Stored<()> {
    let upsert = "INSERT INTO recovery VALUES (:chain, :height) \
        ON CONFLICT DO UPDATE SET height = max(height, :height)";
    execute(tx, upsert, named![chain, height])
}
