//! The governance model's cluster. Nodes go offline for months, restart, have wrong clocks or lie;
//! governors reverse their decisions; coordinators withhold, repeat and lose records.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_core::id::KeyId;
use quorate_node_state::governance::replication::Unaccepted;
use quorate_policy::records::certificate::Certificate;
use quorate_policy::records::{GovernanceAttestation, GovernanceRecord, Origin, RecordId};
use quorate_policy::statement::StatementKind;
use quorate_proto::convert::records::record_names;
use quorate_proto::v1::{Records, RecordsQuery};
use tonic::codegen::Bytes;

use super::facts::{Facts, RecordContent};
use super::governors::{self, APPROVER, Draft, GOVERNORS};
use super::host::Host;
use super::keys::ClusterKeys;
use super::rule::Rule;
use super::{DAY_MS, HOUR_MS, LIFE_MS, MINUTE_MS, START_MS, checks};
use crate::clock::Now;
use crate::simulator::Report;
use crate::simulator::mutant::MutantGuard;
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::treasury::CLUSTER;

/// Steps per run.
const MOVES: usize = 50;

/// The store of one of the two coordinators.
#[derive(Debug, Default)]
struct Coordinator {
    records: BTreeMap<RecordId, GovernanceRecord>,
    attestations: Vec<Bytes>,
}

pub(super) struct World {
    dice: SeededRng,
    pub(super) now_ms: u64,
    pub(super) threshold: usize,
    cluster: &'static ClusterKeys,
    pub(super) hosts: Vec<Host>,
    /// Malicious nodes; fewer than the threshold.
    hostile: BTreeSet<u16>,
    pub(super) asleep: BTreeSet<u16>,
    /// The node whose clock is wrong, and since when.
    pub(super) wrong: Option<(u16, u64)>,
    /// Nodes whose clock was wrong for a day or more.
    pub(super) wrong_for_long: BTreeSet<u16>,
    /// The records that each node has had since its store was created.
    known: BTreeMap<u16, BTreeSet<RecordId>>,
    coordinators: [Coordinator; 2],
    pub(super) facts: Facts,
    pub(super) signed: u64,
    trace: Vec<String>,
}

impl World {
    pub(super) fn play(seed: u64, broken: Option<Rule>) -> Report {
        let _mutant = MutantGuard::new(broken);
        let mut world = Self::new(SeededRng::new(seed));
        let found = (0..MOVES).find_map(|_| world.step().err());
        Report { broken: found.or_else(|| world.end().err()), trace: world.trace }
    }

    fn new(mut dice: SeededRng) -> Self {
        let count = dice.between(3, 4) as u16;
        let cluster = ClusterKeys::of(count);
        let threshold = cluster.threshold;
        let everybody: Vec<u16> = (1..=count).collect();
        let liars = dice.below(threshold.into()) as usize;
        let hostile = dice.some(&everybody, liars).into_iter().collect();
        let host = |index| Host::new(cluster, index, dice.below(2 * MINUTE_MS).cast_signed());
        let hosts = (0..count.into()).map(host).collect();
        let mut world = Self {
            threshold: threshold.into(),
            cluster,
            hosts,
            hostile,
            asleep: BTreeSet::new(),
            wrong: None,
            wrong_for_long: BTreeSet::new(),
            known: BTreeMap::new(),
            coordinators: Default::default(),
            facts: Facts::default(),
            signed: 0,
            now_ms: START_MS + HOUR_MS,
            trace: Vec::new(),
            dice,
        };
        let first =
            Draft { number: 0, version: 1, before: None, most: 1_000, reinstates: Vec::new() };
        let record = first.sign(&GOVERNORS, world.now_ms);
        world.publish(RecordContent::Policy(first, false), &GOVERNORS, record.clone());
        for node in everybody {
            world.hand_in(node, &record);
        }
        world
    }

    pub(super) fn say(&mut self, what: &str) {
        let hours = (self.now_ms - START_MS) / HOUR_MS;
        self.trace.push(format!("{hours} h: {what}"));
    }

    pub(super) fn host(&mut self, number: u16) -> &mut Host {
        &mut self.hosts[usize::from(number) - 1]
    }

