//! The limits model's cluster: nodes, keys with separate committees, and an arbitrary coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_policy::amount::Amount;
use quorate_policy::meter::{Counted, Meter};
use quorate_policy::part::Part;
use quorate_policy::time::Period;
use quorate_proto::link::Voucher;

use super::node::{Key, Node, Request, RequestContext, voucher};
use super::rule::Rule;
use super::{
    KEEP_MS, LIMIT, NONCE_MS, SECOND_MS, SKEW_MS, SLACK_MS, START_MS, VOUCHER_MS, WINDOW_MS,
};
use crate::simulator::seeded_rng::SeededRng;

/// Coordinator moves per run.
const MOVES: usize = 60;
/// Number of recent requests, and of packages, that the coordinator keeps using.
const KEPT: usize = 6;
/// Denominator of the fraction of a payment that honest nodes reserve. Every threshold and node
/// count divides it.
const PARTS: u64 = 12;

/// The cluster configuration of a run.
#[derive(Debug)]
pub(super) struct Setting {
    pub(super) nodes: usize,
    /// The threshold of the cluster.
    pub(super) threshold: u16,
    /// The members and threshold of each key.
    pub(super) keys: &'static [(&'static [usize], u16)],
    pub(super) meters: usize,
    /// Number of nodes that collude with the coordinator.
    pub(super) hostile: usize,
    /// The policy occasionally changes the quota holders.
    pub(super) renames: bool,
}

const ONE_KEY: Setting = Setting {
    nodes: 3,
    threshold: 2,
    keys: &[(&[0, 1, 2], 2)],
    meters: 1,
    hostile: 0,
    renames: false,
};

/// The settings; see [`Rule::favour`].
pub(super) static SETTINGS: [Setting; 8] = [
    ONE_KEY,
    Setting { nodes: 4, keys: &[(&[0, 1], 2), (&[2, 3], 2)], ..ONE_KEY },
    Setting {
        nodes: 4,
        threshold: 3,
        keys: &[(&[0, 1, 2], 2), (&[0, 1, 2, 3], 3)],
        meters: 2,
        ..ONE_KEY
    },
    Setting { meters: 2, hostile: 1, ..ONE_KEY },
    Setting { nodes: 4, threshold: 3, keys: &[(&[0, 1, 2, 3], 3)], hostile: 2, ..ONE_KEY },
    Setting { nodes: 4, threshold: 3, hostile: 2, ..ONE_KEY },
    Setting { nodes: 4, keys: &[(&[0, 1, 2, 3], 2), (&[0, 1, 2], 3)], hostile: 1, ..ONE_KEY },
    Setting { nodes: 4, renames: true, ..ONE_KEY },
];

/// An action of the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Move {
    /// Submit a new request.
    Ask,
    /// Ask one node to reserve a part.
    Vouch,
    /// Assemble a package of commitments.
    Commit,
    /// Ask one signer for its share.
    Sign,
    /// Follow the normal flow, at least at first: reservations from all nodes, then signature
    /// shares.
    Push,
    Wait,
    /// Ask members for non-signing commitments, then all nodes for a refund.
    Refund,
    Restore,
    Reshare,
    /// Change the quota holders.
    Keepers,
    /// Collect proofs from all nodes, then sign once everything else has left the window.
    Late,
    /// Have a node commit not to sign new requests, lose its disk, and be asked to sign them.
    Forget,
    /// Move the key to other members between proofs and signing; the old members commit not to
    /// sign.
    Handover,
}

/// The default weight of each move.
const USUAL: [(Move, u64); 13] = [
    (Move::Ask, 30),
    (Move::Vouch, 60),
    (Move::Commit, 30),
    (Move::Sign, 60),
    (Move::Push, 40),
    (Move::Wait, 30),
    (Move::Refund, 30),
    (Move::Restore, 3),
    (Move::Reshare, 20),
    (Move::Keepers, 10),
    (Move::Late, 20),
    (Move::Forget, 20),
    (Move::Handover, 20),
];

/// Commitments of signers for a request.
#[derive(Clone, Debug)]
struct Package {
    made_ms: u64,
    epoch: usize,
    signers: Vec<usize>,
    /// Signers that have released their shares.
    given: BTreeSet<usize>,
    request: Rc<Request>,
}

