//! Evidence against nodes: verifies it, stores it, writes it to a file and sends it to every node.
//!
//! Anyone with the roster can verify evidence, so its source does not matter. Invalid evidence
//! counts only against the node that sent it; an accusation without proof is not evidence.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use prost::bytes::Bytes;
use quorate_coordinator_store::store::{EvidenceRow, RequestId};
use quorate_core::evidence;
use quorate_host::evidence_files::{EvidenceFiles, PER_NODE};
use quorate_proto::{
    limits,
    v1::{self, coordinator_frame},
};
use sha2::{Digest as _, Sha256};

use super::KeyLifecycle;
use crate::{clock, links::Link};

/// Maximum invalid evidence examined per sender and process start.
const MAX_INVALID: u32 = 16;

#[derive(Debug, Default)]
struct SeenEvidence {
    digests: BTreeSet<[u8; 32]>,
    /// The amount of valid evidence against each node.
    against: BTreeMap<u16, usize>,
    /// The amount of invalid evidence received from each node.
    invalid_from: BTreeMap<u16, u32>,
}

/// The evidence received so far.
#[derive(Debug)]
pub(super) struct EvidenceIndex {
    seen: Mutex<SeenEvidence>,
    files: EvidenceFiles,
}

impl EvidenceIndex {
    pub(super) fn load(rows: &[EvidenceRow], files: EvidenceFiles) -> Self {
        let mut seen = SeenEvidence::default();
        for row in rows.iter().filter(|row| !row.evidence.is_empty()) {
            seen.add(row.node, &row.evidence);
        }
        Self { seen: Mutex::new(seen), files }
    }
}

impl SeenEvidence {
    /// Adds evidence. Returns true if it is new and within the limit per node.
    fn add(&mut self, node: u16, evidence: &[u8]) -> bool {
        let against = self.against.entry(node).or_default();
        if *against >= PER_NODE || !self.digests.insert(Sha256::digest(evidence).into()) {
            return false;
        }
        *against = against.saturating_add(1);
        true
    }

    fn count_invalid(&mut self, from: u16) {
        let count = self.invalid_from.entry(from).or_default();
        *count = count.saturating_add(1);
    }

    fn needs_verification(&self, from: Option<u16>, evidence: &[u8]) -> bool {
        let invalid = from.and_then(|from| self.invalid_from.get(&from));
        let is_known = self.digests.contains(&<[u8; 32]>::from(Sha256::digest(evidence)));
        !is_known && invalid.is_none_or(|count| *count < MAX_INVALID)
    }
}

/// Sends evidence to a node. A node that misses it receives it when it reconnects.
fn send_to(link: &Link, evidence: &Bytes) {
    if evidence.len() <= limits::EVIDENCE {
        let evidence = evidence.clone();
        let _undelivered = link.tell(coordinator_frame::Body::Evidence(v1::Evidence { evidence }));
    }
}

impl KeyLifecycle {
    /// Stores evidence that is valid and new, and sends it to every node except its source, `from`.
    pub(in crate::engine) async fn record_evidence(
        &self,
        from: Option<u16>,
        request: Option<RequestId>,
        bytes: Bytes,
    ) {
        let EvidenceIndex { seen, files } = &self.evidence;
        if !seen.lock().needs_verification(from, &bytes) {
            return;
        }

        let roster = self.links.roster();
        let (node, fault) = match evidence::verify(roster, &bytes) {
            Ok(verdict) => verdict,
            Err(error) => {
                tracing::warn!(from, %error, "dropped invalid evidence");
                if let Some(from) = from {
                    seen.lock().count_invalid(from);
                }
                return;
            }
        };
        let Some(index) = roster.index(&node).map(|index| index.get()) else {
            return;
        };

        self.signing.blame(index);
        if !seen.lock().add(index, &bytes) {
            return;
        }

        match files.keep(index, &bytes) {
            Ok(_) => {
                tracing::error!(node = index, %fault, folder = %files.folder().display(), "alert: there is evidence against a node");
            }
            Err(error) => tracing::error!(%error, "failed to write evidence to a file"),
        }

        let row = EvidenceRow {
            node: index,
            at_ms: clock::now_ms(),
            request,
            evidence: bytes.clone(),
            fault: fault.to_string(),
        };
        if let Err(error) = self.store.add_evidence(row).await {
            tracing::error!(%error, "failed to store evidence");
        }

        for link in self.links.all() {
            if Some(link.index()) != from {
                send_to(&link, &bytes);
            }
        }
    }

    /// Returns the nodes that were blamed.
    pub(crate) fn blamed_nodes(&self) -> Vec<u32> {
        self.signing.blamed_nodes().into_iter().map(u32::from).collect()
    }

    /// Returns the signer sets that are no longer used.
    pub(crate) fn stopped_sets(&self) -> Vec<v1::StoppedSet> {
        let sets = self.signing.stopped_sets().into_iter().map(|set| v1::StoppedSet {
            signers: set.signers.into_iter().map(u32::from).collect(),
            failures: set.failures,
            at_ms: set.at_ms,
        });
        sets.collect()
    }

    /// Sends all stored evidence to a node that has just connected.
    pub(in crate::engine) async fn send_evidence(&self, link: &Link) {
        match self.store.evidence().await {
            Ok(rows) => {
                for row in rows.iter().filter(|row| !row.evidence.is_empty()) {
                    send_to(link, &row.evidence);
                }
            }
            Err(error) => tracing::error!(%error, "failed to read evidence"),
        }
    }
}
