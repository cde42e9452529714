//! Archives finished requests and later deletes them.
//!
//! An archived request keeps its row without the large columns, so that its idempotency key,
//! transaction hash and debits still count. The freed space is reused for new rows.

use prost::Message as _;
use quorate_policy::{
    ledger::window_start,
    time::{MAX_PERIOD_MS, Period},
};
use serde_json::json;

use super::{
    Database, Kind, Record, RequestId, StoreError, event_table, params,
    requests::{delete, load, was_frozen_out},
    to_sql,
};

/// Selects finished requests, oldest first, except those awaiting a refund and open transfers.
/// Attempts and retries stay until their transfers are archived.
pub(in crate::store) const ENDED: &str = "SELECT id FROM request INDEXED BY request_page WHERE archived_ms IS NULL AND created_ms < ?1 AND updated_ms < ?1 \
     AND state NOT IN ('announced', 'approved', 'reserved', 'signing') AND id NOT IN (SELECT request FROM owed) \
     AND NOT EXISTS (SELECT 1 FROM transfer WHERE transfer.id = request.id \
     AND (transfer.state NOT IN ('final', 'void', 'failed') OR transfer.updated_ms >= ?1)) \
     AND NOT EXISTS (SELECT 1 FROM transfer_link JOIN transfer ON transfer.id = transfer_link.transfer WHERE linked = request.id) \
     ORDER BY created_ms LIMIT ?2";

/// Selects archived requests that no longer count for anything, oldest first.
pub(in crate::store) const FORGOTTEN: &str = "SELECT id FROM request INDEXED BY request_archived WHERE archived_ms IS NOT NULL AND created_ms < ?1 AND expires_ms < ?2 \
     AND NOT EXISTS (SELECT 1 FROM debit WHERE debit.request = request.id AND at_ms >= ?3) \
     AND NOT EXISTS (SELECT 1 FROM booked WHERE booked.request = request.id) ORDER BY created_ms LIMIT ?4";

pub(super) fn ended(
    db: &dyn Database,
    before_ms: u64,
    limit: u32,
    bytes: usize,
) -> Result<Vec<Record>, StoreError> {
    let mut found = Vec::new();
    let mut bytes_left = bytes;
    for mut row in db.rows(ENDED, params![to_sql(before_ms)?, limit])? {
        let record = load(db, row.take(0)?)?;
        let size = record.status.encoded_len();
        if size > bytes_left && !found.is_empty() {
            break;
        }
        bytes_left = bytes_left.saturating_sub(size);
        found.push(record);
    }
    Ok(found)
}

pub(super) fn archive(
    db: &dyn Database,
    records: &[Record],
    now_ms: u64,
) -> Result<usize, StoreError> {
    let mut archived = 0_usize;
    for record in records {
        let stored = match load(db, record.id) {
            Err(StoreError::Archived { .. } | StoreError::NotFound) => continue,
            stored => stored?,
        };
        if !stored.state.is_final() || stored != *record {
            continue;
        }

        if was_frozen_out(record) {
            // Its idempotency key is free.
            delete(db, record.id)?;
        } else {
            strip(db, record.id, now_ms)?;
        }
        archived = archived.saturating_add(1);
    }

    if archived > 0 {
        event_table::append(db, "archive", None, &json!({ "requests": archived }), now_ms)?;
    }
    Ok(archived)
}

/// SQLite: replaces a request with a small row. Shrinking the row in place would leave its page
/// mostly empty.
const REPLACED: &str = "INSERT OR REPLACE INTO request (rowid, id, initiator, idempotency_key, wallet, state, created_ms, updated_ms, expires_ms, raw_hash, \
     signed_intent, detail, archived_ms) SELECT rowid, id, initiator, idempotency_key, wallet, state, created_ms, updated_ms, expires_ms, \
     raw_hash, ?3, ?3, ?2 FROM request WHERE id = ?1";

/// PostgreSQL: an update rewrites the row anyway.
const EMPTIED: &str =
    "UPDATE request SET signed_intent = ?3, detail = ?3, archived_ms = ?2 WHERE id = ?1";

fn strip(db: &dyn Database, id: RequestId, now_ms: u64) -> Result<(), StoreError> {
    for sql in [
        "DELETE FROM approval WHERE request = ?",
        "DELETE FROM receipt WHERE request = ?",
        "DELETE FROM request_hash WHERE request = ?",
        "DELETE FROM transfer_closing WHERE id = ?",
        "DELETE FROM transfer WHERE id = ?",
        "DELETE FROM transfer_link WHERE linked = ?",
        "DELETE FROM payment WHERE number = (SELECT rowid FROM request WHERE id = ?)",
    ] {
        db.change(sql, params![id.as_bytes()])?;
    }

    let smaller = match db.kind() {
        Kind::Sqlite => REPLACED,
        Kind::Postgres => EMPTIED,
    };
    let nothing: &[u8] = &[];
    db.change(smaller, params![id.as_bytes(), to_sql(now_ms)?, nothing])
}

pub(super) fn forget(
    db: &dyn Database,
    before_ms: u64,
    limit: u32,
    now_ms: u64,
) -> Result<usize, StoreError> {
    let reached_ms = window_start(now_ms, Period::from_ms(MAX_PERIOD_MS));
    let rows = db.rows(
        FORGOTTEN,
        params![to_sql(before_ms)?, to_sql(now_ms)?, to_sql(reached_ms)?, limit],
    )?;
    let count = rows.len();
    for mut row in rows {
        let id: RequestId = row.take(0)?;
        for sql in [
            "DELETE FROM debit WHERE request = ?",
            "DELETE FROM spent WHERE request = ?",
            "DELETE FROM held WHERE request = ?",
            "DELETE FROM debit_version WHERE request = ?",
        ] {
            db.change(sql, params![id.as_bytes()])?;
        }
        delete(db, id)?;
    }
    Ok(count)
}
