//! Pair setups for threshold ECDSA.

use std::collections::BTreeMap;

use quorate_core::dkg::PairStatus;
use quorate_core::id::NodeId;

/// The status of a node's pair setup with each peer.
#[derive(Default)]
pub(super) struct Pairs(BTreeMap<NodeId, PairStatus>);

impl Pairs {
    /// Returns the pair statuses to pass to a session of this node.
    pub(super) fn statuses(&self, me: &NodeId) -> BTreeMap<NodeId, PairStatus> {
        let others = self.0.iter().filter(|(node, _)| *node != me);
        others.map(|(node, status)| (*node, status.clone())).collect()
    }
}
