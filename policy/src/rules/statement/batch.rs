//! Batch approvals: one passkey signature (a WebAuthn *assertion*) that approves several requests.
//!
//! Each approval stays a statement of its own. Its signature lists the hashes of all statements of
//! the batch, so a node verifies it without the others:
//!
//! ```text
//! webauthn-batch HASHES AUTHENTICATOR_DATA CLIENT_DATA SIGNATURE
//! ```
//!
//! The challenge is the tagged hash of that list.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64URL;

use super::approval::Decision;
use super::{Signature, SignedStatement, Statement, signed_hash};
use crate::base::digest::{self, Tag};
use crate::base::passkey::Assertion;

/// The most approvals in one batch.
pub const MAX_BATCH: usize = 32;

pub(super) const PREFIX: &str = "webauthn-batch ";

/// Returns the challenge for the statements with these [hashes](signed_hash).
#[must_use]
pub fn batch_challenge(hashes: &[[u8; 32]]) -> [u8; 32] {
    digest::hash_list(Tag::STATEMENT_BATCH, hashes)
}

/// Returns whether a statement's signature has the form of a batch approval.
#[must_use]
pub fn is_batched(signed: &SignedStatement) -> bool {
    matches!(signed.signature(), Signature::Passkey(line) if line.starts_with(PREFIX))
}

/// Returns the challenge that a statement's assertion must answer. Returns `None` for a batch that
/// does not list the statement, and for a batched statement that does not approve a request.
#[must_use]
pub fn challenge_of(signed: &SignedStatement) -> Option<[u8; 32]> {
    let own = signed_hash(signed.body());
    match signed.signature() {
        Signature::Passkey(line) if is_batched(signed) => {
            let (hashes, _) = parse(line)?;
            (approves(signed) && hashes.contains(&own)).then(|| batch_challenge(&hashes))
        }
        _ => Some(own),
    }
}

/// Parses a batch signature into its statement hashes and its assertion.
pub(crate) fn parse(line: &str) -> Option<(Vec<[u8; 32]>, Assertion)> {
    let (hashes, words) = line.strip_prefix(PREFIX)?.split_once(' ')?;
    let bytes = BASE64URL.decode(hashes).ok()?;
    let (hashes, rest) = bytes.as_chunks();
    if !rest.is_empty() || !is_valid_size(hashes.len()) {
        return None;
    }
    Some((hashes.to_vec(), Assertion::from_words(words)?))
}

pub(super) fn is_valid_size(count: usize) -> bool {
    (2..=MAX_BATCH).contains(&count)
}

/// Returns whether a statement approves a request. Governance statements are excluded, because each
/// of them deserves a prompt of its own.
pub(super) fn approves(signed: &SignedStatement) -> bool {
    matches!(signed.statement(), Statement::Approval(vote) if vote.decision == Decision::Approve)
}
