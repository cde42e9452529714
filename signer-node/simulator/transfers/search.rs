//! Exhaustive search of the conflict-key rule. A relayer has two attempts for one round, with
//! different conflict keys. The coordinator chooses the signers of each, and makes announcements and
//! signing calls in every order. With `N` quota holders, `f` of them hostile, and a quorum of `q`,
//! both get signed exactly if `2q - N <= f`.
//!
//! Nodes interact only through acknowledgements. So each honest node's answers are computed once, by
//! the real state after a restart, and the search combines them.

use std::collections::{BTreeMap, BTreeSet};

use tonic::codegen::Bytes;

use super::HOUR_MS;
use super::cluster::{Cluster, SignCall};
use super::requests::{Request, Transfer};
use super::rule::Rule;
use super::setting::Setting;
use crate::simulator::mutant::{IdempotencyRule, Mutant, MutantGuard};
use crate::simulator::state_node::{StateNode, correct_reading};
use crate::simulator::treasury::NOW;
use crate::simulator::{is_full_size, show};

/// A set of nodes, one bit each.
type NodeSet = u8;

/// The calls that one node has answered: the bits of [`acknowledged`] and [`released`].
type Answers = u8;

/// The answers of every node. Hostile nodes have none, because they agree to everything.
type ClusterState = [Answers; 5];

const fn acknowledged(attempt: usize) -> Answers {
    1 << attempt
}

const fn released(attempt: usize) -> Answers {
    4 << attempt
}

