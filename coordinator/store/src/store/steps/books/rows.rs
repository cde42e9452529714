//! Reads whole rows from the index.

use std::collections::BTreeSet;

use quorate_proto::books::{Row, RowKind};

use super::{batch, join_selector, lookup_key, references, take_amount};
use crate::store::{
    RequestId, StoreError,
    books::{ListedRow, RowPosition},
    sql::{self, Database, from_sql, params},
};

const SELECT: &str = "SELECT number, earlier, book_row.id, kind, chain, block, time_ms, wallet, child, address, asset, amount, \
     transaction_hash, request, counterparty, marks, reverses FROM book_row CROSS JOIN book_account WHERE book_account.id = account";

/// A row with its place in the book.
pub(super) struct IndexedRow {
    pub(super) number: i64,
    /// The number of its account's previous row.
    pub(super) earlier: Option<i64>,
    pub(super) row: Row,
}

/// Returns the rows from a number to the end of the book.
pub(super) fn from_number(db: &dyn Database, first: i64) -> Result<Vec<IndexedRow>, StoreError> {
    let sql = format!("{SELECT} AND number >= ? ORDER BY number");
    db.rows(&sql, params![first])?.into_iter().map(read).collect()
}

/// Returns the rows with these numbers and their references, oldest first.
pub(super) fn listed(db: &dyn Database, numbers: &[i64]) -> Result<Vec<ListedRow>, StoreError> {
    let mut rows = Vec::with_capacity(numbers.len());
    for columns in batch::select(db, &format!("{SELECT} AND number IN ({{keys}})"), numbers)? {
        let IndexedRow { number, row, .. } = read(columns)?;
        let position = RowPosition { time_ms: row.time_ms, number: from_sql(number)? };
        rows.push(ListedRow { row, references: Vec::new(), position });
    }
    rows.sort_unstable_by_key(|listed| listed.position);
    references::attach(db, &mut rows)?;
    Ok(rows)
}

/// Returns the rows of the transactions that were signed for these requests, oldest first.
pub(in crate::store) fn of_requests(
    db: &dyn Database,
    ids: &[RequestId],
) -> Result<Vec<ListedRow>, StoreError> {
    let ids = Vec::from_iter(ids.iter().map(|id| *id.as_bytes()));
    let mut keys = BTreeSet::new();
    for mut row in
        batch::select(db, "SELECT hash FROM request_hash WHERE request IN ({keys})", &ids)?
    {
        keys.insert(lookup_key(&row.take::<String>(0)?));
    }

    let sql = "SELECT number FROM book_row WHERE transaction_key IN ({keys})";
    let found = batch::select(db, sql, &Vec::from_iter(keys))?;
    let numbers: Result<Vec<_>, _> = found.into_iter().map(|mut row| row.take(0)).collect();
    listed(db, &numbers?)
}

fn read(mut columns: sql::Row) -> Result<IndexedRow, StoreError> {
    let mut row = Row::default();
    row.id = id_text(columns.take(2)?);
    row.kind = RowKind::from_name(&columns.take::<String>(3)?);
    row.chain = columns.take(4)?;
    row.block = columns.take_u64(5)?;
    row.time_ms = columns.take_u64(6)?;
    row.wallet = join_selector(columns.take(7)?, columns.take(8)?);
    row.address = columns.take(9)?;
    row.asset = columns.take(10)?;
    row.amount = take_amount(&mut columns, 11)?;
    row.transaction_hash = columns.take(12)?;
    row.request_id = columns.take::<Option<[u8; 32]>>(13)?.map(id_text);
    row.counterparty = columns.take(14)?;
    row.marks = columns.take::<String>(15)?.split_whitespace().map(str::to_owned).collect();
    row.reverses = columns.take::<Option<[u8; 32]>>(16)?.map(id_text);
    Ok(IndexedRow { number: columns.take(0)?, earlier: columns.take(1)?, row })
}

/// `hex::encode` appends one character at a time, which is a tenth of the cost of reading a row.
fn id_text(id: [u8; 32]) -> String {
    let mut digits = vec![0; 64];
    let encoded = hex::encode_to_slice(id, &mut digits).ok();
    encoded.and_then(|()| String::from_utf8(digits).ok()).unwrap_or_default()
}
