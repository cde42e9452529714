//! Reads and writes the table `transfer_closing`: the nodes' answers, and the schedule of tries.
//!
//! *Closing* asks the nodes to commit never to sign a transfer that has been denied, cancelled or
//! has expired. It is repeated with a back-off. Nodes that were upgraded too late for the transfer
//! give *non-signing commitments* instead, which are stored as `waivers`.

use super::{Database, Row, StoreError, UNREADABLE, params, to_sql};
use crate::{
    ids::TransferId,
    store::transfers::encoding::ClosingRow,
    transfer_machine::{Closing, TransferRecord},
};

/// Decodes a row that begins with `due_ms`, `tries`, `detail` and `waivers`.
pub(super) fn read(row: &mut Row) -> Result<Closing, StoreError> {
    let closing = ClosingRow {
        due_ms: row.take::<Option<i64>>(0)?.map(i64::unsigned_abs),
        tries: u32::try_from(row.take_u64(1)?).map_err(|_| UNREADABLE)?,
        detail: row.take::<Option<_>>(2)?.unwrap_or_default(),
        waivers: row.take(3)?,
    };
    closing.decode()
}

pub(super) fn write(db: &dyn Database, transfer: &TransferRecord) -> Result<(), StoreError> {
    let closing = ClosingRow::encode(&transfer.closing);
    db.change(
        "INSERT INTO transfer_closing (id, due_ms, tries, detail, waivers) VALUES (?, ?, ?, ?, ?) \
         ON CONFLICT (id) DO UPDATE SET due_ms = excluded.due_ms, tries = excluded.tries, \
         detail = excluded.detail, waivers = excluded.waivers",
        params![
            transfer.id().as_bytes(),
            closing.due_ms.map(to_sql).transpose()?,
            closing.tries,
            closing.detail,
            closing.waivers
        ],
    )
}

/// Returns the transfers whose closing is due. The latest come first, so that a backlog delays no
/// transfer that has just stopped.
pub(in crate::store) fn due(
    db: &dyn Database,
    until_ms: u64,
    limit: u32,
) -> Result<Vec<TransferId>, StoreError> {
    let sql = "SELECT id FROM transfer_closing WHERE due_ms <= ? ORDER BY due_ms DESC LIMIT ?";
    let rows = db.rows(sql, params![to_sql(until_ms)?, limit])?;
    rows.into_iter().map(|mut row| row.take(0)).collect()
}

/// Makes every scheduled closing due now, and shortens its next pause again.
pub(in crate::store) fn reset_back_off(db: &dyn Database, now_ms: u64) -> Result<(), StoreError> {
    let sql = "UPDATE transfer_closing SET due_ms = ?1, tries = 1 WHERE due_ms > ?1";
    db.change(sql, params![to_sql(now_ms)?])
}
