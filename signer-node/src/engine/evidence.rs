//! Evidence of other nodes' misbehaviour, stored in files beside the store and forwarded.
//!
//! Evidence is self-verifying. Evidence from the coordinator is verified again against this node's
//! roster and dropped if it blames nobody.

use std::sync::Arc;

use quorate_core::evidence::{self, Evidence};
use quorate_host::evidence_files::{EvidenceFiles, Kept};
use quorate_proto::limits;
use quorate_proto::v1::{self, node_frame};

use crate::engine::audit::AuditLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::peers::Peers;

/// Verifies, stores and forwards evidence against other nodes.
pub(crate) struct EvidenceLog {
    /// Stored evidence of other nodes' misbehaviour.
    files: EvidenceFiles,
    local: Arc<NodeIdentity>,
    audit: Arc<AuditLog>,
    peers: Arc<Peers>,
}

impl EvidenceLog {
    pub(crate) fn new(
        files: EvidenceFiles,
        local: &Arc<NodeIdentity>,
        audit: &Arc<AuditLog>,
        peers: &Arc<Peers>,
    ) -> Arc<Self> {
        Arc::new(Self {
            files,
            local: Arc::clone(local),
            audit: Arc::clone(audit),
            peers: Arc::clone(peers),
        })
    }

    /// Returns whether there is evidence against the node with this index.
    pub(crate) fn blames(&self, node: u16) -> bool {
        self.files.against(node) > 0
    }

    /// Stores evidence found by this node and sends it to the coordinator, which distributes it.
    pub(crate) fn report(&self, evidence: &Evidence) {
        let bytes = evidence.encode();
        if self.store(&bytes) && bytes.len() <= limits::EVIDENCE {
            let evidence = bytes.into();
            self.peers.broadcast(&node_frame::Body::Evidence(v1::Evidence { evidence }));
        }
    }

    /// Stores evidence found by another party.
    pub(crate) fn receive(&self, call: &v1::Evidence) {
        self.store(&call.evidence);
    }

    /// Returns whether the evidence is valid and new to this node.
    fn store(&self, bytes: &[u8]) -> bool {
        let files = &self.files;
        if files.has(bytes) {
            return false;
        }

        let (node, fault) = match evidence::verify(&self.local.roster, bytes) {
            Ok(verdict) => verdict,
            Err(error) => {
                tracing::warn!(%error, "dropped evidence that blames nobody");
                return false;
            }
        };
        let Some(index) = self.local.roster.index(&node) else {
            return false;
        };

        match files.keep(index.get(), bytes) {
            Ok(Kept::New) => {
                tracing::error!(node = index.get(), %fault, folder = %files.folder().display(), "alert: a node broke the protocol");
                self.audit.note_evidence("convicted", Some(&node), &fault.to_string());
                true
            }
            Ok(Kept::Known | Kept::Enough) => false,
            Err(error) => {
                tracing::error!(node = index.get(), %fault, %error, "failed to store evidence");
                true
            }
        }
    }
}
