//! What is kept beside requests: policies, orders, keys, evidence and the audit trail.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_proto::v1;

use super::RequestId;

/// An installed policy document with the statements that make it valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyRow {
    /// Version inside the document.
    pub version: u64,
    /// Hash of the exact document bytes, 32 bytes.
    pub hash: Bytes,
    /// The document.
    pub document: Bytes,
    /// Encoded signed statements.
    pub signatures: Vec<Bytes>,
    /// When it was installed here, Unix milliseconds.
    pub installed_ms: u64,
}

/// A freeze or unfreeze order that was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderRow {
    /// When it was accepted here, Unix milliseconds.
    pub accepted_ms: u64,
    /// Encoded signed statements.
    pub statements: Vec<Bytes>,
    /// The encoded [`Acceptance`](quorate_policy::records::Acceptance). Earlier releases stored the freeze state after the order.
    pub state: Bytes,
}

/// How far a key has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyStage {
    /// The nodes are generating it.
    Running,
    /// All certificate parts are stored, so that every node can activate it.
    Certified,
    /// Its public key package is known as well: it can be used.
    Active,
    /// It came to nothing.
    Aborted,
}

/// What happens to a key generation next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyStep {
    /// From `Running`: all certificate parts are there, by party index.
    Certify(BTreeMap<u16, Bytes>),
    /// From `Certified`: the encoded public key package.
    Activate(Bytes),
    /// From `Running`: no key comes of it.
    Abort,
    /// From `Aborted` to `Running`: the nodes have finished it all the same.
    Resume,
}

/// A key generation and the key it made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRow {
    /// 32 fresh bytes that name the generation.
    pub request_id: [u8; 32],
    /// The operator's name for the key.
    pub name: String,
    /// `bip340`, `ecdsa`, `ecdsa-raw` or `ed25519`.
    pub scheme: String,
    /// How many must sign.
    pub threshold: u16,
    /// How far it has come.
    pub stage: KeyStage,
    /// When it was asked for, Unix milliseconds.
    pub created_ms: u64,
    /// The encoded public key package, once active.
    pub package: Bytes,
    /// Signed certificate parts by node number.
    pub parts: BTreeMap<u16, Bytes>,
    /// The nodes it is generated on, by number, ascending; empty for all nodes of the cluster.
    pub nodes: Vec<u16>,
    /// Whether a dealer brings it: whoever kept a copy can sign alone.
    pub imported: bool,
}

/// A certified sharing of a key after its first one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharingRow {
    /// The key, 32 bytes.
    pub key_id: [u8; 32],
    /// How often the shares have been replaced.
    pub epoch: u32,
    /// Which attempt at that epoch.
    pub attempt: u32,
    /// The encoded activation certificate.
    pub certificate: Bytes,
    /// When it was stored here, Unix milliseconds.
    pub at_ms: u64,
}

/// An order of people about keys, or a refresh by the policy's interval.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyOrderRow {
    /// 32 fresh bytes that name it.
    pub request_id: [u8; 32],
    /// What callers are shown, the signed statements included.
    pub status: v1::OrderStatus,
}

/// One row of the audit trail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventRow {
    /// From 1, without gaps.
    pub seq: u64,
    /// When, Unix milliseconds.
    pub at_ms: u64,
    /// What kind of thing happened.
    pub kind: String,
    /// Which request, if it was about one.
    pub request: Option<RequestId>,
    /// Details as JSON text; never a secret.
    pub detail: String,
    /// Hash over this row and the hash of the one before, 32 bytes.
    pub hash: [u8; 32],
}

/// A proof or a report that a node broke the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvidenceRow {
    /// Party index of the culprit.
    pub node: u16,
    /// When it was noticed, Unix milliseconds.
    pub at_ms: u64,
    /// The request it happened in, if any.
    pub request: Option<RequestId>,
    /// Encoded evidence; empty if the fault is only seen here and cannot be shown to others.
    pub evidence: Bytes,
    /// The fault in words.
    pub fault: String,
}

/// A set of signers that has made signatures that do not verify, and nobody can say through whom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedSet {
    /// Party indices, ascending.
    pub signers: Vec<u16>,
    /// How often.
    pub failures: u32,
    /// When last, Unix milliseconds.
    pub at_ms: u64,
}
