//! This node's public identity, and the signer that stands in for its identity key.

use quorate_core::id::{NodeId, PartyIndex};
use quorate_core::identity::IdentityPublic;
use quorate_core::roster::Roster;
use quorate_policy::cluster::ClusterFile;

/// This node and its cluster, fixed while it runs.
pub struct LocalNode {
    /// The cluster file, as read at startup.
    pub cluster: ClusterFile,
    /// The public keys of the nodes in that file.
    pub roster: Roster,
    /// This node's id.
    pub node: NodeId,
    /// This node's index in the cluster file.
    pub index: PartyIndex,
}

impl LocalNode {
    /// Returns the indices of the given nodes, omitting those outside the cluster.
    pub fn indices(&self, nodes: &[NodeId]) -> Vec<u32> {
        let roster = &self.roster;
        nodes.iter().filter_map(|node| roster.index(node)).map(|index| index.get().into()).collect()
    }
}

/// Signs with this node's identity key. The state borrows a signer for one call and never keeps it,
/// so a function can sign only if it has such a parameter.
pub trait IdentitySigner {
    /// The node that signs.
    fn local(&self) -> &LocalNode;

    /// The key that verifies the signatures.
    fn public_key(&self) -> IdentityPublic;

    /// Signs a domain-separated digest.
    fn sign(&self, digest: &[u8; 32]) -> [u8; 64];
}
