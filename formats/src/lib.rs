//! The files that people exchange with Quorate. The CLI, the HTTP API and the console share these
//! readers and writers, so that the same input gives the same result everywhere.
//!
//! | module | contents |
//! |---|---|
//! | [`address_book`] | address book entries from commands, forms and CSV files |
//! | [`block_list`] | published lists of addresses to block |
//! | [`message`] | values and lists in messages about a file |
//! | [`number`] | numbers as spreadsheets write them |
//! | [`payouts`] | files with one payment in each row |
//! | [`prices`] | files with an asset's prices over time |
//! | [`spreadsheet`] | CSV that spreadsheets open safely |
//! | [`statement`] | account statements from the books |
//! | [`table`] | the rows and cells of CSV files, for all readers |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod address_book;
pub mod block_list;
pub mod message;
pub mod number;
pub mod payouts;
pub mod prices;
pub mod spreadsheet;
pub mod statement;
pub mod table;
