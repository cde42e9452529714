//! Exhaustive search of one loosening and its veto on three honest nodes, two of which must sign.
//!
//! Steps interleave freely, so any node can be absent for any time. Each node has its own clock,
//! which moves only to end its wait. The coordinator has no state: it asks any node for a vote at
//! any time, and may keep every vote. Every node state is restarted from its stored rows.
//!
//! While no successor is in force, the operators may give up on votes and agree on one override.
//! They choose the loosening only if no node holds the veto.

mod rules;

use std::collections::{BTreeMap, BTreeSet};

use ed25519_dalek::{Signer as _, SigningKey};
use quorate_policy::cluster::{ClusterFile, NodeEntry};
use quorate_policy::records::certificate::Certificate;
use quorate_policy::records::{GovernanceAttestation, Moment, Origin, RecordId, RecordSet, Role};

use super::BOTH;
use super::catalogue::{Item, moment};
use super::explore::Table;
use super::replica::Replica;
use crate::decisions::support::{self, NOW};

/// The threshold of the searched cluster, and its number of votes in a certificate.
const QUORUM: usize = 2;
const RIVALS: [Version; 2] = [Version::Loosening, Version::Veto];

/// A position in [`versions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Version {
    First,
    Loosening,
    Veto,
}

fn versions() -> [Item; 3] {
    let first = Item::first();
    let loosening = first.next(BOTH, NOW, |next| next.max_fee = 9_000);
    let veto = first.next(&["grace"], NOW, |next| next.max_fee = 1_000);
    [first, loosening, veto]
}

fn identity(node: u16) -> SigningKey {
    support::key(&node.to_string(), "identity")
}

pub(super) fn cluster(threshold: u16, nodes: u16) -> ClusterFile {
    let node = |index: u16| {
        let identity = identity(index).verifying_key().to_bytes();
        NodeEntry { index, identity, exchange: [0; 32] }
    };
    ClusterFile { threshold, nodes: (1..=nodes).map(node).collect(), ..support::cluster() }
}

fn with_votes(mut certificate: Certificate, digest: &[u8; 32], voters: &[u16]) -> Certificate {
    for node in voters {
        certificate.add_vote(*node, identity(*node).sign(digest).to_bytes());
    }
    certificate
}

/// Returns the votes of these nodes for a version as the successor of its parent.
fn certificate(version: &Item, voters: &[u16]) -> Certificate {
    let empty = Certificate::new(version.id, version.terms().parent.unwrap());
    let digest = empty.digest(&support::cluster());
    with_votes(empty, &digest, voters)
}

/// Returns the votes of a quorum for a version as the successor of a book's policy, if it has one.
pub(super) fn quorum_for(version: RecordId, book: &RecordSet, now: &Moment) -> Option<Certificate> {
    let base = RecordId::from_bytes(*book.in_force(now)?.hash().as_bytes());
    let voters = book.voters(now);
    let quorum = Vec::from_iter(voters.nodes.into_iter().take(voters.quorum));

    let empty = Certificate::new(version, base);
    let digest = empty.digest(book.cluster());
    Some(with_votes(empty, &digest, &quorum))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    /// Both rivals were in force.
    Fork,
    /// The veto could report success, and the loosening was in force.
    ReportedVetoLost,
    /// A quorum had the veto before their waits ended, and the loosening was in force.
    TimelyVetoLost,
    /// The loosening was in force, and no node had waited.
    EarlyActivation,
    /// With every node back, no steps lead to the same successor everywhere.
    Stuck,
}

/// An event at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Input {
    Submit(Version),
    EndWait,
    Vote(Version),
    /// A certificate with this many votes. Nodes are interchangeable, so the first ones sign it.
    Certify(Version, usize),
    /// The offers of one or two peers, by their positions in [`Search::offers`].
    Gossip(usize, Option<usize>),
    Override(Version),
}

/// The attestation and the certificates that a node sends to its peers.
#[derive(Clone, PartialEq, Eq)]
struct Offer {
    entries: BTreeMap<RecordId, u64>,
    certificates: Vec<Certificate>,
}

