//! This node's place in the cluster, and its identity key.

use std::sync::Arc;

use quorate_core::id::{NodeId, PartyIndex};
use quorate_core::identity::IdentityKey;
use quorate_core::roster::Roster;
use quorate_policy::cluster::ClusterFile;

/// The node's identity, fixed while it runs.
pub(crate) struct NodeIdentity {
    pub(crate) cluster: ClusterFile,
    pub(crate) roster: Roster,
    pub(crate) node: NodeId,
    pub(crate) index: PartyIndex,
    pub(crate) identity: Arc<IdentityKey>,
    /// Random at every start. Nonce commitments from another start are invalid.
    pub(crate) boot: [u8; 16],
}

impl NodeIdentity {
    pub(crate) fn indices(&self, nodes: &[NodeId]) -> Vec<u32> {
        let roster = &self.roster;
        nodes.iter().filter_map(|node| roster.index(node)).map(|index| index.get().into()).collect()
    }
}
