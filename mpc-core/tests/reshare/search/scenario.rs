//! Every tree of four attempts over two epochs, with every role of the honest node in each.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::id::{NodeId, Purpose};
use quorate_core::keys::{KeyShare, PublicKeyPackage};
use quorate_core::lineage::Sharing;
use quorate_core::reshare::{Certificate, Request};

use crate::reshare::forgery::forge_with_identity_keys;
use crate::reshare::world::World;

const ATTEMPTS: usize = 4;
const HONEST: u16 = 3;
/// The hostile holders in each epoch.
const HOSTILE: [[u16; 2]; 3] = [[1, 2], [4, 5], [6, 7]];

/// A certificate that the search may show.
pub(super) struct Step {
    pub(super) certificate: Certificate,
    /// Position of the certificate that it continues; `None` for the first sharing.
    pub(super) parent: Option<usize>,
    pub(super) is_forged: bool,
}

impl Step {
    pub(super) const fn request(&self) -> &Request {
        self.certificate.request()
    }

    pub(super) const fn sharing(&self) -> Sharing {
        self.certificate.sharing()
    }
}

pub(super) struct Scenario {
    pub(super) base: PublicKeyPackage,
    /// Genuine certificates, lowest first, then forged ones.
    pub(super) steps: Vec<Step>,
}

impl Scenario {
    pub(super) fn has_parent_without_proofs(&self, at: usize) -> bool {
        let parent = self.steps[at].parent;
        parent.is_some_and(|parent| !self.steps[parent].request().has_possession_proofs())
    }

    /// The sharings that a certificate descends from.
    pub(super) fn ancestors(&self, at: usize) -> Vec<Sharing> {
        match self.steps[at].parent {
            Some(parent) => [self.ancestors(parent), vec![self.steps[parent].sharing()]].concat(),
            None => vec![Sharing::of(&self.base)],
        }
    }
}

/// The attempts that have proofs of possession. Successors of those always have them.
#[derive(Clone, Copy)]
pub(super) enum Proofs {
    Never,
    Always,
    InEvenAttempts,
}

/// The honest node's role in an attempt. As a member it also deals, if it can.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Absent,
    Member,
    LeavingDealer,
}

/// The result of a real reshare.
struct Reshared {
    certificate: Certificate,
    shares: BTreeMap<u16, Arc<KeyShare>>,
}

/// The attempts of a scenario, lowest first, each with the position of its parent.
type Tree = Vec<(Option<usize>, Rc<Reshared>)>;

/// Runs each distinct reshare once.
pub(super) struct Factory {
    world: World,
    proofs: Proofs,
    first_shares: BTreeMap<u16, Arc<KeyShare>>,
    reshared: BTreeMap<(Sharing, u32, Role), Rc<Reshared>>,
    forged: BTreeMap<(Sharing, u32), Certificate>,
}

impl Factory {
    pub(super) fn new(is_first_holder: bool, proofs: Proofs) -> Self {
        let world = World::new(Purpose::Ed25519, 2, 2 + u16::from(is_first_holder), 7);
        let nodes = world.nodes.iter();
        let shares = nodes.filter_map(|(number, node)| Some((*number, node.share.clone()?)));
        Self {
            first_shares: shares.collect(),
            world,
            proofs,
            reshared: BTreeMap::new(),
            forged: BTreeMap::new(),
        }
    }

    pub(super) fn honest_node(&self) -> NodeId {
        self.world.id(HONEST)
    }

    /// Smaller trees are covered by certificates that are never shown.
    pub(super) fn scenarios(&mut self) -> Vec<Scenario> {
        let mut trees: Vec<Tree> = vec![Vec::new()];
        for _ in 0..ATTEMPTS {
            trees = trees.iter().flat_map(|tree| self.grow(tree)).collect();
        }
        trees.iter().map(|tree| self.scenario(tree)).collect()
    }

    /// All trees with one more attempt, higher than the others.
    fn grow(&mut self, tree: &Tree) -> Vec<Tree> {
        let in_first_epoch = tree.iter().filter(|(parent, _)| parent.is_none()).count();
        let over_base = (in_first_epoch == tree.len()).then_some(None);
        let mut trees = Vec::new();
        for parent in over_base.into_iter().chain((0..in_first_epoch).map(Some)) {
            let (shares, attempt) = match parent {
                Some(at) => (tree[at].1.shares.clone(), tree.len() - in_first_epoch),
                None => (self.first_shares.clone(), tree.len()),
            };
            let leaving = shares.contains_key(&HONEST).then_some(Role::LeavingDealer);
            for role in [Role::Absent, Role::Member].into_iter().chain(leaving) {
                let reshared = self.reshare(&shares, attempt.try_into().unwrap(), role);
                trees.push([tree.clone(), vec![(parent, reshared)]].concat());
            }
        }
        trees
    }

    fn reshare(
        &mut self,
        shares: &BTreeMap<u16, Arc<KeyShare>>,
        attempt: u32,
        role: Role,
    ) -> Rc<Reshared> {
        let parent = shares.values().next().unwrap().public();
        let key = (Sharing::of(parent), attempt, role);
        if let Some(reshared) = self.reshared.get(&key) {
            return Rc::clone(reshared);
        }
        let deals = |number: &u16| *number != HONEST || role != Role::Absent;
        let dealers: Vec<u16> = shares.keys().copied().filter(deals).collect();
        let mut members = HOSTILE[usize::try_from(parent.epoch().0).unwrap() + 1].to_vec();
        members.extend((role == Role::Member).then_some(HONEST));
        for (number, node) in &mut self.world.nodes {
            node.share = shares.get(number).cloned();
        }
        self.world.with_proofs = match self.proofs {
            Proofs::Never => false,
            Proofs::Always => true,
            Proofs::InEvenAttempts => {
                attempt.is_multiple_of(2)
                    || (parent.epoch().0 > 0 && parent.attempt().0.is_multiple_of(2))
            }
        };
        let request = self.world.request_over(parent, &dealers, (&members, 2), attempt);
        let (certificate, shares) = self.world.certify(&request);
        let reshared = Rc::new(Reshared { certificate, shares });
        self.reshared.insert(key, Rc::clone(&reshared));
        reshared
    }

    /// Adds forgeries: in the place of the first attempt, above all attempts of the first epoch, a
    /// successor of that one, and a successor of the first attempt.
    fn scenario(&mut self, tree: &Tree) -> Scenario {
        let genuine = tree.iter().map(|(parent, reshared)| Step {
            certificate: reshared.certificate.clone(),
            parent: *parent,
            is_forged: false,
        });
        let mut steps: Vec<Step> = genuine.collect();
        let base = self.world.base.clone();
        for (parent, attempt) in [(None, 9), (Some(ATTEMPTS), 9), (Some(0), 8), (None, 0)] {
            let package = parent
                .map_or_else(|| base.clone(), |at| steps[at].certificate.verify(&base).unwrap());
            let forge = || {
                let holders = package.nodes().values().map(|node| self.world.number(node));
                let hostile: Vec<u16> = holders.filter(|number| *number != HONEST).collect();
                let request = self.world.plain_request(&package, &hostile, (&hostile, 2), attempt);
                Certificate::decode(&forge_with_identity_keys(&self.world, &request)).unwrap()
            };
            let forged = self.forged.entry((Sharing::of(&package), attempt));
            steps.push(Step {
                certificate: forged.or_insert_with(forge).clone(),
                parent,
                is_forged: true,
            });
        }
        Scenario { base, steps }
    }
}
