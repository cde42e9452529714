//! The signer sets that have a pool, and the nodes that start their runs.
//!
//! A *signer set* is exactly a threshold of a key's members. An ECDSA presignature works only for
//! the set that made it, so each set has its own *pool*, which preprocessing *runs* fill.

use std::collections::BTreeSet;

use quorate_core::id::{NodeId, PartyIndex, Purpose};
use quorate_node_state::keyring::Keyring;
use quorate_node_state::refusal::NodeRefusal;

use crate::engine::active_share::ActiveShare;
use crate::engine::identity::NodeIdentity;

/// Maximum number of sets that are filled in advance. With more, pools are filled only on demand.
const MAX_SETS: usize = 64;

/// Returns whether this node starts the runs of a set, which the lowest index does.
pub(super) fn leads(local: &NodeIdentity, signers: &BTreeSet<NodeId>) -> bool {
    leader(local, signers) == Some(local.node)
}

pub(super) fn leader(local: &NodeIdentity, signers: &BTreeSet<NodeId>) -> Option<NodeId> {
    let mut by_index = local.roster.by_index();
    by_index.find(|(_, node)| signers.contains(node)).map(|(_, node)| node)
}

/// The members of a key, and its threshold.
pub(crate) type Committee = (BTreeSet<NodeId>, usize);

/// Returns every signer set of a committee that includes this node; none if there are too many.
pub(crate) fn signer_sets(
    local: &NodeIdentity,
    (committee, size): &Committee,
) -> Vec<BTreeSet<NodeId>> {
    let size = *size;
    let others: Vec<NodeId> =
        committee.iter().copied().filter(|node| *node != local.node).collect();

    // Each other member in turn either joins a partial set or is left out of it.
    let mut found = vec![BTreeSet::from([local.node])];
    for (position, node) in others.iter().enumerate() {
        let left = others.len().saturating_sub(position);
        let mut grown = Vec::new();
        for set in found {
            let missing = size.saturating_sub(set.len());
            if missing > 0 {
                let mut with = set.clone();
                with.insert(*node);
                grown.push(with);
            }
            // Without this node there must still be enough others.
            if missing < left {
                grown.push(set);
            }
        }

        if grown.len() > MAX_SETS.saturating_mul(64) {
            return Vec::new();
        }
        found = grown;
    }

    found.retain(|set| set.len() == size);
    if found.len() > MAX_SETS { Vec::new() } else { found }
}

/// The committees of the active ECDSA keys.
pub(crate) fn committees(keyring: &Keyring<ActiveShare>) -> BTreeSet<Committee> {
    let keys = keyring.shares().map(|key| key.share.public());
    keys.filter(|public| is_ecdsa(public.purpose()))
        .map(|public| {
            let nodes = public.nodes().values().copied().collect();
            (nodes, usize::from(public.params().threshold()))
        })
        .collect()
}

/// Returns whether a key signs with pool entries.
pub(crate) const fn is_ecdsa(purpose: Purpose) -> bool {
    matches!(purpose, Purpose::Ecdsa | Purpose::EcdsaRaw)
}

/// Returns whether a set of nodes is a signer set of one of the committees.
pub(crate) fn is_quorum(committees: &BTreeSet<Committee>, signers: &BTreeSet<NodeId>) -> bool {
    committees.iter().any(|(nodes, size)| signers.len() == *size && signers.is_subset(nodes))
}

/// Converts a call's signer indices to node ids. They must be ascending and include this node.
pub(crate) fn signer_set(
    local: &NodeIdentity,
    indices: &[u32],
) -> Result<BTreeSet<NodeId>, NodeRefusal> {
    if !indices.is_sorted_by(|previous, next| previous < next) {
        return Err(NodeRefusal::malformed("signers must be listed in ascending order"));
    }
    let node = |index: &u32| {
        let index = PartyIndex::new(u16::try_from(*index).ok()?).ok()?;
        local.roster.node_id(index)
    };
    let set: Option<BTreeSet<NodeId>> = indices.iter().map(node).collect();
    set.filter(|set| set.contains(&local.node)).ok_or_else(|| {
        NodeRefusal::malformed("the signers must be cluster nodes and include this node")
    })
}
