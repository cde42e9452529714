//! The simulated cluster's nodes, as `cluster.toml` would list them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::id::{NodeId, PartyIndex};
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::roster::{Member, Roster};

use crate::engine::identity::NodeIdentity;
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::state_node;
use crate::simulator::treasury::cluster_file;

/// All nodes that may ever be members of the key.
pub(crate) struct Cluster {
    pub(crate) identities: Vec<Arc<IdentityKey>>,
    pub(crate) nodes: Vec<NodeId>,
    /// The identities as the real state sees them, with the cluster file.
    pub(crate) locals: Vec<Arc<NodeIdentity>>,
    /// The cluster threshold, for decisions that do not concern a single key.
    pub(crate) threshold: u16,
    exchange: [u8; 32],
    rosters: RefCell<BTreeMap<Vec<usize>, Roster>>,
}

impl Cluster {
    /// Creates `count` nodes, starting with the identities in `first`.
    pub(crate) fn new(
        first: &[Arc<IdentityKey>],
        (threshold, count): (u16, usize),
        dice: &mut SeededRng,
    ) -> Self {
        let mut rng = dice.fork();
        let mut identities = first.to_vec();
        while identities.len() < count {
            identities.push(Arc::new(IdentityKey::generate(&mut rng)));
        }
        Self {
            nodes: identities.iter().map(|key| key.public().node_id()).collect(),
            locals: state_node::identities(&cluster_file(threshold), &identities),
            identities,
            threshold,
            exchange: ExchangeKey::generate(&mut rng).public(),
            rosters: RefCell::default(),
        }
    }

    /// Returns the number of a node.
    pub(crate) fn place(&self, node: &NodeId) -> Option<usize> {
        self.nodes.iter().position(|other| other == node)
    }

    /// Returns the roster of these nodes; the first has index 1.
    pub(crate) fn roster(&self, members: &[usize]) -> Roster {
        if let Some(roster) = self.rosters.borrow().get(members) {
            return roster.clone();
        }
        let indices = (1_u16..).map(|index| PartyIndex::new(index).unwrap());
        let member = |(index, place): (PartyIndex, &usize)| Member {
            index,
            identity: self.identities[*place].public(),
            exchange: self.exchange,
        };
        let roster = Roster::new(indices.zip(members).map(member)).unwrap();
        self.rosters.borrow_mut().insert(members.to_vec(), roster.clone());
        roster
    }

    /// Returns the roster of a key.
    pub(crate) fn roster_of(&self, package: &PublicKeyPackage) -> Roster {
        self.roster(&self.members_of(package))
    }

    /// Returns the members of a key, ordered by index.
    pub(crate) fn members_of(&self, package: &PublicKeyPackage) -> Vec<usize> {
        let places = package.nodes().values().map(|node| self.place(node));
        places.map(Option::unwrap).collect()
    }

    /// Returns the numbers of these nodes.
    pub(crate) fn places(&self, nodes: impl IntoIterator<Item = NodeId>) -> BTreeSet<usize> {
        nodes.into_iter().filter_map(|node| self.place(&node)).collect()
    }
}
