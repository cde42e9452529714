//! Evidence against other nodes: kept in files beside the store, and passed on.
//!
//! It proves itself: what comes from the coordinator is judged here again, against this node's own roster, and dropped if it convicts
//! nobody.

use std::sync::Arc;

use quorate_core::evidence::{self, Evidence};
use quorate_proto::evidence_files::{EvidenceFiles, Kept};
use quorate_proto::limits;
use quorate_proto::v1::{self, node_frame};

use crate::engine::audit::AuditLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::peers::Peers;

/// Verifies, stores and forwards evidence against other nodes.
pub(crate) struct EvidenceLog {
    /// What convicts other nodes.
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

    /// Keeps evidence that this node has come upon, and gives it to the coordinator, which gives it to the others.
    pub(crate) fn report(&self, evidence: &Evidence) {
        let bytes = evidence.encode();
        if self.store(&bytes) && bytes.len() <= limits::EVIDENCE {
            let evidence = bytes.into();
            self.peers.broadcast(&node_frame::Body::Evidence(v1::Evidence { evidence }));
        }
    }

    /// Takes evidence that somebody else has come upon.
    pub(crate) fn receive(&self, call: &v1::Evidence) {
        self.store(&call.evidence);
    }

    /// True if the evidence holds and is new here.
    fn store(&self, bytes: &[u8]) -> bool {
        let files = &self.files;
        if files.has(bytes) {
            return false;
        }
        let (node, fault) = match evidence::verify(&self.local.roster, bytes) {
            Ok(verdict) => verdict,
            Err(error) => {
                tracing::warn!(%error, "evidence that convicts nobody was dropped");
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
                tracing::error!(node = index.get(), %fault, %error, "evidence could not be kept");
                true
            }
        }
    }
}
