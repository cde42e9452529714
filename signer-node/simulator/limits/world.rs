//! One run of the limits model: an arbitrary coordinator, and the check of the total signed.

pub(super) mod attack;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_core::frost::Commitment;
use quorate_node_state::id::RequestDigest;
use quorate_policy::quota_share::QuotaShare;
use tonic::codegen::Bytes;

use self::attack::Attack;
use super::cluster::Cluster;
use super::policy::{LIMIT_COUNTERS, Limit, Payment, Request};
use super::rule::Rule;
use super::{LIMIT, LONG_WINDOW_MS, MINUTE_MS, NONCE_MS, PROOF_MS, SKEW_MS, SLACK_MS, WINDOW_MS};
use crate::simulator::counters::LimitCounters;
use crate::simulator::dealer::DealtSharing;
use crate::simulator::mutant::MutantGuard;
use crate::simulator::seeded_rng::SeededRng;

/// Coordinator moves per run.
const MOVES: usize = 60;
/// Number of recent requests, and of packages, that the coordinator keeps using.
const KEPT: usize = 6;

/// The cluster configuration of a run.
#[derive(Debug)]
pub(super) struct Setting {
    pub(super) nodes: usize,
    /// The threshold of the cluster.
    pub(super) threshold: u16,
    /// The members and threshold of each key.
    pub(super) keys: &'static [(&'static [usize], u16)],
    pub(super) limit_counters: usize,
    /// Number of nodes that collude with the coordinator.
    pub(super) hostile: usize,
    /// The policy occasionally changes the quota holders.
    pub(super) renames: bool,
    /// The policy has a budget instead of rolling limits.
    pub(super) is_budget: bool,
}

const ONE_KEY: Setting = Setting {
    nodes: 3,
    threshold: 2,
    keys: &[(&[0, 1, 2], 2)],
    limit_counters: 1,
    hostile: 0,
    renames: false,
    is_budget: false,
};

const THREE_OF_FIVE: Setting =
    Setting { nodes: 5, threshold: 3, keys: &[(&[0, 1, 2, 3, 4], 3)], hostile: 2, ..ONE_KEY };

/// The settings; see [`Rule::favour`].
pub(super) static SETTINGS: [Setting; 13] = [
    ONE_KEY,
    Setting { nodes: 4, keys: &[(&[0, 1], 2), (&[2, 3], 2)], ..ONE_KEY },
    Setting {
        nodes: 4,
        threshold: 3,
        keys: &[(&[0, 1, 2], 2), (&[0, 1, 2, 3], 3)],
        limit_counters: 2,
        ..ONE_KEY
    },
    Setting { limit_counters: 2, hostile: 1, ..ONE_KEY },
    Setting { nodes: 4, threshold: 3, keys: &[(&[0, 1, 2, 3], 3)], hostile: 2, ..ONE_KEY },
    Setting { nodes: 4, threshold: 3, hostile: 2, ..ONE_KEY },
    Setting { nodes: 4, keys: &[(&[0, 1, 2, 3], 2), (&[0, 1, 2], 3)], hostile: 1, ..ONE_KEY },
    Setting { nodes: 4, renames: true, ..ONE_KEY },
    Setting { nodes: 4, keys: &[(&[0, 1], 2), (&[2, 3], 2)], is_budget: true, ..ONE_KEY },
    Setting { hostile: 1, is_budget: true, ..ONE_KEY },
    Setting { nodes: 4, keys: &[(&[0, 1, 2, 3], 2)], hostile: 1, renames: true, ..ONE_KEY },
    THREE_OF_FIVE,
    Setting { renames: true, ..THREE_OF_FIVE },
];

/// An action of the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Move {
    /// Submit a new request.
    Ask,
    /// Ask one node to reserve a quota share.
    Reserve,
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
    Restart,
    Restore,
    Reshare,
    /// Change the quota holders.
    ChangeHolders,
    Attack(Attack),
}

