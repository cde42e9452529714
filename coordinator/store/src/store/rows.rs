//! Row types other than requests: policies, governance actions, keys, evidence and events.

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
    /// Time of installation at this coordinator, Unix milliseconds.
    pub installed_ms: u64,
}

/// An accepted governance action, such as a freeze or unfreeze.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OrderRow {
    /// Time of acceptance at this coordinator, Unix milliseconds.
    pub accepted_ms: u64,
    /// Encoded signed statements.
    pub statements: Vec<Bytes>,
    /// The encoded [`Acceptance`](quorate_policy::records::Acceptance). Earlier releases stored the
    /// freeze state after the order.
    pub state: Bytes,
}

/// The stage of a key generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyStage {
    /// The nodes are generating it.
    Running,
    /// All certificate parts are stored, so that every node can activate it.
    Certified,
    /// Its public key package is also stored, so the key is usable.
    Active,
    /// The generation was aborted.
    Aborted,
}

/// A transition of a key generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyStep {
    /// From `Running`: stores all certificate parts, by party index.
    Certify(BTreeMap<u16, Bytes>),
    /// From `Certified`: the encoded public key package.
    Activate(Bytes),
    /// From `Running`: the generation failed.
    Abort,
    /// From `Aborted` to `Running`: the nodes completed it after all.
    Resume,
}

/// A key generation and the key it made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRow {
    /// 32 random bytes that identify the generation.
    pub request_id: [u8; 32],
    /// The operator's name for the key.
    pub name: String,
    /// `bip340`, `ecdsa`, `ecdsa-raw` or `ed25519`.
    pub scheme: String,
    /// Number of nodes needed to sign.
    pub threshold: u16,
    /// The stage of the generation.
    pub stage: KeyStage,
    /// Time of the request, Unix milliseconds.
    pub created_ms: u64,
    /// The encoded public key package, once active.
    pub package: Bytes,
    /// Signed certificate parts by node number.
    pub parts: BTreeMap<u16, Bytes>,
    /// The nodes it is generated on, by number, ascending; empty for all nodes of the cluster.
    pub nodes: Vec<u16>,
    /// Whether the key is imported. Anyone who kept a copy can sign alone.
    pub imported: bool,
}

/// A certified sharing of a key after its first one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharingRow {
    /// The key, 32 bytes.
    pub key_id: [u8; 32],
    /// The epoch of the sharing.
    pub epoch: u32,
    /// The attempt within that epoch.
    pub attempt: u32,
    /// The encoded activation certificate.
    pub certificate: Bytes,
    /// Time at which it was stored, Unix milliseconds.
    pub at_ms: u64,
}

/// A key operation, either signed by governors or a refresh scheduled by the policy.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyOrderRow {
    /// 32 random bytes that identify it.
    pub request_id: [u8; 32],
    /// The status shown to callers, including the signed statements.
    pub status: v1::OrderStatus,
}

/// One row of the event table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventRow {
    /// From 1, without gaps.
    pub seq: u64,
    /// Time of the event, Unix milliseconds.
    pub at_ms: u64,
    /// The kind of event.
    pub kind: String,
    /// The affected request, if any.
    pub request: Option<RequestId>,
    /// Details as JSON text; never a secret.
    pub detail: String,
    /// Hash over this row and the hash of the one before, 32 bytes.
    pub hash: [u8; 32],
}

/// A proof or a report that a node broke the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvidenceRow {
    /// Party index of the blamed node.
    pub node: u16,
    /// Time of detection, Unix milliseconds.
    pub at_ms: u64,
    /// The request it happened in, if any.
    pub request: Option<RequestId>,
    /// Encoded evidence; empty if third parties cannot verify the fault.
    pub evidence: Bytes,
    /// Description of the fault.
    pub fault: String,
}

/// A signer set that produced invalid signatures for which no single node can be blamed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedSet {
    /// Party indices, ascending.
    pub signers: Vec<u16>,
    /// Number of invalid signatures.
    pub failures: u32,
    /// Time of the last one, Unix milliseconds.
    pub at_ms: u64,
}
