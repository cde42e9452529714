//! No key is retired while a wallet uses it, or shortly after. This holds under every schema.

use quorate_policy::document::PolicyHash;
use quorate_policy::governance::{KeyOperation, KeyOperationError};
use quorate_policy::id::WalletId;
use quorate_policy::records::{GovernanceRecord, RecordError, RecordSet};
use quorate_policy::statement::{KeyRef, Retirement};

use crate::decisions::restrictions::{at, book};
use crate::decisions::support::*;
use crate::statements::key_ref;

const GOVERNORS: [&str; 3] = ["erin", "frank", "grace"];
/// The delay of a loosening.
const DELAY: u64 = 48 * HOUR;
const WALLET_KEY: [u8; 32] = [0x11; 32];

fn retirement(key: [u8; 32], at_ms: u64) -> GovernanceRecord {
    let key = KeyRef { key, ..key_ref() };
    let order = KeyOperation::Retire(Retirement { request: [8; 32], key, reason: "unused".into() });
    let signed = |name| sign(&order.clone().statement(common(name, "laptop", at_ms)));
    GovernanceRecord::Action(GOVERNORS.map(signed).into())
}

fn retire(book: &RecordSet, key: [u8; 32], at_ms: u64) -> Result<(), RecordError> {
    book.with(retirement(key, at_ms), at(at_ms)).map(drop)
}

fn in_use(until_ms: Option<u64>) -> RecordError {
    let wallet = WalletId::parse("hot-sol").unwrap();
    KeyOperationError::KeyInUse { wallet, until_ms }.into()
}

/// Returns the book after a successor with these wallets is submitted at `NOW`.
fn with_wallets(first: &str, wallets: &str) -> RecordSet {
    let hash = PolicyHash::of(first.as_bytes());
    let next = document_of(2, Some(&hash), &[GOVERNANCE, &people(), wallets]);
    let record = GovernanceRecord::Policy(signed_document(&next, &GOVERNORS, NOW));
    book(first).with(record, at(NOW)).unwrap()
}

#[test]
fn a_key_is_retired_one_loosening_delay_after_its_last_wallet() {
    let first = document("");
    assert_eq!(retire(&book(&first), WALLET_KEY, NOW), Err(in_use(None)));
    assert_eq!(retire(&book(&first), [0x22; 32], NOW), Ok(()));

    let removed = with_wallets(&first, "");
    assert_eq!(retire(&removed, WALLET_KEY, NOW), Err(in_use(Some(NOW + DELAY))));
    assert_eq!(retire(&removed, WALLET_KEY, NOW + DELAY - 1), Err(in_use(Some(NOW + DELAY))));
    assert_eq!(retire(&removed, WALLET_KEY, NOW + DELAY), Ok(()));
}

#[test]
fn a_pending_wallet_keeps_its_key() {
    let first = document_of(1, None, &[GOVERNANCE, &people()]);
    assert_eq!(retire(&book(&first), WALLET_KEY, NOW), Ok(()));
    assert_eq!(retire(&with_wallets(&first, &wallet()), WALLET_KEY, NOW), Err(in_use(None)));
}

#[test]
fn a_retirement_that_the_nodes_have_applied_is_replicated() {
    let book = book(&document(""));
    let record = retirement(WALLET_KEY, NOW);
    let accepted = |nodes| replicated(&book, &[(record.clone(), NOW)], nodes, NOW).accepted;
    assert_eq!(accepted(1), []);
    assert_eq!(accepted(2), [record.id()]);
}
