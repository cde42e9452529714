//! The discrete-event loop that runs one schedule. Everything that happens is a timed event.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_node_state::governance::decision::Decision;
use quorate_node_state::id::CeremonyId;

use crate::simulator::bug::Bug;
use crate::simulator::checks::{Checks, Violation};
use crate::simulator::cluster::Cluster;
use crate::simulator::coordinator::reshare::Change;
use crate::simulator::coordinator::{self, Coordinator, Outcome, Task};
use crate::simulator::counters::Counters;
use crate::simulator::disk::DiskImage;
use crate::simulator::misbehaviour::Misbehaviour;
use crate::simulator::mutant::MutantGuard;
use crate::simulator::network::{Network, NetworkFaults};
use crate::simulator::node::{self, Node, NodeEffect, NodeEvent};
use crate::simulator::schedule::{Operation, Schedule};
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::treasury::{NOW, RequestKind, Treasury};
use crate::simulator::wire::{Address, Body, NewKey, short};
use crate::simulator::{memo, pregenerated};

/// Time that a schedule waits for an operation.
const PATIENCE_MS: u64 = 30_000;
/// Time allowed for all work to complete after faults stop.
const REST_MS: u64 = 120_000;
/// Time within which a restored node has asked its peers at least once.
const ASK_AGAIN_MS: u64 = 2 * node::SLOW_RETRY_MS;
/// Maximum number of events in one schedule.
const MAX_EVENTS: u64 = 60_000;

enum Event {
    Deliver {
        from: Address,
        to: Address,
        body: Body,
    },
    /// A disk write completes: the node, and the boot in which it began.
    Synced(usize, u64),
    Pulse(usize, u64),
    CoordinatorPulse(u64),
    Restart(Address),
    NetworkFaults,
}

/// The planned outcome of a write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteOutcome {
    Synced,
    /// The node crashes after the sync, before acting on it.
    Crash,
}

/// The result of a schedule.
pub(crate) struct Report {
    pub(crate) counters: Counters,
    pub(crate) broken: Option<Violation>,
    pub(crate) trace: Vec<String>,
}

pub(crate) struct World {
    schedule: Schedule,
    cluster: Rc<Cluster>,
    dice: SeededRng,
    now_ms: u64,
    queue: BTreeMap<(u64, u64), Event>,
    sequence: u64,
    nodes: Vec<Node>,
    lives: Vec<u64>,
    fates: Vec<WriteOutcome>,
    misbehaviours: BTreeMap<usize, Misbehaviour>,
    coordinator: Coordinator,
    coordinator_life: u64,
    coordinator_is_up: bool,
    network: Network,
    /// The policy, once there is a key, and the decision that puts it into force.
    treasury: Option<(Rc<Treasury>, Decision)>,
    /// Approved reshares, with their approval times.
    orders: BTreeMap<CeremonyId, u64>,
    backups: BTreeMap<usize, DiskImage>,
    checks: Checks,
    requests: u64,
    trace: Option<Vec<String>>,
}

impl World {
    /// Runs the schedule of a seed.
    pub(crate) fn play(seed: u64, bug: Bug, wants_trace: bool) -> Report {
        memo::forget();
        let _mutant = MutantGuard::new(Some(bug));
        let mut world = Self::new(seed, bug, wants_trace);
        let broken = world.run().err();
        if let Some(broken) = &broken {
            world.note(|| format!("VIOLATION: {broken}"));
        }
        Report { counters: world.checks.counters, broken, trace: world.trace.unwrap_or_default() }
    }

