//! The idempotency model's cluster: nodes, an initiator that reuses keys, and a coordinator that
//! forwards or withholds anything.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::id::NodeId;
use quorate_node_state::id::{IdempotencyKey, RequestDigest};
use quorate_node_state::requests::idempotency::sign_acknowledgement;
use quorate_node_state::requests::intents::SeenIntent;
use quorate_node_state::time::{WallTime, WitnessedTime};
use quorate_policy::intent::SignedIntent;
use tonic::codegen::Bytes;

use super::rule::Rule;
use super::setting::Fixture;
use super::{DAY_MS, HOUR_MS, RETENTION_MS, START_MS, calls};
use crate::clock::Now;
use crate::simulator::Report;
use crate::simulator::mutant::MutantGuard;
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::state_node::{StateNode, correct_reading};

/// Steps per run.
const MOVES: usize = 120;
/// Number of recent requests that the coordinator keeps using.
const KEPT: usize = 6;
/// Number of distinct idempotency keys.
const KEYS: u64 = 3;

/// A request, as the invariant sees it.
#[derive(Clone, Copy, Debug)]
struct Request {
    /// Its idempotency key.
    key: u64,
    /// Distinguishes requests with the same idempotency key.
    number: u64,
    created_ms: u64,
}

/// A request that the coordinator holds.
struct OpenRequest {
    request: Request,
    signed: SignedIntent,
    /// The first-seen acknowledgements that each node has issued, in either form.
    acknowledgements: BTreeSet<(u16, Bytes)>,
}

pub(super) struct World {
    dice: SeededRng,
    fixture: &'static Fixture,
    now_ms: u64,
    nodes: Vec<StateNode>,
    hostile: BTreeSet<u16>,
    /// The quota holders that the policy names.
    holders: BTreeSet<u16>,
    open: Vec<OpenRequest>,
    created: u64,
    /// Number of signing attempts.
    attempts: u64,
    signed: BTreeMap<u64, Request>,
    trace: Vec<String>,
}

impl World {
    /// Performs one run. The seed also selects the setting.
    pub(super) fn play(seed: u64, broken: Option<Rule>) -> Report {
        let mut world = Self::new(SeededRng::new(seed), Fixture::of(seed));
        let _mutant = MutantGuard::new(broken);
        let broken = (0..MOVES).find_map(|_| world.step().err());
        if broken.is_none() {
            world.end(seed);
        }
        Report { broken, trace: world.trace }
    }

    fn new(mut dice: SeededRng, fixture: &'static Fixture) -> Self {
        let everybody: Vec<u16> = (1..=fixture.setting.nodes).collect();
        Self {
            nodes: fixture.identities.iter().map(|local| fixture.start(local)).collect(),
            hostile: dice.some(&everybody, fixture.setting.hostile).into_iter().collect(),
            fixture,
            // A store that is created within minutes of the first policy counts as an original one.
            now_ms: START_MS + HOUR_MS,
            holders: (1..=fixture.setting.holders).collect(),
            open: Vec::new(),
            created: 0,
            attempts: 0,
            signed: BTreeMap::new(),
            trace: Vec::new(),
            dice,
        }
    }

    fn say(&mut self, what: &str) {
        let hours = (self.now_ms - START_MS) / HOUR_MS;
        self.trace.push(format!("{hours} h: {what}"));
    }

    fn everybody(&self) -> Vec<u16> {
        (1..=self.fixture.setting.nodes).collect()
    }

    /// Returns a node and its time.
    fn node(&mut self, number: u16) -> (&mut StateNode, Now) {
        let node = &mut self.nodes[usize::from(number) - 1];
        let now = node.trusted_now(self.now_ms);
        (node, now)
    }

    fn step(&mut self) -> Result<(), String> {
        self.now_ms += 1_000;
        let node = self.dice.between(1, self.fixture.setting.nodes.into()) as u16;
        let request = (!self.open.is_empty()).then(|| self.dice.place(self.open.len()));
        match (self.dice.below(100), request) {
            (0..12, _) | (_, None) => {
                let key = self.dice.below(KEYS);
                self.create(key);
            }
            (12..36, Some(request)) => self.announce(node, request),
            (36..68, Some(request)) => return self.sign(request),
            (68..73, _) => self.wait(),
            (73..74, _) => self.restart(node),
            (74..78, _) => self.replace_holder(),
            (78..82, _) => self.lose(node),
            _ => self.copy_page(),
        }
        Ok(())
    }

    /// Asserts that the cluster still signs: every quota holder completes its copy of the keys, and
    /// a request with a new key passes.
    fn end(&mut self, seed: u64) {
        for _ in 0..MOVES {
            self.copy_page();
        }
        self.create(KEYS);
        let request = self.open.len() - 1;
        for node in self.everybody() {
            self.announce(node, request);
        }
        self.sign(request).unwrap();
        let (is_signed, trace) = (self.signed.contains_key(&self.created), &self.trace);
        assert!(is_signed, "seed {seed}: a new request is refused: {trace:#?}");
    }

    /// Creates a request. Hostile nodes acknowledge it at once.
    fn create(&mut self, key: u64) {
        self.created += 1;
        let (number, created_ms) = (self.created, self.now_ms);
        let life_ms = *self.dice.pick(&[HOUR_MS, DAY_MS, 30 * DAY_MS]);
        let signed = self.fixture.payment(number, key, created_ms, life_ms);
        let seen = SeenIntent {
            intent: RequestDigest::of(&signed),
            first_seen: WallTime::from_ms(created_ms),
            witnessed_at: WitnessedTime::from_ms(created_ms),
            expires_at: WallTime::from_ms(created_ms + life_ms),
            key: IdempotencyKey::from_bytes([0; 32]),
            is_raw: true,
        };
        let acknowledgements = self.hostile.iter().map(|node| {
            let local = &self.fixture.identities[usize::from(*node) - 1];
            (*node, sign_acknowledgement(local.as_ref(), &seen, true))
        });
        let request = Request { key, number, created_ms };
        self.open.push(OpenRequest {
            request,
            signed,
            acknowledgements: acknowledgements.collect(),
        });
        if self.open.len() > KEPT {
            self.open.remove(0);
        }
    }

