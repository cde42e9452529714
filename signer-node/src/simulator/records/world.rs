//! The governance model's cluster. Nodes go offline for months, restart, have wrong clocks or lie;
//! governors reverse their decisions; coordinators withhold, repeat and lose records.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::records::{Moment, Origin, Record, RecordId, Testimony};
use quorate_proto::versions::{GREETING, RECORDS, Versions};

use super::checks;
use super::facts::{Facts, RecordContent};
use super::governors::{self, APPROVER, Draft, GOVERNORS};
use super::node::{Host, Node, ReplicationBatch};
use super::rule::Rule;
use super::{DAY_MS, HOUR_MS, LIFE_MS, MINUTE_MS, START_MS};
use crate::simulator::Report;
use crate::simulator::seeded_rng::SeededRng;

/// Steps per run.
const MOVES: usize = 50;

/// The store of one of the two coordinators.
#[derive(Debug, Default)]
struct Coordinator {
    records: BTreeMap<RecordId, Record>,
    said: Vec<Testimony>,
}

pub(super) struct World {
    dice: SeededRng,
    pub(super) now_ms: u64,
    pub(super) threshold: usize,
    pub(super) nodes: Vec<Node>,
    /// Malicious nodes; fewer than the threshold.
    hostile: BTreeSet<u16>,
    pub(super) asleep: BTreeSet<u16>,
    /// The node whose clock is wrong, and since when.
    pub(super) wrong: Option<(u16, u64)>,
    /// Nodes whose clock was wrong for a day or more.
    pub(super) wrong_for_long: BTreeSet<u16>,
    /// Nodes whose build predates governance records.
    pub(super) older: BTreeSet<u16>,
    /// The records that each node has had since its store was created.
    known: BTreeMap<u16, BTreeSet<RecordId>>,
    coordinators: [Coordinator; 2],
    pub(super) facts: Facts,
    pub(super) signed: u64,
    trace: Vec<String>,
}

impl World {
    pub(super) fn play(seed: u64, broken: Option<Rule>) -> Report {
        let mut world = Self::new(SeededRng::new(seed), broken);
        let found = (0..MOVES).find_map(|_| world.step().err());
        Report { broken: found.or_else(|| world.end().err()), trace: world.trace }
    }