    fn new(seed: u64, bug: Bug, wants_trace: bool) -> Self {
        let mut dice = SeededRng::new(seed);
        let mut schedule = Schedule::draw(&mut dice);
        bug.favour(&mut schedule);
        let made = schedule.has_key.then(|| {
            pregenerated::key(schedule.purpose, schedule.threshold, schedule.members.len() as u16)
        });
        let first = made.as_ref().map_or(&[][..], |made| &made.identities);
        let cluster = Rc::new(Cluster::new(first, (schedule.threshold, schedule.nodes), &mut dice));
        let nodes: Vec<Node> = (0..schedule.nodes)
            .map(|place| Node::new(place, &cluster, dice.below(60_000), bug))
            .collect();
        let misbehaviours = schedule.malicious.iter().map(|node| (*node, Misbehaviour::default()));
        let checks = Checks::new(&cluster, &schedule, dice.fork());
        let mut world = Self {
            misbehaviours: misbehaviours.collect(),
            coordinator: Coordinator::new(&cluster, schedule.malicious_coordinator),
            coordinator_life: 0,
            coordinator_is_up: true,
            network: Network::new(schedule.faults),
            lives: vec![0; nodes.len()],
            fates: vec![WriteOutcome::Synced; nodes.len()],
            nodes,
            now_ms: NOW,
            queue: BTreeMap::new(),
            sequence: 0,
            treasury: None,
            orders: BTreeMap::new(),
            backups: BTreeMap::new(),
            checks,
            requests: 0,
            trace: wants_trace.then(Vec::new),
            dice,
            cluster,
            schedule,
        };
        let schedule = world.schedule.clone();
        world.note(|| format!("{schedule:?}"));
        if let Some(made) = made {
            for (node, disk) in made.disks.iter().enumerate() {
                world.nodes[node].disk.restore(disk.clone());
            }
            world.checks.adopt(made.request, &schedule.members, &made.parts);
            world.coordinator.adopt(made.request, &schedule.members, &made.package, &made.parts);
            world.set_policy(Rc::clone(&made.treasury));
        }
        for node in 0..world.nodes.len() {
            world.start(node);
        }
        world.after(1, Event::CoordinatorPulse(0));
        world.after(50, Event::NetworkFaults);
        world
    }

    fn run(&mut self) -> Result<(), Violation> {
        if !self.schedule.has_key {
            let order = NewKey {
                request: CeremonyId::from_bytes([0; 32]),
                attempt: 0,
                purpose: self.schedule.purpose,
                threshold: self.schedule.threshold,
                members: self.schedule.members.clone(),
            };
            self.coordinator.begin(Task::MakeKey(order));
            self.run_until_idle(PATIENCE_MS)?;
        }
        // Careful operators back up a new key at once.
        if self.dice.chance(500) {
            (0..self.nodes.len()).for_each(|node| self.back_up(node));
        }
        let operations = self.schedule.operations.clone();
        for operation in
            operations.into_iter().filter(|_| self.treasury.is_some()).collect::<Vec<_>>()
        {
            self.perform(operation)?;
        }
        self.rest()
    }

    /// Stops all faults and checks liveness: all started work must complete, and the key must sign.
    fn rest(&mut self) -> Result<(), Violation> {
        self.note(|| "all faults stop".to_owned());
        self.network.faults = NetworkFaults::default();
        self.network.heal();
        self.coordinator.become_honest();
        (self.schedule.crashes, self.schedule.random_crashes, self.schedule.full_disks) = (0, 0, 0);
        for node in &mut self.nodes {
            node.disk.full = false;
        }
        self.run_until_idle(REST_MS)?;
        let deadline = self.now_ms + REST_MS;
        while !self.coordinator.is_settled(self.checks.lost()) && self.now_ms < deadline {
            self.step()?;
        }
        if !self.coordinator.is_settled(self.checks.lost()) {
            return Err("a complete key does not reach all of its members".to_owned());
        }
        // Let restored nodes get confirmed before skipping the hours that their quota needs to
        // recover.
        let until = self.now_ms + ASK_AGAIN_MS;
        while self.now_ms < until && self.nodes.iter().any(Node::is_catching_up) {
            self.step()?;
        }
        // Let all earlier payments leave the window.
        self.pass(2 * 3_600_000)?;
        let has_key = self.treasury.is_some();
        if !has_key && self.schedule.malicious.is_empty() {
            return Err("key generation fails without faults or malicious nodes".to_owned());
        }
        let able = self.coordinator.active().is_some_and(|active| self.checks.may_sign(active));
        if has_key && able {
            let before = self.checks.counters.signatures;
            self.ask(RequestKind::Small);
            self.run_until_idle(REST_MS)?;
            if self.checks.counters.signatures == before {
                return Err("signing fails without faults".to_owned());
            }
            if self.schedule.malicious.is_empty() && self.dice.chance(300) {
                let before = self.checks.counters.refreshes;
                self.perform(Operation::Refresh)?;
                self.run_until_idle(REST_MS)?;
                if self.checks.counters.refreshes == before {
                    return Err("refresh fails without faults".to_owned());
                }
            }
        }
        Ok(())
    }

