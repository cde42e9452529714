//! Compares the store with the nodes' indexes of transfers and attempts.
//!
//! A store that was restored from a backup may lack some. An *attempt* is the relayer's request to
//! sign a transaction, with one *claim* for each transfer that it pays. A node's *index* lists both
//! in order of arrival, and a *cursor* marks how far the store has read it. The cursors are stored
//! with the transfers, so a restore takes both back to the same moment.

use std::collections::BTreeMap;

use quorate_policy::{intent::SignedIntent, payload::Payload};
use quorate_proto::v1::CopyCursor;

use super::{Database, StoreError, params};
use crate::ids::{TransferId, request_id_of};

/// An archived transfer still has this row.
const HAS_REQUEST: &str = "SELECT 1 FROM request WHERE id = ?";
/// An attempt is copied from the nodes separately for each of its transfers, so its own row does
/// not show that this transfer has it.
const HAS_ATTEMPT: &str = "SELECT 1 FROM transfer_link WHERE transfer = ? AND linked = ?";

/// Returns the listed transfers that the store lacks, and those that lack a listed attempt.
pub(in crate::store) fn missing_transfers(
    db: &dyn Database,
    listed: &[SignedIntent],
) -> Result<Vec<SignedIntent>, StoreError> {
    // All lookups share one round trip.
    let mut lookups = Vec::new();
    for signed in listed {
        let request_id = request_id_of(signed);
        match Payload::decode(&signed.intent().raw_tx) {
            Ok(Some(Payload::Transfer(_))) => {
                let row = db.ask_row(HAS_REQUEST, params![request_id.as_bytes()])?;
                lookups.push((signed.clone(), row));
            }
            Ok(Some(Payload::Attempt(attempt))) => {
                for claim in attempt.claims {
                    let id = TransferId::of(&claim.transfer);
                    let row =
                        db.ask_row(HAS_ATTEMPT, params![id.as_bytes(), request_id.as_bytes()])?;
                    lookups.push((claim.transfer, row));
                }
            }
            Ok(Some(Payload::Retry(_)) | None) | Err(_) => {}
        }
    }

    let mut missing = BTreeMap::new();
    for (transfer, row) in lookups {
        if row.wait()?.is_none() {
            missing.insert(TransferId::of(&transfer), transfer);
        }
    }
    Ok(missing.into_values().collect())
}

/// Returns the name of the row of `meta` that holds one field of a node's cursor.
fn row_name(node: u16, field: &str) -> String {
    format!("copy_cursor/{node}/{field}")
}

/// Reads one field of a node's cursor; zero before the first is stored.
fn read_field(db: &dyn Database, node: u16, field: &str) -> Result<i64, StoreError> {
    match db.row("SELECT value FROM meta WHERE name = ?", params![row_name(node, field)])? {
        Some(mut row) => row.take(0),
        None => Ok(0),
    }
}

pub(in crate::store) fn cursor(db: &dyn Database, node: u16) -> Result<CopyCursor, StoreError> {
    Ok(CopyCursor {
        position: read_field(db, node, "position")?.cast_unsigned(),
        id_prefix: read_field(db, node, "id_prefix")?,
    })
}

pub(in crate::store) fn save_cursor(
    db: &dyn Database,
    node: u16,
    cursor: CopyCursor,
) -> Result<(), StoreError> {
    let position_row = row_name(node, "position");
    let prefix_row = row_name(node, "id_prefix");
    db.change(
        "INSERT INTO meta (name, value) VALUES (?, ?), (?, ?) \
         ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        params![position_row, cursor.position.cast_signed(), prefix_row, cursor.id_prefix],
    )
}
