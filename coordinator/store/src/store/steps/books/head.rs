//! The newest page of the current book, and the watcher's silence since then.

use quorate_proto::books::{BooksPage, PageHash};
use serde_json::json;

use super::UNREADABLE;
use crate::store::{
    StoreError,
    books::BooksStatus,
    sql::{Database, params, to_sql},
    steps::{event_table, exists},
};

pub(in crate::store) fn read(db: &dyn Database) -> Result<Option<BooksStatus>, StoreError> {
    let sql = "SELECT watcher, id, number, hash, issued_ms, received_ms, chains FROM book";
    let Some(mut row) = db.row(sql, params![])? else { return Ok(None) };
    Ok(Some(BooksStatus {
        watcher: row.take(0)?,
        book: row.take(1)?,
        number: row.take_u64(2)?,
        hash: row.take::<[u8; 32]>(3)?.into(),
        issued_ms: row.take_u64(4)?,
        received_ms: row.take_u64(5)?,
        chains: serde_json::from_str(&row.take::<String>(6)?).or(Err(UNREADABLE))?,
    }))
}

/// Returns the status of a book whose newest page this is.
pub(super) fn of(page: &BooksPage, hash: PageHash, received_ms: u64) -> BooksStatus {
    BooksStatus {
        watcher: page.watcher.clone(),
        book: page.book.clone(),
        number: page.number,
        hash,
        issued_ms: page.issued_ms,
        received_ms,
        chains: page.chains.clone(),
    }
}

/// Stores the newest page. `replacement` is the page for which it is about to be abandoned.
pub(super) fn write(
    db: &dyn Database,
    newest: &BooksStatus,
    replacement: Option<PageHash>,
) -> Result<(), StoreError> {
    db.run("DELETE FROM book")?;
    db.change(
        "INSERT INTO book (slot, watcher, id, number, hash, issued_ms, received_ms, chains, is_silence_reported, replacement) \
         VALUES (1, ?, ?, ?, ?, ?, ?, ?, 0, ?)",
        params![
            newest.watcher,
            newest.book,
            to_sql(newest.number)?,
            newest.hash.to_bytes(),
            to_sql(newest.issued_ms)?,
            to_sql(newest.received_ms)?,
            json!(newest.chains).to_string(),
            replacement.map(PageHash::to_bytes)
        ],
    )
}

/// Returns whether an earlier step has begun to abandon pages for this one.
pub(super) fn is_replacement(db: &dyn Database, hash: PageHash) -> Result<bool, StoreError> {
    exists(db, "SELECT 1 FROM book WHERE replacement = ?", params![hash.to_bytes()])
}

/// Returns the newest page if the watcher is silent and no event says so yet.
pub(in crate::store) fn unreported_silence(
    db: &dyn Database,
    now_ms: u64,
) -> Result<Option<BooksStatus>, StoreError> {
    let is_reported = exists(db, "SELECT 1 FROM book WHERE is_silence_reported = 1", params![])?;
    Ok(read(db)?.filter(|newest| !is_reported && newest.is_silent(now_ms)))
}

pub(in crate::store) fn report_silence(db: &dyn Database, now_ms: u64) -> Result<(), StoreError> {
    let Some(newest) = unreported_silence(db, now_ms)? else { return Ok(()) };
    db.run("UPDATE book SET is_silence_reported = 1")?;
    let detail = json!({
        "watcher": newest.watcher,
        "book": newest.book,
        "page": newest.number,
        "received_ms": newest.received_ms,
        "why": format!("watcher {} has sent no page of the books for five minutes", newest.watcher),
        "next_step": "check that the watcher runs and reaches the coordinator; until then the books lack new deposits",
    });
    event_table::append(db, "watcher-silent", None, &detail, now_ms)
}