/// The observable state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct View {
    tick: u8,
    in_force: Version,
    pending: Option<Version>,
    has_voted: bool,
    offer: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Node {
    /// A position in [`Search::replicas`].
    replica: usize,
    /// The versions for which it has ever voted.
    votes: [bool; 3],
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct State {
    /// Sorted, so that states which differ only in the order of nodes are one.
    nodes: [Node; 3],
    /// The version on which the operators have agreed.
    overridden: Option<Version>,
    /// The versions that have ever been in force at a node.
    activated: [bool; 3],
    had_timely_veto: bool,
}

/// An input and its receiver; `None` for the operators' agreement.
type Step = Option<(Input, View)>;

struct Search {
    versions: [Item; 3],
    replicas: Vec<(Replica, View)>,
    known: BTreeMap<(Vec<u8>, u8), usize>,
    offers: Vec<Offer>,
    /// The results of the real code: the next replica, unless the input has no effect.
    responses: Table<(usize, Input), Option<usize>>,
}

impl Search {
    fn view(&mut self, replica: &Replica, tick: u8) -> View {
        let (book, now) = (replica.book(), moment(tick));
        let certificates = book.certificates(core::iter::empty(), &now);
        let certificates = certificates.into_iter().cloned().collect();
        let offer = Offer { entries: book.attestation(&now), certificates };
        if !self.offers.contains(&offer) {
            self.offers.push(offer.clone());
        }

        let rival = |hash: &[u8; 32]| {
            RIVALS.into_iter().find(|it| self.versions[*it as usize].id.as_bytes() == hash)
        };
        let in_force = rival(book.in_force(&now).unwrap().hash().as_bytes());
        View {
            tick,
            in_force: in_force.unwrap_or(Version::First),
            pending: book.pending(&now).and_then(|it| rival(it.hash().as_bytes())),
            has_voted: book.held(&now).is_some_and(|it| it.has_voted),
            offer: self.offers.iter().position(|it| *it == offer).unwrap(),
        }
    }

    fn intern(&mut self, replica: &Replica, tick: u8) -> usize {
        let key = (replica.key(), tick);
        if let Some(position) = self.known.get(&key) {
            return *position;
        }

        let (restarted, view) = (replica.restarted(), self.view(replica, tick));
        assert_eq!(self.view(&restarted, tick), view, "a restart changed the node's state");
        assert!(restarted.key() == key.0, "a restart changed a decision: {view:?}");
        self.known.insert(key, self.replicas.len());
        self.replicas.push((restarted, view));
        self.replicas.len() - 1
    }

    /// Runs the real code. Returns the node and its clock afterwards, unless it refuses.
    fn evaluate(&self, position: usize, input: Input) -> Option<(Replica, u8)> {
        let (replica, view) = &self.replicas[position];
        let (book, now) = (replica.book(), moment(view.tick));
        let item = |version: Version| &self.versions[version as usize];
        let replicate =
            |shown: &[Version], said: &[GovernanceAttestation], votes: &[Certificate], role| {
                let shown = shown.iter().map(|it| item(*it).record.clone());
                let result = book.replicate_certified(shown, said, votes, role, now);
                (result.book, result.accepted)
            };

        let (after, accepted) = match input {
            Input::EndWait => {
                let is_waiting = view.tick == 0 && view.pending == Some(Version::Loosening);
                return is_waiting.then(|| (replica.clone(), 1));
            }
            Input::Submit(it) => {
                (book.submit(item(it).record.clone(), Origin::Host, now).ok()?, vec![item(it).id])
            }
            Input::Vote(it) => (book.with_vote(item(it).id, &now)?, vec![item(it).id]),
            Input::Certify(it, votes) => {
                replicate(&[it], &[], &[certificate(item(it), &[1, 2][..votes])], Role::Node)
            }
            Input::Gossip(one, other) => {
                let (mut said, mut certificates) = (Vec::new(), Vec::new());
                for (node, offer) in (1..).zip(other.into_iter().chain([one])) {
                    let (entries, signature) = (self.offers[offer].entries.clone(), [0; 64]);
                    said.push(GovernanceAttestation {
                        node,
                        said_ms: now.wall_ms,
                        entries,
                        signature,
                    });
                    certificates.extend_from_slice(&self.offers[offer].certificates);
                }
                replicate(&RIVALS, &said, &certificates, Role::Node)
            }
            Input::Override(it) => replicate(&[it], &[], &[], Role::Operator),
        };
        (!accepted.is_empty()).then(|| (replica.stored(after, &accepted), view.tick))
    }

    fn respond(&mut self, position: usize, input: Input) -> Option<usize> {
        if let Some(response) = self.responses.get(&(position, input)) {
            return *response;
        }
        let after = self.evaluate(position, input);
        let response = after.map(|(replica, tick)| self.intern(&replica, tick));
        self.responses.insert((position, input), response);
        response
    }

    fn views(&self, state: &State) -> [View; 3] {
        state.nodes.map(|node| self.replicas[node.replica].1)
    }

    /// Returns the inputs that can reach a node, each with whether progress may depend on it. A
    /// restored coordinator has only the votes that it can collect again.
    fn inputs(state: &State, views: &[View; 3], node: usize) -> Vec<(Input, bool)> {
        let (one, other) = (views[(node + 1) % 3].offer, views[(node + 2) % 3].offer);
        let mut inputs = vec![
            (Input::EndWait, true),
            (Input::Gossip(one, None), true),
            (Input::Gossip(other, None), true),
            (Input::Gossip(one.min(other), Some(one.max(other))), true),
        ];
        if let Some(version) = state.overridden {
            inputs.push((Input::Override(version), true));
            return inputs;
        }

        for version in RIVALS {
            inputs.extend([(Input::Submit(version), true), (Input::Vote(version), true)]);
            let cast = state.nodes.iter().filter(|it| it.votes[version as usize]).count();
            let open = views.iter().filter(|it| it.has_voted && it.pending == Some(version));
            let open = open.count();
            inputs.extend((1..=cast.min(QUORUM)).map(|n| (Input::Certify(version, n), n <= open)));
        }
        inputs
    }

    /// Returns the next states, each with its step and whether progress may depend on that.
    fn successors(&mut self, state: &State) -> Vec<(State, Step, bool)> {
        let (views, mut successors) = (self.views(state), Vec::new());
        for (node, view) in views.into_iter().enumerate() {
            for (input, is_reliable) in Self::inputs(state, &views, node) {
                let Some(replica) = self.respond(state.nodes[node].replica, input) else {
                    continue;
                };
                let mut next = *state;
                next.nodes[node].replica = replica;
                if let Input::Vote(version) = input {
                    next.nodes[node].votes[version as usize] = true;
                }
                next.nodes.sort_unstable();

                next.activated[self.replicas[replica].1.in_force as usize] = true;
                let is_timely =
                    |it: &&View| it.tick == 0 && it.pending.unwrap_or(it.in_force) == Version::Veto;
                next.had_timely_veto |=
                    self.views(&next).iter().filter(is_timely).count() >= QUORUM;
                successors.push((next, Some((input, view)), is_reliable));
            }
        }

        if state.overridden.is_none() && views.iter().all(|it| it.in_force == Version::First) {
            let is_vetoed = views.iter().any(|it| it.pending == Some(Version::Veto));
            for version in RIVALS.into_iter().filter(|it| *it == Version::Veto || !is_vetoed) {
                successors.push((State { overridden: Some(version), ..*state }, None, false));
            }
        }
        successors
    }

    /// Returns the violations other than [`Violation::Stuck`].
    fn violations(&self, state: &State) -> Vec<Violation> {
        let ([_, was_loosened, was_vetoed], views) = (state.activated, self.views(state));
        let confirmations = state.nodes.iter().zip(views).filter(|(node, view)| {
            view.in_force == Version::Veto || node.votes[Version::Veto as usize]
        });
        let checks = [
            (Violation::Fork, was_vetoed),
            (Violation::ReportedVetoLost, confirmations.count() >= QUORUM),
            (Violation::TimelyVetoLost, state.had_timely_veto),
            (Violation::EarlyActivation, views.iter().all(|it| it.tick == 0)),
        ];
        checks.into_iter().filter(|(_, is_met)| was_loosened && *is_met).map(|it| it.0).collect()
    }
}

/// The result of a search.
#[derive(Default)]
struct Report {
    states: usize,
    evaluations: usize,
    /// The shortest trace to each violation.
    violations: BTreeMap<Violation, String>,
    /// The successors that can be in force everywhere, each with whether it took an override.
    outcomes: BTreeSet<(Version, bool)>,
}

/// Visits every state, breadth first.
fn search(needs_certificates: bool) -> Report {
    let mut search = Search {
        versions: versions(),
        replicas: Vec::new(),
        known: BTreeMap::new(),
        offers: Vec::new(),
        responses: Table::default(),
    };
    let founded = Replica::founded_in(cluster(2, 3), &search.versions[0]);
    let founded = if needs_certificates { founded.upgraded() } else { founded };
    let nodes = [Node { replica: search.intern(&founded, 0), votes: [false; 3] }; 3];
    let activated = [true, false, false];
    let start = State { nodes, overridden: None, activated, had_timely_veto: false };

    // Each state, with the state and the step that first led to it.
    let mut states: Vec<(State, usize, Step)> = vec![(start, 0, None)];
    let mut seen: Table<State, usize> = [(start, 0)].into_iter().collect();
    // For each state, those from which a reliable step leads to it.
    let mut sources: Vec<Vec<usize>> = vec![Vec::new()];
    let mut current = 0;
    while current < states.len() {
        for (next, step, is_reliable) in search.successors(&states[current].0) {
            let position = *seen.entry(next).or_insert(states.len());
            if position == states.len() {
                states.push((next, current, step));
                sources.push(Vec::new());
            }
            sources[position].extend(is_reliable.then_some(current));
        }
        current += 1;
    }

    let (mut report, mut queue) = (Report::default(), Vec::new());
    for (position, (state, ..)) in states.iter().enumerate() {
        let in_force = search.views(state).map(|it| it.in_force);
        if let Some(version) = RIVALS.into_iter().find(|it| in_force == [*it; 3]) {
            report.outcomes.insert((version, state.overridden.is_some()));
            queue.push(position);
        }
    }
    let mut is_stuck = vec![true; states.len()];
    while let Some(position) = queue.pop() {
        if core::mem::take(&mut is_stuck[position]) {
            queue.extend_from_slice(&sources[position]);
        }
    }

    for (position, (state, ..)) in states.iter().enumerate() {
        let stuck = is_stuck[position].then_some(Violation::Stuck);
        for violation in search.violations(state).into_iter().chain(stuck) {
            report.violations.entry(violation).or_insert_with(|| trace(&states, position));
        }
    }
    Report { states: states.len(), evaluations: search.responses.len(), ..report }
}

fn trace(states: &[(State, usize, Step)], position: usize) -> String {
    let (state, source, step) = states[position];
    let line = match step {
        _ if position == 0 => return String::new(),
        Some((input, view)) => format!("{input:?} at {view:?}\n"),
        None => format!("the operators agree on {:?}\n", state.overridden),
    };
    trace(states, source) + &line
}

#[test]
fn timers_fork_the_cluster_and_defeat_a_successful_veto() {
    let found: Vec<Violation> = search(false).violations.into_keys().collect();
    let expected =
        [Violation::Fork, Violation::ReportedVetoLost, Violation::TimelyVetoLost, Violation::Stuck];
    assert_eq!(found, expected);
}

#[test]
fn certificates_keep_one_history_and_every_successful_veto() {
    let Report { states, evaluations, violations, outcomes } = search(true);
    println!("certificates: {states} states, {evaluations} evaluations");
    let traces: String = violations.iter().map(|(it, trace)| format!("{it:?}:\n{trace}")).collect();
    assert!(traces.is_empty(), "{traces}");
    assert_eq!(outcomes.len(), 4, "each rival must win by votes and by override: {outcomes:?}");
}