fn members(set: NodeSet) -> impl Iterator<Item = usize> {
    (0..5).filter(move |node| set & (1 << node) != 0)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Call {
    Announce {
        attempt: usize,
    },
    /// Presents the acknowledgements of the nodes in `acknowledgements`.
    Sign {
        attempt: usize,
        signers: NodeSet,
        acknowledgements: NodeSet,
    },
}

impl Call {
    const fn answer(self) -> Answers {
        match self {
            Self::Announce { attempt } => acknowledged(attempt),
            Self::Sign { attempt, .. } => released(attempt),
        }
    }
}

struct Search {
    cluster: Cluster,
    attempts: [Request; 2],
    /// The acknowledgement of each node for each attempt.
    acknowledgements: [Vec<Bytes>; 2],
    /// Each node in every state that it has reached.
    nodes: BTreeMap<(usize, Answers), StateNode>,
    accepted: BTreeMap<(usize, Answers, Call), bool>,
}

impl Search {
    fn new(setting: Setting) -> Self {
        let (mut cluster, transfer) = (Cluster::new(setting), Transfer::new(1, NOW));
        let attempts =
            [1, 2].map(|coin| cluster.builder(HOUR_MS).attempt(&[(&transfer, coin)], &[coin]));
        // An honest node signs the same bytes as a hostile one, which `accepts` checks.
        cluster.setting.hostile = setting.nodes;
        let acknowledgements = attempts.each_ref().map(|attempt| {
            (0..setting.nodes).map(|node| cluster.announce(node, attempt).unwrap()).collect()
        });
        cluster.setting.hostile = 0;
        let nodes =
            cluster.nodes.iter().enumerate().map(|(node, real)| ((node, 0), restarted(real)));
        Self {
            nodes: nodes.collect(),
            cluster,
            attempts,
            acknowledgements,
            accepted: BTreeMap::new(),
        }
    }

    /// Makes a call to the cluster's node. A signing call records nothing unless `is_recorded`.
    fn call(&mut self, node: usize, call: Call, is_recorded: bool) -> bool {
        match call {
            Call::Announce { attempt } => {
                let receipt = self.cluster.announce(node, &self.attempts[attempt]);
                receipt.inspect(|it| assert_eq!(*it, self.acknowledgements[attempt][node])).is_ok()
            }
            Call::Sign { attempt, signers, acknowledgements } => {
                let acknowledgements =
                    members(acknowledgements).map(|by| self.acknowledgements[attempt][by].clone());
                let (signers, acknowledgements) =
                    (&Vec::from_iter(members(signers)), &Vec::from_iter(acknowledgements));
                let call = SignCall { request: &self.attempts[attempt], signers, acknowledgements };
                if is_recorded {
                    self.cluster.share(node, &call).is_ok()
                } else {
                    self.cluster.authorize(node, &call).is_ok()
                }
            }
        }
    }

    /// Returns whether a node in this state accepts a call, and stores the state that follows.
    fn accepts(&mut self, node: usize, answers: Answers, call: Call) -> bool {
        if let Some(known) = self.accepted.get(&(node, answers, call)) {
            return *known;
        }
        let next = (node, answers | call.answer());
        let mut is_accepted = true;
        if matches!(call, Call::Sign { .. }) {
            self.swap(node, answers);
            is_accepted = self.call(node, call, false);
            self.swap(node, answers);
        }
        if is_accepted && (matches!(call, Call::Announce { .. }) || !self.nodes.contains_key(&next))
        {
            self.cluster.nodes[node] = restarted(&self.nodes[&(node, answers)]);
            is_accepted = self.call(node, call, true);
            if is_accepted {
                self.nodes.entry(next).or_insert_with(|| restarted(&self.cluster.nodes[node]));
            }
        }
        self.accepted.insert((node, answers, call), is_accepted);
        is_accepted
    }

    /// Exchanges the cluster's node with the stored one in this state.
    fn swap(&mut self, node: usize, answers: Answers) {
        core::mem::swap(
            &mut self.cluster.nodes[node],
            self.nodes.get_mut(&(node, answers)).unwrap(),
        );
    }

    /// Visits every state for one choice of signers. Returns the most attempts that get signed, and
    /// the number of states.
    fn explore(&mut self, hostile: NodeSet, signers: [NodeSet; 2]) -> (usize, usize) {
        let honest = ((1 << self.cluster.nodes.len()) - 1) & !hostile;
        let (mut seen, mut open, mut most) =
            (BTreeSet::new(), vec![ClusterState::default()], 0_usize);
        while let Some(state) = open.pop() {
            let answered = |answer: Answers| {
                let nodes = members(honest).filter(|node| state[*node] & answer != 0);
                nodes.fold(hostile, |set, node| set | (1 << node))
            };
            let is_signed =
                |attempt: &usize| signers[*attempt] & !answered(released(*attempt)) == 0;
            most = most.max((0..2).filter(is_signed).count());
            for (attempt, signers) in signers.into_iter().enumerate() {
                // Signers count without an acknowledgement, and more of those never hurt.
                let acknowledgements = answered(acknowledged(attempt)) & !signers;
                let announce = members(honest).map(|node| (node, Call::Announce { attempt }));
                let sign = Call::Sign { attempt, signers, acknowledgements };
                for (node, call) in
                    announce.chain(members(honest & signers).map(|node| (node, sign)))
                {
                    let mut next = state;
                    next[node] |= call.answer();
                    if next != state && self.accepts(node, state[node], call) && seen.insert(next) {
                        open.push(next);
                    }
                }
            }
        }
        (most, seen.len())
    }

    /// Like [`Self::explore`], for every choice of signers, with this number of hostile nodes.
    fn explore_all(&mut self, hostile: usize) -> (usize, usize) {
        let hostile = (1 << hostile) - 1;
        let pairs = signer_pairs(self.cluster.setting, hostile).into_iter();
        let results = pairs.map(|signers| self.explore(hostile, signers));
        results
            .fold((0, 0), |(most, states), (signed, visited)| (most.max(signed), states + visited))
    }
}

/// Returns a copy of a node that has only its store.
fn restarted(node: &StateNode) -> StateNode {
    StateNode::start(&node.local, node.store.lock().clone(), correct_reading(NOW))
}

/// Returns every pair of signer sets, up to renaming honest nodes and renaming hostile ones.
fn signer_pairs(setting: Setting, hostile: NodeSet) -> Vec<[NodeSet; 2]> {
    let sets = (0..1 << setting.nodes)
        .filter(|set: &NodeSet| set.count_ones() == u32::from(setting.threshold));
    let mut pairs = BTreeMap::new();
    for one in sets.clone() {
        for other in sets.clone() {
            let shape = [one & other, one & hostile, other & hostile, one & other & hostile];
            pairs.entry(shape.map(NodeSet::count_ones)).or_insert([one, other]);
        }
    }
    pairs.into_values().collect()
}

#[test]
fn two_conflict_keys_are_signed_exactly_if_two_quorums_need_no_honest_node_in_common() {
    // The threshold, the number of nodes, and the documented majority and strict quorums.
    let clusters = [(2, 3, [2, 3]), (2, 4, [3, 3]), (3, 4, [3, 4]), (2, 5, [3, 4]), (3, 5, [3, 4])];
    let count = if is_full_size() { clusters.len() } else { 2 };
    for (threshold, nodes, quorums) in clusters.into_iter().take(count) {
        for (is_strict, quorum) in [false, true].into_iter().zip(quorums) {
            let setting = Setting { is_strict, ..Setting::of(threshold, nodes) };
            let (mut search, mut states) = (Search::new(setting), 0);
            for hostile in 0..usize::from(threshold) {
                let (most, visited) = search.explore_all(hostile);
                states += visited;
                let expected = if 2 * quorum - nodes > hostile { 1 } else { 2 };
                assert_eq!(most, expected, "{setting:?} with {hostile} hostile nodes");
            }
            let calls = search.accepted.len();
            show(&format!(
                "search: {threshold} of {nodes}, q = {quorum}: {states} states, {calls} calls"
            ));
        }
    }
}

#[expect(dead_code, reason = "a test of the woven copy")]
fn the_search_finds_two_conflict_keys_if_a_rule_is_broken() {
    for (rule, setting, hostile) in [
        (Mutant::from(Rule::OneConflictKey), Setting::of(2, 3), 0),
        (Rule::DurableBindings.into(), Setting::of(2, 3), 0),
        (Rule::StrictQuorum.into(), Setting { is_strict: true, ..Setting::of(2, 3) }, 1),
        (IdempotencyRule::MoreThanHalf.into(), Setting::of(2, 4), 0),
    ] {
        let _mutant = MutantGuard::new(Some(rule));
        assert_eq!(Search::new(setting).explore_all(hostile).0, 2, "{rule:?}");
    }
}
