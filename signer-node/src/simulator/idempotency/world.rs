//! The idempotency model's cluster: nodes, an initiator that reuses keys, and a coordinator that
//! forwards or withholds anything.

use std::collections::{BTreeMap, BTreeSet};

use super::node::{Node, Request};
use super::rule::Rule;
use super::{DAY_MS, HOUR_MS, RETENTION_MS, START_MS};
use crate::simulator::Report;
use crate::simulator::seeded_rng::SeededRng;

/// Steps per run.
const MOVES: usize = 120;
/// Number of recent requests that the coordinator keeps using.
const KEPT: usize = 6;

/// The cluster configuration of a run.
#[derive(Debug)]
struct Setting {
    /// Number of nodes; all hold key shares.
    nodes: u16,
    /// The signing threshold.
    threshold: usize,
    /// Number of initial quota holders, counted from the first node.
    keepers: u16,
    /// Number of nodes that collude with the coordinator.
    hostile: usize,
    /// The policy occasionally replaces one quota holder, and all nodes learn of it at once.
    renames: bool,
    /// Nodes lose their stores.
    losses: bool,
}

const USUAL: Setting =
    Setting { nodes: 3, threshold: 2, keepers: 3, hostile: 0, renames: false, losses: true };

static SETTINGS: [Setting; 5] = [
    USUAL,
    Setting { nodes: 4, keepers: 4, ..USUAL },
    // Two majorities have two nodes in common here, so one node may be malicious.
    Setting { nodes: 4, keepers: 4, hostile: 1, losses: false, ..USUAL },
    Setting { nodes: 4, renames: true, losses: false, ..USUAL },
    Setting { nodes: 5, threshold: 3, renames: true, losses: false, ..USUAL },
];

pub(super) struct World {
    dice: SeededRng,
    setting: &'static Setting,
    now_ms: u64,
    nodes: Vec<Node>,
    hostile: BTreeSet<u16>,
    /// The quota holders that the policy names.
    keepers: BTreeSet<u16>,
    requests: Vec<Request>,
    made: u64,
    /// The nodes that have acknowledged each request's idempotency key.
    receipts: BTreeMap<u64, BTreeSet<u16>>,
    signed: Vec<Request>,
    trace: Vec<String>,
}

impl World {
    /// Performs one run. The seed also selects the setting.
    pub(super) fn play(seed: u64, broken: Option<Rule>) -> Report {
        let setting = &SETTINGS[seed as usize % SETTINGS.len()];
        let mut world = Self::new(SeededRng::new(seed), setting, broken);
        let broken = (0..MOVES).find_map(|_| world.step().err());
        Report { broken, trace: world.trace }
    }

    fn new(mut dice: SeededRng, setting: &'static Setting, broken: Option<Rule>) -> Self {
        let everybody: Vec<u16> = (1..=setting.nodes).collect();
        let keepers: BTreeSet<u16> = (1..=setting.keepers).collect();
        let nodes = everybody.iter().map(|node| Node::new(*node, &keepers, broken));
        Self {
            nodes: nodes.collect(),
            hostile: dice.some(&everybody, setting.hostile).into_iter().collect(),
            setting,
            now_ms: START_MS,
            keepers,
            requests: Vec::new(),
            made: 0,
            receipts: BTreeMap::new(),
            signed: Vec::new(),
            trace: Vec::new(),
            dice,
        }
    }

    fn say(&mut self, what: &str) {
        let hours = (self.now_ms - START_MS) / HOUR_MS;
        self.trace.push(format!("{hours} h: {what}"));
    }

    fn node(&mut self, number: u16) -> &mut Node {
        &mut self.nodes[usize::from(number) - 1]
    }

    fn step(&mut self) -> Result<(), String> {
        let node = self.dice.between(1, self.setting.nodes.into()) as u16;
        match self.dice.below(100) {
            0..12 => self.ask(),
            12..36 => self.announce(node),
            36..70 => return self.sign(),
            70..76 => self.wait(),
            76..80 => self.rename(),
            80..84 => self.lose(node),
            _ => self.copy(node),
        }
        Ok(())
    }

