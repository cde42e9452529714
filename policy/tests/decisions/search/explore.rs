//! Breadth-first enumeration of every state that a scenario can reach.
//!
//! The coordinator and one node are hostile, so they have no state: any record can reach any honest
//! node at any time, at first hand, from its host, or with any attestations that exist. Any node can
//! be asked for its vote, and the hostile one votes for everything. Results of the real code are
//! cached per node state, and states that differ only in the order of nodes are one.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use std::rc::Rc;

use quorate_policy::records::RecordId;
use quorate_policy::records::addresses::{EntryQuery, EntryState};
use quorate_testkit::size::quick_or_full;

use super::catalogue::{Action, Item, credential, moment};
use super::certificates::cluster;
use super::invariants::{self, Recoveries, Violation};
use super::replica::{Delivery, Mutation, Replica};

/// The first policy and up to five more records.
const MAX_ITEMS: usize = 6;
/// The number of evaluations of the real code after which a quick run stops.
const QUICK_EVALUATIONS: usize = 1_000;

/// A set of records, by their positions in the scenario.
pub(super) type Items = u8;

pub(super) const fn has(items: Items, item: usize) -> bool {
    items & (1 << item) != 0
}

/// The records and the bounds of one search.
#[derive(Clone, Debug)]
pub(super) struct Scenario {
    /// The first policy, which all nodes have, and then the records to deliver.
    pub(super) items: Vec<Item>,
    /// 2 for a cluster of 2 of 3, 3 for one of 2 of 4.
    pub(super) honest: usize,
    /// Unset for the mode of the released library, in which a timer activates versions.
    pub(super) needs_certificates: bool,
    /// Whether one node may lose its store.
    pub(super) loses_store: bool,
    /// Records are delivered at ticks 0 to this one. One more tick lets the last waits end.
    pub(super) last_tick: u8,
}

/// The observable state of a node at one tick.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct View {
    pub(super) policy: Option<usize>,
    pub(super) pending: Option<usize>,
    has_voted: bool,
    pub(super) accepted: Items,
    /// Freezes, suspensions, restrictions and additions in force.
    pub(super) in_force: Items,
    /// The versions and additions that the node reports as vetoed.
    pub(super) vetoed: Items,
    /// Records with at least one revoked signer; below, those whose signers are all revoked.
    pub(super) some_revoked: Items,
    pub(super) all_revoked: Items,
    pub(super) attested: [Option<u64>; MAX_ITEMS],
}

