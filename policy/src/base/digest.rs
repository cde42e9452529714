//! All hashing of this crate: tagged SHA-256 over an unambiguous encoding.
//!
//! ```text
//! tagh(tag)      = SHA256("quorate/policy/v1/" || tag)
//! enc(f1..fk)    = for each field: u32be(len) || bytes        (a list: u32be(count), then each item as a field)
//! H(tag; f1..fk) = SHA256(tagh(tag) || tagh(tag) || enc(f1..fk))
//! ```
//!
//! The signing protocols use the same construction with a different prefix, so that their hashes
//! cannot collide with these.
//!
//! Terms in the tags: a *statement* is a text that a person signs, such as an approval. A
//! *governance record* is a signed decision, such as a policy version or a freeze, and an
//! *attestation* is a node's signed list of its records. A *round* is a group of a relayer's
//! attempts to pay one transfer, of which at most one can pay. An *observer* is a service that
//! states that a round can no longer pay.

use sha2::{Digest as _, Sha256};

/// The common prefix of this crate's tags.
const PREFIX: &[u8] = b"quorate/policy/v1/";

/// A domain separation tag. The constants below are the complete registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tag(&'static str);

impl Tag {
    /// The special entry by which a governance attestation says that it lists only applied records.
    pub(crate) const APPLIED_ONLY: Self = Self("testimony/applied-only");
    /// The key under which a party records when it first held an approval.
    pub(crate) const APPROVAL_TIME: Self = Self("approval/time");
    /// The special entries that identify attestation pages, and the id of a page in a query.
    pub(crate) const ATTESTATION_PAGE: Self = Self("testimony/page");
    /// The message that a node signs to vote for a policy version.
    pub(crate) const VERSION_VOTE: Self = Self("governance/vote");
    /// A wallet's id; the result is the address under which ledgers count its cancellations.
    pub(crate) const CANCELLATIONS: Self = Self("transfer/cancellations");
    /// The message that a node signs to close a transfer.
    pub(crate) const CLOSING: Self = Self("transfer/closing");
    /// The on-chain resource that a transaction consumes.
    pub const CONFLICT_KEY: Self = Self("conflict-key");
    /// The lines shown to an approver.
    pub const DISPLAY: Self = Self("display");
    /// A key export operation.
    pub const EXPORT: Self = Self("export");
    /// A node operator's consent to export that node's share.
    pub const EXPORT_CONSENT: Self = Self("export/consent");
    /// The message signed to authenticate one HTTP call.
    pub const HTTP_TOKEN: Self = Self("http-token");
    /// An encoded intent; the result is the request id.
    pub const INTENT: Self = Self("intent");
    /// The message that the initiator signs for an intent.
    pub const INTENT_SIGNATURE: Self = Self("intent/signature");
    /// The identity of a limit counter.
    pub const METER: Self = Self("meter");
    /// The message that an observer signs.
    pub(crate) const OBSERVATION: Self = Self("transfer/observation");
    /// The exact bytes of a policy document.
    pub const POLICY: Self = Self("policy");
    /// A transaction's recipients and effects, without its fee.
    pub const PURPOSE: Self = Self("purpose");
    /// The transaction summary that a node signs with its identity key.
    pub const READING: Self = Self("reading");
    /// The statements of one governance action; the result is its record id.
    pub const RECORD: Self = Self("record");
    /// The ids of all governance records that a party has.
    pub const RECORDS: Self = Self("records");
    /// The raw bytes of a transaction, to detect duplicate intents.
    pub const RAW_TRANSACTION: Self = Self("raw-transaction");
    /// The message that a relayer signs for a report.
    #[cfg(not(quorate_node_only))]
    pub(crate) const RELAYER_REPORT: Self = Self("transfer/report");
    /// The message that an Ed25519 credential signs for a statement.
    pub const STATEMENT: Self = Self("statement");
    /// The statements that one passkey assertion approves together.
    pub(crate) const STATEMENT_BATCH: Self = Self("statement/batch");
    /// The governance attestation that a node signs with its identity key.
    pub const TESTIMONY: Self = Self("testimony");
    /// A token account, as the address book indexes it.
    pub(crate) const TOKEN_ACCOUNT: Self = Self("token-account");
    /// A transfer that a person initiates; the result is the challenge of their passkey.
    pub(crate) const TRANSFER_AUTHORIZATION: Self = Self("transfer/authorization");
    /// One numbered attempt of a round.
    pub(crate) const TRANSFER_ATTEMPT: Self = Self("transfer/attempt");
    /// The rounds that one attempt pays.
    pub(crate) const TRANSFER_BATCH: Self = Self("transfer/batch");
    /// One round of a transfer.
    pub(crate) const TRANSFER_ROUND: Self = Self("transfer/round");
    /// A verified key, message and signature. The hash never leaves the process.
    pub(crate) const VERIFIED: Self = Self("verified");
    /// The message that a guardian signs for a report of allowances.
    #[cfg(not(quorate_node_only))]
    pub(crate) const ALLOWANCE_REPORT: Self = Self("allowance/report");
    /// A page of a watcher's books.
    #[cfg(not(quorate_node_only))]
    pub(crate) const BOOKS_PAGE: Self = Self("books/page");
    /// The entry under which a governance attestation reports a pending record.
    pub(crate) const WAITING: Self = Self("testimony/waiting");