    fn announce(&mut self, number: u16, index: usize) {
        let (request, signed) = (self.open[index].request, self.open[index].signed.clone());
        let (node, now) = self.node(number);
        if let Ok(acknowledgement) = node.announce(&signed, now) {
            self.open[index].acknowledgements.insert((number, acknowledgement));
            self.say(&format!("{number} acknowledges {request:?}"));
        }
    }

    /// Asks random signers in turn, showing them every acknowledgement.
    fn sign(&mut self, index: usize) -> Result<(), String> {
        self.attempts += 1;
        let (fixture, open, attempt) = (self.fixture, &self.open[index], self.attempts);
        let (request, signed) = (open.request, open.signed.clone());
        let (by, acknowledgements): (Vec<u16>, Vec<Bytes>) =
            open.acknowledgements.iter().cloned().unzip();
        let signers = self.dice.some(&self.everybody(), fixture.setting.threshold.into());
        let id = |node: &u16| fixture.identities[usize::from(*node) - 1].node;
        let ids: Vec<NodeId> = signers.iter().map(id).collect();
        for signer in &signers {
            if self.hostile.contains(signer) {
                continue;
            }
            let (node, now) = self.node(*signer);
            if let Err(refusal) =
                calls::sign(node, (&signed, &fixture.public), &acknowledgements, &ids, attempt, now)
            {
                self.say(&format!("{signer} refuses {request:?}: {refusal}"));
                return Ok(());
            }
        }
        self.say(&format!("{signers:?} sign {request:?}, acknowledged by {by:?}"));
        let other = self.signed.values().find(|other| {
            other.key == request.key
                && other.number != request.number
                && self.now_ms < other.created_ms + RETENTION_MS
        });
        if let Some(other) = other {
            return Err(format!("{other:?} and {request:?} are signed"));
        }
        self.signed.insert(request.number, request);
        Ok(())
    }

    fn wait(&mut self) {
        let times = [HOUR_MS, DAY_MS, 10 * DAY_MS, RETENTION_MS - DAY_MS];
        self.now_ms += *self.dice.pick(&times);
        for number in self.everybody() {
            let (node, now) = self.node(number);
            node.expire(now);
        }
    }

    fn restart(&mut self, number: u16) {
        let (node, now) = self.node(number);
        node.restart(correct_reading(now.wall_ms));
        self.say(&format!("{number} restarts"));
    }

    /// Replaces one quota holder, once the previous newcomer has copied the keys.
    fn replace_holder(&mut self) {
        if !self.fixture.setting.replacements || !self.holders_know_all_keys() {
            return;
        }
        let (holders, others): (Vec<u16>, Vec<u16>) =
            self.everybody().into_iter().partition(|node| self.holders.contains(node));
        self.holders.remove(self.dice.pick(&holders));
        self.holders.insert(*self.dice.pick(&others));
        let previous = self.nodes[0].newest_policy();
        let signed = self.fixture.policy(Some(previous), &self.holders, self.now_ms);
        let (first, now) = self.node(1);
        let decision = first.accept_policy(&signed, now);
        for number in 2..=self.fixture.setting.nodes {
            self.node(number).0.apply_decision(&decision);
        }
        self.now_ms += HOUR_MS;
        self.say(&format!("the quota holders are now {:?}", self.holders));
    }

    /// Ignores the broken rule, so that it cannot admit faults that no correct cluster survives.
    fn holders_know_all_keys(&mut self) -> bool {
        let _intact = MutantGuard::new(None::<Rule>);
        self.holders.clone().into_iter().all(|number| {
            let (node, now) = self.node(number);
            node.state.knows_all_keys(now)
        })
    }

    /// Loses one store at a time: keys that a majority has lost cannot be recovered. The node gets
    /// the policy back from its peers.
    fn lose(&mut self, number: u16) {
        if !self.fixture.setting.losses || !self.holders_know_all_keys() {
            return;
        }
        let (node, now) = self.node(number);
        *node = StateNode::empty(&node.local, now.wall_ms);
        for peer in self.everybody().into_iter().filter(|peer| *peer != number) {
            let (peer, now) = self.node(peer);
            let records = peer.records_for(&BTreeSet::new(), now);
            let (node, now) = self.node(number);
            node.accept_records(&records, now).unwrap();
            if node.state.governance.active(&now).is_ok() {
                break;
            }
        }
        self.say(&format!("{number} has lost its store"));
    }

    /// Delivers one page of idempotency keys, if any node asks for one.
    fn copy_page(&mut self) {
        let mut queries = Vec::new();
        for number in self.everybody() {
            let (node, now) = self.node(number);
            let asked = node.state.plan_key_sync(now).into_iter().flatten();
            let peer = |id| node.local.roster.index(&id).expect("a node of the cluster").get();
            queries.extend(asked.map(|(id, query)| (number, peer(id), query)));
        }
        if queries.is_empty() {
            return;
        }
        let (number, from, query) = *self.dice.pick(&queries);
        let (source, now) = self.node(from);
        let (page, bucket) = (calls::key_page(source, query, now), query.bucket);
        let (node, now) = self.node(number);
        calls::receive_key_page(node, from, &page, now);
        self.say(&format!("{number} copies idempotency keys from {from}, from bucket {bucket} on"));
    }
}