    fn perform(&mut self, operation: Operation) -> Result<(), Violation> {
        self.note(|| format!("{operation:?}"));
        match operation {
            Operation::Refresh => {
                if let Some(active) = self.coordinator.active() {
                    let members = self.cluster.members_of(active);
                    let threshold = active.params().threshold();
                    self.reshare(members, threshold);
                }
            }
            Operation::Reshare(count, threshold) => {
                let all: Vec<usize> = (0..self.nodes.len()).collect();
                let members = self.dice.some(&all, count);
                let honest =
                    members.iter().filter(|node| !self.schedule.malicious.contains(node)).count();
                let liars = members.len() - honest;
                // Committees with more malicious members than they tolerate are out of scope.
                if honest >= usize::from(threshold)
                    && liars < usize::from(threshold)
                    && members.len() == count
                {
                    self.reshare(members, threshold);
                }
            }
            Operation::LoseDisk => {
                let node = self.dice.place(self.nodes.len());
                self.lose_disk(node, DiskImage::default())?;
            }
            Operation::BackUp => {
                let node = self.dice.place(self.nodes.len());
                self.back_up(node);
            }
            Operation::Restore => {
                let node = self.dice.place(self.nodes.len());
                if !self.backups.contains_key(&node) {
                    self.back_up(node);
                }
                let image = self.backups[&node].clone();
                self.lose_disk(node, image)?;
                self.ask(RequestKind::Small);
            }
            Operation::Wait(ms) => return self.pass(ms),
            Operation::Sign(kind) => self.ask(kind),
            Operation::Burst(count) => (0..count).for_each(|_| self.ask(RequestKind::Small)),
        }
        // The next operation often overlaps this one.
        let patience = if self.dice.chance(400) { self.dice.below(500) } else { PATIENCE_MS };
        self.run_until_idle(patience)
    }

    fn reshare(&mut self, members: Vec<usize>, threshold: u16) {
        let absent = self.dice.place(self.nodes.len());
        let change =
            Change { members, threshold, absent: BTreeSet::from([absent]), issued_ms: self.now_ms };
        self.note(|| format!("{change:?}"));
        self.coordinator.begin(Task::Reshare(change));
    }

    /// Loses a disk, unless the key could not survive that.
    fn lose_disk(&mut self, node: usize, instead: DiskImage) -> Result<(), Violation> {
        let disks: Vec<&DiskImage> = self.nodes.iter().map(|node| node.disk.synced()).collect();
        if !self.checks.may_lose(node, &disks) {
            return Ok(());
        }
        if instead.has_no_keys() {
            self.checks.counters.lost_disks += 1;
            self.note(|| format!("node {node} loses its disk"));
        } else {
            self.checks.counters.restores += 1;
            self.note(|| format!("node {node} is restored from its backup"));
        }
        self.crash(node)?;
        self.nodes[node].replace_disk(instead, self.now_ms);
        self.checks.on_lost(node);
        self.checks.on_disk(node, self.nodes[node].disk.synced())?;
        // With `TrustsBackups`, the quota check would otherwise fail before the check for the stale
        // share.
        let lost_ms = (!self.nodes[node].trusts_backups()).then_some(self.now_ms);
        self.checks.on_restored(node, lost_ms);
        Ok(())
    }