/// The default weight of each move.
const USUAL: [(Move, u64); 19] = [
    (Move::Ask, 30),
    (Move::Reserve, 60),
    (Move::Commit, 30),
    (Move::Sign, 60),
    (Move::Push, 40),
    (Move::Wait, 30),
    (Move::Refund, 30),
    (Move::Restart, 5),
    (Move::Restore, 3),
    (Move::Reshare, 20),
    (Move::ChangeHolders, 10),
    (Move::Attack(Attack::StaleProofs), 4),
    (Move::Attack(Attack::LateShare), 4),
    (Move::Attack(Attack::OldReservation), 4),
    (Move::Attack(Attack::RefundAfterSigning), 4),
    (Move::Attack(Attack::Handover), 4),
    (Move::Attack(Attack::RestoreAfterSpending), 4),
    (Move::Attack(Attack::RestoreAfterCommitment), 4),
    (Move::Attack(Attack::RotateHolders), 4),
];

/// Commitments of signers for a request.
struct Package {
    sharing: Rc<DealtSharing>,
    signers: Vec<usize>,
    /// The commitments of the honest signers that have not released their shares yet; `None` for a
    /// signer that refused to give one.
    open: BTreeMap<usize, Option<Commitment>>,
    request: Rc<Request>,
}

pub(super) struct World {
    dice: SeededRng,
    setting: &'static Setting,
    cluster: Cluster,
    hostile: BTreeSet<usize>,
    /// This run's move weights: each move is frequent, rare or absent.
    move_weights: Vec<(Move, u64)>,
    requests: Vec<Rc<Request>>,
    made: u64,
    /// The reservation proofs for each request.
    proofs: BTreeMap<RequestDigest, Vec<Bytes>>,
    packages: Vec<Package>,
    /// The nodes that have ever committed not to sign each request.
    committed_nodes: BTreeMap<RequestDigest, BTreeSet<usize>>,
    /// The time and the contents of each signature.
    signed: Vec<(u64, Payment)>,
    counters: LimitCounters,
}

impl World {
    /// Performs one run. Returns its counters and the violation, if any.
    pub(super) fn play(
        seed: u64,
        setting: &'static Setting,
        broken: Option<Rule>,
    ) -> (LimitCounters, Option<String>) {
        let _mutant = MutantGuard::new(broken);
        let mut world = Self::new(SeededRng::new(seed), setting, broken);
        let broken = (0..MOVES).find_map(|_| world.step().err());
        (world.counters, broken)
    }

    fn new(mut dice: SeededRng, setting: &'static Setting, broken: Option<Rule>) -> Self {
        let favoured = broken.and_then(Rule::favour).map(|(_, favoured)| favoured);
        let habit = |(one, usual): (Move, u64)| {
            let often = match one {
                Move::Ask => 2,
                Move::Attack(_) if favoured == Some(one) => 200,
                _ if favoured == Some(one) => 4,
                // Attacks on other rules would only lengthen the run.
                Move::Attack(_) if broken.is_some() => 0,
                _ => *dice.pick(&[0, 1, 2, 6]),
            };
            (one, usual * often)
        };
        let move_weights = USUAL.into_iter().map(habit).collect();
        let everybody: Vec<usize> = (0..setting.nodes).collect();
        let hostile = loop {
            let some = dice.some(&everybody, setting.hostile).into_iter().collect();
            if setting.keys.iter().all(|(members, threshold)| is_safe(&some, members, *threshold)) {
                break some;
            }
        };
        let offsets: Vec<u64> = everybody.iter().map(|_| dice.below(3) * SKEW_MS / 2).collect();
        let window_ms = *dice.pick(&[WINDOW_MS, WINDOW_MS, LONG_WINDOW_MS]);
        let limit = Limit { amount: LIMIT, window_ms, is_budget: setting.is_budget };
        Self {
            setting,
            cluster: Cluster::new(&offsets, (setting.threshold, limit), setting.keys, dice.fork()),
            hostile,
            move_weights,
            requests: Vec::new(),
            made: 0,
            proofs: BTreeMap::new(),
            packages: Vec::new(),
            committed_nodes: BTreeMap::new(),
            signed: Vec::new(),
            counters: LimitCounters::default(),
            dice,
        }
    }