impl View {
    pub(super) fn of(replica: &Replica, items: &[Item], tick: u8) -> Self {
        let (book, now) = (replica.book(), moment(tick));
        let find = |hash: &[u8; 32]| items.iter().position(|item| item.id.as_bytes() == hash);
        let policy = book.in_force(&now);
        let mut in_force: Vec<RecordId> = book.standing(&now).iter().map(|it| it.record).collect();
        in_force.extend(book.suspended(&now).map(|it| it.record));
        in_force.extend(book.restrictions(&now).map(|it| it.restriction.record));
        let active =
            EntryQuery { states: vec![EntryState::Active], limit: MAX_ITEMS, ..Default::default() };
        in_force
            .extend(book.address_entries(&active, &now).entries.iter().map(|it| it.id.addition));
        let vetoed = book.vetoed();
        let is_revoked = |name: &&str| {
            policy.is_some_and(|it| it.document().credential(name, credential(name)).is_none())
        };
        let set = |test: &dyn Fn(&Item) -> bool| {
            let members = items.iter().enumerate().filter(|(_, item)| test(item));
            members.map(|(at, _)| 1 << at).sum()
        };
        let attestation = replica.attestation(now);
        Self {
            policy: policy.and_then(|it| find(it.hash().as_bytes())),
            pending: book.pending(&now).and_then(|it| find(it.hash().as_bytes())),
            has_voted: book.held(&now).is_some_and(|held| held.has_voted),
            accepted: set(&|item| book.follows(&item.id)),
            in_force: set(&|item| in_force.contains(&item.id)),
            vetoed: set(&|item| vetoed.contains(&item.id)),
            some_revoked: set(&|item| item.signers.iter().any(is_revoked)),
            all_revoked: set(&|item| item.signers.iter().all(is_revoked)),
            attested: core::array::from_fn(|at| attestation.get(&items.get(at)?.id).copied()),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Node {
    replica: u16,
    /// Records whose signers it had all revoked before any honest node accepted them.
    pub(super) barred: Items,
    /// Versions that waited here and were replaced, and additions that must count as vetoed.
    pub(super) vetoed: Items,
    /// The versions for which it has ever voted, by the version that they follow.
    votes: [Items; MAX_ITEMS],
    /// The store that it lost and the tick of the loss: its attestations are still around.
    lost: Option<(u16, u8)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct State {
    pub(super) tick: u8,
    pub(super) nodes: Vec<Node>,
    /// The tick at which an honest node first accepted each record.
    pub(super) first_accepted: [Option<u8>; MAX_ITEMS],
}

impl State {
    /// Returns whether the honest votes and the hostile one certify `version` after `base`.
    fn can_certify(&self, base: usize, version: usize) -> bool {
        let honest = self.nodes.iter().filter(|node| has(node.votes[base], version)).count();
        2 * (honest + 1) > self.nodes.len() + 1
    }
}

/// The result of a delivery: the node's next state if it accepted, and whether it alerts.
type Response = (Option<u16>, bool);

#[derive(Clone, Copy, Debug)]
enum Step {
    Tick,
    LoseStore,
    Deliver(u16, usize, Delivery),
}

/// A map for the search's millions of lookups. The default hasher is slow in a debug build.
pub(super) type Table<K, V> = HashMap<K, V, BuildHasherDefault<IntegerHasher>>;

#[derive(Default)]
pub(super) struct IntegerHasher(u64);

impl Hasher for IntegerHasher {
    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u8(*byte);
        }
    }

    fn write_u8(&mut self, value: u8) {
        self.write_u64(value.into());
    }

    fn write_u16(&mut self, value: u16) {
        self.write_u64(value.into());
    }

    fn write_usize(&mut self, value: usize) {
        self.write_u64(value as u64);
    }

    fn write_u64(&mut self, value: u64) {
        self.0 = (self.finish() ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}

/// The result of a search.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) states: usize,
    pub(super) evaluations: usize,
    /// The shortest trace to each invariant that was violated.
    pub(super) violations: BTreeMap<Violation, String>,
}

pub(super) struct Search<'a> {
    scenario: &'a Scenario,
    replicas: Vec<Replica>,
    known: HashMap<Vec<u8>, u16>,
    views: Table<(u16, u8), Rc<View>>,
    responses: Table<(u16, u8, usize, Delivery), Response>,
    recoveries: Recoveries,
    /// Every state, with the one that it was reached from.
    states: Vec<(State, Option<(usize, Step)>)>,
    seen: Table<State, usize>,
    queue: VecDeque<usize>,
    current: usize,
    violations: BTreeMap<Violation, String>,
}

impl<'a> Search<'a> {
    /// Visits all states, or stops at the first violation of `wanted`. Without `wanted`, a quick
    /// run visits only the states nearest to the start.
    pub(super) fn run(
        scenario: &'a Scenario,
        mutation: Option<Mutation>,
        wanted: Option<Violation>,
    ) -> Report {
        let mut search = Self {
            scenario,
            replicas: Vec::new(),
            known: HashMap::new(),
            views: Table::default(),
            responses: Table::default(),
            recoveries: Recoveries::new(),
            states: Vec::new(),
            seen: Table::default(),
            queue: VecDeque::new(),
            current: 0,
            violations: BTreeMap::new(),
        };

        let size = u16::try_from(scenario.honest + 1).unwrap();
        let founded = Replica::founded_in(cluster(2, size), &scenario.items[0]);
        let founded = if scenario.needs_certificates { founded.upgraded() } else { founded };
        let node = search.node(founded.with_mutation(mutation));
        let start = State {
            tick: 0,
            nodes: vec![node; scenario.honest],
            first_accepted: [None; MAX_ITEMS],
        };
        search.visit(start, None);
        let budget = quick_or_full(QUICK_EVALUATIONS, usize::MAX);
        while let Some(next) = search.queue.pop_front() {
            search.current = next;
            search.expand(&search.states[next].0.clone());
            let is_done = match wanted {
                Some(wanted) => search.violations.contains_key(&wanted),
                None => search.responses.len() >= budget,
            };
            if is_done {
                break;
            }
        }
        Report {
            states: search.states.len(),
            evaluations: search.responses.len(),
            violations: search.violations,
        }
    }

    fn node(&mut self, replica: Replica) -> Node {
        Node {
            replica: self.intern(replica),
            barred: 0,
            vetoed: 0,
            votes: [0; MAX_ITEMS],
            lost: None,
        }
    }

    fn intern(&mut self, replica: Replica) -> u16 {
        let number = u16::try_from(self.replicas.len()).unwrap();
        *self.known.entry(replica.key()).or_insert_with(|| {
            self.replicas.push(replica);
            number
        })
    }

    /// The view of a node state that `step` leads to. The invariants that concern one node are
    /// checked when it is new.
    fn view(&mut self, replica: u16, tick: u8, step: Option<Step>) -> Rc<View> {
        if let Some(view) = self.views.get(&(replica, tick)) {
            return Rc::clone(view);
        }
        let (node, items) = (&self.replicas[usize::from(replica)], &self.scenario.items);
        let view = Rc::new(View::of(node, items, tick));
        let found = invariants::of_node(node, &view, items, tick, &mut self.recoveries);
        self.note(found, step);
        self.views.insert((replica, tick), Rc::clone(&view));
        view
    }

    fn deliver(&mut self, replica: u16, tick: u8, item: usize, delivery: Delivery) -> Response {
        let key = (replica, tick, item, delivery);
        if let Some(response) = self.responses.get(&key) {
            return *response;
        }
        let node = &self.replicas[usize::from(replica)];
        let (after, alerts) = node.deliver(&self.scenario.items[item], delivery, moment(tick));
        let after = after.map(|after| self.intern(after));
        let response = (after.filter(|after| *after != replica), alerts);
        self.responses.insert(key, response);
        response
    }

    fn visit(&mut self, mut state: State, step: Option<Step>) {
        state.nodes.sort_unstable();
        if !self.seen.contains_key(&state) {
            self.seen.insert(state.clone(), self.states.len());
            self.queue.push_back(self.states.len());
            let origin = step.map(|step| (self.current, step));
            self.states.push((state, origin));
        }
    }

    fn expand(&mut self, state: &State) {
        let tick = state.tick;
        let views = state.nodes.iter().map(|it| self.view(it.replica, tick, None));
        let views: Vec<Rc<View>> = views.collect();
        for (node, before) in state.nodes.iter().zip(&views) {
            let after = self.view(node.replica, tick + 1, Some(Step::Tick));
            let items = &self.scenario.items;
            let found = invariants::of_change(state, node, before, &after, items, tick + 1);
            self.note(found, Some(Step::Tick));
        }
        if tick < self.scenario.last_tick {
            let mut next = state.clone();
            next.tick += 1;
            self.visit(next, Some(Step::Tick));
        }
        let may_lose = self.scenario.loses_store && state.nodes.iter().all(|it| it.lost.is_none());
        for at in 0..state.nodes.len() {
            self.deliver_all(state, &views, at);
            if may_lose {
                let mut next = state.clone();
                next.nodes[at] = Node {
                    lost: Some((state.nodes[at].replica, tick)),
                    votes: state.nodes[at].votes,
                    ..self.node(self.replicas[0].without_store())
                };
                self.visit(next, Some(Step::LoseStore));
            }
        }
    }

    /// Tries every delivery of every record to one node.
    fn deliver_all(&mut self, state: &State, views: &[Rc<View>], at: usize) {
        let (replica, tick) = (state.nodes[at].replica, state.tick);
        let peers = (0..views.len()).filter(|peer| *peer != at);
        let lost = peers.clone().filter_map(|peer| state.nodes[peer].lost);
        let lost: Vec<Rc<View>> = lost.map(|(store, tick)| self.view(store, tick, None)).collect();
        // The response to all that honest peers attest, for each record that one of them attests.
        let mut exchanged = Vec::new();
        for item in 0..self.scenario.items.len() {
            let honest = peers.clone().filter_map(|peer| views[peer].attested[item]);
            let honest: Vec<u64> = honest.collect();
            let mut deliveries =
                vec![Delivery::Coordinator, Delivery::Host, Delivery::Attested(0, None)];
            if self.scenario.items[item].is_recovery {
                deliveries.push(Delivery::DespiteSuspension);
            }
            if views[at].pending == Some(item) {
                deliveries.push(Delivery::Vote);
            }
            if views[at].policy.is_some_and(|base| state.can_certify(base, item)) {
                deliveries.push(Delivery::Certified);
            }
            let old = lost.iter().filter_map(|view| view.attested[item]);
            for time in honest.iter().copied().chain(old) {
                // The hostile node adds nothing, a time long ago, or one far ahead.
                let lies = [None, Some(0), Some(u64::MAX)];
                deliveries.extend(lies.map(|lie| Delivery::Attested(time, lie)));
            }
            if let Some(time) = honest.first() {
                let delivery = Delivery::Attested(*time, honest.get(1).copied());
                let (after, alerts) = self.deliver(replica, tick, item, delivery);
                exchanged.push((item, honest.len(), after.is_some(), alerts));
                deliveries.push(delivery);
            }
            let mut reached = Vec::new();
            for delivery in deliveries {
                let (Some(after), _) = self.deliver(replica, tick, item, delivery) else {
                    continue;
                };
                let step = Some(Step::Deliver(replica, item, delivery));
                let items = &self.scenario.items;
                self.note(invariants::of_acceptance(state, views, at, items, item, delivery), step);
                // The next state depends on the delivery only through the node's own next state.
                if !reached.contains(&after) {
                    reached.push(after);
                    self.accept(state, views, at, (item, step), after);
                }
            }
        }
        if exchanged.iter().all(|(_, _, accepts, _)| !accepts) {
            for (item, peers, _, alerts) in exchanged {
                let items = &self.scenario.items;
                let (node, view) = (&state.nodes[at], &views[at]);
                let found = invariants::of_exchange(node, view, items, item, peers, alerts);
                self.note(found, None);
            }
        }
    }

    fn accept(
        &mut self,
        state: &State,
        views: &[Rc<View>],
        at: usize,
        (item, step): (usize, Option<Step>),
        replica: u16,
    ) {
        let (before, after) = (&views[at], self.view(replica, state.tick, step));
        let items = &self.scenario.items;
        let mut next = state.clone();
        if item != 0 && next.first_accepted[item].is_none() {
            next.first_accepted[item] = Some(state.tick);
            for (node, view) in next.nodes.iter_mut().zip(views) {
                node.barred |= view.all_revoked & (1 << item);
            }
        }
        let node = &mut next.nodes[at];
        node.replica = replica;
        let waits = |pending: &usize| [after.pending, after.policy].contains(&Some(*pending));
        if let Some(replaced) = before.pending.filter(|pending| !waits(pending)) {
            node.vetoed |= 1 << replaced;
        }
        if let (true, Some(base), Some(held)) = (after.has_voted, after.policy, after.pending) {
            node.votes[base] |= 1 << held;
        }
        let is_certified = |version| (0..items.len()).any(|base| state.can_certify(base, version));
        let activated = after.policy.filter(|policy| *policy != 0 && before.policy != after.policy);
        if let Some(version) = activated.filter(|_| self.scenario.needs_certificates) {
            // Only the votes of a quorum activate a version, and they outrank a local veto.
            self.note(invariants::require(is_certified(version), Violation::Uncertified), step);
            node.vetoed &= !(1 << version);
        }
        let changes_list = before.policy.is_some_and(|old| {
            let delay = items[old].terms().list_delay_minutes;
            matches!(items[item].action, Action::Version(new) if new.list_delay_minutes != delay)
        });
        for addition in (0..items.len()).filter(|it| matches!(items[*it].action, Action::Add(_))) {
            let waited = has(before.accepted, addition) && before.attested[addition].is_none();
            if waited && changes_list {
                node.vetoed |= 1 << addition;
            }
        }
        let found = invariants::of_change(&next, &next.nodes[at], before, &after, items, next.tick);
        self.note(found, step);
        self.visit(next, step);
    }

    fn note(&mut self, found: Result<(), Violation>, last: Option<Step>) {
        let Some(violation) = found.err().filter(|it| !self.violations.contains_key(it)) else {
            return;
        };
        let origin = |at: usize| self.states.get(at).and_then(|(_, origin)| *origin);
        let earlier = core::iter::successors(origin(self.current), |(at, _)| origin(*at));
        let steps = last.into_iter().chain(earlier.map(|(_, step)| step));
        let mut lines: Vec<String> = steps
            .map(|step| match step {
                Step::Deliver(replica, item, delivery) => format!(
                    "a node in state {replica} accepts {}: {delivery:?}",
                    self.scenario.items[item].name
                ),
                other => format!("{other:?}"),
            })
            .collect();
        lines.reverse();
        self.violations.insert(violation, lines.join("\n"));
    }
}
