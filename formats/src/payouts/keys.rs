//! The idempotency keys of a payout file's rows.
//!
//! Every release must give a row the same key, or repeating a payout pays it again.

use quorate_policy::intent::MAX_IDEMPOTENCY_KEY;
use sha2::{Digest as _, Sha256};

use super::{Payment, PayoutError};
use crate::{message::quoted, table::refuse_rounded};

/// The longest reference, which leaves room for a suffix such as `#2`.
const MAX_REFERENCE: usize = MAX_IDEMPOTENCY_KEY - 2;
/// The longest batch name, in bytes.
pub(super) const MAX_BATCH: usize = 64;

/// The source of a file's keys. There is exactly one, so that a forgotten flag cannot change them.
#[derive(Clone, Copy)]
pub(super) enum KeySource<'a> {
    /// A key is derived from this name and the row's payment.
    Batch(&'a str),
    /// The column `reference` has the keys.
    References,
}

impl<'a> KeySource<'a> {
    pub(super) fn new(has_references: bool, batch: Option<&'a str>) -> Result<Self, PayoutError> {
        match batch {
            None if has_references => Ok(Self::References),
            None => Err(PayoutError::NoKeys),
            Some(_) if has_references => Err(PayoutError::BatchWithReferences),
            Some(name) if is_batch_name(name) => Ok(Self::Batch(name)),
            Some(_) => Err(PayoutError::BatchName),
        }
    }

    /// Returns the key of a row's first transfer.
    pub(super) fn key(self, payment: &Payment, reference: &str) -> Result<String, String> {
        // The amount is left out, so that a corrected row is a conflict and not a second payment.
        let Payment { chain, asset, recipient, memo, .. } = payment;
        match self {
            Self::Batch(name) => Ok(derived_key(name, &[chain, asset, recipient, memo])),
            Self::References => checked_reference(reference),
        }
    }

    /// Says why a row has the key of an earlier line.
    pub(super) fn describe_duplicate(self, first_line: usize) -> String {
        match self {
            Self::Batch(_) => format!(
                "line {first_line} pays the same recipient the same asset; merge the rows, or put one into another batch"
            ),
            Self::References => format!("line {first_line} has the same reference"),
        }
    }
}

/// Derives an idempotency key from the fields that identify a payment.
#[must_use]
pub fn derived_key(prefix: &str, fields: &[&str]) -> String {
    let mut hash = Sha256::new();
    for field in fields {
        hash.update(Sha256::digest(field));
    }
    format!("{prefix}/{:.32}", hex::encode(hash.finalize()))
}

/// Returns the key of a row's transfer with this number, from 1, given the key of its first.
#[must_use]
pub fn numbered_key(first: &str, number: u8) -> String {
    if number == 1 { first.to_owned() } else { format!("{first}#{number}") }
}

/// Returns a key without the suffix, such as `#2`, of a row's later transfers.
#[must_use]
pub fn without_suffix(key: &str) -> &str {
    match key.rsplit_once('#') {
        Some((first, number)) if matches!(number.as_bytes(), [b'2'..=b'9']) => first,
        _ => key,
    }
}

fn is_batch_name(name: &str) -> bool {
    name.len() <= MAX_BATCH
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

fn checked_reference(cell: &str) -> Result<String, String> {
    refuse_rounded("reference", cell)?;
    let is_suffixed = without_suffix(cell) != cell;
    let is_allowed = |c: char| matches!(c, ' '..='~') && c != ';';
    if cell.is_empty() || cell.len() > MAX_REFERENCE || is_suffixed || !cell.chars().all(is_allowed)
    {
        return Err(format!(
            "reference {} must have 1 to {MAX_REFERENCE} ASCII characters, no semicolon, and no ending #2 to #9",
            quoted(cell)
        ));
    }
    Ok(cell.to_owned())
}
