//! Stores key operations (*orders*), drained nodes, and *sharings*: the certificates of the shares
//! that a refresh or reshare has made.

use prost::{Message as _, bytes::Bytes};
use quorate_proto::v1;
use serde_json::json;

use super::{Database, Row, event_table, params, to_sql};
use crate::store::{KeyOrderRow, SharingRow, StoreError};

pub(super) fn put_order(db: &dyn Database, row: &KeyOrderRow) -> Result<(), StoreError> {
    let known = db.row(
        "SELECT request_id, status FROM key_order WHERE request_id = ?",
        params![row.request_id],
    )?;
    let known = known.map(read_order).transpose()?;

    let status = &row.status;
    db.change(
        "INSERT INTO key_order (request_id, state, created_ms, updated_ms, status) VALUES (?1, ?2, ?3, ?4, ?5)
         ON CONFLICT (request_id) DO UPDATE SET state = ?2, updated_ms = ?4, status = ?5",
        params![
            row.request_id,
            status.state,
            to_sql(status.created_ms)?,
            to_sql(status.updated_ms)?,
            status.encode_to_vec(),
        ],
    )?;

    // Only a new state or a new signature is an event.
    let is_known = known.is_some_and(|KeyOrderRow { status: known, .. }| {
        known.state == status.state && known.statements.len() == status.statements.len()
    });
    if is_known {
        return Ok(());
    }

    let detail = json!({
        "order": hex::encode(row.request_id),
        "kind": status.kind,
        "state": status.state,
        "lines": status.lines,
    });
    event_table::append(db, "key-order", None, &detail, status.updated_ms)
}

/// Selects key operations, newest first.
pub(in crate::store) const ORDERS: &str =
    "SELECT request_id, status FROM key_order ORDER BY created_ms DESC, rowid DESC LIMIT ?";

pub(super) fn orders(db: &dyn Database, limit: u32) -> Result<Vec<KeyOrderRow>, StoreError> {
    db.rows(ORDERS, params![limit])?.into_iter().rev().map(read_order).collect()
}

fn read_order(mut row: Row) -> Result<KeyOrderRow, StoreError> {
    let status = v1::OrderStatus::decode(row.take::<Bytes>(1)?)
        .map_err(|_| StoreError::Damaged("a key operation cannot be decoded"))?;
    Ok(KeyOrderRow { request_id: row.take(0)?, status })
}

pub(super) fn add_sharing(db: &dyn Database, row: &SharingRow) -> Result<(), StoreError> {
    let changed = db.change_counted(
        "INSERT INTO sharing (key_id, epoch, attempt, certificate, at_ms) VALUES (?, ?, ?, ?, ?) ON CONFLICT DO NOTHING",
        params![
            row.key_id,
            row.epoch,
            row.attempt,
            row.certificate.as_ref(),
            to_sql(row.at_ms)?,
        ],
    )?;
    if changed.wait()? == 0 {
        return Ok(());
    }
    let detail =
        json!({ "key": hex::encode(row.key_id), "epoch": row.epoch, "attempt": row.attempt });
    event_table::append(db, "key-resharing", None, &detail, row.at_ms)
}

pub(super) fn sharings(db: &dyn Database) -> Result<Vec<SharingRow>, StoreError> {
    let rows = db.rows(
        "SELECT key_id, epoch, attempt, certificate, at_ms FROM sharing ORDER BY key_id, epoch, attempt",
        params![],
    )?;
    let sharing = |mut row: Row| {
        Ok(SharingRow {
            key_id: row.take(0)?,
            epoch: row.take(1)?,
            attempt: row.take(2)?,
            certificate: row.take(3)?,
            at_ms: row.take_u64(4)?,
        })
    };
    rows.into_iter().map(sharing).collect()
}

pub(super) fn set_drained(
    db: &dyn Database,
    node: u16,
    drained: bool,
    now_ms: u64,
) -> Result<(), StoreError> {
    let (sql, kind) = if drained {
        ("INSERT INTO drained (node) VALUES (?) ON CONFLICT DO NOTHING", "node-drained")
    } else {
        ("DELETE FROM drained WHERE node = ?", "node-resumed")
    };
    if db.change_counted(sql, params![node])?.wait()? == 0 {
        return Ok(());
    }
    event_table::append(db, kind, None, &json!({ "node": node }), now_ms)
}

pub(super) fn drained(db: &dyn Database) -> Result<Vec<u16>, StoreError> {
    let rows = db.rows("SELECT node FROM drained ORDER BY node", params![])?;
    rows.into_iter().map(|mut row| row.take(0)).collect()
}
