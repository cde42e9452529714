//! The event table. Rows are hash-chained, so changing, removing or inserting one breaks every
//! later hash. When the oldest rows are archived, the last archived hash is kept and the chain
//! continues from it.

use sha2::{Digest as _, Sha256};

use super::{Database, EventRow, RequestId, StoreError, from_sql, params, to_sql};

const BROKEN_CHAIN: StoreError = StoreError::Damaged("the hash chain of the event table is broken");

/// Selects events, oldest first.
pub(in crate::store) const ROWS: &str =
    "SELECT seq, at_ms, kind, request, detail, hash FROM event WHERE seq > ? ORDER BY seq LIMIT ?";

/// Number and hash of the last row that was archived; zeros if none was.
pub(super) fn last_archived(db: &dyn Database) -> Result<(i64, [u8; 32]), StoreError> {
    match db.row("SELECT seq, hash FROM trail_cut", params![])? {
        Some(mut row) => Ok((row.take(0)?, row.take(1)?)),
        None => Ok((0, [0; 32])),
    }
}

const LAST: &str = "SELECT seq, hash FROM event ORDER BY seq DESC LIMIT 1";

/// Asks for the last event with the step's first read, so that [`append`] does not wait.
pub(super) fn prefetch(db: &dyn Database) -> Result<(), StoreError> {
    db.prefetch_last_row(LAST)
}

/// Appends one row inside the caller's transaction.
pub(super) fn append(
    db: &dyn Database,
    kind: &str,
    request: Option<RequestId>,
    detail: &serde_json::Value,
    now_ms: u64,
) -> Result<(), StoreError> {
    let (last_seq, last_hash): (i64, [u8; 32]) = match db.last_row(LAST)? {
        Some(mut row) => (row.take(0)?, row.take(1)?),
        None => last_archived(db)?,
    };

    let seq = from_sql(last_seq)?.saturating_add(1);
    let detail = detail.to_string();
    let hash = chain(&last_hash, seq, now_ms, kind, request.as_ref(), &detail);
    db.change(
        "INSERT INTO event (seq, at_ms, kind, request, detail, hash) VALUES (?, ?, ?, ?, ?, ?)",
        params![
            to_sql(seq)?,
            to_sql(now_ms)?,
            kind,
            request.as_ref().map(RequestId::as_bytes),
            detail,
            hash
        ],
    )?;
    db.set_last_row(LAST, params![to_sql(seq)?, hash]);
    Ok(())
}

/// The hash of a row, given the hash of the row before (zero for the first).
fn chain(
    before: &[u8; 32],
    seq: u64,
    at_ms: u64,
    kind: &str,
    request: Option<&RequestId>,
    detail: &str,
) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(b"quorate/coordinator/event/v1");
    hash.update(before);
    hash.update(seq.to_be_bytes());
    hash.update(at_ms.to_be_bytes());
    let request: &[u8] = request.map_or(&[], |id| id.as_bytes());
    for part in [kind.as_bytes(), request, detail.as_bytes()] {
        hash.update(u64::try_from(part.len()).unwrap_or(u64::MAX).to_be_bytes());
        hash.update(part);
    }
    hash.finalize().into()
}

fn hash_at(db: &dyn Database, seq: i64) -> Result<Option<[u8; 32]>, StoreError> {
    let row = db.row("SELECT hash FROM event WHERE seq = ?", params![seq])?;
    row.map(|mut row| row.take(0)).transpose()
}

/// Rows after `after`, each checked against the one before it.
pub(super) fn list(db: &dyn Database, after: u64, limit: u32) -> Result<Vec<EventRow>, StoreError> {
    let (archived_seq, archived_hash) = last_archived(db)?;
    let after = to_sql(after)?.max(archived_seq);
    let mut before = hash_at(db, after)?.unwrap_or(archived_hash);

    let mut events = Vec::new();
    for mut row in db.rows(ROWS, params![after, limit])? {
        let event = EventRow {
            seq: row.take_u64(0)?,
            at_ms: row.take_u64(1)?,
            kind: row.take(2)?,
            request: row.take(3)?,
            detail: row.take(4)?,
            hash: row.take(5)?,
        };

        let expected = chain(
            &before,
            event.seq,
            event.at_ms,
            &event.kind,
            event.request.as_ref(),
            &event.detail,
        );
        if expected != event.hash {
            return Err(BROKEN_CHAIN);
        }
        before = event.hash;
        events.push(event);
    }
    Ok(events)
}

/// Deletes the rows up to `last` and records that as an event.
pub(super) fn cut(db: &dyn Database, last: &EventRow, now_ms: u64) -> Result<(), StoreError> {
    let seq = to_sql(last.seq)?;
    if hash_at(db, seq)?.ok_or(StoreError::NotFound)? != last.hash {
        return Err(BROKEN_CHAIN);
    }
    db.change("DELETE FROM event WHERE seq <= ?", params![seq])?;
    db.run("DELETE FROM trail_cut")?;
    db.change("INSERT INTO trail_cut (seq, hash) VALUES (?, ?)", params![seq, last.hash])?;
    let detail = serde_json::json!({ "until": last.seq, "hash": hex::encode(last.hash) });
    append(db, "trail-archive", None, &detail, now_ms)
}
