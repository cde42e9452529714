//! The files that people exchange with Quorate. The CLI, the HTTP API and the console share these
//! readers and writers, so that the same input gives the same result everywhere.
//!
//! | module | contents |
//! |---|---|
//! | [`address_book`] | address book entries from commands, forms and CSV files |
//! | [`spreadsheet`] | CSV that spreadsheets open safely |
//! | [`statement`] | account statements from the books |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod address_book;
pub mod spreadsheet;
pub mod statement;