pub(super) struct World {
    dice: SeededRng,
    setting: &'static Setting,
    now_ms: u64,
    nodes: Vec<Node>,
    keys: Vec<Key>,
    hostile: BTreeSet<usize>,
    /// The largest number of hostile members in any sharing of each key.
    worst: Vec<u64>,
    /// This run's move weights: each move is frequent, rare or absent.
    move_weights: Vec<(Move, u64)>,
    meters: Vec<Meter>,
    requests: Vec<Rc<Request>>,
    made: u64,
    vouchers: Vec<Voucher>,
    packages: Vec<Package>,
    /// The nodes that have ever committed not to sign each request.
    waived: BTreeMap<[u8; 32], BTreeSet<usize>>,
    signed: Vec<(u64, Rc<Request>)>,
}

impl World {
    /// Performs one run. Returns the number of signatures and the violation, if any.
    pub(super) fn play(
        seed: u64,
        setting: &'static Setting,
        broken: Option<Rule>,
    ) -> (usize, Option<String>) {
        let mut world = Self::new(SeededRng::new(seed), setting, broken);
        let broken = (0..MOVES).find_map(|_| world.step().err());
        (world.signed.len(), broken)
    }

    fn new(mut dice: SeededRng, setting: &'static Setting, broken: Option<Rule>) -> Self {
        let favoured = broken.map_or(&[][..], |rule| rule.favour().1);
        let habit = |(one, usual): (Move, u64)| {
            let often = match one {
                Move::Ask => 2,
                _ if favoured.contains(&one) => 4,
                // These moves target single rules and would hide violations of the others.
                Move::Late | Move::Forget | Move::Handover if broken.is_some() => 0,
                _ => *dice.pick(&[0, 1, 2, 6]),
            };
            (one, usual * often)
        };
        let move_weights = USUAL.into_iter().map(habit).collect();
        let key = |(number, (members, threshold)): (u8, &(&[usize], u16))| Key {
            number,
            threshold: *threshold,
            sharings: vec![members.to_vec()],
        };
        let keys: Vec<Key> = (0_u8..).zip(setting.keys).map(key).collect();
        let everybody: Vec<usize> = (0..setting.nodes).collect();
        let hostile = loop {
            let some = dice.some(&everybody, setting.hostile).into_iter().collect();
            if keys.iter().all(|key| is_safe(&some, key.members(), key.threshold)) {
                break some;
            }
        };
        let worst = keys.iter().map(|key| liars(&hostile, key.members()));
        let node = |number| Node::new(number, dice.below(3) * SKEW_MS / 2, broken);
        let nodes = (0..setting.nodes).map(node).collect();
        let meter = |number| {
            let window = Period::from_ms(WINDOW_MS);
            Meter::named(&format!("scope-{number}"), window, Counted::Amounts).unwrap()
        };
        let mut world = Self {
            setting,
            now_ms: START_MS,
            nodes,
            worst: worst.collect(),
            keys,
            hostile,
            move_weights,
            meters: (0..setting.meters).map(meter).collect(),
            requests: Vec::new(),
            made: 0,
            vouchers: Vec::new(),
            packages: Vec::new(),
            waived: BTreeMap::new(),
            signed: Vec::new(),
            dice,
        };
        world.name_keepers(&everybody);
        world
    }

    fn name_keepers(&mut self, nodes: &[usize]) {
        let nodes: BTreeSet<u16> = nodes.iter().map(|node| *node as u16).collect();
        for node in &mut self.nodes {
            node.name_keepers(&nodes, self.now_ms);
        }
    }

    fn honest(&self) -> Vec<usize> {
        let all = 0..self.nodes.len();
        all.filter(|node| !self.hostile.contains(node)).collect()
    }