    /// The tag's own text, without the prefix.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        self.0
    }
}

/// Hashes the fields, in order, under the tag; 32 bytes.
#[must_use]
pub fn hash(tag: Tag, fields: &[&[u8]]) -> [u8; 32] {
    let mut hasher = Hasher::new(tag);
    for field in fields {
        hasher = hasher.field(field);
    }
    hasher.finish()
}

/// Hashes one list of items under the tag; 32 bytes.
#[must_use]
pub fn hash_list<I: AsRef<[u8]>>(tag: Tag, items: &[I]) -> [u8; 32] {
    let mut hasher = Hasher::new(tag).count(items.len());
    for item in items {
        hasher = hasher.field(item.as_ref());
    }
    hasher.finish()
}

/// An incremental tagged hasher, for inputs whose fields are not all byte strings.
#[derive(Clone, Debug)]
#[must_use]
pub struct Hasher(Sha256);

impl Hasher {
    /// Starts under a tag.
    pub fn new(tag: Tag) -> Self {
        let tag_hash = Sha256::new().chain_update(PREFIX).chain_update(tag.0.as_bytes()).finalize();
        Self(Sha256::new().chain_update(tag_hash).chain_update(tag_hash))
    }

    /// One byte string.
    pub fn field(self, bytes: &[u8]) -> Self {
        let counted = self.count(bytes.len());
        Self(counted.0.chain_update(bytes))
    }

    /// One number, as the field of its eight big-endian bytes.
    pub fn number(self, value: u64) -> Self {
        self.field(&value.to_be_bytes())
    }

    /// The count that opens a list; its items follow as fields.
    pub fn count(self, count: usize) -> Self {
        // No input approaches 4 GiB: every decoder has a far lower limit.
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        Self(self.0.chain_update(count.to_be_bytes()))
    }

    /// The 32-byte result.
    #[must_use]
    pub fn finish(self) -> [u8; 32] {
        self.0.finalize().into()
    }
}

/// Untagged SHA-256, for WebAuthn and HTTP bodies.
pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}

/// Keccak-256, as used by Ethereum.
pub(crate) fn keccak256(bytes: &[u8]) -> [u8; 32] {
    sha3::Keccak256::digest(bytes).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_construction_matches_the_documentation() {
        let tag_hash: [u8; 32] = Sha256::digest(b"quorate/policy/v1/intent").into();
        let mut input = Vec::new();
        input.extend_from_slice(&tag_hash);
        input.extend_from_slice(&tag_hash);
        input.extend_from_slice(&[0, 0, 0, 2]);
        input.extend_from_slice(b"ab");
        input.extend_from_slice(&[0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 7]);
        let expected: [u8; 32] = Sha256::digest(&input).into();
        assert_eq!(Hasher::new(Tag::INTENT).field(b"ab").number(7).finish(), expected);
    }

    #[test]
    fn moving_a_boundary_changes_the_hash() {
        assert_ne!(hash(Tag::INTENT, &[b"ab", b"c"]), hash(Tag::INTENT, &[b"a", b"bc"]));
        assert_ne!(hash(Tag::INTENT, &[b"abc"]), hash(Tag::INTENT, &[b"abc", b""]));
        assert_ne!(hash_list(Tag::DISPLAY, &["a", "b"]), hash_list(Tag::DISPLAY, &["ab"]));
    }

    #[test]
    fn different_tags_give_different_hashes() {
        let tags = [
            Tag::DISPLAY,
            Tag::INTENT,
            Tag::INTENT_SIGNATURE,
            Tag::POLICY,
            Tag::RAW_TRANSACTION,
            Tag::STATEMENT,
        ];
        let hashes: std::collections::BTreeSet<[u8; 32]> =
            tags.iter().map(|tag| hash(*tag, &[b"x"])).collect();
        assert_eq!(hashes.len(), tags.len());
    }
}