    pub(super) fn honest(&self) -> Vec<u16> {
        let all = self.hosts.iter().map(|host| host.node.number());
        all.filter(|node| !self.hostile.contains(node)).collect()
    }

    pub(super) fn awake(&self) -> Vec<u16> {
        let all = self.hosts.iter().map(|host| host.node.number());
        all.filter(|node| !self.asleep.contains(node)).collect()
    }

    fn step(&mut self) -> Result<(), String> {
        let awake = self.awake();
        let (one, other) = (*self.dice.pick(&awake), *self.dice.pick(&awake));
        match self.dice.below(97) {
            0..14 => self.decide(),
            14..31 => self.deliver(one),
            31..36 => self.submit_policy_then_skew_clock(one),
            36..50 => self.relay(one),
            50..64 => self.meet(one, other),
            64..76 => {
                self.wait();
                self.certify(one);
            }
            76..82 => self.sleep(),
            82..87 => self.restart(one),
            87..93 => self.set_clock(one),
            93..95 => self.lose(one),
            _ => {
                let which = self.dice.place(2);
                self.coordinators[which] = Coordinator::default();
            }
        }
        self.check()
    }

    pub(super) fn check(&mut self) -> Result<(), String> {
        let now_ms = self.now_ms;
        for number in self.honest() {
            if self.asleep.contains(&number) {
                continue;
            }
            let Some(now) = self.host(number).now(now_ms) else {
                continue;
            };
            let host = &self.hosts[usize::from(number) - 1];
            let known = self.known.entry(number).or_default();
            known.extend(host.book().records().map(|(id, ..)| *id));
            checks::check(&self.facts, &host.node, known, now, now_ms)?;
        }
        Ok(())
    }

    // Governors' actions.

