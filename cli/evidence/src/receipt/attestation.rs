//! Verifies the audit log entries of nodes and coordinator about a request.

use std::collections::BTreeSet;

use quorate_audit::{AuditEntry, Kind, Origin, Party, Proof, Trust};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// An audit log entry with a verified inclusion proof.
#[derive(Clone, Debug)]
pub struct ProvenEntry {
    /// The log that contains it.
    pub origin: Origin,
    /// Its position in that log.
    pub index: u64,
    /// Other nodes that cosigned a checkpoint covering the entry.
    pub cosigners: Vec<u16>,
    /// The entry.
    pub entry: AuditEntry,
}

impl ProvenEntry {
    /// Verifies the proof of an entry of this kind about this request.
    fn verify(proof: &str, trust: &Trust, kind: &Kind, request: &[u8; 32]) -> Result<Self, String> {
        let proof = proof.parse::<Proof>().map_err(|e| e.to_string())?;
        let proven = proof.verify(trust).map_err(|e| e.to_string())?;
        // Signed-note readers ignore unknown signatures, but a receipt must contain only verified
        // data.
        if proven.cosigners.len() != proof.cosignatures() {
            return Err("a cosignature is not from a node of the cluster".to_owned());
        }
        let entry = proven.record.entry;
        if entry.kind != *kind || entry.request.as_ref() != Some(request) {
            return Err(format!("it is not a {kind} entry of this request"));
        }

        let mut cosigners = Vec::from_iter(proven.cosigners.iter().map(|cosigner| cosigner.node));
        cosigners.sort_unstable();
        Ok(Self { origin: proven.origin, index: proven.record.index, cosigners, entry })
    }

    /// Verifies the coordinator's entry for the release of these signatures.
    pub(super) fn release(
        proof: &str,
        trust: &Trust,
        request: &[u8; 32],
        signatures: &[Vec<u8>],
    ) -> Result<Self, String> {
        let logged = Self::verify(proof, trust, &Kind::SIGNATURE, request)?;
        let hash = hex::encode(Sha256::digest(signatures.concat()));
        if logged.origin.party() != Party::Coordinator {
            Err("it is not from a coordinator's log".to_owned())
        } else if logged.entry.text("signatures_sha256") != Some(hash.as_str()) {
            Err("the coordinator logged different signatures".to_owned())
        } else {
            Ok(logged)
        }
    }
}

/// A node's log entry stating that it authorised a request and released its signature share.
#[derive(Clone, Debug)]
pub(super) struct Attestation {
    pub(super) node: u16,
    pub(super) logged: ProvenEntry,
    /// In hexadecimal.
    pub(super) policy_hash: String,
    pub(super) policy_version: u64,
    /// Approvers whose approvals the node counted.
    pub(super) approvers: BTreeSet<String>,
}

impl Attestation {
    pub(super) fn verify(proof: &str, trust: &Trust, request: &[u8; 32]) -> Result<Self, String> {
        let logged = ProvenEntry::verify(proof, trust, &Kind::SHARE, request)?;
        let Party::Node(node) = logged.origin.party() else {
            return Err("it is not from a node's log".to_owned());
        };
        let entry = &logged.entry;
        let version = entry.details.get("policy_version").and_then(Value::as_u64);
        let (Some(hash), Some(policy_version)) = (entry.text("policy"), version) else {
            return Err("its entry names no policy".to_owned());
        };

        let names = entry.details.get("approvers").and_then(Value::as_array);
        let names = names.into_iter().flatten().filter_map(Value::as_str);
        Ok(Self {
            node,
            policy_hash: hash.to_owned(),
            policy_version,
            approvers: names.map(str::to_owned).collect(),
            logged,
        })
    }

    /// Returns the earlier request whose approvals the node counted.
    pub(super) fn replaces(&self) -> Option<[u8; 32]> {
        hex::FromHex::from_hex(self.logged.entry.text("replaces")?).ok()
    }

    /// Returns whether the node applied this allow rule.
    pub(super) fn names_rule(&self, id: &str) -> bool {
        let rules = self.logged.entry.details.get("rules").and_then(Value::as_array);
        rules.is_some_and(|rules| rules.iter().any(|rule| rule == id))
    }

    /// Returns whether the entry lists the payment's recipients. Only some of a request's entries do.
    pub(super) fn has_debits(&self) -> bool {
        self.logged.entry.details.contains_key("debits")
    }

    /// Returns the hash of the node's transaction summary.
    pub(super) fn summary_hash(&self) -> Option<&str> {
        self.logged.entry.text("lines_sha256")
    }

    /// Returns whether `lines` is the node's transaction summary.
    pub(super) fn matches_summary(&self, lines: &[String]) -> bool {
        let mut hash = Sha256::new();
        for line in lines {
            hash.update(line);
            hash.update("\n");
        }
        self.summary_hash() == Some(hex::encode(hash.finalize()).as_str())
    }
}
