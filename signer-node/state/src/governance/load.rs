//! Rebuilds the governance records from stored rows.
//!
//! A *record* is a signed policy version or an action, such as a freeze. Each row also stores its
//! *acceptance*, the decision that this node made at the time. *Provisional* rows were written
//! while a new or restored node waited for somebody to vouch for its policy.

use quorate_policy::cluster::ClusterFile;
use quorate_policy::governance::GovernanceError;
use quorate_policy::records::{Acceptance, GovernanceRecord, Moment, RecordError, RecordSet};

use super::catch_up::is_provisional;
use super::freezes::decode_action_row;
use super::policies::decode_policy_row;
use crate::codec::Malformed;
use crate::rows::{RowError, StoredRows, Table, damaged_row};

/// Returns the stored governance records, applied as they were decided. `retirements` are the
/// actions that retired keys, which another table stores.
pub fn load_book(
    contents: &dyn StoredRows,
    cluster: &ClusterFile,
    with_provisional: bool,
    retirements: Vec<(GovernanceRecord, Moment)>,
) -> Result<RecordSet, RowError> {
    let decode_acceptance = |bytes| Acceptance::decode(bytes).map_err(|_| Malformed("acceptance"));
    let mut records = Vec::new();
    let rows = |table| {
        let all = contents.rows(table);
        // Provisional rows before the last ordinary one belong to a stage that has ended.
        let last_ordinary = all.iter().rfind(|row| !is_provisional(row)).map(|row| row.number);
        all.iter().filter(move |row| {
            !is_provisional(row) || (with_provisional && Some(row.number) > last_ordinary)
        })
    };

    for row in rows(Table::Policies) {
        let damaged = damaged_row(Table::Policies, row);
        let (signed, at, acceptance) = decode_policy_row(&row.body).map_err(&damaged)?;
        let acceptance = decode_acceptance(acceptance).map_err(damaged)?;
        records.push((GovernanceRecord::Policy(signed), at, acceptance));
    }

    for row in rows(Table::Freezes) {
        let damaged = damaged_row(Table::Freezes, row);
        let (statements, at, acceptance) = decode_action_row(&row.body).map_err(&damaged)?;
        let acceptance = decode_acceptance(acceptance).map_err(&damaged)?;
        let actions = GovernanceRecord::stored(statements);
        if actions.is_empty() {
            return Err(damaged(Malformed("order")));
        }
        records.extend(actions.into_iter().map(|action| (action, at, acceptance.clone())));
    }

    records.extend(retirements.into_iter().map(|(action, at)| (action, at, None)));
    let book = RecordSet::restore(cluster.clone(), records).requiring_certificates();
    check_policies(&book, contents)?;
    Ok(book)
}

/// Refuses to start if a stored policy no longer parses. Falling back to the previous one could
/// permit more. The row has passed its integrity checks, so the cause is this build, not damage.
fn check_policies(book: &RecordSet, contents: &dyn StoredRows) -> Result<(), RowError> {
    let mut left_out = book.left_out();
    let unreadable = left_out.find_map(|(id, error)| match error {
        RecordError::Policy(GovernanceError::Document(_)) => Some((id, error)),
        _ => None,
    });
    let Some((id, error)) = unreadable else {
        return Ok(());
    };

    let mut rows = contents.rows(Table::Policies).iter();
    let row = rows.find(|row| row.key == id.as_bytes());
    Err(RowError::UnsupportedPolicy {
        row: row.map_or(0, |row| row.number),
        reason: error.to_string(),
    })
}
