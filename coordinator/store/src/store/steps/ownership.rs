//! Ownership of requests among coordinators that share a database.

use super::{Database, RequestId, StoreError, params};

/// Takes over a request unless another live coordinator owns it. `turn` counts the changes of
/// owner.
const TAKE: &str = "UPDATE request SET turn = turn + CASE WHEN driver = ?1 THEN 0 ELSE 1 END, driver = ?1 WHERE id = ?2 AND (driver IS NULL OR driver = ?1 \
     OR NOT EXISTS (SELECT 1 FROM coordinator WHERE number = driver AND alive_until > clock_timestamp()))";

/// Makes this coordinator the owner of a request. Every step that only the owner may take calls it.
///
/// # Errors
/// [`StoreError::Elsewhere`] while another coordinator owns it.
pub(super) fn take(db: &dyn Database, id: RequestId) -> Result<(), StoreError> {
    let Some(number) = db.number() else {
        return Ok(());
    };
    match db.change(TAKE, params![number, id.as_bytes()])? {
        0 => Err(StoreError::Elsewhere),
        _ => Ok(()),
    }
}

/// Returns how often a request that this coordinator owns has changed owner.
///
/// # Errors
/// [`StoreError::Elsewhere`] if another coordinator has taken it over.
pub(super) fn of(db: &dyn Database, id: RequestId) -> Result<u32, StoreError> {
    let row = db.row(
        "SELECT turn FROM request WHERE id = ? AND driver = ?",
        params![id.as_bytes(), db.number()],
    )?;
    row.ok_or(StoreError::Elsewhere)?.take(0)
}
