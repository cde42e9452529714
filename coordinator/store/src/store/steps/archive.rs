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
    Database, Kind, Record, RequestId, StoreError, event_table, ledger, params,
    requests::{delete, is_denied_only_by_freeze, load},
    to_sql,
};

/// Selects at most `?2` requests that can be archived, oldest first. Such a request:
/// - has ended, and last changed before the time `?1`;
/// - awaits no refund, which the table `owed` lists;
/// - if it is a transfer, has also ended as a transfer before `?1`;
/// - is no attempt or retry of a transfer that is not archived yet.
pub(in crate::store) const ARCHIVABLE: &str = "SELECT id FROM request INDEXED BY request_page \
     WHERE archived_ms IS NULL AND created_ms < ?1 AND updated_ms < ?1 \
     AND state NOT IN ('announced', 'approved', 'reserved', 'signing') \
     AND id NOT IN (SELECT request FROM owed) \
     AND NOT EXISTS (SELECT 1 FROM transfer WHERE transfer.id = request.id \
         AND (transfer.state NOT IN ('final', 'void', 'failed') OR transfer.updated_ms >= ?1)) \
     AND NOT EXISTS (SELECT 1 FROM transfer_link JOIN transfer ON transfer.id = transfer_link.transfer WHERE linked = request.id) \
     ORDER BY created_ms LIMIT ?2";

/// Selects at most `?4` archived requests that can be deleted, oldest first. Such a request:
/// - was submitted before the time `?1`, and expired before the current time `?2`;
/// - has no debit since `?3`, the start of the longest window that a limit can have;
/// - has no quota reservation, which the table `booked` lists.
pub(in crate::store) const DELETABLE: &str = "SELECT id FROM request INDEXED BY request_archived \
     WHERE archived_ms IS NOT NULL AND created_ms < ?1 AND expires_ms < ?2 \
     AND NOT EXISTS (SELECT 1 FROM debit WHERE debit.request = request.id AND at_ms >= ?3) \
     AND NOT EXISTS (SELECT 1 FROM booked WHERE booked.request = request.id) \
     ORDER BY created_ms LIMIT ?4";

pub(super) fn ended(
    db: &dyn Database,
    before_ms: u64,
    limit: u32,
    bytes: usize,
) -> Result<Vec<Record>, StoreError> {
    let mut found = Vec::new();
    let mut bytes_left = bytes;
    for mut row in db.rows(ARCHIVABLE, params![to_sql(before_ms)?, limit])? {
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

        if is_denied_only_by_freeze(record) {
            // Such a request does not use up its idempotency key, so no row needs to stay.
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

/// Deletes the rows that depend on a request, and empties its large columns.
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

    let sql = match db.kind() {
        // Shrinking the row in place would leave its page mostly empty.
        Kind::Sqlite => {
            "INSERT OR REPLACE INTO request (rowid, id, initiator, idempotency_key, wallet, state, created_ms, updated_ms, expires_ms, raw_hash, \
             signed_intent, detail, archived_ms) SELECT rowid, id, initiator, idempotency_key, wallet, state, created_ms, updated_ms, expires_ms, \
             raw_hash, ?3, ?3, ?2 FROM request WHERE id = ?1"
        }
        // An update rewrites the row anyway.
        Kind::Postgres => {
            "UPDATE request SET signed_intent = ?3, detail = ?3, archived_ms = ?2 WHERE id = ?1"
        }
    };
    let nothing: &[u8] = &[];
    db.change(sql, params![id.as_bytes(), to_sql(now_ms)?, nothing])
}

pub(super) fn forget(
    db: &dyn Database,
    before_ms: u64,
    limit: u32,
    now_ms: u64,
) -> Result<usize, StoreError> {
    let longest_window_start_ms = window_start(now_ms, Period::from_ms(MAX_PERIOD_MS));
    let rows = db.rows(
        DELETABLE,
        params![to_sql(before_ms)?, to_sql(now_ms)?, to_sql(longest_window_start_ms)?, limit],
    )?;
    let count = rows.len();
    for mut row in rows {
        let id: RequestId = row.take(0)?;
        db.change("DELETE FROM debit WHERE request = ?", params![id.as_bytes()])?;
        ledger::release_transaction(db, id)?;
        delete(db, id)?;
    }
    Ok(count)
}
