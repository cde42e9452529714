//! Adds a page's rows to the index, and removes those of the newest page.

use quorate_proto::books::BooksPage;

use super::{
    batch, first_row, lookup_key, rows,
    sums::{Direction, RunningSums},
};
use crate::store::{
    StoreError,
    sql::{Database, owned, params, to_sql},
};

const INSERT: &str = "INSERT INTO book_row (number, id, total, account, earlier, kind, time_ms, block, amount, transaction_hash, \
     transaction_key, request, counterparty, marks, reverses) VALUES {rows}";

/// Decodes the id of a row or a request.
pub(super) fn id_bytes(id: &str) -> Result<[u8; 32], StoreError> {
    let mut bytes = [0; 32];
    let decoded = hex::decode_to_slice(id, &mut bytes);
    decoded.map(|()| bytes).or(Err(StoreError::Damaged("an id in a page is not hexadecimal")))
}

pub(super) fn add(db: &dyn Database, page: &BooksPage) -> Result<(), StoreError> {
    let mut sums = RunningSums::load(db, page.rows.iter())?;
    let mut values = Vec::with_capacity(page.rows.len());
    for (number, row) in (first_row(page.number)..).zip(&page.rows) {
        let owners = sums.count(row, number, Direction::Add)?;
        values.push(owned(params![
            number,
            id_bytes(&row.id)?,
            owners.total,
            owners.account,
            owners.earlier,
            row.kind.as_str(),
            to_sql(row.time_ms)?,
            to_sql(row.block)?,
            row.amount.to_string(),
            row.transaction_hash,
            row.transaction_hash.as_deref().map(lookup_key),
            row.request_id.as_deref().map(id_bytes).transpose()?,
            row.counterparty,
            row.marks.join(" "),
            row.reverses.as_deref().map(id_bytes).transpose()?
        ]));
    }
    batch::insert(db, INSERT, &values)?;
    sums.save()
}

/// Undoes [`add`]. It reads the index and not the page, which a later build may decode differently.
pub(super) fn remove(db: &dyn Database, page: u64) -> Result<(), StoreError> {
    let first = first_row(page);
    let stored = rows::from_number(db, first)?;
    if stored.is_empty() {
        return Ok(());
    }

    let mut sums = RunningSums::load(db, stored.iter().map(|indexed| &indexed.row))?;
    for indexed in stored.iter().rev() {
        sums.count(&indexed.row, indexed.number, Direction::Remove { earlier: indexed.earlier })?;
    }
    sums.save()?;

    for sql in [
        "DELETE FROM book_row WHERE number >= ?",
        "DELETE FROM book_account WHERE id >= ?",
        "DELETE FROM book_total WHERE id >= ?",
    ] {
        db.change(sql, params![first])?;
    }
    Ok(())
}
