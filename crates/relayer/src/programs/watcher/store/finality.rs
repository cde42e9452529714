//! Completes the rows whose blocks are final, and queues their events.
//!
//! A row is *provisional* until its *anchor*, the block on which it depends, is final. By then the
//! watcher has compared that block's outflows with the signed requests. Its *verdict* on a
//! transaction gives the rows their request id, or a mark such as `unsigned`.
//!
//! Deposits and outflows are stored as *movements*. A *sighting* is one endpoint's report of a
//! movement at a height. A row's *announcement* is the event that it raises once it is final.

use std::collections::HashMap;

use quorate_policy::{
    chain::{Asset, Chain, Family},
    wallet_selector::WalletSelector,
};
use quorate_proto::books::{Row, RowKind};

use super::{
    MovementState, Stored, Tx, decode_movement,
    entries::{self, Announcement, UNSIGNED},
    execute, exists, ledger, named, outbox, outflows, query_all, query_value, retries, row_ids,
};
use crate::{
    chains::{directory::Directory, driver::Digest, movement::MovementKind},
    programs::{journal::storage, watcher::events},
};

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

/// The watcher's findings about the outflows of one transaction.
#[derive(Default)]
struct TransactionVerdict {
    /// The request for which the nodes signed it.
    request: Option<Digest>,
    /// The wallet selector of that request, which names its sender and any own recipient.
    selector: Option<String>,
    /// The mark of its losses, if an outflow is not verified.
    mark: Option<&'static str>,
}

impl TransactionVerdict {
    fn apply_to(&self, chain: Chain, row: &mut Row) {
        row.request_id = self.request.map(hex::encode);

        // A loss that a trace has shown is marked as unsigned already.
        if let Some(mark) = self.mark
            && row.amount.is_negative()
            && !row.has_mark(mark)
        {
            row.marks.push(mark.to_owned());
        }

        // Only the request shows that a transfer of the coin is gas for a deposit address.
        if row.kind == RowKind::Internal
            && chain.family() != Family::Bitcoin
            && Asset::parse(&row.asset) == Ok(Asset::Native)
            && self.is_from_main_to_deposit_address()
        {
            row.kind = RowKind::TopUp;
        }
    }

    fn is_from_main_to_deposit_address(&self) -> bool {
        let Some(selector) = &self.selector else { return false };
        let Ok(selector) = WalletSelector::parse(selector) else { return false };
        selector.child.is_none() && selector.to_child.is_some()
    }
}

/// Returns the verdicts in a block, by transaction.
fn verdicts_in(
    tx: &Tx<'_>,
    chain: Chain,
    height: u64,
) -> Stored<HashMap<String, TransactionVerdict>> {
    let select = "SELECT body, state, request FROM movement WHERE has_quorum \
        AND id IN (SELECT movement FROM sighting \
            WHERE follower IN (SELECT id FROM follower WHERE chain = :chain) AND height = :height)";
    let movements: Vec<(String, String, Option<Digest>)> =
        query_all(tx, select, named![chain, height])?;

    let mut verdicts = HashMap::<String, TransactionVerdict>::new();
    for (body, state, request) in movements {
        let movement = decode_movement(&body)?;
        if movement.kind == MovementKind::Deposit {
            continue;
        }

        let verdict = verdicts.entry(movement.transaction).or_default();
        match MovementState::parse(&state) {
            Some(MovementState::Signed) => {
                let select = "SELECT sender FROM request \
                    WHERE fingerprint IN (:exact, :partial) AND id = :request";
                let values = named![exact = movement.exact, partial = movement.partial, request];
                verdict.request = request;
                verdict.selector = query_value(tx, select, values)?;
            }
            Some(MovementState::Expected) => {}
            Some(MovementState::Unsigned | MovementState::Answered) => {
                verdict.mark = Some(UNSIGNED);
            }
            // An unsigned outflow in the same transaction matters more.
            _ => verdict.mark = verdict.mark.or(Some("unverified")),
        }
    }
    Ok(verdicts)
}

/// The verdicts of the block that was last asked about. Rows are finished block by block.
#[derive(Default)]
struct VerdictCache {
    height: Option<u64>,
    verdicts: HashMap<String, TransactionVerdict>,
}

impl VerdictCache {
    /// Returns the verdict on a row's transaction, if that has an outflow.
    fn get(&mut self, tx: &Tx<'_>, chain: Chain, row: &Row) -> Stored<Option<&TransactionVerdict>> {
        let Some(transaction) = &row.transaction_hash else { return Ok(None) };
        if self.height != Some(row.block) {
            self.verdicts = verdicts_in(tx, chain, row.block)?;
            self.height = Some(row.block);
        }
        Ok(self.verdicts.get(transaction))
    }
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
        let mut announcement = decode_announcement(announcement.as_deref())?;

        // `Unverified` announces a loss that only reconciliation has found. Usually the endpoints
        // have missed its transaction, and a verdict on that replaces the alert. A loss that is
        // marked as unsigned was sent by code at the address. No verdict covers it, so it keeps its
        // alert.
        let is_missed_withdrawal =
            announcement == Some(Announcement::Unverified) && !row.has_mark(UNSIGNED);
        if let Some(verdict) = verdicts.get(tx, chain, &row)? {
            verdict.apply_to(chain, &mut row);
            // The transaction was checked after all, and has raised any alert itself.
            if is_missed_withdrawal {
                announcement = None;
            }
        } else if is_missed_withdrawal && row.transaction_hash.is_some() {
            row.marks.push("unverified".to_owned());
        }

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

fn decode_announcement(json: Option<&str>) -> Stored<Option<Announcement>> {
    json.map(serde_json::from_str).transpose().map_err(storage)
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
        Announcement::Unverified => outflows::note_unverified_withdrawal(tx, chain, now_ms)?,
        Announcement::Confirmed | Announcement::Found => {}
    }

    let hash = ledger::hash_at(tx, chain, row.block)?;
    outbox::queue(tx, &events::of_row(announcement, directory, row, movement, hash, tip, now_ms))
}
