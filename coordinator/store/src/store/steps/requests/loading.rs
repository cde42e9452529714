//! Reads stored requests with their approvals and *receipts*, the nodes' first-seen
//! acknowledgements.

use std::collections::BTreeMap;

use prost::{Message as _, bytes::Bytes};
use quorate_proto::v1;

use super::RequestRow;
use crate::store::{
    Record, RequestId, StoreError,
    sql::{self, Database, Deferred, params},
    steps::{UNDECODABLE, take_state},
};

pub(in crate::store::steps) const COLUMNS: &str = "id, initiator, idempotency_key, wallet, state, created_ms, updated_ms, expires_ms, signed_intent, detail, raw_hash, archived_ms";

const APPROVALS: &str = "SELECT statement, info FROM approval WHERE request = ? ORDER BY rowid";

pub(in crate::store::steps) fn load(
    db: &dyn Database,
    id: RequestId,
) -> Result<Record, StoreError> {
    Ok(load_row(db, id)?.record)
}

/// Queues the reads of a request. Callers of the API do not see receipts.
pub(in crate::store::steps) fn ask_without_receipts(
    db: &dyn Database,
    id: RequestId,
) -> Result<Deferred<'_, Record>, StoreError> {
    Ok(ask_row(db, id)?.and_then(|row| Ok(row.record)))
}

pub(super) fn load_row(db: &dyn Database, id: RequestId) -> Result<RequestRow, StoreError> {
    let receipts = ask_receipts(db, id)?;
    let mut row = ask_row(db, id)?.wait()?;
    row.record.receipts = receipts.wait()?;
    Ok(row)
}

fn ask_row(db: &dyn Database, id: RequestId) -> Result<Deferred<'_, RequestRow>, StoreError> {
    let sql = format!("SELECT {COLUMNS} FROM request WHERE id = ?");
    let row = db.ask_row(&sql, params![id.as_bytes()])?;
    let approvals = db.ask(APPROVALS, params![id.as_bytes()])?;
    Ok(row.and_then(move |row| {
        let mut row = row.ok_or(StoreError::NotFound)?;
        Ok(RequestRow { raw_hash: row.take(10)?, record: decode(id, row, approvals.wait()?)? })
    }))
}

/// Queues the read of the approvals that complete a row of [`COLUMNS`], without its receipts.
pub(in crate::store::steps) fn ask_approvals(
    db: &dyn Database,
    id: RequestId,
    row: sql::Row,
) -> Result<Deferred<'_, Record>, StoreError> {
    let approvals = db.ask(APPROVALS, params![id.as_bytes()])?;
    Ok(approvals.and_then(move |approvals| decode(id, row, approvals)))
}

fn decode(
    id: RequestId,
    mut row: sql::Row,
    approval_rows: Vec<sql::Row>,
) -> Result<Record, StoreError> {
    let state = take_state(&mut row, 4)?;
    let archived_ms: Option<i64> = row.take(11)?;
    if archived_ms.is_some() {
        return Err(StoreError::Archived { state });
    }

    let mut status = v1::RequestStatus::decode(row.take::<Bytes>(9)?).map_err(|_| UNDECODABLE)?;
    status.request_id = Bytes::copy_from_slice(id.as_bytes());
    status.state = state.wire().into();
    status.idempotency_key = row.take(2)?;
    status.wallet = row.take(3)?;
    status.created_ms = row.take_u64(5)?;
    status.updated_ms = row.take_u64(6)?;
    status.signed_intent = row.take(8)?;

    let mut approvals = Vec::new();
    for mut approval in approval_rows {
        approvals.push(approval.take(0)?);
        let info = v1::ApprovalInfo::decode(approval.take::<Bytes>(1)?);
        status.approvals.push(info.map_err(|_| UNDECODABLE)?);
    }

    Ok(Record {
        id,
        state,
        initiator: row.take(1)?,
        expires_ms: row.take_u64(7)?,
        status,
        approvals,
        receipts: BTreeMap::new(),
    })
}

fn ask_receipts(
    db: &dyn Database,
    id: RequestId,
) -> Result<Deferred<'_, BTreeMap<u16, Bytes>>, StoreError> {
    let rows =
        db.ask("SELECT node, receipt FROM receipt WHERE request = ?", params![id.as_bytes()])?;
    let receipt = |mut row: sql::Row| Ok((row.take(0)?, row.take(1)?));
    Ok(rows.and_then(move |rows| rows.into_iter().map(receipt).collect()))
}

pub(in crate::store::steps) fn live(db: &dyn Database) -> Result<Vec<Record>, StoreError> {
    let sql = format!(
        "SELECT {COLUMNS} FROM request WHERE state IN ('announced', 'approved', 'reserved', 'signing') ORDER BY rowid"
    );
    let mut asked = Vec::new();
    for mut row in db.rows(&sql, params![])? {
        let id: RequestId = row.take(0)?;
        asked.push((ask_approvals(db, id, row)?, ask_receipts(db, id)?));
    }

    let mut records = Vec::new();
    for (record, receipts) in asked {
        records.push(Record { receipts: receipts.wait()?, ..record.wait()? });
    }
    Ok(records)
}