    pub(super) fn publish(
        &mut self,
        what: RecordContent,
        by: &[&'static str],
        record: GovernanceRecord,
    ) {
        self.say(&format!("{by:?} sign {} {what:?}", record.id()));
        self.facts.add(what, by, &record, self.now_ms);
        let which = self.dice.place(2);
        self.coordinators[which].records.insert(record.id(), record);
    }

    /// Has governors sign a random action, based on one honest node's state.
    fn decide(&mut self) {
        let now_ms = self.now_ms;
        let node = *self.dice.pick(&self.honest());
        let Some(now) = self.host(node).now(now_ms) else {
            return;
        };
        let two = self.dice.some(&GOVERNORS, 2);
        let (one, nonce) = ([two[0]], self.signed);
        self.signed += 1;
        match self.dice.below(11) {
            0..4 => {
                self.write_policy(node, now, &two);
            }
            4..6 => {
                let record = governors::freeze(one[0], nonce, now_ms);
                self.publish(RecordContent::Freeze, &one, record);
            }
            6..9 => {
                let standing = self.host(node).book().standing(&now.into());
                let mut freezes: Vec<RecordId> = standing.iter().map(|one| one.record).collect();
                if freezes.is_empty() {
                    return;
                }
                if self.dice.chance(300) {
                    freezes.clear();
                }
                let record = governors::resume(&two, &freezes, nonce, now_ms);
                let named = (!freezes.is_empty()).then(|| freezes.into_iter().collect());
                self.publish(RecordContent::Resume(named), &two, record);
            }
            9 => {
                let key = self.dice.pick(&self.cluster.keys);
                let record = governors::retire(key, &two, nonce, now_ms);
                self.publish(RecordContent::Retire(KeyId::from_bytes(key.key)), &two, record);
            }
            _ => {
                let holder = if self.dice.chance(700) { APPROVER } else { two[1] };
                let record = governors::suspend(holder, one[0], nonce, now_ms);
                self.publish(RecordContent::Suspend(holder), &one, record);
            }
        }
    }

    /// Signs the successor of the policy that a node follows.
    fn write_policy(
        &mut self,
        node: u16,
        now: Now,
        by: &[&'static str],
    ) -> Option<GovernanceRecord> {
        let before = checks::policy(&self.host(node).node, now)?;
        let (last, ..) = self.facts.chain(before).next()?;
        let (version, most) = (last.version + 1, last.most);
        let loosens = self.dice.chance(500);
        let now = now.into();
        let suspended = self.host(node).book().suspended(&now);
        let suspended: Vec<RecordId> = suspended.map(|one| one.record).collect();
        let draft = Draft {
            number: self.signed,
            version,
            before: Some(before),
            most: if loosens {
                most + self.dice.between(1, 99)
            } else {
                most - self.dice.between(1, 9)
            },
            reinstates: if loosens { suspended } else { Vec::new() },
        };
        let by = if loosens { by } else { &by[..1] };
        let record = draft.sign(by, self.now_ms);
        self.publish(RecordContent::Policy(draft, loosens), by, record.clone());
        Some(record)
    }

    /// Has a node evaluate a new policy, then makes its clock wrong.
    fn submit_policy_then_skew_clock(&mut self, node: u16) {
        let now_ms = self.now_ms;
        let Some(now) = self.host(node).now(now_ms) else {
            return;
        };
        self.signed += 1;
        if let Some(record) = self.write_policy(node, now, &GOVERNORS[..2]) {
            self.hand_in(node, &record);
            if self.wrong.is_none() {
                self.set_clock(node);
            }
        }
    }

    // Coordinators' actions.

    /// Delivers a signed record to a node, promptly or late.
    fn deliver(&mut self, node: u16) {
        let which = self.dice.place(2);
        let records: Vec<GovernanceRecord> =
            self.coordinators[which].records.values().cloned().collect();
        if records.is_empty() {
            return;
        }
        let record = self.dice.pick(&records).clone();
        if self.dice.chance(300) {
            self.pass(HOUR_MS, true);
        }
        self.hand_in(node, &record);
    }

    pub(super) fn hand_in(&mut self, node: u16, record: &GovernanceRecord) {
        self.submit(node, record, Origin::Coordinator);
    }

    pub(super) fn submit(&mut self, node: u16, record: &GovernanceRecord, origin: Origin) {
        let (now_ms, id) = (self.now_ms, record.id());
        let Some(now) = self.host(node).now(now_ms) else {
            return;
        };
        if self.host(node).book().contains(&id) {
            return;
        }
        // A retirement has a call of its own, but is also accepted as a governance action.
        let outcome = if record.kind() == StatementKind::Retire && self.dice.chance(700) {
            self.host(node).node.retire(record, now)
        } else {
            self.host(node).node.submit(record, origin, now)
        };
        if let Err(refusal) = outcome {
            self.say(&format!("node {node} refuses {id}: {refusal}"));
            return;
        }
        let book = self.host(node).book();
        let at_ms = book.records().find(|(one, ..)| **one == id).map(|(.., at)| at.wall_ms);
        if let Some(at_ms) = at_ms.filter(|_| !self.hostile.contains(&node)) {
            self.facts.note_evaluated(&id, at_ms.min(now_ms));
        }
        self.say(&format!("node {node} evaluates {id}"));
    }

    /// Has a coordinator collect votes for the version that a node holds, and deliver whatever it
    /// gets. Malicious nodes vote for anything.
    pub(super) fn certify(&mut self, node: u16) {
        let now_ms = self.now_ms;
        let host = self.host(node);
        let Some(held) = host.now(now_ms).and_then(|now| host.book().held(&now.into())) else {
            return;
        };
        let mut certificate = Certificate::new(held.id, held.base);
        for voter in self.awake() {
            let is_hostile = self.hostile.contains(&voter);
            let host = self.host(voter);
            if is_hostile || host.now(now_ms).is_some_and(|now| host.node.vote(held.id, now)) {
                let local = &host.node.local;
                certificate
                    .add_vote(voter, local.identity.sign(&certificate.digest(&local.cluster)));
            }
        }

        let records = vec![(&self.facts.0[&held.id].record).into()];
        let certified = Records { records, testimonies: vec![certificate.encode().into()] };
        for receiver in self.awake() {
            self.receive(receiver, &certified);
        }
    }

    /// Has a coordinator fetch one node's records and send another node some of all that it has
    /// collected.
    fn relay(&mut self, from: u16) {
        let which = self.dice.place(2);
        let shown = self.shown_by(from, &BTreeSet::new());
        let Coordinator { records, attestations } = &mut self.coordinators[which];
        let shown_records =
            shown.records.iter().map(|one| GovernanceRecord::try_from(one).unwrap());
        records.extend(shown_records.map(|one| (one.id(), one)));
        attestations.extend(shown.testimonies);
        let (records, attestations) =
            (records.values().map(Into::into).collect(), attestations.clone());
        let awake = self.awake();
        let to = *self.dice.pick(&awake);
        let (records, testimonies) = (self.some_of(records), self.some_of(attestations));
        self.receive(to, &Records { records, testimonies });
    }

    /// Returns all items, or some of them in random order.
    fn some_of<T: Clone>(&mut self, all: Vec<T>) -> Vec<T> {
        if self.dice.chance(500) {
            return all;
        }
        let places: Vec<usize> = (0..all.len()).collect();
        let count = self.dice.place(all.len() + 1);
        let places = self.dice.some(&places, count).into_iter();
        places.map(|place| all[place].clone()).collect()
    }

    /// Returns the data that a node sends to a party that has the records in `have`.
    fn shown_by(&mut self, node: u16, have: &BTreeSet<RecordId>) -> Records {
        // An attestation made while the clock is ahead would mask the node's later ones.
        if self.has_wrong_clock(node) {
            return Records::default();
        }
        let now_ms = self.now_ms;
        match self.host(node).now(now_ms) {
            Some(now) if self.hostile.contains(&node) => self.forged_by(node, now),
            Some(now) => self.host(node).node.records_for(have, now),
            None => Records::default(),
        }
    }

    /// Returns the data that a malicious node sends: every signed record, and an attestation of
    /// arbitrary times.
    fn forged_by(&mut self, node: u16, now: Now) -> Records {
        let now_ms = self.now_ms;
        let mut entries = self.host(node).book().attestation(&now.into());
        // It may pose as a node of an earlier release, whose attestations have no marker.
        if self.dice.chance(300) {
            entries.clear();
        }
        for (id, fact) in &self.facts.0 {
            let times = [0, fact.signed_ms, fact.signed_ms + LIFE_MS, now_ms, u64::MAX];
            if self.dice.chance(800) {
                entries.insert(*id, *self.dice.pick(&times));
            }
        }
        let said_ms = if self.dice.chance(100) { now_ms + DAY_MS } else { now_ms };
        let mut attestation = GovernanceAttestation { node, said_ms, entries, signature: [0; 64] };
        let identity = &self.host(node).node.local.identity;
        attestation.signature = identity.sign(&attestation.digest(CLUSTER));
        Records {
            records: self.facts.0.values().map(|fact| (&fact.record).into()).collect(),
            testimonies: vec![attestation.encode().into()],
        }
    }

    fn has_wrong_clock(&self, node: u16) -> bool {
        self.wrong.is_some_and(|(wrong, _)| wrong == node)
    }

    /// Has a node evaluate replicated records. Returns those that it did not accept.
    fn receive(&mut self, node: u16, shown: &Records) -> Option<Unaccepted> {
        let now_ms = self.now_ms;
        // A record learned while the clock is wrong would get a wrong time.
        if self.has_wrong_clock(node) {
            return None;
        }
        let host = self.host(node);
        let (now, before) = (host.now(now_ms)?, host.book().records().count());
        let outcome = host.node.accept_records(shown, now);
        let learned = host.book().records().count() - before;
        if learned > 0 {
            self.say(&format!("node {node} learns {learned} records"));
        }
        outcome.inspect_err(|refusal| self.say(&format!("node {node} fails: {refusal}"))).ok()
    }

    // Nodes' actions.

    /// Replicates from `other` to `one` in a peer session, if their summaries differ.
    pub(super) fn meet(&mut self, one: u16, other: u16) {
        if one == other {
            return;
        }
        let (now_ms, is_hostile) = (self.now_ms, self.hostile.contains(&other));
        let source = self.host(other);
        let (peer, now) = (source.node.local.node, source.now(now_ms));
        let summary = if is_hostile { [0; 32] } else { source.node.state.governance.digest(now) };
        let host = self.host(one);
        let now = host.now(now_ms);
        let governance = &mut host.node.state.governance;
        // The periodic comparison lets the cache of refused records expire.
        governance.start_comparison(host.clocks.reading(now_ms).boot_ms, now);
        let Some(query) = governance.query_for(peer, &summary, now) else {
            return;
        };
        let have = record_names(&RecordsQuery::decode(&query[2..]).unwrap()).unwrap();
        let shown = self.shown_by(other, &have.into_iter().collect());
        if let Some(unaccepted) = self.receive(one, &shown) {
            self.host(one).node.state.governance.note_unaccepted(peer, unaccepted);
        }
    }

    fn wait(&mut self) {
        let times = [MINUTE_MS, HOUR_MS, 4 * HOUR_MS, LIFE_MS, 47 * HOUR_MS, 30 * DAY_MS];
        let ms = *self.dice.pick(&times);
        let in_touch = self.dice.chance(700);
        self.pass(ms, in_touch);
    }

    /// Advances time. Connected nodes exchange their clock readings.
    pub(super) fn pass(&mut self, ms: u64, in_touch: bool) {
        self.now_ms += ms;
        let now_ms = self.now_ms;
        let awake = self.awake();
        let mut said = Vec::new();
        for node in &awake {
            let wall_ms = self.host(*node).now(now_ms).map(|now| now.wall_ms);
            let wall_ms = if self.hostile.contains(node) {
                Some(now_ms + self.dice.below(500 * DAY_MS))
            } else {
                wall_ms
            };
            let id = self.host(*node).node.local.node;
            said.extend(wall_ms.map(|wall_ms| (id, wall_ms)));
        }
        for node in awake.iter().filter(|_| in_touch) {
            let host = self.host(*node);
            for (from, wall_ms) in &said {
                host.node.observe_peer_time(*from, *wall_ms, host.clocks.reading(now_ms));
            }
            host.now(now_ms);
        }
    }

    /// Switches a machine off, or on again.
    fn sleep(&mut self) {
        let node = self.dice.between(1, self.hosts.len() as u64) as u16;
        if self.asleep.remove(&node) {
            let now_ms = self.now_ms;
            self.host(node).restart(now_ms, true);
            self.say(&format!("node {node} is back"));
        } else if self.awake().len() > 1 {
            self.asleep.insert(node);
            self.say(&format!("node {node} is switched off"));
        }
    }

    fn restart(&mut self, node: u16) {
        let (now_ms, machine) = (self.now_ms, self.dice.chance(500));
        self.host(node).restart(now_ms, machine);
        self.say(&format!("node {node} restarts"));
    }

    /// Makes a clock wrong, often with a reboot, or corrects it. Only one clock is wrong at a time,
    /// because the majority of clocks defines the time.
    pub(super) fn set_clock(&mut self, node: u16) {
        let now_ms = self.now_ms;
        if let Some((node, since_ms)) = self.wrong.take() {
            self.host(node).clocks.ahead_ms = 0;
            if since_ms + DAY_MS <= now_ms {
                self.wrong_for_long.insert(node);
            }
            self.say(&format!("the clock of node {node} is right again"));
            return;
        }
        let far = [8 * HOUR_MS, 3 * DAY_MS, 400 * DAY_MS];
        let far = i64::try_from(*self.dice.pick(&far)).unwrap();
        let ahead_ms = if self.dice.chance(300) { -far } else { far };
        self.host(node).clocks.ahead_ms = ahead_ms;
        self.wrong = Some((node, now_ms));
        if self.dice.chance(700) {
            self.host(node).restart(now_ms, true);
        }
        self.say(&format!("the clock of node {node} is {ahead_ms} ms ahead"));
    }

    /// Loses a node's store, if enough other honest nodes still have the records.
    fn lose(&mut self, node: u16) {
        let now_ms = self.now_ms;
        let honest = self.honest();
        let others = honest.iter().filter(|one| **one != node);
        let others =
            others.filter(|one| self.hosts[usize::from(**one) - 1].book().newest().is_some());
        if others.count() < self.threshold {
            return;
        }
        if self.has_wrong_clock(node) {
            // A new store takes the current clock reading as certain, having nothing to compare it
            // with.
            self.wrong_for_long.insert(node);
        }
        let cluster = self.cluster;
        self.host(node).lose_store(cluster, now_ms);
        self.known.remove(&node);
        self.say(&format!("node {node} has lost its store"));
    }
}
