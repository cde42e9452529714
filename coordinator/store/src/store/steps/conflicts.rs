//! Records the nonces and outpoints of every request, and finds the requests that share one.
//!
//! Unlike those of the ledger's table `held`, these rows do not expire: a signed transaction stays
//! valid on its chain.

use std::cmp::Reverse;

use super::{Database, RequestId, Row, StoreError, params, take_state};
use crate::store::{
    lists::ListCursor,
    versions::{ConflictQuery, ConflictingRequest, SignatureStatus},
};

/// Maximum number of conflicting requests that are read for one request.
const MAX_CONFLICTS: usize = 32;

/// Returns how many conflict keys are recorded for a request.
pub(super) fn count(db: &dyn Database, id: RequestId) -> Result<usize, StoreError> {
    let sql = "SELECT count(*) FROM request_conflict WHERE request = ?";
    let row = db.row(sql, params![id.as_bytes()])?;
    let count = row.ok_or(StoreError::NotFound)?.take_u64(0)?;
    Ok(usize::try_from(count).unwrap_or(usize::MAX))
}

pub(super) fn record(
    db: &dyn Database,
    id: RequestId,
    keys: &[[u8; 32]],
) -> Result<(), StoreError> {
    for key in keys {
        db.change(
            "INSERT INTO request_conflict (name, request) VALUES (?, ?) ON CONFLICT DO NOTHING",
            params![key, id.as_bytes()],
        )?;
    }
    Ok(())
}

/// Selects the requests other than `?1` that use one of `keys`: signed ones first, and last those
/// that ended unsigned. `held` adds those that a coordinator of an earlier build has reserved in a
/// shared database. The last column is nonzero if the request is debited.
fn statement(keys: &str) -> String {
    format!(
        "SELECT id, state, created_ms, rowid, (SELECT count(*) FROM spent WHERE spent.request = request.id) \
         FROM request WHERE id <> ?1 AND id IN (SELECT request FROM request_conflict WHERE name IN ({keys}) \
         UNION SELECT request FROM held WHERE name IN ({keys})) \
         ORDER BY state <> 'released', state IN ('denied', 'expired', 'cancelled'), created_ms, rowid \
         LIMIT {MAX_CONFLICTS}"
    )
}

/// Returns the conflicting requests: signed ones first, then the oldest.
pub(super) fn find(
    db: &dyn Database,
    query: &ConflictQuery,
) -> Result<Vec<ConflictingRequest>, StoreError> {
    let mut rows = Vec::new();
    match query {
        ConflictQuery::Stored(id) => {
            let sql = statement("SELECT name FROM request_conflict WHERE request = ?1");
            rows = db.rows(&sql, params![id.as_bytes()])?;
        }
        ConflictQuery::DryRun(id, keys) => {
            let sql = statement("?2");
            for key in keys {
                rows.extend(db.rows(&sql, params![id.as_bytes(), key])?);
            }
        }
    }

    let mut found: Vec<_> = rows.into_iter().map(read).collect::<Result<_, _>>()?;
    found.sort_by_key(|request| (Reverse(request.signature), request.place));
    found.dedup();
    found.truncate(MAX_CONFLICTS);
    Ok(found)
}

fn read(mut row: Row) -> Result<ConflictingRequest, StoreError> {
    let state = take_state(&mut row, 1)?;
    Ok(ConflictingRequest {
        id: row.take(0)?,
        place: ListCursor { created_ms: row.take_u64(2)?, number: row.take_u64(3)? },
        signature: SignatureStatus::of(state, row.take(4)?),
    })
}