    fn back_up(&mut self, node: usize) {
        let image = node::restore::backup(self.nodes[node].disk.synced());
        self.note(|| format!("backup of node {node}"));
        self.backups.insert(node, image);
    }

    fn ask(&mut self, kind: RequestKind) {
        let Some((treasury, _)) = &self.treasury else {
            return;
        };
        let package = self.coordinator.first_key().expect("a key with a policy");
        self.requests += 1;
        let number = self.requests;
        let request = treasury.request(package, self.now_ms, number, kind, &mut self.dice);
        self.checks.on_request(&request);
        self.note(|| format!("submitted {}, {kind:?}", short(&request.intent.digest())));
        self.coordinator.begin(Task::Sign(Box::new(request)));
    }

    /// Runs until the coordinator is idle or the time limit is reached.
    fn run_until_idle(&mut self, patience_ms: u64) -> Result<(), Violation> {
        let deadline = self.now_ms + patience_ms;
        while !self.coordinator.is_idle() && self.now_ms < deadline {
            self.step()?;
        }
        Ok(())
    }

    /// Advances time.
    fn pass(&mut self, ms: u64) -> Result<(), Violation> {
        let deadline = self.now_ms + ms;
        // Long waits skip their pulses.
        while self
            .queue
            .first_key_value()
            .is_some_and(|((at, _), _)| *at < deadline.min(self.now_ms + 3_000))
        {
            self.step()?;
            if self.now_ms + 3_000 < deadline && self.is_quiet() {
                break;
            }
        }
        self.now_ms = self.now_ms.max(deadline);
        Ok(())
    }

    /// Returns whether only idle timer events are queued.
    fn is_quiet(&self) -> bool {
        self.queue.values().all(|event| match event {
            Event::NetworkFaults | Event::CoordinatorPulse(_) => true,
            Event::Pulse(node, _) => !self.nodes[*node].has_runs(),
            _ => false,
        })
    }

    fn step(&mut self) -> Result<(), Violation> {
        let Some(((at, _), event)) = self.queue.pop_first() else {
            return Err("the event queue is empty".to_owned());
        };
        self.now_ms = self.now_ms.max(at);
        self.checks.counters.steps += 1;
        if self.checks.counters.steps > MAX_EVENTS {
            return Err("the schedule exceeded the event limit".to_owned());
        }
        match event {
            Event::Deliver { from, to, body } => self.deliver(from, to, body)?,
            Event::Synced(node, life) => self.synced(node, life)?,
            Event::Pulse(node, life) => {
                if self.lives[node] == life {
                    self.with_node(node, |node, context| node.on_pulse(context))?;
                }
            }
            Event::CoordinatorPulse(life) => {
                if self.coordinator_life == life && self.coordinator_is_up {
                    self.with_coordinator(Coordinator::on_pulse)?;
                    self.after(coordinator::PULSE_MS, Event::CoordinatorPulse(life));
                }
            }
            Event::Restart(Address::Coordinator) => {
                self.coordinator_is_up = true;
                self.after(1, Event::CoordinatorPulse(self.coordinator_life));
            }
            Event::Restart(Address::Node(node)) => self.start(node),
            Event::NetworkFaults => self.faults(),
        }
        if self.dice.below(10_000) < self.schedule.random_crashes {
            match self.dice.place(self.nodes.len() + 1).checked_sub(1) {
                Some(node) => self.crash(node)?,
                None => self.crash_coordinator(),
            }
        }
        let disks: Vec<&DiskImage> = self.nodes.iter().map(|node| node.disk.synced()).collect();
        self.checks.check_keys(&disks)
    }

    fn deliver(&mut self, from: Address, to: Address, body: Body) -> Result<(), Violation> {
        match to {
            Address::Node(node) if self.nodes[node].memory.is_some() => {
                self.note(|| format!("{from:?} -> {to:?}: {}", body.label()));
                self.with_node(node, |node, context| node.receive(from, body, context))
            }
            Address::Coordinator if self.coordinator_is_up => {
                self.note(|| format!("{from:?} -> {to:?}: {}", body.label()));
                let Address::Node(from) = from else {
                    return Ok(());
                };
                if matches!(body, Body::Refused { .. }) {
                    self.checks.counters.refusals += 1;
                }
                self.with_coordinator(|coordinator, context| {
                    coordinator.receive(from, body, context);
                })
            }
            _ => {
                self.checks.counters.drops += 1;
                Ok(())
            }
        }
    }