    fn everybody(&self) -> Vec<usize> {
        (0..self.setting.nodes).collect()
    }

    fn honest(&self) -> Vec<usize> {
        (0..self.setting.nodes).filter(|node| !self.hostile.contains(node)).collect()
    }

    fn pick_honest(&mut self) -> usize {
        let honest = self.honest();
        *self.dice.pick(&honest)
    }

    /// Returns the nodes that are not members of a sharing.
    fn outsiders(&self, sharing: &DealtSharing) -> Vec<usize> {
        (0..self.setting.nodes).filter(|node| !sharing.members.contains(node)).collect()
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
        let window_ms = self.cluster.limit.window_ms;
        match next {
            Move::Ask => {}
            Move::Reserve => {
                let node = self.pick_honest();
                self.request_proof(node, &request);
            }
            Move::Commit => {
                self.commit(&request, &[]);
            }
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
                    MINUTE_MS,
                    4 * MINUTE_MS,
                    PROOF_MS,
                    NONCE_MS - MINUTE_MS,
                    NONCE_MS,
                    window_ms - SLACK_MS,
                    window_ms - 4 * MINUTE_MS,
                    window_ms / 2,
                ];
                self.cluster.wait(*self.dice.pick(&times));
            }
            Move::Refund => self.request_refunds(&request),
            Move::Restart => {
                let node = self.pick_honest();
                self.cluster.restart(node);
                self.counters.restarts += 1;
            }
            Move::Restore => {
                let node = self.pick_honest();
                self.restore(node);
            }
            Move::Reshare => {
                if self.dice.chance(600) {
                    self.push(&request)?;
                }
                self.reshare(request.payment.key);
                if self.dice.chance(600) {
                    self.request_refunds(&request);
                }
                if self.dice.chance(600) {
                    self.push(&request)?;
                }
            }
            Move::ChangeHolders => self.change_holders(),
            Move::Attack(attack) => self.attack(attack, request)?,
        }
        Ok(())
    }

    /// Names random quota holders, if the setting allows it.
    fn change_holders(&mut self) {
        if self.setting.renames {
            let least = u64::from(self.setting.threshold);
            let count = self.dice.between(least, self.setting.nodes as u64);
            let holders = self.dice.some(&self.everybody(), count as usize);
            self.cluster.set_quota_holders(&holders);
            self.counters.holder_changes += 1;
        }
    }

    fn ask(&mut self) {
        let is_version = !self.requests.is_empty() && self.dice.chance(200);
        let old = is_version.then(|| self.dice.pick(&self.requests).payment);
        let key = self.dice.place(self.setting.keys.len());
        let mut amounts = [0; LIMIT_COUNTERS];
        while amounts == [0; LIMIT_COUNTERS] {
            for amount in &mut amounts[..self.setting.limit_counters] {
                let sizes =
                    [LIMIT, LIMIT * 2 / 3, LIMIT / 2, LIMIT / 3, self.dice.between(1, LIMIT), 0];
                *amount = *self.dice.pick(&sizes);
            }
        }
        let spends = old.map_or((None, key), |old| (Some(old.input), old.key));
        let window_ms = self.cluster.limit.window_ms;
        let lifetime_ms = *self.dice.pick(&[window_ms / 2, 3 * window_ms, 3 * window_ms]);
        self.submit(spends, amounts, lifetime_ms);
    }

    /// Submits a request that spends an input of a key; `None` stands for an unused input.
    fn submit(
        &mut self,
        (input, key): (Option<u64>, usize),
        amounts: [u64; LIMIT_COUNTERS],
        lifetime_ms: u64,
    ) -> Rc<Request> {
        self.made += 1;
        let (number, now_ms) = (self.made, self.cluster.now_ms);
        let payment = Payment { number, input: input.unwrap_or(number), key, amounts };
        let sharing = self.cluster.active(key);
        let request =
            Rc::new(Request::new(payment, &sharing.public, (now_ms, now_ms + lifetime_ms)));
        self.requests.push(Rc::clone(&request));
        keep_last(&mut self.requests);
        request
    }

    /// Has a node reserve all or a fraction of its remaining quota, sometimes after asking for more
    /// than that.
    fn request_proof(&mut self, node: usize, request: &Request) {
        let asks_too_much = self.dice.chance(300);
        let part_of = if self.dice.chance(700) { 1 } else { self.dice.between(2, 3) as u16 };
        let quota_shares =
            self.cluster.remaining_quota(node, request).map(|remaining| remaining.divided(part_of));
        let attempts = [[QuotaShare::ENDLESS; LIMIT_COUNTERS], quota_shares];
        self.reserve(node, request, &attempts[usize::from(!asks_too_much)..]);
    }

    /// Asks a node to reserve each of these amounts in turn, until it issues a proof.
    fn reserve(
        &mut self,
        node: usize,
        request: &Request,
        attempts: &[[QuotaShare; LIMIT_COUNTERS]],
    ) {
        let shown = self.record_to_show(node, request.payment.key);
        let reserve = |quota_shares: &[QuotaShare; LIMIT_COUNTERS]| {
            self.cluster.reserve(node, request, &shown, *quota_shares)
        };
        if let Some(proof) = attempts.iter().find_map(reserve) {
            self.proofs.entry(request.digest).or_default().push(proof);
            self.counters.proofs += 1;
        }
    }

    /// Returns the active sharing, or for a node outside it sometimes one that lists the wrong
    /// members. The confirmations of a key record do not cover its members.
    fn record_to_show(&mut self, node: usize, key: usize) -> Rc<DealtSharing> {
        let active = self.cluster.active(key);
        if active.members.contains(&node) || self.dice.chance(500) {
            return active;
        }
        let mut claimed = [self.outsiders(&active), active.members.clone()].concat();
        claimed.truncate(active.members.len());
        DealtSharing::of(key, active.threshold(), active.epoch(), &claimed)
    }

    /// Assembles a package whose signers are the `preferred` members, then random ones. Returns its
    /// position.
    fn commit(&mut self, request: &Rc<Request>, preferred: &[usize]) -> usize {
        let sharing = self.cluster.active(request.payment.key);
        let mut signers = self.dice.some(&sharing.members, sharing.members.len());
        signers.sort_by_key(|node| !preferred.contains(node));
        signers.truncate(sharing.threshold().into());
        let honest = signers.iter().filter(|node| !self.hostile.contains(node));
        let open = honest.map(|node| (*node, self.cluster.commitment(*node, &sharing))).collect();
        self.packages.push(Package { sharing, signers, open, request: Rc::clone(request) });
        keep_last(&mut self.packages);
        self.packages.len() - 1
    }

    /// Asks an honest signer for its share, showing it all existing proofs and maximal ones from
    /// hostile nodes.
    fn sign(&mut self, package: usize, signer: usize) -> Result<(), String> {
        let Package { sharing, signers, open, request } = &mut self.packages[package];
        let Some(Some(commitment)) = open.get(&signer) else {
            return Ok(());
        };
        let mut proofs = self.proofs.get(&request.digest).cloned().unwrap_or_default();
        proofs.extend(self.hostile.iter().map(|liar| self.cluster.false_proof(*liar, request)));
        if !self.cluster.sign((signer, signers), request, (sharing, commitment), &proofs) {
            self.counters.refusals += 1;
            return Ok(());
        }
        open.remove(&signer);
        if !open.is_empty() {
            return Ok(());
        }
        self.signed.push((self.cluster.now_ms, request.payment));
        self.counters.signatures += 1;
        self.check()
    }

    fn restore(&mut self, node: usize) {
        self.cluster.restore(node);
        self.counters.restores += 1;
    }

    fn push(&mut self, request: &Rc<Request>) -> Result<(), String> {
        if self.dice.chance(600) {
            self.request_all_proofs(request);
        }
        self.sign_all(request)
    }

    fn request_all_proofs(&mut self, request: &Request) {
        for node in self.honest() {
            self.request_proof(node, request);
        }
    }

    /// Asks the signers for their shares, usually all of them.
    fn sign_all(&mut self, request: &Rc<Request>) -> Result<(), String> {
        let last = self.commit(request, &[]);
        let signers = self.packages[last].signers.clone();
        let count = *self.dice.pick(&[1, signers.len(), signers.len()]);
        signers.into_iter().take(count).try_for_each(|signer| self.sign(last, signer))
    }

    /// Requests a non-signing commitment. A hostile node always gives one, and a commitment can be
    /// replayed forever.
    fn ask_not_to_sign(&mut self, node: usize, request: &Request) {
        if self.hostile.contains(&node) || self.cluster.commit_not_to_sign(node, request) {
            self.committed_nodes.entry(request.digest).or_default().insert(node);
        }
    }

    /// Shows all non-signing commitments for a request and sharing to every honest node.
    fn spread(&mut self, request: &Request, epoch: u32) {
        let committed_nodes = self.committed_nodes.get(&request.digest).into_iter().flatten();
        let commitments: Vec<Bytes> = committed_nodes
            .map(|node| self.cluster.non_signing_commitment(*node, request, epoch))
            .collect();
        for node in self.honest() {
            self.counters.refunds += u64::from(self.cluster.refund(node, request, &commitments));
        }
    }

    /// Requests non-signing commitments from the members of some sharing, from the other nodes or
    /// from all, then refunds.
    fn request_refunds(&mut self, request: &Request) {
        let sharing = Rc::clone(self.dice.pick(&self.cluster.sharings[request.payment.key]));
        let asked = match self.dice.below(5) {
            0 | 1 => sharing.members.clone(),
            2 => self.outsiders(&sharing),
            _ => self.everybody(),
        };
        for node in asked {
            if self.dice.chance(900) {
                self.ask_not_to_sign(node, request);
            }
        }
        self.spread(request, sharing.epoch());
    }

    /// Reshares to random members, unless a threshold of them would be hostile.
    fn reshare(&mut self, key: usize) {
        let members = self.dice.some(&self.everybody(), self.setting.keys[key].0.len());
        self.give_key_to(key, &members);
    }

    fn give_key_to(&mut self, key: usize, members: &[usize]) {
        let threshold = self.setting.keys[key].1;
        if is_safe(&self.hostile, members, threshold) {
            self.cluster.activate(key, threshold, members);
            self.counters.reshares += 1;
        }
    }

    /// Checks the total signed within the window, shortened by the maximum age of a reservation. Of
    /// mutually exclusive requests only the largest counts.
    fn check(&self) -> Result<(), String> {
        let since_ms = self.cluster.now_ms - (self.cluster.limit.window_ms - SLACK_MS);
        for limit_counter in 0..LIMIT_COUNTERS {
            let mut largest: BTreeMap<u64, u64> = BTreeMap::new();
            for (_, payment) in self.signed.iter().filter(|(at_ms, _)| *at_ms > since_ms) {
                let known = largest.entry(payment.input).or_default();
                *known = (*known).max(payment.amounts[limit_counter]);
            }
            let signed: u64 = largest.values().sum();
            if signed > LIMIT {
                let hostile = self.hostile.len();
                return Err(format!("{signed} of {LIMIT} signed with {hostile} hostile nodes"));
            }
        }
        Ok(())
    }
}

/// Drops the oldest item when there are more than [`KEPT`].
fn keep_last<T>(all: &mut Vec<T>) {
    if all.len() > KEPT {
        all.remove(0);
    }
}

/// Returns whether the hostile members are below the threshold; otherwise they could sign alone.
fn is_safe(hostile: &BTreeSet<usize>, members: &[usize], threshold: u16) -> bool {
    members.iter().filter(|node| hostile.contains(node)).count() < usize::from(threshold)
}