    fn new(mut dice: SeededRng, broken: Option<Rule>) -> Self {
        let count = dice.between(3, 4) as u16;
        let threshold = count / 2 + 1;
        let cluster = governors::cluster(threshold);
        let everybody: Vec<u16> = (1..=count).collect();
        let liars = dice.below(threshold.into()) as usize;
        let hostile = dice.some(&everybody, liars).into_iter().collect();
        let older = dice.below(2) as usize;
        let older = dice.some(&everybody, older).into_iter().collect();
        let mut node = |number: &u16| {
            let host = Host {
                ahead_ms: dice.below(2 * MINUTE_MS).cast_signed(),
                started_ms: START_MS - DAY_MS,
                starts: 1,
            };
            Node::new(*number, &cluster, host, START_MS, broken)
        };
        let nodes = everybody.iter().map(&mut node).collect();
        let mut world = Self {
            threshold: threshold.into(),
            nodes,
            hostile,
            older,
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

    pub(super) fn node(&mut self, number: u16) -> &mut Node {
        &mut self.nodes[usize::from(number) - 1]
    }

    pub(super) fn honest(&self) -> Vec<u16> {
        let all = self.nodes.iter().map(|node| node.number);
        all.filter(|node| !self.hostile.contains(node)).collect()
    }

    pub(super) fn awake(&self) -> Vec<u16> {
        let all = self.nodes.iter().map(|node| node.number);
        all.filter(|node| !self.asleep.contains(node)).collect()
    }

    fn step(&mut self) -> Result<(), String> {
        let awake = self.awake();
        let (one, other) = (*self.dice.pick(&awake), *self.dice.pick(&awake));
        match self.dice.below(100) {
            0..14 => self.decide(),
            14..31 => self.deliver(one),
            31..36 => self.submit_policy_then_skew_clock(one),
            36..50 => self.relay(one),
            50..64 => self.meet(one, other),
            64..76 => self.wait(),
            76..82 => self.sleep(),
            82..87 => self.restart(one),
            87..93 => self.set_clock(one),
            93..95 => self.lose(one),
            95..97 => {
                let which = self.dice.place(2);
                self.coordinators[which] = Coordinator::default();
            }
            _ => {
                self.older.pop_first();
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
            let Some(now) = self.node(number).moment(now_ms) else {
                continue;
            };
            let node = &self.nodes[usize::from(number) - 1];
            let known = self.known.entry(number).or_default();
            known.extend(node.book().records().map(|(id, ..)| *id));
            checks::check(&self.facts, node, known, &now, now_ms)?;
        }
        Ok(())
    }

    // Governors' actions.

    pub(super) fn publish(&mut self, what: RecordContent, by: &[&'static str], record: Record) {
        self.say(&format!("{by:?} sign {} {what:?}", record.id()));
        self.facts.add(what, by, &record, self.now_ms);
        let which = self.dice.place(2);
        self.coordinators[which].records.insert(record.id(), record);
    }

    /// Has governors sign a random action, based on one honest node's state.
    fn decide(&mut self) {
        let now_ms = self.now_ms;
        let node = *self.dice.pick(&self.honest());
        let Some(now) = self.node(node).moment(now_ms) else {
            return;
        };
        let two = self.dice.some(&GOVERNORS, 2);
        let (one, nonce) = ([two[0]], self.signed);
        self.signed += 1;
        match self.dice.below(11) {
            0..4 => {
                self.write_policy(node, &now, &two);
            }
            4..6 => {
                let record = governors::freeze(one[0], nonce, now_ms);
                self.publish(RecordContent::Freeze, &one, record);
            }
            6..9 => {
                let standing = self.node(node).book().standing(&now);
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
                let key = self.dice.below(4) as u8;
                let record = governors::retire(key, &two, nonce, now_ms);
                self.publish(RecordContent::Retire(key), &two, record);
            }
            _ => {
                let holder = if self.dice.chance(700) { APPROVER } else { two[1] };
                let record = governors::suspend(holder, one[0], nonce, now_ms);
                self.publish(RecordContent::Suspend(holder), &one, record);
            }
        }
    }

    /// Signs the successor of the policy that a node follows.
    fn write_policy(&mut self, node: u16, now: &Moment, by: &[&'static str]) -> Option<Record> {
        let before = checks::policy(self.node(node), now)?;
        let (last, ..) = self.facts.chain(before).next()?;
        let (version, most) = (last.version + 1, last.most);
        let loosens = self.dice.chance(500);
        let suspended = self.node(node).book().suspended(now);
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
        let Some(now) = self.node(node).moment(now_ms) else {
            return;
        };
        self.signed += 1;
        if let Some(record) = self.write_policy(node, &now, &GOVERNORS[..2]) {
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
        let records: Vec<Record> = self.coordinators[which].records.values().cloned().collect();
        if records.is_empty() {
            return;
        }
        let record = self.dice.pick(&records).clone();
        if self.dice.chance(300) {
            self.pass(HOUR_MS, true);
        }
        self.hand_in(node, &record);
    }

    pub(super) fn hand_in(&mut self, node: u16, record: &Record) {
        self.submit(node, record, Origin::Coordinator);
    }

    pub(super) fn submit(&mut self, node: u16, record: &Record, origin: Origin) {
        let (now_ms, id) = (self.now_ms, record.id());
        if self.node(node).book().contains(&id) || !self.node(node).judge(record, origin, now_ms) {
            return;
        }
        let book = self.node(node).book();
        let at_ms = book.records().find(|(one, ..)| **one == id).map(|(.., at)| at.wall_ms);
        if let Some(at_ms) = at_ms.filter(|_| !self.hostile.contains(&node)) {
            self.facts.judged(&id, at_ms.min(now_ms));
        }
        self.say(&format!("node {node} evaluates {id}"));
    }

    /// Has a coordinator fetch one node's records and send another node some of all that it has
    /// collected.
    fn relay(&mut self, from: u16) {
        let which = self.dice.place(2);
        let shown = self.shown_by(from, &[]);
        let Coordinator { records, said } = &mut self.coordinators[which];
        records.extend(shown.records.into_iter().map(|one| (one.id(), one)));
        said.extend(shown.said);
        let (records, said): (Vec<Record>, _) = (records.values().cloned().collect(), said.clone());
        let awake = self.awake();
        let to = *self.dice.pick(&awake);
        if self.supports_records(to) {
            let (records, said) = (self.some_of(records), self.some_of(said));
            self.take(to, ReplicationBatch { records, said });
        }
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

    /// Returns whether a node's protocol version supports governance records.
    fn supports_records(&self, node: u16) -> bool {
        let highest = if self.older.contains(&node) { GREETING } else { RECORDS };
        let theirs = Versions::said(GREETING, highest);
        Versions::OURS.common(theirs).is_ok_and(|common| common >= RECORDS)
    }

    /// Returns the data that a node sends. A malicious node has every signed record and attests
    /// arbitrary times.
    fn shown_by(&mut self, node: u16, have: &[RecordId]) -> ReplicationBatch {
        let now_ms = self.now_ms;
        // An attestation made while the clock is ahead would mask the node's later ones.
        let is_wrong = self.wrong.is_some_and(|(wrong, _)| wrong == node);
        if is_wrong || !self.supports_records(node) {
            return ReplicationBatch::default();
        }
        let mut shown = self.node(node).show(have, now_ms);
        if self.hostile.contains(&node) {
            // It may pose as a node of an earlier release, whose attestations have no marker.
            let mut entries = shown.said.first().map(|own| own.entries.clone()).unwrap_or_default();
            if self.dice.chance(300) {
                entries.clear();
            }
            for (id, fact) in &self.facts.0 {
                let times = [0, fact.signed_ms, fact.signed_ms + LIFE_MS, now_ms, u64::MAX];
                if self.dice.chance(800) {
                    entries.insert(*id, *self.dice.pick(&times));
                }
            }
            shown.records = self.facts.0.values().map(|fact| fact.record.clone()).collect();
            shown.said =
                vec![Testimony { node, said_ms: now_ms + DAY_MS, entries, signature: [0; 64] }];
        }
        shown
    }

    fn take(&mut self, node: u16, shown: ReplicationBatch) {
        let now_ms = self.now_ms;
        // A record learned while the clock is wrong would get a wrong time.
        if self.wrong.is_some_and(|(wrong, _)| wrong == node) {
            return;
        }
        let before = self.node(node).book().records().count();
        self.node(node).take(shown, now_ms);
        let after = self.node(node).book().records().count();
        if before != after {
            self.say(&format!("node {node} learns {} records", after - before));
        }
    }

    // Nodes' actions.

    /// Replicates from `other` to `one` in a peer session.
    pub(super) fn meet(&mut self, one: u16, other: u16) {
        if one == other || !self.supports_records(one) || !self.supports_records(other) {
            return;
        }
        let have: Vec<RecordId> = self.node(one).book().records().map(|(id, ..)| *id).collect();
        let shown = self.shown_by(other, &have);
        self.take(one, shown);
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
            let wall_ms = self.node(*node).now(now_ms).map(|now| now.wall_ms);
            let wall_ms = if self.hostile.contains(node) {
                Some(now_ms + self.dice.below(500 * DAY_MS))
            } else {
                wall_ms
            };
            said.extend(wall_ms.map(|wall_ms| (*node, wall_ms)));
        }
        for node in awake.iter().filter(|_| in_touch) {
            for (from, wall_ms) in said.iter().filter(|(from, _)| from != node) {
                self.node(*node).hear_time(*from, *wall_ms, now_ms);
            }
            self.node(*node).now(now_ms);
        }
    }

    /// Switches a machine off, or on again.
    fn sleep(&mut self) {
        let node = self.dice.between(1, self.nodes.len() as u64) as u16;
        if self.asleep.remove(&node) {
            let now_ms = self.now_ms;
            self.node(node).restart(now_ms, true);
            self.say(&format!("node {node} is back"));
        } else if self.awake().len() > 1 {
            self.asleep.insert(node);
            self.say(&format!("node {node} is switched off"));
        }
    }

    fn restart(&mut self, node: u16) {
        let (now_ms, machine) = (self.now_ms, self.dice.chance(500));
        self.node(node).restart(now_ms, machine);
        self.say(&format!("node {node} restarts"));
    }

    /// Makes a clock wrong, often with a reboot, or corrects it. Only one clock is wrong at a time,
    /// because the majority of clocks defines the time.
    pub(super) fn set_clock(&mut self, node: u16) {
        let now_ms = self.now_ms;
        if let Some((node, since_ms)) = self.wrong.take() {
            self.node(node).host.ahead_ms = 0;
            if since_ms + DAY_MS <= now_ms {
                self.wrong_for_long.insert(node);
            }
            self.say(&format!("the clock of node {node} is right again"));
            return;
        }
        let far = [8 * HOUR_MS, 3 * DAY_MS, 400 * DAY_MS];
        let far = i64::try_from(*self.dice.pick(&far)).unwrap();
        let ahead_ms = if self.dice.chance(300) { -far } else { far };
        self.node(node).host.ahead_ms = ahead_ms;
        self.wrong = Some((node, now_ms));
        if self.dice.chance(700) {
            self.node(node).restart(now_ms, true);
        }
        self.say(&format!("the clock of node {node} is {ahead_ms} ms ahead"));
    }

    /// Loses a node's store, if enough other honest nodes still have the records.
    fn lose(&mut self, node: u16) {
        let now_ms = self.now_ms;
        let honest = self.honest();
        let others = honest.iter().filter(|one| **one != node);
        let others =
            others.filter(|one| self.nodes[usize::from(**one) - 1].book().newest().is_some());
        if others.count() < self.threshold {
            return;
        }
        if self.wrong.is_some_and(|(wrong, _)| wrong == node) {
            // A new store takes the current clock reading as certain, having nothing to compare it
            // with.
            self.wrong_for_long.insert(node);
        }
        self.node(node).lose(now_ms);
        self.known.remove(&node);
        self.say(&format!("node {node} has lost its store"));
    }
}
