//! The books of a watcher: one final row for every change of a watched balance.
//!
//! Rows travel in pages. Each page names the hash of the one before it and is signed by the
//! watcher, so a coordinator can withhold pages but cannot forge, alter or skip one unnoticed.
//! `docs/reference/books.md` specifies the format.

mod amount;
mod page;
mod row;
#[cfg(test)]
mod tests;

pub use self::{
    amount::SignedAmount,
    page::{
        BooksPage, ChainProgress, KeyPin, MAX_BATCH_BYTES, MAX_BATCH_PAGES, MAX_PAGE_BYTES,
        PageError, PageHash,
    },
    row::{OWN_PAYMENT_MARK, Row, RowKind},
};
