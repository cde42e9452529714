//! Stores the watcher's signed pages, and lists them for readers. A page that a fork has replaced is
//! *abandoned*: it stays in the table, outside the current book.

use prost::bytes::Bytes;
use quorate_proto::{
    books::{BooksPage, MAX_BATCH_BYTES, PageHash},
    v1::{SignedPage, SignedPages},
};

use super::UNREADABLE;
use crate::store::{
    StoreError,
    books::VerifiedPage,
    sql::{Database, Row, params, to_sql},
    steps::pages::clamped,
};

/// The number of sizes that the first query of [`count_fitting`] reads.
const FIRST_SIZES: u32 = 16;

/// A page of the current book, without its text.
#[derive(Clone, Copy)]
pub(super) struct PageEntry {
    pub(super) hash: PageHash,
    pub(super) issued_ms: u64,
    pub(super) size: u64,
}

pub(super) fn at(db: &dyn Database, number: u64) -> Result<Option<PageEntry>, StoreError> {
    let sql = "SELECT hash, issued_ms, size FROM book_page WHERE number = ? AND is_abandoned = 0";
    let Some(mut row) = db.row(sql, params![clamped(number)])? else { return Ok(None) };
    let hash = row.take::<[u8; 32]>(0)?.into();
    Ok(Some(PageEntry { hash, issued_ms: row.take_u64(1)?, size: row.take_u64(2)? }))
}

/// Returns the number of a page of the current book.
pub(super) fn number_of(db: &dyn Database, hash: PageHash) -> Result<Option<u64>, StoreError> {
    let sql = "SELECT number FROM book_page WHERE hash = ? AND is_abandoned = 0";
    db.row(sql, params![hash.to_bytes()])?.map(|mut row| row.take_u64(0)).transpose()
}

pub(super) fn decode(db: &dyn Database, hash: PageHash) -> Result<BooksPage, StoreError> {
    let row = db.row("SELECT page FROM book_page WHERE hash = ?", params![hash.to_bytes()])?;
    BooksPage::decode(&row.ok_or(UNREADABLE)?.take::<Bytes>(0)?).or(Err(UNREADABLE))
}

/// Adds a page to the current book. It may have been abandoned before.
pub(super) fn insert(db: &dyn Database, new: &VerifiedPage) -> Result<(), StoreError> {
    let VerifiedPage { page, hash, signed } = new;
    db.change(
        "INSERT INTO book_page (hash, number, is_abandoned, issued_ms, size, signature, page) VALUES (?, ?, 0, ?, ?, ?, ?) \
         ON CONFLICT (hash) DO UPDATE SET is_abandoned = 0, signature = excluded.signature",
        params![
            hash.to_bytes(),
            to_sql(page.number)?,
            to_sql(page.issued_ms)?,
            to_sql(signed.page.len() as u64)?,
            signed.signature.as_ref(),
            signed.page.as_ref()
        ],
    )
}

/// Keeps the signature by the guardian's current key, which is the one that readers pin.
pub(super) fn update_signature(db: &dyn Database, new: &VerifiedPage) -> Result<(), StoreError> {
    let sql = "UPDATE book_page SET signature = ?1 WHERE hash = ?2 AND signature <> ?1";
    db.change(sql, params![new.signed.signature.as_ref(), new.hash.to_bytes()])
}

pub(super) fn abandon(db: &dyn Database, hash: PageHash) -> Result<(), StoreError> {
    let sql = "UPDATE book_page SET is_abandoned = 1 WHERE hash = ?";
    db.change(sql, params![hash.to_bytes()])
}

pub(in crate::store) fn list(
    db: &dyn Database,
    after: Option<PageHash>,
    limit: u32,
) -> Result<Option<SignedPages>, StoreError> {
    let mut first = 0;
    if let Some(hash) = after {
        let Some(number) = number_of(db, hash)? else { return Ok(None) };
        first = to_sql(number.saturating_add(1))?;
    }

    let (count, has_more) = count_fitting(db, first, limit)?;
    let read = |mut row: Row| Ok(SignedPage { page: row.take(0)?, signature: row.take(1)? });
    let pages = select(db, "page, signature", first, count)?.into_iter().map(read);
    Ok(Some(SignedPages { pages: pages.collect::<Result<_, StoreError>>()?, has_more }))
}

fn select(
    db: &dyn Database,
    columns: &str,
    first: i64,
    limit: u32,
) -> Result<Vec<Row>, StoreError> {
    let sql = format!(
        "SELECT {columns} FROM book_page WHERE number >= ? AND is_abandoned = 0 ORDER BY number LIMIT ?"
    );
    db.rows(&sql, params![first, limit])
}

/// Returns the number of pages that fit into one answer, and whether others follow. Two full pages
/// fill an answer, so it reads their sizes in growing batches.
fn count_fitting(db: &dyn Database, first: i64, limit: u32) -> Result<(u32, bool), StoreError> {
    let mut count = 0_u32;
    let mut bytes = 0_u64;
    loop {
        let batch = count.max(FIRST_SIZES);
        let sizes = select(db, "size", first.saturating_add(count.into()), batch)?;
        let is_last = sizes.len() < batch as usize;
        for mut row in sizes {
            bytes = bytes.saturating_add(row.take_u64(0)?);
            if count == limit || bytes > MAX_BATCH_BYTES as u64 {
                return Ok((count, true));
            }
            count = count.saturating_add(1);
        }
        if is_last {
            return Ok((count, false));
        }
    }
}
