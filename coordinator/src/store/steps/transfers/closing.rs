//! Stores the nodes' answers about a stopped transfer, and schedules the next try to close it.

use prost::{Message as _, bytes::Bytes};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Database, RequestId, Row, StoreError, UNREADABLE, load, params, save, to_sql};
use crate::store::{
    steps::trail,
    transfers::{
        CLOSING_GRACE_MS, Closing, ClosingDetail, ClosingObstacle, ClosingOutcome, TransferRecord,
        UnknownReason,
    },
};

/// The first and the longest pause between tries, in milliseconds.
const FIRST_PAUSE_MS: u64 = 250;
const MAX_PAUSE_MS: u64 = 3_600_000;
/// The factor by which the pause grows.
const BACK_OFF: u64 = 4;

/// The columns that [`read`] expects at the start of a row.
pub(super) const COLUMNS: &str = "due_ms, coalesce(tries, 0), detail, waivers";

/// The details of the event `transfer-waived`.
#[derive(Default, Deserialize)]
struct WaivedEvent {
    waivers: Vec<String>,
}

fn waived_event(waivers: &[Bytes]) -> Value {
    json!({ "waivers": waivers.iter().map(hex::encode).collect::<Vec<_>>() })
}

pub(super) fn read(row: &mut Row) -> Result<Closing, StoreError> {
    let detail = row.take::<Option<Bytes>>(2)?.unwrap_or_default();
    let event = row.take::<Option<String>>(3)?.map(|text| serde_json::from_str(&text));
    let event: WaivedEvent = event.transpose().map_err(|_| UNREADABLE)?.unwrap_or_default();
    let waivers = event.waivers.iter().map(|text| hex::decode(text).map(Bytes::from));
    Ok(Closing {
        due_ms: row.take::<Option<i64>>(0)?.map(i64::unsigned_abs),
        tries: u32::try_from(row.count(1)?).map_err(|_| UNREADABLE)?,
        detail: ClosingDetail::decode(detail).map_err(|_| UNREADABLE)?,
        waivers: waivers.collect::<Result<_, _>>().map_err(|_| UNREADABLE)?,
    })
}

/// Writes the row of a stopped transfer. It is due at once if its closing has just become possible.
pub(super) fn write(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    now_ms: u64,
) -> Result<(), StoreError> {
    let is_needed = transfer.needs_closing();
    let closing = &mut transfer.closing;
    if !is_needed {
        closing.due_ms = None;
    } else if closing.due_ms.is_none() {
        (closing.due_ms, closing.tries, closing.detail.since_ms) = (Some(now_ms), 0, now_ms);
    }
    db.change(
        "INSERT INTO transfer_closing (id, due_ms, tries, detail, waivers) VALUES (?, ?, ?, ?, ?) ON CONFLICT (id) \
         DO UPDATE SET due_ms = excluded.due_ms, tries = excluded.tries, detail = excluded.detail, waivers = excluded.waivers",
        params![
            transfer.request.id.as_bytes(),
            closing.due_ms.map(to_sql).transpose()?,
            closing.tries,
            closing.detail.encode_to_vec(),
            (!closing.waivers.is_empty()).then(|| waived_event(&closing.waivers).to_string())
        ],
    )
    .map(drop)
}

/// The latest come first, so that a backlog delays no transfer that has just stopped.
pub(in crate::store) fn due(
    db: &dyn Database,
    until_ms: u64,
    limit: u32,
) -> Result<Vec<RequestId>, StoreError> {
    let sql = "SELECT id FROM transfer_closing WHERE due_ms <= ? ORDER BY due_ms DESC LIMIT ?";
    let rows = db.rows(sql, params![to_sql(until_ms)?, limit])?;
    rows.into_iter().map(|mut row| row.take(0)).collect()
}

pub(in crate::store) fn reset_back_off(db: &dyn Database, now_ms: u64) -> Result<(), StoreError> {
    let sql = "UPDATE transfer_closing SET due_ms = ?1, tries = 1 WHERE due_ms > ?1";
    db.change(sql, params![to_sql(now_ms)?]).map(drop)
}

pub(in crate::store) fn unschedule(
    db: &dyn Database,
    id: RequestId,
    now_ms: u64,
) -> Result<(), StoreError> {
    write(db, &mut load(db, id)?, now_ms)
}

pub(in crate::store) fn record(
    db: &dyn Database,
    id: RequestId,
    outcome: ClosingOutcome,
    now_ms: u64,
) -> Result<(), StoreError> {
    let mut transfer = load(db, id)?;
    if !transfer.needs_closing() {
        return Ok(());
    }
    let detail = &mut transfer.closing.detail;
    let (event, event_detail) = match outcome {
        ClosingOutcome::Open(obstacle) => return postpone(db, &mut transfer, obstacle, now_ms),
        ClosingOutcome::Closed { commitments, is_observed } => {
            let nodes: Vec<u16> = commitments.keys().copied().collect();
            (detail.commitments, detail.is_observed) =
                (commitments.into_values().collect(), is_observed);
            ("transfer-committed", json!({ "nodes": nodes }))
        }
        ClosingOutcome::Waived(waivers) => {
            (transfer.progress.is_waived, transfer.closing.waivers) = (true, waivers);
            ("transfer-waived", waived_event(&transfer.closing.waivers))
        }
    };
    (detail.obstacle, detail.key_holder) = Default::default();
    trail::append(db, event, Some(id), &event_detail, now_ms)?;
    save(db, &mut transfer, None, now_ms)
}

/// Schedules the next try, and publishes the obstacle unless missing nodes may still answer in time.
fn postpone(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    ClosingObstacle { reason, is_conclusive, key_holder }: ClosingObstacle,
    now_ms: u64,
) -> Result<(), StoreError> {
    // Only an earlier release made a transfer `void` or `failed` without closing it. That state
    // stays unless the nodes contradict it.
    let is_from_earlier_release = transfer.state.is_terminal();
    let is_unverifiable = is_from_earlier_release && reason == UnknownReason::HistoryLost;
    let closing = &mut transfer.closing;
    // Nodes eventually forget the other request, and would then close a transfer whose key has paid.
    // A lost history does not return.
    closing.detail.is_abandoned =
        is_conclusive && matches!(reason, UnknownReason::KeyTaken | UnknownReason::HistoryLost);

    let pause_ms = FIRST_PAUSE_MS.saturating_mul(BACK_OFF.saturating_pow(closing.tries));
    let due_ms = now_ms.saturating_add(pause_ms.min(MAX_PAUSE_MS));
    let grace_end_ms = closing.detail.since_ms.saturating_add(CLOSING_GRACE_MS);
    let is_in_grace = now_ms < grace_end_ms;
    closing.due_ms = Some(if is_in_grace { due_ms.min(grace_end_ms) } else { due_ms });
    closing.tries = closing.tries.saturating_add(1);

    let is_published =
        if is_conclusive { !is_unverifiable } else { !is_from_earlier_release && !is_in_grace };
    let key_holder = key_holder.map(|id| Bytes::copy_from_slice(&id)).unwrap_or_default();
    let detail = &mut closing.detail;
    if !is_published || (detail.obstacle == reason.as_str() && detail.key_holder == key_holder) {
        return write(db, transfer, now_ms);
    }
    (detail.obstacle, detail.key_holder) = (reason.as_str().to_owned(), key_holder);
    save(db, transfer, None, now_ms)
}
