//! Key generation, refresh and storage of shares.
//!
//! The core's `local::Committee` does not serve here: it has no place to declassify messages, and
//! does not run the batched sessions that nodes use.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::constant_time::{declassify, expect_secret};
use quorate_core::dkg::{self, KeyGeneration, PairStatus};
use quorate_core::group::{Ed25519, Secp256k1};
use quorate_core::id::{Attempt, NodeId, Params, PartyIndex, Purpose, RequestId};
use quorate_core::identity::{ExchangeKey, IdentityKey};
use quorate_core::keys::{KeyShare, PublicKeyPackage};
use quorate_core::pair::PairRecord;
use quorate_core::reshare::{self, Proposal, Resharing};
use quorate_core::roster::{Member, Roster};

use crate::Result;
use crate::network::{self, NOW_MS, TIMEOUT_MS};
use crate::taint::SecretRng;

/// One member's identity and pair setups.
pub struct Node {
    pub id: NodeId,
    pub identity: Arc<IdentityKey>,
    pub pairs: BTreeMap<NodeId, Arc<PairRecord>>,
}

impl Node {
    fn pair_statuses(&self) -> BTreeMap<NodeId, PairStatus> {
        let status = |pair: &Arc<PairRecord>| PairStatus {
            last_generation: pair.generation(),
            live: Some(pair.clone()),
        };
        self.pairs.iter().map(|(peer, pair)| (*peer, status(pair))).collect()
    }
}

/// The holders of one key.
pub struct Committee {
    pub roster: Roster,
    pub nodes: Vec<Node>,
    shares: BTreeMap<NodeId, Arc<KeyShare>>,
}

impl Committee {
    pub fn generate(purpose: Purpose, params: Params, rng: &mut SecretRng) -> Result<Self> {
        let (mut nodes, mut members) = (Vec::new(), Vec::new());
        for index in 1..=params.parties() {
            let identity = Arc::new(IdentityKey::generate(rng));
            let exchange = ExchangeKey::generate(rng).public();
            declassify("public key", &exchange);
            let public = identity.public();
            members.push(Member { index: PartyIndex::new(index)?, identity: public, exchange });
            nodes.push(Node { id: public.node_id(), identity, pairs: BTreeMap::new() });
        }
        let roster = Roster::new(members)?;
        if purpose.needs_pairs() && nodes.len() > 2 {
            share_one_pair_setup(&mut nodes, rng)?;
        }
        let request_id = RequestId::from_bytes(rng.public_id());
        let outputs = network::run(&roster, &nodes, |node| {
            let setup = dkg::Setup {
                roster: roster.clone(),
                me: node.id,
                purpose,
                params,
                request_id,
                attempt: Attempt(0),
                pairs: node.pair_statuses(),
            };
            KeyGeneration::start(setup, node.identity.clone(), rng, NOW_MS, TIMEOUT_MS)
        })?;
        let mut committee = Self { roster, nodes, shares: BTreeMap::new() };
        committee.store(outputs.into_iter().map(|output| (output.share, output.pairs)))?;
        Ok(committee)
    }

    /// Deals the key again among the same nodes. They keep their pair setups.
    pub fn reshare(&mut self, threshold: u16, is_batched: bool, rng: &mut SecretRng) -> Result {
        let request = reshare::Request::new(Proposal {
            active: self.public().clone(),
            dealers: self.roster.members().map(|member| member.identity).collect(),
            roster: self.roster.clone(),
            threshold,
            attempt: Attempt(0),
            fresh_pairs: false,
            request_id: RequestId::from_bytes(rng.public_id()),
        })?
        .with_possession_proofs();
        let outputs = network::run(&self.roster, &self.nodes, |node| {
            let setup = reshare::Setup {
                request: request.clone(),
                me: node.id,
                share: Some(self.share(node).clone()),
                pairs: node.pair_statuses(),
            };
            let start = if is_batched { Resharing::start_batched } else { Resharing::start };
            start(setup, node.identity.clone(), rng, NOW_MS, TIMEOUT_MS)
        })?;
        self.store(outputs.into_iter().map(|it| (it.share.expect("every node stays"), it.pairs)))
    }

    /// Keeps each node's results after encoding and decoding them, as across a restart.
    fn store(&mut self, results: impl Iterator<Item = (KeyShare, Vec<PairRecord>)>) -> Result {
        for (node, (share, pairs)) in self.nodes.iter_mut().zip(results) {
            let share = KeyShare::dangerous_from_bytes(&share.dangerous_to_bytes())?;
            self.shares.insert(node.id, Arc::new(share));
            for pair in pairs {
                let pair = PairRecord::dangerous_from_bytes(&pair.dangerous_to_bytes())?;
                node.pairs.insert(pair.peer(), Arc::new(pair));
            }
        }
        self.expect_secrets();
        Ok(())
    }

    pub fn share(&self, node: &Node) -> &Arc<KeyShare> {
        &self.shares[&node.id]
    }

    pub fn public(&self) -> &PublicKeyPackage {
        self.share(&self.nodes[0]).public()
    }

    /// Returns a threshold of nodes.
    pub fn signers(&self) -> &[Node] {
        &self.nodes[..self.public().params().threshold().into()]
    }

    /// Fails the check if a long-term secret has lost its taint.
    pub fn expect_secrets(&self) {
        for node in &self.nodes {
            expect_secret("identity key", &*node.identity.dangerous_to_seed());
            if let Some((_, share)) = self.share(node).view::<Ed25519>() {
                expect_secret("key share", share.expose_secret());
            }
            if let Some((_, share)) = self.share(node).view::<Secp256k1>() {
                expect_secret("key share", share.expose_secret());
            }
            for pair in node.pairs.values() {
                expect_secret("base OT seeds", pair.receiver_seeds().expose_secret());
                expect_secret("base OT seeds", pair.sender_seeds().expose_secret());
                expect_secret("base OT choices", pair.sender_seeds().delta());
            }
        }
    }
}

/// Runs base OT in a key generation of two nodes, and gives every pair of `nodes` a copy of the
/// result. Base OT is the slowest part under valgrind, and each pair would run the same code.
fn share_one_pair_setup(nodes: &mut [Node], rng: &mut SecretRng) -> Result {
    const PEER_FIELD: std::ops::Range<usize> = 1..33;
    let source = Committee::generate(Purpose::Ecdsa, Params::new(2, 2)?, rng)?;
    let sides: Vec<_> = source.nodes.iter().flat_map(|node| node.pairs.values()).collect();
    let ids: Vec<_> = nodes.iter().map(|node| node.id).collect();
    for node in nodes {
        for peer in ids.iter().filter(|peer| **peer != node.id) {
            let mut record = sides[usize::from(node.id < *peer)].dangerous_to_bytes();
            record[PEER_FIELD].copy_from_slice(peer.as_bytes());
            node.pairs.insert(*peer, Arc::new(PairRecord::dangerous_from_bytes(&record)?));
        }
    }
    Ok(())
}
