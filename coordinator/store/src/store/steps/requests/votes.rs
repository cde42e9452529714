//! Stores the votes on a request, within bounds that keep approvers from flooding it.

use serde_json::json;

use crate::store::{
    NewApproval, Record, StoreError,
    sql::{Database, params},
    steps::{approval_arrivals, event_table},
};

/// Maximum number of votes per request: far above any quorum.
const APPROVALS_BOUND: usize = 64;
/// Maximum number of equal votes by one person. Approvers sign again after a vote expires or the
/// policy changes, and space must remain for a rejection.
const REPEATS_BOUND: usize = 16;

/// Adds a vote unless exactly this statement is there already. Returns whether it did.
pub(super) fn add(
    db: &dyn Database,
    record: &mut Record,
    approval: &NewApproval,
    now_ms: u64,
) -> Result<bool, StoreError> {
    if record.approvals.contains(&approval.statement) {
        return Ok(false);
    }

    let new = &approval.info;
    let repeats = record
        .status
        .approvals
        .iter()
        .filter(|old| old.person == new.person && old.decision == new.decision);
    if repeats.count() >= REPEATS_BOUND {
        return Err(StoreError::Full {
            what: "the number of like votes of one person on one request",
            bound: REPEATS_BOUND,
        });
    }
    if record.approvals.len() >= APPROVALS_BOUND {
        return Err(StoreError::Full {
            what: "the number of votes on one request",
            bound: APPROVALS_BOUND,
        });
    }

    db.change(
        "INSERT INTO approval (request, statement, info) VALUES (?, ?, ?)",
        params![
            record.id.as_bytes(),
            approval.statement.as_ref(),
            approval_arrivals::info_column(approval, now_ms)
        ],
    )?;
    record.approvals.push(approval.statement.clone());
    record.status.approvals.push(approval.info.clone());

    let detail = json!({ "person": approval.info.person, "decision": approval.info.decision });
    event_table::append(db, "vote", Some(record.id), &detail, now_ms)?;
    Ok(true)
}
