//! Which sets of signers have a pool, and who starts their runs.

use std::collections::BTreeSet;

use quorate_core::id::{NodeId, Purpose};

use crate::engine::{State, Who};

/// More sets than this are served on demand only.
const MAX_SETS: usize = 64;

/// Whether this node starts the runs of a set: the lowest index does.
pub(super) fn leads(who: &Who, signers: &BTreeSet<NodeId>) -> bool {
    leader(who, signers) == Some(who.node)
}

pub(super) fn leader(who: &Who, signers: &BTreeSet<NodeId>) -> Option<NodeId> {
    let mut by_index = who.roster.by_index();
    by_index.find(|(_, node)| signers.contains(node)).map(|(_, node)| node)
}

/// The nodes of a key and how many of them sign.
pub(super) type Committee = (BTreeSet<NodeId>, usize);

/// Every set of signers of a committee with this node; none if there are too many.
pub(super) fn sets(who: &Who, (committee, size): &Committee) -> Vec<BTreeSet<NodeId>> {
    let size = *size;
    let others: Vec<NodeId> = committee.iter().copied().filter(|node| *node != who.node).collect();
    let mut found = vec![BTreeSet::from([who.node])];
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
pub(super) fn committees(state: &State) -> BTreeSet<Committee> {
    let keys = state.keys.values().map(|key| key.share.public());
    keys.filter(|public| matches!(public.purpose(), Purpose::Ecdsa | Purpose::EcdsaRaw))
        .map(|public| {
            let nodes = public.nodes().values().copied().collect();
            (nodes, usize::from(public.params().threshold()))
        })
        .collect()
}

/// Whether a set of nodes signs for one of the committees.
pub(super) fn is_quorum(committees: &BTreeSet<Committee>, signers: &BTreeSet<NodeId>) -> bool {
    committees.iter().any(|(nodes, size)| signers.len() == *size && signers.is_subset(nodes))
}
