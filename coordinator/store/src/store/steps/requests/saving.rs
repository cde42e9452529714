//! Writes the table `request`.

use prost::Message as _;
use quorate_proto::v1;

use super::RequestRow;
use crate::{
    state::State,
    store::{
        Record, RequestId, StoreError,
        sql::{Database, params, to_sql},
    },
};

/// Encodes the `detail` column: the status without the fields that are stored elsewhere.
fn detail(status: &v1::RequestStatus) -> Vec<u8> {
    let mut slim = status.clone();
    slim.request_id.clear();
    slim.signed_intent.clear();
    slim.approvals.clear();
    slim.wallet.clear();
    slim.idempotency_key.clear();
    slim.encode_to_vec()
}

pub(super) fn insert(db: &dyn Database, row: &RequestRow, state: State) -> Result<(), StoreError> {
    let record = &row.record;
    db.change(
        "INSERT INTO request (id, initiator, idempotency_key, wallet, state, created_ms, updated_ms, expires_ms, signed_intent, detail, raw_hash) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        params![
            record.id.as_bytes(),
            record.initiator,
            record.status.idempotency_key,
            record.status.wallet,
            state.as_str(),
            to_sql(record.status.created_ms)?,
            to_sql(record.status.updated_ms)?,
            to_sql(record.expires_ms)?,
            record.status.signed_intent.as_ref(),
            detail(&record.status),
            row.raw_hash
        ],
    )
}

/// Like [`save`], for a row that already has the record's state and time.
pub(super) fn save_detail(db: &dyn Database, record: &mut Record) -> Result<(), StoreError> {
    record.status.state = record.state.wire().into();
    let sql = "UPDATE request SET detail = ? WHERE id = ?";
    db.change(sql, params![detail(&record.status), record.id.as_bytes()])
}

pub(in crate::store::steps) fn save(
    db: &dyn Database,
    record: &mut Record,
    now_ms: u64,
) -> Result<(), StoreError> {
    record.status.state = record.state.wire().into();
    record.status.updated_ms = now_ms.max(record.status.updated_ms);
    db.change(
        "UPDATE request SET state = ?, updated_ms = ?, detail = ? WHERE id = ?",
        params![
            record.state.as_str(),
            to_sql(record.status.updated_ms)?,
            detail(&record.status),
            record.id.as_bytes()
        ],
    )
}

/// Deletes a request, which frees its idempotency key. It must have no debits.
pub(in crate::store::steps) fn delete(db: &dyn Database, id: RequestId) -> Result<(), StoreError> {
    for sql in
        ["DELETE FROM request_conflict WHERE request = ?", "DELETE FROM request WHERE id = ?"]
    {
        db.change(sql, params![id.as_bytes()])?;
    }
    Ok(())
}
