//! Compares the store with the nodes' indexes of transfers and attempts.
//!
//! The cursors are stored with the transfers, so a restore takes both back to the same moment.

use std::collections::BTreeMap;

use quorate_policy::{intent::SignedIntent, internal::transfers::Payload};
use quorate_proto::internal::link::CopyCursor;

use super::{Database, StoreError, exists, params};

/// An archived transfer still has this row.
const HAS_REQUEST: &str = "SELECT 1 FROM request WHERE id = ?";
/// The transfers of one attempt are relearnt one by one, so the attempt's own row proves nothing.
const HAS_ATTEMPT: &str = "SELECT 1 FROM transfer_link WHERE transfer = ? AND linked = ?";

/// Returns the listed transfers that the store lacks, and those that lack a listed attempt.
pub(in crate::store) fn forgotten(
    db: &dyn Database,
    listed: &[SignedIntent],
) -> Result<Vec<SignedIntent>, StoreError> {
    let mut transfers = BTreeMap::new();
    for signed in listed {
        let id = signed.digest();
        match Payload::decode(&signed.intent().raw_tx) {
            Ok(Some(Payload::Transfer(_))) if !exists(db, HAS_REQUEST, params![id])? => {
                transfers.insert(id, signed.clone());
            }
            Ok(Some(Payload::Attempt(attempt))) => {
                for claim in attempt.claims {
                    let transfer_id = claim.transfer.digest();
                    if !exists(db, HAS_ATTEMPT, params![transfer_id, id])? {
                        transfers.insert(transfer_id, claim.transfer);
                    }
                }
            }
            _ => {}
        }
    }
    Ok(transfers.into_values().collect())
}

/// Returns the names of the rows of `meta` that hold a cursor's position and id prefix.
fn row_names(node: u16) -> [String; 2] {
    ["position", "id_prefix"].map(|field| format!("copy_cursor/{node}/{field}"))
}

pub(in crate::store) fn cursor(db: &dyn Database, node: u16) -> Result<CopyCursor, StoreError> {
    let [position, id_prefix] = row_names(node).map(|name| {
        let row = db.row("SELECT value FROM meta WHERE name = ?", params![name])?;
        row.map_or(Ok(0), |mut row| row.take::<i64>(0))
    });
    Ok(CopyCursor { position: position?.cast_unsigned(), id_prefix: id_prefix? })
}

pub(in crate::store) fn save_cursor(
    db: &dyn Database,
    node: u16,
    cursor: CopyCursor,
) -> Result<(), StoreError> {
    let [position, id_prefix] = row_names(node);
    db.change(
        "INSERT INTO meta (name, value) VALUES (?, ?), (?, ?) \
         ON CONFLICT (name) DO UPDATE SET value = excluded.value",
        params![position, cursor.position.cast_signed(), id_prefix, cursor.id_prefix],
    )?;
    Ok(())
}
