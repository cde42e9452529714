//! The signatures on the reports of relayers and watchers.

use crate::base::digest::{self, Tag};
use crate::base::ed25519::verify_ed25519;

/// Returns the 32 bytes that a relayer signs for an encoded report.
#[must_use]
pub fn report_hash(report: &[u8]) -> [u8; 32] {
    digest::hash(Tag::RELAYER_REPORT, &[report])
}

/// Returns whether this Ed25519 key signed an encoded report.
#[must_use]
pub fn is_report_signed_by(report: &[u8], signature: &[u8; 64], key: &[u8; 32]) -> bool {
    verify_ed25519(key, &report_hash(report), signature)
}

/// Returns the 32 bytes that a watcher signs for an encoded report of allowances.
#[must_use]
pub fn allowance_report_hash(report: &[u8]) -> [u8; 32] {
    digest::hash(Tag::ALLOWANCE_REPORT, &[report])
}

/// Returns whether this Ed25519 key signed an encoded report of allowances.
#[must_use]
pub fn is_allowance_report_signed_by(report: &[u8], signature: &[u8; 64], key: &[u8; 32]) -> bool {
    verify_ed25519(key, &allowance_report_hash(report), signature)
}

/// Returns the hash of an encoded page of the books, which the watcher signs.
#[must_use]
pub fn page_hash(page: &[u8]) -> [u8; 32] {
    digest::hash(Tag::BOOKS_PAGE, &[page])
}

/// Returns whether this Ed25519 key signed a result of [`page_hash`].
#[must_use]
pub fn is_page_hash_signed_by(hash: &[u8; 32], signature: &[u8; 64], key: &[u8; 32]) -> bool {
    verify_ed25519(key, hash, signature)
}
