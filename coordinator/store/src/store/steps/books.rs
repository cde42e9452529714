//! The steps of the books, and the encodings that their tables share.
//!
//! An *account* is one address with one asset, and a *total* is one wallet with one asset on one
//! chain. The id of each is the number of its first row.

use quorate_proto::books::{MAX_PAGE_BYTES, SignedAmount};
use sha2::{Digest as _, Sha256};

use super::{Row, StoreError, hashes, pages::clamped};

pub(in crate::store) mod append;
pub(in crate::store) mod balances;
mod batch;
pub(in crate::store) mod head;
mod index;
pub(in crate::store) mod lists;
pub(in crate::store) mod pages;
mod references;
pub(in crate::store) mod rows;
pub(in crate::store) mod statement;
mod sums;

const DAY_MS: u64 = 86_400_000;

/// The row numbers that each page has.
const PAGE_ROWS: u64 = 1 << 16;
// The id of a row alone has 64 bytes.
const _: () = assert!(MAX_PAGE_BYTES as u64 / 64 < PAGE_ROWS);

/// The `child` of an address that is not a deposit address.
const NO_CHILD: i64 = -1;

const UNREADABLE: StoreError = StoreError::Damaged("a stored part of the books cannot be decoded");

/// Returns the number of a page's first row.
fn first_row(page: u64) -> i64 {
    clamped(page.saturating_mul(PAGE_ROWS))
}

/// Returns the start of a time's UTC day.
const fn day_of(time_ms: u64) -> u64 {
    time_ms.saturating_sub(time_ms % DAY_MS)
}

/// Returns the index key of an address or a transaction hash, in any of its spellings.
fn lookup_key(text: &str) -> Vec<u8> {
    Sha256::digest(hashes::normalise(text)).into_iter().take(16).collect()
}

/// Splits a valid wallet selector into the wallet's id and the `child` column.
fn split_selector(selector: &str) -> (&str, i64) {
    match selector.split_once('/') {
        Some((id, child)) => (id, child.parse().unwrap_or(i64::MAX)),
        None => (selector, NO_CHILD),
    }
}

fn join_selector(wallet: String, child: i64) -> String {
    if child == NO_CHILD { wallet } else { format!("{wallet}/{child}") }
}

fn take_amount(row: &mut Row, column: usize) -> Result<SignedAmount, StoreError> {
    SignedAmount::parse(&row.take::<String>(column)?).or(Err(UNREADABLE))
}
