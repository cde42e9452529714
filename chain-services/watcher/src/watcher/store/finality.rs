//! Completes the rows whose blocks are final, and queues their events.
//!
//! A row is *provisional* until its *anchor*, the block on which it depends, is final. By then the
//! watcher has compared that block's outflows with the signed requests, and has a *verdict* on each
//! transaction.
//!
//! Deposits and outflows are stored as *movements*. A *sighting* is one endpoint's report of a
//! movement at a height. A row's *announcement* is the event that it raises once it is final.

use quorate_chain_access::directory::Directory;
use quorate_chain_common::database::storage;
use quorate_policy::chain::Chain;
use quorate_proto::books::{Row, RowKind};

use super::{
    Stored, Tx,
    entries::{self, Announcement, UNSIGNED},
    execute, exists, ledger, named, outbox, outflows, query_all, query_value, retries, row_ids,
    unsigned,
    verdicts::{TransactionVerdict, VerdictCache},
};
use crate::watcher::events;

/// Returns whether an outflow at this height is still being compared with the requests. One that
/// has raised an alert for taking too long no longer counts, so that it cannot hold up the books.
pub(super) fn has_undecided_outflow(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<bool> {
    // Each `+` rules out that column's index, so that SQLite starts from the block's sightings.
    let select = "SELECT 1 FROM movement \
        WHERE has_quorum AND +state IN ('new', 'matched') AND +alerted_ms IS NULL \
        AND id IN (SELECT movement FROM sighting \
            WHERE follower IN (SELECT id FROM follower WHERE chain = :chain) AND height = :height)";
    exists(tx, select, named![chain, height])
}

/// Returns the lowest block with a row that is held back although its anchor is final.
pub(super) fn lowest_waiting_block(
    tx: &Tx<'_>,
    chain: Chain,
    final_height: u64,
) -> Stored<Option<u64>> {
    let select = "SELECT block FROM entry INDEXED BY provisional_entries \
        WHERE chain = :chain AND state = 'provisional' AND anchor <= :final_height \
        ORDER BY block LIMIT 1";
    Ok(query_value(tx, select, named![chain, final_height])?.map(unsigned))
}

/// Finishes the provisional rows that depend on final blocks only.
pub(super) fn finish_rows(tx: &Tx<'_>, directory: &Directory, now_ms: u64) -> Stored<()> {
    let chain = directory.chain;
    let Some(extent) = ledger::extent(tx, chain)? else { return Ok(()) };
    let select = "SELECT number, body, announcement FROM entry \
        WHERE chain = :chain AND state = 'provisional' AND anchor <= :final_height \
        ORDER BY anchor, number";
    let provisional: Vec<(i64, String, Option<String>)> =
        query_all(tx, select, named![chain, final_height = extent.final_height])?;

    let mut verdicts = VerdictCache::default();
    for (number, body, announcement) in provisional {
        let mut row = entries::decode_row(&body)?;
        let announcement = announcement.as_deref().map(serde_json::from_str::<Announcement>);
        let announcement = announcement.transpose().map_err(storage)?;

        // A final row never changes, so it waits while its kind or its mark may.
        let verdict = verdicts.get(tx, chain, &row)?;
        if verdict.is_some_and(|verdict| verdict.is_open_for(directory, &row)) {
            continue;
        }
        let announcement = apply_verdict(directory, verdict, &mut row, announcement);

        let update = "UPDATE entry SET state = 'final', kind = :kind, body = :body \
            WHERE number = :number";
        let body = serde_json::to_string(&row).map_err(storage)?;
        execute(tx, update, named![number, kind = row.kind.as_str(), body])?;

        if let Some(announcement) = announcement {
            announce(tx, directory, number, &row, announcement, extent.tip, now_ms)?;
        }
    }
    Ok(())
}

/// Gives a row its final kind and marks, and returns its announcement, which depends on them.
fn apply_verdict(
    directory: &Directory,
    verdict: Option<&TransactionVerdict>,
    row: &mut Row,
    mut announcement: Option<Announcement>,
) -> Option<Announcement> {
    // `Unverified` announces a loss that only reconciliation has found, usually because the
    // endpoints have missed its transaction. One that is marked as unsigned was sent by code at the
    // address instead. No verdict covers that, so it keeps its alert.
    let is_missed_withdrawal =
        announcement == Some(Announcement::Unverified) && !row.has_mark(UNSIGNED);

    if let Some(verdict) = verdict {
        let is_internal_at_child = row.kind == RowKind::Internal && row.child().is_some();
        verdict.apply_to(directory, row);

        // The transaction was checked after all, and has raised any alert itself.
        if is_missed_withdrawal && verdict.has_outflow() {
            return None;
        }
        if is_internal_at_child && row.is_creditable() {
            announcement = Some(Announcement::Confirmed);
        } else if is_internal_at_child && verdict.has_deposit_for(row) {
            announcement = Some(Announcement::Internal);
        }
    }

    if is_missed_withdrawal && row.transaction_hash.is_some() {
        row.marks.push("unverified".to_owned());
    }
    announcement
}

/// Queues the event of the final row with this number, and records what follows from it.
fn announce(
    tx: &Tx<'_>,
    directory: &Directory,
    number: i64,
    row: &Row,
    announcement: Announcement,
    tip: u64,
    now_ms: u64,
) -> Stored<()> {
    let chain = directory.chain;
    let mut movement = row_ids::to_digest(&row.id)?;

    match announcement {
        Announcement::Held => {
            // The event has the deposit's id, not the row's. The state ends the movement's own
            // events, because the row that releases the funds raises the confirmation.
            movement = row_ids::toggle_held(movement);
            let update = "UPDATE movement SET state = 'held' WHERE id = :movement";
            execute(tx, update, named![movement])?;
        }
        Announcement::Unexplained => retries::schedule(tx, number, now_ms)?,
        Announcement::Unverified if row.has_mark(UNSIGNED) => {
            return outflows::add_traced_loss(tx, directory, row, now_ms);
        }
        Announcement::Unverified => outflows::note_unverified_withdrawal(tx, chain, now_ms)?,
        Announcement::Confirmed | Announcement::Found | Announcement::Internal => {}
    }

    let hash = ledger::hash_at(tx, chain, row.block)?;
    outbox::queue(tx, &events::of_row(announcement, directory, row, movement, hash, tip, now_ms))
}