    /// Returns a node and the context of a request.
    fn at<'a>(
        &'a mut self,
        node: usize,
        request: &'a Request,
    ) -> (&'a mut Node, RequestContext<'a>) {
        let case = RequestContext {
            request,
            key: &self.keys[request.key],
            nodes: self.setting.nodes,
            threshold: self.setting.threshold,
            meters: &self.meters,
            limit: Amount::from_u64(LIMIT),
            now_ms: self.now_ms,
        };
        (&mut self.nodes[node], case)
    }

    fn draw(&mut self) -> Move {
        let all: u64 = self.move_weights.iter().map(|(_, often)| often).sum();
        let mut drawn = self.dice.below(all);
        for (one, often) in &self.move_weights {
            match drawn.checked_sub(*often) {
                Some(rest) => drawn = rest,
                None => return *one,
            }
        }
        Move::Ask
    }

    fn step(&mut self) -> Result<(), String> {
        let next = self.draw();
        if next == Move::Ask || self.requests.is_empty() {
            self.ask();
            return Ok(());
        }
        let request = Rc::clone(self.dice.pick(&self.requests));
        match next {
            Move::Ask => {}
            Move::Vouch => {
                let honest = self.honest();
                let node = *self.dice.pick(&honest);
                self.vouch(node, &request);
            }
            Move::Commit => self.commit(&request),
            Move::Sign => {
                if !self.packages.is_empty() {
                    let package = self.dice.place(self.packages.len());
                    let signer = *self.dice.pick(&self.packages[package].signers);
                    self.sign(package, signer)?;
                }
            }
            Move::Push => self.push(&request)?,
            Move::Wait => {
                let times = [
                    SECOND_MS,
                    2 * SECOND_MS,
                    VOUCHER_MS,
                    NONCE_MS,
                    KEEP_MS,
                    WINDOW_MS - SLACK_MS,
                    WINDOW_MS - 2 * SECOND_MS,
                    WINDOW_MS / 2,
                ];
                self.now_ms += *self.dice.pick(&times);
            }
            Move::Refund => self.give_back(&request),
            Move::Restore => {
                let honest = self.honest();
                let node = *self.dice.pick(&honest);
                self.nodes[node].restore(self.now_ms);
            }
            Move::Reshare => {
                if self.dice.chance(600) {
                    self.push(&request)?;
                }
                self.reshare(request.key);
                if self.dice.chance(600) {
                    self.give_back(&request);
                }
                if self.dice.chance(600) {
                    self.push(&request)?;
                }
            }
            Move::Late => {
                self.vouch_all(&request);
                self.now_ms += WINDOW_MS;
                let other = Rc::clone(self.dice.pick(&self.requests));
                self.push(&other)?;
                self.sign_all(&request)?;
            }
            Move::Forget => self.forget()?,
            Move::Handover => self.hand_over(&request)?,
            Move::Keepers => {
                if self.setting.renames {
                    let least = u64::from(self.setting.threshold);
                    let count = self.dice.between(least, self.setting.nodes as u64);
                    let everybody: Vec<usize> = (0..self.setting.nodes).collect();
                    let named = self.dice.some(&everybody, count as usize);
                    self.name_keepers(&named);
                }
            }
        }
        Ok(())
    }

    fn ask(&mut self) {
        let old = if !self.requests.is_empty() && self.dice.chance(200) {
            Some(Rc::clone(self.dice.pick(&self.requests)))
        } else {
            None
        };
        self.made += 1;
        let mut name = [0; 32];
        name[..8].copy_from_slice(&self.made.to_be_bytes());
        let key = self.dice.place(self.keys.len());
        let mut asked: Vec<Amount> = Vec::new();
        for _ in &self.meters {
            let sizes = [LIMIT, LIMIT * 2 / 3, LIMIT / 2, self.dice.between(1, LIMIT), 0];
            // With a single limit counter the amount is never zero.
            let sizes = &sizes[..3 + self.meters.len()];
            asked.push(Amount::from_u64(*self.dice.pick(sizes)));
        }
        let life_ms = *self.dice.pick(&[WINDOW_MS / 2, 3 * WINDOW_MS, 3 * WINDOW_MS]);
        self.requests.push(Rc::new(Request {
            name,
            version: old.as_ref().map_or(name, |old| old.version),
            key: old.map_or(key, |old| old.key),
            asked,
            made_ms: self.now_ms,
            expires_ms: self.now_ms + life_ms,
        }));
        keep_last(&mut self.requests);
    }

    /// Has a node reserve all or a fraction of its remaining quota.
    fn vouch(&mut self, node: usize, request: &Request) {
        let part_of = if self.dice.chance(700) { 1 } else { self.dice.between(2, 3) as u16 };
        let (me, case) = self.at(node, request);
        let rooms = me.rooms(&case);
        let parts: Vec<Part> = rooms.iter().map(|room| room.divided(part_of)).collect();
        let given = me.vouch(&case, &parts);
        self.vouchers.extend(given);
    }

    fn commit(&mut self, request: &Rc<Request>) {
        let key = &self.keys[request.key];
        let signers = self.dice.some(key.members(), key.threshold.into());
        self.packages.push(Package {
            made_ms: self.now_ms,
            epoch: key.epoch(),
            signers,
            given: BTreeSet::new(),
            request: Rc::clone(request),
        });
        keep_last(&mut self.packages);
    }

    /// Asks an honest signer for its share, showing it all existing proofs and maximal ones from
    /// hostile nodes.
    fn sign(&mut self, package: usize, signer: usize) -> Result<(), String> {
        if self.hostile.contains(&signer) {
            return Ok(());
        }
        let Package { made_ms, epoch, request, .. } = self.packages[package].clone();
        let (vouchers, hostile) = (std::mem::take(&mut self.vouchers), self.hostile.clone());
        let (me, case) = self.at(signer, &request);
        let lies = hostile.into_iter().map(|liar| {
            let parts = vec![Part::ENDLESS; case.meters.len()];
            voucher(liar as u16, &case, parts, case.now_ms)
        });
        let lies: Vec<Voucher> = lies.collect();
        let about = |voucher: &&Voucher| voucher.intent == request.name;
        let shown: Vec<&Voucher> = vouchers.iter().filter(about).chain(&lies).collect();
        let is_given = me.sign(&case, (made_ms, epoch), &shown);
        self.vouchers = vouchers;
        if !is_given {
            return Ok(());
        }
        let package = &mut self.packages[package];
        package.given.insert(signer);
        let mut signers = package.signers.iter();
        if signers.all(|node| package.given.contains(node) || self.hostile.contains(node)) {
            self.signed.push((self.now_ms, request));
            return self.check();
        }
        Ok(())
    }

    fn push(&mut self, request: &Rc<Request>) -> Result<(), String> {
        if self.dice.chance(600) {
            self.vouch_all(request);
        }
        self.sign_all(request)
    }

    fn vouch_all(&mut self, request: &Request) {
        for node in self.honest() {
            self.vouch(node, request);
        }
    }

    /// Asks the signers for their shares, usually all of them.
    fn sign_all(&mut self, request: &Rc<Request>) -> Result<(), String> {
        self.commit(request);
        let last = self.packages.len() - 1;
        let signers = self.packages[last].signers.clone();
        let count = *self.dice.pick(&[1, signers.len(), signers.len()]);
        signers.into_iter().take(count).try_for_each(|signer| self.sign(last, signer))
    }

    fn forget(&mut self) -> Result<(), String> {
        (0..KEPT).for_each(|_| self.ask());
        let honest = self.honest();
        let node = *self.dice.pick(&honest);
        let requests = self.requests.clone();
        for request in &requests {
            self.ask_to_waive(node, request);
        }
        self.nodes[node].restore(self.now_ms);
        // Until the clock skew has passed, the restored node accepts no proof.
        self.now_ms += 3 * SKEW_MS;
        for request in &requests {
            self.push(request)?;
            self.give_back(request);
        }
        Ok(())
    }

    fn hand_over(&mut self, request: &Rc<Request>) -> Result<(), String> {
        self.vouch_all(request);
        let key = &self.keys[request.key];
        let (epoch, before) = (key.epoch(), key.members().to_vec());
        let others = (0..self.nodes.len()).filter(|node| !before.contains(node));
        let others: Vec<usize> = others.collect();
        if others.len() >= before.len() {
            self.give_key_to(request.key, others[..before.len()].to_vec());
        } else {
            self.reshare(request.key);
        }
        if self.dice.chance(500) {
            self.vouch_all(request);
        }
        for node in before {
            self.ask_to_waive(node, request);
        }
        self.spread(request, epoch);
        self.sign_all(request)?;
        let other = Rc::clone(self.dice.pick(&self.requests));
        self.push(&other)
    }

    /// Requests a non-signing commitment. A hostile node always gives one, and a commitment can be
    /// replayed forever.
    fn ask_to_waive(&mut self, node: usize, request: &Request) {
        let is_hostile = self.hostile.contains(&node);
        let (me, case) = self.at(node, request);
        if is_hostile || me.waive(&case) {
            self.waived.entry(request.name).or_default().insert(node);
        }
    }

    /// Shows all non-signing commitments for a request to every honest node.
    fn spread(&mut self, request: &Request, epoch: usize) {
        let waived = self.waived.get(&request.name).cloned().unwrap_or_default();
        for node in self.honest() {
            let (me, case) = self.at(node, request);
            me.give_back(&case, epoch, &waived);
        }
    }

    /// Requests non-signing commitments from the members of some sharing or from all nodes, then
    /// refunds.
    fn give_back(&mut self, request: &Request) {
        let key = &self.keys[request.key];
        let epoch = self.dice.place(key.sharings.len());
        let asked = if self.dice.chance(500) {
            key.sharings[epoch].clone()
        } else {
            (0..self.nodes.len()).collect()
        };
        for node in asked {
            if self.dice.chance(900) {
                self.ask_to_waive(node, request);
            }
        }
        self.spread(request, epoch);
    }

    /// Reshares to random members, unless a threshold of them would be hostile.
    fn reshare(&mut self, key: usize) {
        let everybody: Vec<usize> = (0..self.nodes.len()).collect();
        let key_now = &self.keys[key];
        let members = self.dice.some(&everybody, key_now.members().len());
        self.give_key_to(key, members);
    }

    fn give_key_to(&mut self, key: usize, members: Vec<usize>) {
        if is_safe(&self.hostile, &members, self.keys[key].threshold) {
            self.worst[key] = self.worst[key].max(liars(&self.hostile, &members));
            self.keys[key].sharings.push(members);
        }
    }

    /// Checks the total signed within the window, shortened by the maximum age of a reservation.
    /// Honest nodes have reserved their fraction of it, and each stays within its quota share. Of
    /// mutually exclusive requests only the largest counts.
    fn check(&self) -> Result<(), String> {
        let (nodes, hostile) = (self.nodes.len() as u64, self.hostile.len() as u64);
        for meter in 0..self.meters.len() {
            let mut largest: BTreeMap<[u8; 32], (u64, usize)> = BTreeMap::new();
            for (at_ms, request) in &self.signed {
                if *at_ms > self.now_ms - (WINDOW_MS - SLACK_MS) {
                    let asked = request.asked[meter].to_u64().unwrap();
                    let known = largest.entry(request.version).or_default();
                    *known = (*known).max((asked, request.key));
                }
            }
            let booked = largest.values().map(|(asked, key)| asked * self.least(*key));
            // Without hostile nodes the quota holders have reserved all of it, whatever their
            // number.
            if booked.sum::<u64>() * nodes > PARTS * LIMIT * (nodes - hostile) {
                let signed: u64 = largest.values().map(|(asked, _)| asked).sum();
                return Err(format!("{signed} of {LIMIT} signed with {hostile} hostile nodes"));
            }
        }
        Ok(())
    }

    /// Returns the minimum fraction of each payment of a key that honest nodes have reserved, out
    /// of [`PARTS`]. A signer that relies on proofs credits each hostile node with `1 / h`. Without
    /// proofs, each honest signer has reserved its own part.
    fn least(&self, key: usize) -> u64 {
        let threshold = u64::from(self.keys[key].threshold);
        let highest = threshold.max(self.setting.threshold.into());
        let shown = PARTS / highest * (highest - self.hostile.len() as u64);
        let own = PARTS / threshold * (threshold - self.worst[key]);
        shown.min(own)
    }
}

/// Drops the oldest item when there are more than [`KEPT`].
fn keep_last<T>(all: &mut Vec<T>) {
    if all.len() > KEPT {
        all.remove(0);
    }
}

fn liars(hostile: &BTreeSet<usize>, members: &[usize]) -> u64 {
    let liars = members.iter().filter(|node| hostile.contains(node));
    liars.count() as u64
}

/// Returns whether the hostile members are below the threshold; otherwise they could sign alone.
fn is_safe(hostile: &BTreeSet<usize>, members: &[usize], threshold: u16) -> bool {
    liars(hostile, members) < u64::from(threshold)
}