    /// Creates a request, often with a reused idempotency key.
    fn ask(&mut self) {
        self.made += 1;
        let life_ms = *self.dice.pick(&[HOUR_MS, DAY_MS, 30 * DAY_MS]);
        self.requests.push(Request {
            name: self.dice.below(3),
            number: self.made,
            made_ms: self.now_ms,
            expires_ms: self.now_ms + life_ms,
        });
        if self.requests.len() > KEPT {
            self.requests.remove(0);
        }
    }

    fn announce(&mut self, node: u16) {
        if self.requests.is_empty() {
            return;
        }
        let (request, now_ms) = (*self.dice.pick(&self.requests), self.now_ms);
        let me = self.node(node);
        if me.note(&request, now_ms) && me.knows_names(now_ms) {
            self.receipts.entry(request.number).or_default().insert(node);
            self.say(&format!("{node} acknowledges {request:?}"));
        }
    }

    /// Asks the signers in turn, showing them every acknowledgement.
    fn sign(&mut self) -> Result<(), String> {
        if self.requests.is_empty() {
            return Ok(());
        }
        let (request, now_ms) = (*self.dice.pick(&self.requests), self.now_ms);
        let everybody: Vec<u16> = (1..=self.setting.nodes).collect();
        let signers = self.dice.some(&everybody, self.setting.threshold);
        let signers: BTreeSet<u16> = signers.into_iter().collect();
        let mut noted = self.receipts.get(&request.number).cloned();
        let noted = noted.get_or_insert_default();
        noted.extend(&self.hostile);
        for signer in &signers {
            let is_given = self.hostile.contains(signer)
                || self.node(*signer).sign(&request, noted, &signers, now_ms);
            if !is_given {
                return Ok(());
            }
        }
        self.say(&format!("{signers:?} sign {request:?}, acknowledged by {noted:?}"));
        let mut others = self.signed.iter();
        let other = others.find(|other| {
            other.name == request.name
                && other.number != request.number
                && now_ms < other.made_ms + RETENTION_MS
        });
        if let Some(other) = other {
            return Err(format!("{other:?} and {request:?} are signed"));
        }
        self.signed.push(request);
        Ok(())
    }

    fn wait(&mut self) {
        let times = [HOUR_MS, DAY_MS, 10 * DAY_MS, RETENTION_MS - DAY_MS];
        self.now_ms += *self.dice.pick(&times);
    }

    /// Replaces one quota holder, once the previous newcomer has copied the keys.
    fn rename(&mut self) {
        if !self.setting.renames || !self.all_know() {
            return;
        }
        let everybody: Vec<u16> = (1..=self.setting.nodes).collect();
        let two = self.dice.some(&everybody, 2);
        if self.keepers.contains(&two[0]) && !self.keepers.contains(&two[1]) {
            self.keepers.remove(&two[0]);
            self.keepers.insert(two[1]);
            for node in &mut self.nodes {
                node.follow(&self.keepers, self.now_ms);
            }
            self.say(&format!("the quota holders are now {:?}", self.keepers));
        }
    }

    fn all_know(&self) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.all(|node| node.knows_names(self.now_ms))
    }

    /// Loses one store at a time: keys that a majority has lost cannot be recovered.
    fn lose(&mut self, node: u16) {
        let now_ms = self.now_ms;
        if self.setting.losses && self.all_know() {
            self.node(node).restore(now_ms);
            self.say(&format!("{node} has lost its store"));
        }
    }

    fn copy(&mut self, node: u16) {
        let now_ms = self.now_ms;
        let asked: Vec<u16> = self.node(node).asks(now_ms).into_iter().collect();
        if asked.is_empty() {
            return;
        }
        let from = *self.dice.pick(&asked);
        let told = self.node(from).tell(now_ms);
        self.node(node).hear(from, told, now_ms);
        self.say(&format!("{node} copies idempotency keys from {from}"));
    }
}
