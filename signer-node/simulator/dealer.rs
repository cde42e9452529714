//! The keys of the limits and transfer models. A trusted dealer stands in for key generations and reshares.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};

use quorate_core::group::Secp256k1;
use quorate_core::id::{Attempt, Epoch, KeyId, PartyIndex, Purpose, SharingId};
use quorate_core::keys::{KeyFacts, KeyShare, PublicKeyPackage, PublicPoints};
use quorate_core::lineage::Lineage;
use quorate_core::polynomial::SecretPolynomial;
use quorate_core::secret::SecretScalar;
use quorate_core::testing::{Committee, rng};
use quorate_node_state::governance::decision::Decision;
use quorate_policy::governance::SignedDocument;
use quorate_proto::v1;

use crate::clock::Now;
use crate::engine::identity::NodeIdentity;
use crate::simulator::calls::key_record;
use crate::simulator::key_change::KeyChange;
use crate::simulator::state_node::{StateNode, identities};
use crate::simulator::treasury::{cluster_file, first_decision};

/// The largest number of nodes.
const MAX_NODES: u16 = 6;

/// Returns the identities of a cluster. A node has the same key in every cluster.
fn cluster_identities(nodes: usize, threshold: u16) -> Vec<Arc<NodeIdentity>> {
    static COMMITTEE: LazyLock<Committee> = LazyLock::new(|| Committee::new(MAX_NODES, 0));
    identities(&cluster_file(threshold), &COMMITTEE.identities[..nodes])
}

/// The identities of a cluster, and the decision on its first policy.
pub(crate) type Genesis = (Vec<Arc<NodeIdentity>>, Rc<Decision>);

pub(crate) fn genesis(
    nodes: usize,
    threshold: u16,
    policy: &SignedDocument,
    now_ms: u64,
) -> Genesis {
    let identities = cluster_identities(nodes, threshold);
    let decision = first_decision(&identities[0].cluster, policy, now_ms);
    (identities, Rc::new(decision))
}

pub(crate) const fn key_id(key: usize) -> KeyId {
    KeyId::from_bytes([key as u8 + 1; 32])
}

/// One sharing of a key.
pub(crate) struct DealtSharing {
    pub(crate) members: Vec<usize>,
    pub(crate) public: PublicKeyPackage,
    /// The record for nodes that do not know the key.
    pub(crate) record: v1::KeyRecord,
    polynomial: SecretPolynomial<Secp256k1>,
}

/// The key, threshold, epoch and members of a sharing.
type SharingParameters = (usize, u16, u32, Vec<usize>);

thread_local! {
    static SHARINGS: RefCell<BTreeMap<SharingParameters, Rc<DealtSharing>>> = RefCell::default();
}

impl DealtSharing {
    /// Returns the sharing with these parameters, dealing it on first use.
    pub(crate) fn of(key: usize, threshold: u16, epoch: u32, members: &[usize]) -> Rc<Self> {
        let mut members = members.to_vec();
        members.sort_unstable();
        SHARINGS.with_borrow_mut(|sharings| {
            let entry = sharings.entry((key, threshold, epoch, members.clone()));
            Rc::clone(entry.or_insert_with(|| Rc::new(Self::deal(key, threshold, epoch, members))))
        })
    }

    fn deal(key: usize, threshold: u16, epoch: u32, members: Vec<usize>) -> Self {
        static NODES: LazyLock<Vec<Arc<NodeIdentity>>> =
            LazyLock::new(|| cluster_identities(MAX_NODES.into(), 2));
        let mut rng = rng(key as u64);
        let secret = SecretScalar::<Secp256k1>::random(&mut rng);
        let polynomial = SecretPolynomial::with_constant(&secret, threshold, &mut rng);
        let indices = (1..=members.len() as u16).map(|index| PartyIndex::new(index).unwrap());
        let verifying = indices.clone().map(|index| (index, polynomial.evaluate(index).mul_base()));
        let points =
            PublicPoints { group_key: secret.mul_base(), verifying_shares: verifying.collect() };
        let facts = KeyFacts {
            key_id: key_id(key),
            sharing: SharingId::from_bytes([epoch as u8 + 1; 32]),
            purpose: Purpose::Bip340,
            epoch: Epoch(epoch),
            attempt: Attempt(0),
            threshold,
            chain_code: [7; 32],
        };
        let nodes = indices.zip(members.iter().map(|member| NODES[*member].node));
        let public = PublicKeyPackage::new(facts, nodes.collect(), points).unwrap();
        let record = key_record(&public, &NODES);
        Self { members, public, record, polynomial }
    }

    pub(crate) const fn threshold(&self) -> u16 {
        self.public.params().threshold()
    }

    pub(crate) const fn epoch(&self) -> u32 {
        self.public.epoch().0
    }

    /// Returns a node's share; `None` if it is not a member.
    pub(crate) fn share(&self, node: usize) -> Option<KeyShare> {
        let position = self.members.iter().position(|member| *member == node)?;
        let index = PartyIndex::new(position as u16 + 1).unwrap();
        Some(KeyShare::new(self.public.clone(), index, self.polynomial.evaluate(index)).unwrap())
    }

    /// Activates the sharing at a node that knows the key or receives a share.
    pub(crate) fn activate_at(&self, node: usize, real: &mut StateNode, now: Now) {
        let (keyring, share) = (&real.state.keyring, self.share(node));
        let is_new = !keyring.contains_key(&self.public.key_id());
        if share.is_some() || !is_new {
            let lineage = Lineage::new(self.public.clone(), share.is_some());
            let (change, rows) = KeyChange::activation(keyring, (lineage, share), is_new, now);
            real.commit(rows);
            change.apply(&mut real.state);
        }
    }
}
