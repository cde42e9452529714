//! What the logs of nodes and coordinator prove about a request.

use std::collections::BTreeSet;

use quorate_audit::{Entry, Kind, Origin, Party, Proof, Trust};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// An entry that a log has committed to.
#[derive(Clone, Debug)]
pub(crate) struct Logged {
    pub(crate) origin: Origin,
    pub(crate) index: u64,
    /// The other nodes that have cosigned a checkpoint which covers it.
    pub(crate) cosigners: Vec<u16>,
    pub(crate) entry: Entry,
}

impl Logged {
    /// Verifies the proof of an entry of this kind about this request.
    fn verify(proof: &str, trust: &Trust, kind: &Kind, request: &[u8; 32]) -> Result<Self, String> {
        let proof = proof.parse::<Proof>().map_err(|e| e.to_string())?;
        let proven = proof.verify(trust).map_err(|e| e.to_string())?;
        // Readers of signed notes pass over signatures that they do not know; a receipt holds nothing that was not checked.
        if proven.cosigners.len() != proof.cosignatures() {
            return Err("a cosignature is by no node of the cluster".to_owned());
        }
        let entry = proven.record.entry;
        if entry.kind != *kind || entry.request.as_ref() != Some(request) {
            return Err(format!("it proves no {kind} entry of this request"));
        }
        let mut cosigners = Vec::from_iter(proven.cosigners.iter().map(|one| one.node));
        cosigners.sort_unstable();
        Ok(Self { origin: proven.origin, index: proven.record.index, cosigners, entry })
    }

    /// The coordinator's entry about the release of these signatures.
    pub(super) fn release(
        proof: &str,
        trust: &Trust,
        request: &[u8; 32],
        signatures: &[Vec<u8>],
    ) -> Result<Self, String> {
        let logged = Self::verify(proof, trust, &Kind::SIGNATURE, request)?;
        let hash = hex::encode(Sha256::digest(signatures.concat()));
        if logged.origin.party() != Party::Coordinator {
            Err("it is not of a coordinator's log".to_owned())
        } else if logged.entry.text("signatures_sha256") != Some(hash.as_str()) {
            Err("the coordinator has logged other signatures".to_owned())
        } else {
            Ok(logged)
        }
    }
}

/// A node's word that it has judged a request and given its share.
#[derive(Clone, Debug)]
pub(super) struct Attestation {
    pub(super) node: u16,
    pub(super) logged: Logged,
    /// The hash of the policy, in hexadecimal, and its version.
    pub(super) policy: (String, u64),
    /// Whose approvals it has counted.
    pub(super) approvers: BTreeSet<String>,
}

impl Attestation {
    pub(super) fn verify(proof: &str, trust: &Trust, request: &[u8; 32]) -> Result<Self, String> {
        let logged = Logged::verify(proof, trust, &Kind::SHARE, request)?;
        let Party::Node(node) = logged.origin.party() else {
            return Err("it is not of a node's log".to_owned());
        };
        let entry = &logged.entry;
        let version = entry.details.get("policy_version").and_then(Value::as_u64);
        let policy = entry.text("policy").map(str::to_owned).zip(version);
        let names = entry.details.get("approvers").and_then(Value::as_array);
        let names = names.into_iter().flatten().filter_map(Value::as_str);
        Ok(Self {
            node,
            policy: policy.ok_or("its entry names no policy")?,
            approvers: names.map(str::to_owned).collect(),
            logged,
        })
    }

    /// The earlier request whose approvals it has counted.
    pub(super) fn replaces(&self) -> Option<[u8; 32]> {
        hex::FromHex::from_hex(self.logged.entry.text("replaces")?).ok()
    }

    /// The hash of the words in which it has read the request.
    pub(super) fn reading(&self) -> Option<&str> {
        self.logged.entry.text("lines_sha256")
    }

    /// Whether these are the words in which the node has read the request.
    pub(super) fn has_read(&self, lines: &[String]) -> bool {
        let mut hash = Sha256::new();
        for line in lines {
            hash.update(line);
            hash.update("\n");
        }
        self.reading() == Some(hex::encode(hash.finalize()).as_str())
    }
}