    fn synced(&mut self, node: usize, life: u64) -> Result<(), Violation> {
        if self.lives[node] != life {
            return Ok(());
        }
        let done = self.nodes[node].disk.sync();
        self.checks.on_disk(node, self.nodes[node].disk.synced())?;
        if self.fates[node] == WriteOutcome::Crash {
            self.note(|| format!("node {node} crashes after a write"));
            return self.crash(node);
        }
        self.with_node(node, |node, context| node.on_synced(done, context))
    }

    fn with_node(
        &mut self,
        place: usize,
        act: impl FnOnce(&mut Node, &mut node::Context<'_>),
    ) -> Result<(), Violation> {
        let mut out = Vec::new();
        let mut context = node::Context {
            now_ms: self.now_ms,
            policy: self.treasury.as_ref().map(|(_, decision)| decision),
            orders: &self.orders,
            out: &mut out,
        };
        act(&mut self.nodes[place], &mut context);
        for effect in out {
            match effect {
                NodeEffect::Die => {
                    self.note(|| format!("node {place} exits to restart"));
                    return self.crash(place);
                }
                NodeEffect::Send(to, body) => self.send_from_node(place, to, body)?,
                NodeEffect::Wake(ms) => self.after(ms, Event::Pulse(place, self.lives[place])),
                NodeEffect::NodeEvent(note) => {
                    if let NodeEvent::Trace(line) = &note {
                        self.note(|| format!("node {place}: {line}"));
                    }
                    let disk = self.nodes[place].disk.synced();
                    self.checks.on_note(place, &note, disk, self.now_ms)?;
                }
            }
        }
        self.start_writing(place)
    }

    fn send_from_node(&mut self, place: usize, to: Address, body: Body) -> Result<(), Violation> {
        let disk = self.nodes[place].disk.synced();
        self.checks.on_send(place, &body, disk, self.now_ms)?;
        let body = match self.misbehaviours.get_mut(&place) {
            Some(misbehaviour) => {
                misbehaviour.tamper(&self.cluster, place, to, body, &mut self.dice)
            }
            None => Some(body),
        };
        if let Some(body) = body {
            self.send(Address::Node(place), to, &body);
        }
        Ok(())
    }

    /// Starts a node's queued disk write, and injects crashes before, during or after it.
    fn start_writing(&mut self, place: usize) -> Result<(), Violation> {
        if !self.nodes[place].disk.is_due() {
            return Ok(());
        }
        let crashes = self.dice.chance(self.schedule.crashes);
        let moment = self.dice.below(3);
        if crashes && moment == 0 {
            self.note(|| format!("node {place} crashes before a write"));
            return self.crash(place);
        }
        self.nodes[place].disk.write();
        if crashes && moment == 1 {
            self.note(|| format!("node {place} crashes during a write"));
            return self.crash(place);
        }
        self.fates[place] = if crashes { WriteOutcome::Crash } else { WriteOutcome::Synced };
        let takes = self.dice.between(1, 25);
        self.after(takes, Event::Synced(place, self.lives[place]));
        Ok(())
    }

    fn crash(&mut self, place: usize) -> Result<(), Violation> {
        if self.nodes[place].memory.is_none() {
            return Ok(());
        }
        self.checks.counters.crashes += 1;
        self.note(|| format!("node {place} is down"));
        self.lives[place] += 1;
        self.nodes[place].stop();
        self.nodes[place].disk.crash(&mut self.dice);
        self.checks.on_disk(place, self.nodes[place].disk.synced())?;
        let pause = self.dice.between(10, 4_000);
        self.after(pause, Event::Restart(Address::Node(place)));
        Ok(())
    }

    fn start(&mut self, place: usize) {
        self.note(|| format!("node {place} starts"));
        self.lives[place] += 1;
        self.fates[place] = WriteOutcome::Synced;
        let rng = self.dice.fork();
        self.nodes[place].start(rng, self.now_ms);
        self.after(1, Event::Pulse(place, self.lives[place]));
    }

    fn crash_coordinator(&mut self) {
        if self.coordinator_is_up {
            self.note(|| "the coordinator is down".to_owned());
            self.coordinator_is_up = false;
            self.coordinator_life += 1;
            self.coordinator.crash();
            let pause = self.dice.between(10, 3_000);
            self.after(pause, Event::Restart(Address::Coordinator));
        }
    }

    fn with_coordinator(
        &mut self,
        act: impl FnOnce(&mut Coordinator, &mut coordinator::Context<'_>),
    ) -> Result<(), Violation> {
        let (mut out, mut accused) = (Vec::new(), Vec::new());
        let mut context = coordinator::Context {
            now_ms: self.now_ms,
            dice: &mut self.dice,
            out: &mut out,
            orders: &mut self.orders,
            accused: &mut accused,
        };
        act(&mut self.coordinator, &mut context);
        self.checks.on_accused(&accused, "the coordinator")?;
        for (to, body) in out {
            match &body {
                Body::NewKey(order) => self.checks.on_order(order.request, &order.members),
                Body::Reshare(call) => self.checks.on_reshare_order(&call.request, &self.orders),
                _ => {}
            }
            self.send(Address::Coordinator, to, &body);
        }
        for outcome in self.coordinator.finished() {
            match outcome {
                Outcome::Key => self.install_policy(),
                Outcome::Reshared => {
                    if self.coordinator.was_refresh() {
                        self.checks.counters.refreshes += 1;
                    } else {
                        self.checks.counters.reshares += 1;
                    }
                    let now = self.coordinator.active().map(quorate_core::lineage::Sharing::of);
                    self.note(|| format!("reshared: {now:?}"));
                }
                Outcome::Signed(digest, signature) => {
                    self.checks.on_signature(&digest, signature.as_bytes())?;
                    self.note(|| format!("signed {}", short(&digest)));
                }
                Outcome::Failed(why) => self.note(|| format!("failed: {why}")),
            }
        }
        Ok(())
    }

    fn install_policy(&mut self) {
        let Some(package) = &self.coordinator.key else {
            return;
        };
        let key = package.key_id();
        self.set_policy(Rc::new(Treasury::new(&key, package.purpose())));
        self.note(|| format!("the policy for key {} is in force", short(key.as_bytes())));
    }

    fn set_policy(&mut self, treasury: Rc<Treasury>) {
        let decision = treasury.decision(&self.cluster.locals[0].cluster);
        self.treasury = Some((treasury, decision));
    }

    fn faults(&mut self) {
        if self.network.change(self.nodes.len(), &mut self.dice) {
            self.checks.counters.partitions += 1;
        }
        if self.schedule.full_disks > 0 {
            for node in &mut self.nodes {
                if self.dice.chance(self.schedule.full_disks) {
                    node.disk.full = !node.disk.full;
                }
            }
        }
        self.after(400, Event::NetworkFaults);
    }

    fn send(&mut self, from: Address, to: Address, body: &Body) {
        let arrivals = self.network.arrivals(from, to, &mut self.dice);
        match arrivals.len() {
            0 => self.checks.counters.drops += 1,
            1 => {}
            _ => self.checks.counters.duplicates += 1,
        }
        for delay in arrivals {
            let body = body.clone();
            self.after(delay, Event::Deliver { from, to, body });
        }
    }

    fn after(&mut self, ms: u64, event: Event) {
        self.sequence += 1;
        self.queue.insert((self.now_ms + ms, self.sequence), event);
    }

    fn note(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            let at = self.now_ms - NOW;
            trace.push(format!("{:>5}.{:03} {}", at / 1000, at % 1000, line()));
        }
    }
}
