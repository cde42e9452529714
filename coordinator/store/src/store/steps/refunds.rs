//! Refunds or finalises the debits and quota reservations of a finished request.
//!
//! A request that fails after nodes were asked to sign may have been signed, so it keeps counting.
//! The table `owed` lists it until the nodes have committed that they did not sign.

use std::collections::BTreeMap;

use serde_json::json;

use super::{
    Database, Record, RequestId, StoreError, event_table, exists, ledger, params, requests,
    reservations, to_sql, transfers,
};
use crate::{state::State, store::bookings::EVERYBODY, transfer_machine::payload_of};

/// Time for which nodes remember a finished request, in milliseconds: one day. Afterwards they can
/// make no statement about it.
const REMEMBERED_MS: u64 = 86_400_000;

/// Handles a transition from `before`. The record already has the new state.
pub(super) fn on_move(
    db: &dyn Database,
    record: &mut Record,
    before: State,
    now_ms: u64,
) -> Result<(), StoreError> {
    match (before, record.state) {
        (_, State::Released) => reservations::settle(db, record.id),
        // No node has been asked, so none has reserved or signed anything.
        (State::Reserved, state) if state.is_final() => {
            ledger::undo(db, record.id)?;
            reservations::unreserve(db, record.id, None)?;
            record.status.booked_until_ms = 0;
            Ok(())
        }
        (State::Signing, state) if state.is_final() => {
            let remembered = record.expires_ms.max(now_ms).saturating_add(REMEMBERED_MS);
            let until_ms = record.status.booked_until_ms.max(remembered);
            db.change(
                "INSERT INTO owed (request, until_ms) VALUES (?, ?) ON CONFLICT (request) DO UPDATE SET until_ms = excluded.until_ms",
                params![record.id.as_bytes(), to_sql(until_ms)?],
            )
        }
        _ => Ok(()),
    }
}

pub(super) fn outstanding(db: &dyn Database, now_ms: u64) -> Result<Vec<RequestId>, StoreError> {
    let rows = db.rows("SELECT request FROM owed WHERE until_ms > ?", params![to_sql(now_ms)?])?;
    rows.into_iter().map(|mut row| row.take(0)).collect()
}

fn is_outstanding(db: &dyn Database, id: RequestId) -> Result<bool, StoreError> {
    exists(db, "SELECT 1 FROM owed WHERE request = ?", params![id.as_bytes()])
}

fn end_wait(db: &dyn Database, id: RequestId) -> Result<(), StoreError> {
    db.change("DELETE FROM owed WHERE request = ?", params![id.as_bytes()])?;
    reservations::settle(db, id)
}

/// See [`Store::give_back`](super::Store::give_back).
pub(super) fn refund(
    db: &dyn Database,
    id: RequestId,
    kept: &BTreeMap<u16, u64>,
    now_ms: u64,
) -> Result<bool, StoreError> {
    if !is_outstanding(db, id)? {
        return Ok(true);
    }

    ledger::undo(db, id)?;
    let mut nodes = vec![EVERYBODY];
    for (node, until_ms) in kept {
        // Zero means that the node keeps no reservation.
        if *until_ms == 0 {
            nodes.push(*node);
        }
    }
    reservations::unreserve(db, id, Some(&nodes))?;

    let is_complete = reservations::nodes(db, id)?.iter().all(|node| kept.contains_key(node));
    let mut record = requests::load(db, id)?;
    if is_complete {
        record.status.booked_until_ms = kept.values().copied().max().unwrap_or_default();
        end_wait(db, id)?;
    }
    requests::save(db, &mut record, now_ms)?;

    let detail = json!({ "nodes": kept, "complete": is_complete });
    event_table::append(db, "give-back", Some(id), &detail, now_ms)?;
    let payload = payload_of(&record.status.signed_intent);
    transfers::on_request_changed(db, &record, payload.as_ref(), now_ms)?;
    Ok(is_complete)
}

/// Gives up the refund of a request that may have been signed.
pub(super) fn forfeit(db: &dyn Database, id: RequestId, now_ms: u64) -> Result<(), StoreError> {
    if !is_outstanding(db, id)? {
        return Ok(());
    }
    end_wait(db, id)?;
    event_table::append(db, "keep", Some(id), &json!({}), now_ms)
}
