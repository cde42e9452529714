//! Refreshes and reshares of a Quorate key. Every run starts from the same sharing.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::dkg::PairStatus;
use quorate_core::id::{Attempt, NodeId, PartyIndex, Purpose, RequestId};
use quorate_core::identity::IdentityKey;
use quorate_core::keys::{KeyShare, PublicKeyPackage};
use quorate_core::reshare::{Proposal, Request, Resharing, Setup};
use quorate_core::roster::{Member, Roster};
use quorate_core::testing::{Committee, Simulator, Stage, TIMEOUT_MS, rng};

/// The treatment of pair setups between nodes that stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pairs {
    /// They are reused.
    Kept,
    /// They are regenerated.
    Fresh,
}

/// The number of nodes that may join.
const NEWCOMERS: u16 = 2;

/// A key, the nodes that hold it, and nodes that may join them.
pub(crate) struct Life {
    threshold: u16,
    parties: u16,
    /// Holders first.
    nodes: Vec<(Arc<IdentityKey>, Member)>,
    active: PublicKeyPackage,
    shares: BTreeMap<NodeId, Arc<KeyShare>>,
    pairs: BTreeMap<NodeId, BTreeMap<NodeId, PairStatus>>,
    runs: u64,
    /// On as in nodes, unless `QUORATE_NO_PROOFS` is set.
    possession_proofs: bool,
}

impl Life {
    /// A key of `parties` nodes, with two more that may join.
    pub(crate) fn new(purpose: Purpose, threshold: u16, parties: u16) -> Self {
        let committee = Committee::new(parties, 6);
        let mut simulator = Simulator::start_with(committee.clone(), purpose, threshold, 6);
        simulator.run();
        let active = simulator.output(1).share.public().clone();
        let (mut shares, mut pairs) = (BTreeMap::new(), BTreeMap::new());
        for (node, output) in core::mem::take(&mut simulator.results) {
            let output = output.expect("a key");
            let live = output.pairs.into_iter().map(|pair| {
                let status =
                    PairStatus { last_generation: pair.generation(), live: Some(Arc::new(pair)) };
                (status.live.as_ref().expect("just made").peer(), status)
            });
            pairs.insert(node, live.collect());
            shares.insert(node, Arc::new(output.share));
        }
        let mut nodes = Vec::new();
        for committee in [committee, Committee::new(NEWCOMERS, 7)] {
            for identity in &committee.identities {
                let node = identity.public().node_id();
                let member = *committee.roster.get(&node).expect("a member");
                nodes.push((Arc::clone(identity), member));
            }
        }
        let possession_proofs = std::env::var_os("QUORATE_NO_PROOFS").is_none();
        Self { threshold, parties, nodes, active, shares, pairs, runs: 0, possession_proofs }
    }

    /// New shares for the same nodes. Returns the bytes sent.
    pub(crate) fn refresh(&mut self, pairs: Pairs) -> usize {
        self.reshare(self.threshold, self.parties, pairs)
    }

    /// Adds two nodes and raises the threshold by one. Returns the bytes sent.
    pub(crate) fn grow(&mut self, pairs: Pairs) -> usize {
        self.reshare(self.threshold + 1, self.parties + NEWCOMERS, pairs)
    }

    /// New shares for the first `parties` nodes. Returns the bytes sent. A threshold of old nodes
    /// deal.
    fn reshare(&mut self, threshold: u16, parties: u16, pairs: Pairs) -> usize {
        let request = self.request(threshold, parties, pairs);
        let mut stage = Stage::new(request.participants());
        let (mut source, mut entered, mut bytes) = (rng(self.runs), 0, 0);
        for (identity, _) in &self.nodes {
            let me = identity.public().node_id();
            if !request.is_member(&me) {
                continue;
            }
            let known = self.pairs.get(&me).cloned().unwrap_or_default();
            let setup = Setup {
                request: request.clone(),
                me,
                share: self.shares.get(&me).cloned().filter(|_| request.is_dealer(&me)),
                pairs: known,
            };
            let identity = Arc::clone(identity);
            let (session, step) =
                Resharing::start(setup, identity, &mut source, 0, TIMEOUT_MS).expect("a reshare");
            stage.enter(me, session, step);
            entered += 1;
        }
        stage.run_with(|flight| {
            bytes += flight.bytes.len();
            vec![flight]
        });
        let made = stage.results.values().filter(|result| result.is_ok());
        assert_eq!(made.count(), entered, "everybody has a new share");
        bytes
    }

    fn request(&mut self, threshold: u16, parties: u16, pairs: Pairs) -> Request {
        self.runs += 1;
        let mut request_id = [0; 32];
        request_id[..8].copy_from_slice(&self.runs.to_be_bytes());
        let members = (1..=parties).zip(&self.nodes).map(|(number, (_, member))| Member {
            index: PartyIndex::new(number).expect("an index"),
            ..*member
        });
        let dealers = self.nodes.iter().take(self.threshold.into());
        let proposal = Proposal {
            active: self.active.clone(),
            dealers: dealers.map(|(identity, _)| identity.public()).collect(),
            roster: Roster::new(members.collect::<Vec<_>>()).expect("a roster"),
            threshold,
            attempt: Attempt(0),
            fresh_pairs: pairs == Pairs::Fresh,
            request_id: RequestId::from_bytes(request_id),
        };
        let request = Request::new(proposal).expect("a proposal");
        if self.possession_proofs { request.with_possession_proofs() } else { request }
    }
}
