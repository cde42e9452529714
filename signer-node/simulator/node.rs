//! A signer node without sockets, on a disk and a clock that the schedule controls.
//!
//! Verdicts, reservations and the choice of the signing share are those of the real state, which is
//! loaded from the disk at every start. The ceremonies around it, and the order of writing and
//! sending, are a model that calls `mpc-core` as the engine does.

mod generate;
mod keyring;
mod pairs;
pub(crate) mod reshare;
pub(crate) mod restore;
mod sign;

pub(crate) use sign::signing_request;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::dkg::{self, DkgOutput};
use quorate_core::id::{Attempt, Epoch, KeyId, NodeId};
use quorate_core::identity::IdentityKey;
use quorate_core::keys::KeyShare;
use quorate_core::lineage::{Lineage, Sharing};
use quorate_core::reshare::{Output as Reshared, Resharing};
use quorate_core::session::{Effects, Held, Inbound, Outbound, Recipient, Session as _, Step};
use quorate_core::{Error, Fault};
use quorate_node_state::effects::Effects as StateEffects;
use quorate_node_state::governance::decision::Decision;
use quorate_node_state::id::{CeremonyId, RequestDigest};
use quorate_node_state::keyring::restore::RestoreAttestation;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng as _;

use crate::clock::Now;
use crate::simulator::bug::Bug;
use crate::simulator::cluster::Cluster;
use crate::simulator::disk::{Answer, Change, Disk, DiskImage, Ticket, Transaction};
use crate::simulator::key_change::KeyChange;
use crate::simulator::state_node::{StateNode, correct_reading};
use crate::simulator::treasury::GENESIS_MS;
use crate::simulator::wire::{Address, Body, NewKey, RunKind, RunName};

/// Time limit of a protocol round.
pub(crate) const ROUND_MS: u64 = 1_500;
/// Interval at which a node checks its deadlines and resends messages that may have been lost.
const PULSE_MS: u64 = 200;
/// Number of pulses during which a restored node asks its peers for confirmation on every pulse.
const ASKS: u32 = 30;
/// Interval between confirmation requests after that.
pub(crate) const SLOW_RETRY_MS: u64 = 30_000;
/// Number of silent pulses after which a run resends all its messages.
const PULSES_TO_REPEAT: u32 = 3;
/// Maximum number of buffered messages for runs that have not started.
const MAX_EARLY: usize = 64;

/// An effect that a node requests from the simulation.
pub(crate) enum NodeEffect {
    Send(Address, Body),
    /// Wake the node after this many milliseconds.
    Wake(u64),
    NodeEvent(NodeEvent),
    /// The process exits and is restarted.
    Die,
}

/// A node event that is reported to the checks.
pub(crate) enum NodeEvent {
    /// The node releases a signature share.
    Released(Released),
    /// The node blames other nodes.
    Accused { culprits: Vec<NodeId>, fault: Fault, evidence: Option<Vec<u8>>, members: Vec<usize> },
    /// A line for the trace.
    Trace(String),
}

/// A released signature share.
pub(crate) struct Released {
    pub(crate) key: KeyId,
    /// The intent that it is for.
    pub(crate) digest: RequestDigest,
    /// The row that must be durable.
    pub(crate) row: Vec<u8>,
    /// The digest of the signing package, including its commitments.
    pub(crate) package: [u8; 32],
    pub(crate) commitment: Vec<u8>,
    pub(crate) signers: BTreeSet<NodeId>,
    pub(crate) epoch: u32,
    pub(crate) attempt: u32,
}

/// The context passed to a node with every input.
pub(crate) struct Context<'a> {
    /// The true time; a node's own clock differs from it.
    pub(crate) now_ms: u64,
    /// The decision that puts the policy into force, once there is one.
    pub(crate) policy: Option<&'a Decision>,
    /// Digests of approved reshares, with their approval times.
    pub(crate) orders: &'a BTreeMap<CeremonyId, u64>,
    pub(crate) out: &'a mut Vec<NodeEffect>,
}

impl Context<'_> {
    pub(super) fn tell(&mut self, body: Body) {
        self.out.push(NodeEffect::Send(Address::Coordinator, body));
    }

    pub(super) fn say(&mut self, line: impl Into<String>) {
        self.out.push(NodeEffect::NodeEvent(NodeEvent::Trace(line.into())));
    }
}

/// One node, with its durable and volatile state.
pub(crate) struct Node {
    pub(crate) place: usize,
    pub(crate) id: NodeId,
    identity: Arc<IdentityKey>,
    cluster: Rc<Cluster>,
    pub(crate) disk: Disk,
    /// Offset of its clock ahead of the true time.
    ahead_ms: u64,
    /// Its clock reading at the last start or input; 0 before the first start.
    now_ms: u64,
    /// The time of its last disk loss, by its own clock.
    lost_ms: u64,
    bug: Bug,
    pairs: pairs::Pairs,
    pub(crate) memory: Option<Memory>,
}

/// The volatile state of a running node.
pub(crate) struct Memory {
    real: StateNode,
    boot: [u8; 16],
    rng: ChaCha20Rng,
    /// The random number generator for nonces.
    nonces: ChaCha20Rng,
    runs: BTreeMap<RunName, Run>,
    early: VecDeque<(usize, RunName, Vec<u8>)>,
    keys: BTreeMap<KeyId, Key>,
    /// This node's parts of certificates, by request.
    parts: BTreeMap<CeremonyId, Vec<u8>>,
    waiting: BTreeMap<Ticket, AfterSync>,
    /// Changes of the keyring whose rows are not durable yet.
    key_changes: BTreeMap<Ticket, KeyChange>,
    /// The last attestation of each peer since this start.
    attestations: BTreeMap<usize, RestoreAttestation>,
    /// Number of times that peers were asked to confirm restored keys.
    asked: u32,
    /// The time of the next pulse; 0 if none is scheduled.
    wakes_ms: u64,
}

/// A key as the modelled ceremonies know it.
pub(crate) struct Key {
    /// The key generation request; zero at a node that did not take part in it.
    request: CeremonyId,
    lineage: Lineage,
    /// The share that this node deals: that of the active sharing, once that is durable.
    share: Option<Arc<KeyShare>>,
    /// This node's parts of certificates that are still incomplete here, by request digest.
    prepared: BTreeMap<CeremonyId, (Sharing, Vec<u8>)>,
}

impl Key {
    fn new(request: CeremonyId, lineage: Lineage, share: Option<Arc<KeyShare>>) -> Self {
        Self { request, lineage, share, prepared: BTreeMap::new() }
    }
}

/// The state machine of a run.
enum Session {
    Generate(Box<dkg::KeyGeneration>),
    Reshare(Box<Resharing>),
}

impl Session {
    fn deadline_ms(&self) -> Option<u64> {
        match self {
            Self::Generate(session) => session.deadline_ms(),
            Self::Reshare(session) => session.deadline_ms(),
        }
    }
}

/// A protocol run.
struct Run {
    session: Session,
    members: Vec<usize>,
    /// The position of the sharing that a reshare creates.
    place: Option<(KeyId, (Epoch, Attempt))>,
    said: Vec<Outbound>,
    /// Pulses since it last sent a new message.
    silent_pulses: u32,
    /// A step is waiting for the disk; incoming messages are queued until it completes.
    is_writing: bool,
    inbox: VecDeque<Inbound>,
}

/// The action to take when a disk write completes.
enum AfterSync {
    Generate(RunName, Box<Held<Effects<DkgOutput>>>),
    Reshare(RunName, Box<Held<Effects<Reshared>>>),
    Certified(CeremonyId, Box<Held<Effects<DkgOutput>>>),
    Moved(Box<Held<Effects<KeyId>>>),
    Release(Box<sign::PendingShare>),
    /// Forget the announcement of this request if the write failed.
    Announced(RequestDigest),
    /// Send this message to the coordinator.
    Tell(Box<Body>),
    Nothing,
}

/// The output of a protocol.
trait ProtocolOutput: Sized {
    /// Wraps the effects that wait for a disk write.
    fn wait(name: RunName, held: Held<Effects<Self>>) -> AfterSync;
    /// Handles the output once it is durable.
    fn arrive(self, node: &mut Node, name: RunName, context: &mut Context<'_>);
}

impl Node {
    pub(crate) fn new(place: usize, cluster: &Rc<Cluster>, ahead_ms: u64, bug: Bug) -> Self {
        Self {
            place,
            id: cluster.nodes[place],
            identity: Arc::clone(&cluster.identities[place]),
            cluster: Rc::clone(cluster),
            disk: Disk::default(),
            ahead_ms,
            now_ms: 0,
            lost_ms: 0,
            bug,
            pairs: pairs::Pairs::default(),
            memory: None,
        }
    }

    /// Returns the time by the node's own clock.
    fn clock(&self, context: &Context<'_>) -> u64 {
        context.now_ms + self.ahead_ms
    }

    /// Starts the process, loading all state from the disk.
    pub(crate) fn start(&mut self, mut rng: ChaCha20Rng, now_ms: u64) {
        let mut boot = [0; 16];
        rand_core::Rng::fill_bytes(&mut rng, &mut boot);
        let mut seed = [0; 32];
        rand_core::Rng::fill_bytes(&mut rng, &mut seed);
        if self.bug == Bug::RepeatsNonces {
            seed = *self.id.as_bytes();
        }
        let is_first = self.now_ms == 0;
        self.now_ms = now_ms + self.ahead_ms;
        let reading = correct_reading(if is_first { GENESIS_MS } else { self.now_ms });
        let rows = self.disk.state_rows();
        let real = StateNode::start(&self.cluster.locals[self.place], rows.clone(), reading);
        // The rows that a start writes are durable before it continues.
        rows.clone_from(&real.store.lock());
        let image = self.disk.synced();
        let mut memory = Memory {
            real,
            boot,
            rng,
            nonces: ChaCha20Rng::from_seed(seed),
            runs: BTreeMap::new(),
            early: VecDeque::new(),
            keys: generate::load(image),
            parts: BTreeMap::new(),
            waiting: BTreeMap::new(),
            key_changes: BTreeMap::new(),
            attestations: BTreeMap::new(),
            asked: 0,
            wakes_ms: 0,
        };
        reshare::load(image, &mut memory);
        self.memory = Some(memory);
    }

    /// Returns whether the node wrongly treats a backup as its complete state, reservations
    /// included.
    pub(crate) fn trusts_backups(&self) -> bool {
        self.bug == Bug::TrustsBackups
    }

    /// Replaces a lost disk with one that is restored from this backup.
    pub(crate) fn replace_disk(&mut self, backup: DiskImage, now_ms: u64) {
        self.lost_ms = now_ms + self.ahead_ms;
        self.disk.restore(restore::restored(backup, &self.id, self.lost_ms));
    }

    /// Kills the process, discarding its volatile state.
    pub(crate) fn stop(&mut self) {
        self.memory = None;
    }

    /// Handles a message. The node must be running.
    pub(crate) fn receive(&mut self, from: Address, body: Body, context: &mut Context<'_>) {
        self.now_ms = self.clock(context);
        self.install_policy(context);
        match body {
            Body::Peer { run, envelope } => {
                if let Address::Node(from) = from {
                    self.on_peer(from, run, envelope, context);
                }
            }
            Body::NewKey(order) => self.on_new_key(order, context),
            Body::Certify { request, parts } => self.on_certify(request, &parts, context),
            Body::Query => self.on_query(context),
            Body::Announce(intent) => self.on_announce(&intent),
            Body::Prepare { key, digest } => self.on_prepare(key, digest, context),
            Body::Sign(call) => self.on_sign(&call, context),
            Body::QuotaQuery(digest) => self.on_quota_query(digest, context),
            Body::Reserve(call) => self.on_reserve(&call, context),
            Body::Reshare(call) => self.on_reshare(&call, context),
            Body::ReshareParts { key, sharing, parts } => {
                self.on_reshare_parts(key, &sharing, &parts, context);
            }
            Body::Attest { key, challenge } => {
                if let Address::Node(from) = from {
                    self.on_attest(from, key, challenge, context);
                }
            }
            Body::Attested { challenge, attestation } => {
                if let Address::Node(from) = from {
                    self.on_attested(from, challenge, attestation, context);
                }
            }
            Body::Activate { key, certificate } => self.on_activate(key, &certificate, context),
            Body::Part { .. }
            | Body::ResharePart { .. }
            | Body::Standing { .. }
            | Body::Active { .. }
            | Body::Failed { .. }
            | Body::Commitments { .. }
            | Body::RemainingQuota { .. }
            | Body::Proof { .. }
            | Body::Share { .. }
            | Body::Refused { .. } => {}
        }
        self.keep_awake(context);
    }

    /// Puts the policy into force if this node lacks it. Its replication is not simulated.
    fn install_policy(&mut self, context: &Context<'_>) {
        let real = &mut self.memory.as_mut().expect("a running node").real;
        let book = real.state.governance.book();
        if let Some(decision) = context.policy.filter(|_| book.newest().is_none()) {
            self.disk.state_rows().commit(decision.rows(book), Some(real.clock.mark())).unwrap();
            real.apply_decision(decision);
        }
    }

    /// Handles completed disk writes.
    pub(crate) fn on_synced(&mut self, done: Vec<(Ticket, Answer)>, context: &mut Context<'_>) {
        self.now_ms = self.clock(context);
        self.update_state(&done);
        for (ticket, answer) in done {
            let Some(then) = self.memory().waiting.remove(&ticket) else {
                continue;
            };
            match then {
                AfterSync::Nothing => {}
                AfterSync::Generate(run, held) => match released(answer, *held) {
                    Ok(effects) => {
                        self.report_part(&run.request, context);
                        self.carry_out(run, effects, context);
                    }
                    Err(why) => self.give_up(run, why, context),
                },
                AfterSync::Reshare(run, held) => match released(answer, *held) {
                    // A higher sharing has become active meanwhile: the prepared share is gone, so
                    // its messages are not sent.
                    Ok(effects) if effects.output.is_none() && self.is_over(&run) => {
                        self.give_up(run, "a higher sharing is active".to_owned(), context);
                    }
                    Ok(effects) => self.carry_out(run, effects, context),
                    // The lineage in memory is ahead of the disk: restart and reload it.
                    Err(_) => context.out.push(NodeEffect::Die),
                },
                AfterSync::Moved(held) => {
                    match released(answer, *held).map(|effects| effects.output) {
                        Ok(Some(key)) => self.use_active_share(key, context),
                        _ => context.out.push(NodeEffect::Die),
                    }
                }
                AfterSync::Certified(request, held) => {
                    if let Ok(effects) = released(answer, *held) {
                        self.activate(request, effects.output, context);
                    }
                }
                AfterSync::Tell(body) => {
                    if answer.is_durable() {
                        context.tell(*body);
                    }
                }
                AfterSync::Release(pending) => {
                    self.on_debited(*pending, answer.is_durable(), context);
                }
                AfterSync::Announced(digest) => {
                    if !answer.is_durable() {
                        self.memory().real.state.requests.forget(&digest);
                    }
                }
            }
        }
        self.keep_awake(context);
    }

    /// Handles a timer tick.
    pub(crate) fn on_pulse(&mut self, context: &mut Context<'_>) {
        let now = self.clock(context);
        self.now_ms = now;
        // This pulse was superseded by an earlier one.
        if now < self.memory().wakes_ms {
            return;
        }
        self.memory().wakes_ms = 0;
        let due = |(name, run): (&RunName, &Run)| {
            let deadline = run.session.deadline_ms().filter(|_| !run.is_writing);
            deadline.is_some_and(|at| at <= now).then_some(*name)
        };
        let due: Vec<RunName> = self.memory().runs.iter().filter_map(due).collect();
        for run in due {
            self.tick(run, context);
        }
        self.repeat(context);
        self.ask_peers(context);
        self.keep_awake(context);
    }

    /// Returns whether a protocol run is in progress.
    pub(crate) fn has_runs(&self) -> bool {
        let memory = self.memory.as_ref();
        memory.is_some_and(|memory| !memory.runs.is_empty())
    }

    /// Returns whether peers have yet to confirm a restored key.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.memory.as_ref().is_some_and(Memory::is_catching_up)
    }

    /// Returns whether the active sharing is at least as high as the one that a run creates.
    fn is_over(&mut self, run: &RunName) -> bool {
        let memory = self.memory();
        let place = memory.runs.get(run).and_then(|run| run.place);
        place.is_some_and(|(key, place)| {
            let key = memory.keys.get(&key);
            key.is_some_and(|key| key.lineage.sharing().epoch_and_attempt() >= place)
        })
    }

    fn memory(&mut self) -> &mut Memory {
        self.memory.as_mut().expect("a running node")
    }

    /// Returns the real state and the time by its clock.
    fn real(&mut self) -> (&mut StateNode, Now) {
        let reading = correct_reading(self.now_ms);
        let real = &mut self.memory().real;
        let now = real.now(reading).expect("a correct clock is trusted");
        (real, now)
    }

    fn keep_awake(&mut self, context: &mut Context<'_>) {
        let now = self.now_ms;
        let memory = self.memory();
        let is_busy = !memory.runs.is_empty() || memory.is_catching_up();
        if is_busy {
            let is_patient = memory.runs.is_empty() && memory.asked >= ASKS;
            let pause = if is_patient { SLOW_RETRY_MS } else { PULSE_MS };
            if memory.wakes_ms == 0 || now + pause < memory.wakes_ms {
                memory.wakes_ms = now + pause;
                context.out.push(NodeEffect::Wake(pause));
            }
        }
    }

    /// Queues the rows of a ceremony. If they activate a sharing, the same transaction holds the
    /// rows of the keyring.
    fn submit(
        &mut self,
        ceremonies: Vec<Change>,
        write: Option<quorate_core::session::Write>,
        then: AfterSync,
    ) {
        let (change, rows) = self.activation_in(&ceremonies).unzip();
        let ticket = self.queue((ceremonies, rows.unwrap_or_default()), write, then);
        self.memory().key_changes.extend(change.map(|change| (ticket, change)));
    }

    /// Queues rows of the real state.
    fn commit(&mut self, rows: StateEffects, then: AfterSync) -> Ticket {
        self.queue((Vec::new(), rows), None, then)
    }

    fn queue(
        &mut self,
        (ceremonies, rows): (Vec<Change>, StateEffects),
        write: Option<quorate_core::session::Write>,
        then: AfterSync,
    ) -> Ticket {
        let (state, mark) = (rows.into_rows(), self.memory().real.clock.mark());
        let ticket = self.disk.submit(Transaction { ceremonies, state, mark }, write);
        self.memory().waiting.insert(ticket, then);
        ticket
    }

    fn on_peer(&mut self, from: usize, run: RunName, bytes: Vec<u8>, context: &mut Context<'_>) {
        let inbound = Inbound { from: self.cluster.nodes[from], bytes: bytes.clone() };
        let memory = self.memory();
        match memory.runs.get_mut(&run) {
            Some(found) => {
                found.inbox.push_back(inbound);
                self.drain(run, context);
            }
            None => {
                memory.early.push_back((from, run, bytes));
                if memory.early.len() > MAX_EARLY {
                    memory.early.pop_front();
                }
            }
        }
    }

    /// Processes the queued messages of a run.
    fn drain(&mut self, name: RunName, context: &mut Context<'_>) {
        let now = self.clock(context);
        loop {
            let Some(run) = self.memory().runs.get_mut(&name) else {
                return;
            };
            if run.is_writing {
                return;
            }
            let due = run.session.deadline_ms().is_some_and(|at| at <= now);
            let inbound = if due { None } else { run.inbox.pop_front() };
            if !due && inbound.is_none() {
                return;
            }
            self.advance(name, inbound, context);
        }
    }

    fn tick(&mut self, name: RunName, context: &mut Context<'_>) {
        self.advance(name, None, context);
        self.drain(name, context);
    }

    /// Advances a run by one message or, without one, by a tick.
    fn advance(&mut self, name: RunName, inbound: Option<Inbound>, context: &mut Context<'_>) {
        fn step<S: quorate_core::session::Session>(
            session: &mut S,
            inbound: Option<Inbound>,
            now: u64,
        ) -> Result<Step<S::Output>, Error> {
            match inbound {
                Some(inbound) => session.handle(inbound, now),
                None => session.tick(now),
            }
        }
        let now = self.clock(context);
        let Some(run) = self.memory().runs.get_mut(&name) else {
            return;
        };
        match &mut run.session {
            Session::Generate(session) => {
                let result = step(&mut **session, inbound, now);
                self.take(name, result, context);
            }
            Session::Reshare(session) => {
                let result = step(&mut **session, inbound, now);
                self.take(name, result, context);
            }
        }
    }

    /// Opens a run and queues the messages that arrived for it early.
    fn enter(
        &mut self,
        name: RunName,
        session: Session,
        members: Vec<usize>,
        place: Option<(KeyId, (Epoch, Attempt))>,
    ) {
        let cluster = Rc::clone(&self.cluster);
        let memory = self.memory();
        let (mine, rest) = std::mem::take(&mut memory.early)
            .into_iter()
            .partition::<VecDeque<_>, _>(|(_, run, _)| *run == name);
        memory.early = rest;
        let inbox =
            mine.into_iter().map(|(from, _, bytes)| Inbound { from: cluster.nodes[from], bytes });
        let run = Run {
            session,
            members,
            place,
            said: Vec::new(),
            silent_pulses: 0,
            is_writing: false,
            inbox: inbox.collect(),
        };
        memory.runs.insert(name, run);
    }

    /// Resends the messages of running sessions, as the engine does on every new peer connection.
    fn repeat(&mut self, context: &mut Context<'_>) {
        let me = self.id;
        for (name, run) in &mut self.memory.as_mut().expect("a running node").runs {
            run.silent_pulses += 1;
            if run.silent_pulses % PULSES_TO_REPEAT != 0 {
                continue;
            }
            for outbound in &run.said {
                post(&self.cluster, me, *name, &run.members, outbound, context);
            }
        }
    }

    /// Ends a run without a result. Its stored rows remain.
    fn give_up(&mut self, name: RunName, why: String, context: &mut Context<'_>) {
        self.memory().runs.remove(&name);
        context.tell(Body::Failed { run: name, why });
    }

    fn accuse(&self, error: &Error, members: &[usize], context: &mut Context<'_>) {
        if let Error::Aborted(abort) = error {
            context.out.push(NodeEffect::NodeEvent(NodeEvent::Accused {
                culprits: error.culprits(),
                fault: abort.fault.clone(),
                evidence: abort.evidence.as_ref().map(quorate_core::evidence::Evidence::encode),
                members: members.to_vec(),
            }));
        }
    }
}

/// Sends one message of a run to its recipients.
fn post(
    cluster: &Cluster,
    me: NodeId,
    run: RunName,
    members: &[usize],
    outbound: &Outbound,
    context: &mut Context<'_>,
) {
    let receivers: Vec<usize> = match outbound.to {
        Recipient::Everyone => members.to_vec(),
        Recipient::One(node) => cluster.place(&node).into_iter().collect(),
    };
    for to in receivers.into_iter().filter(|to| cluster.nodes[*to] != me) {
        let body = Body::Peer { run, envelope: outbound.bytes.clone() };
        context.out.push(NodeEffect::Send(Address::Node(to), body));
    }
}

/// Releases effects that waited for a disk write, if the write succeeded.
fn released<T>(answer: Answer, held: Held<T>) -> Result<T, String> {
    match answer {
        Answer::Durable(Some(receipt)) => held.release(receipt).map_err(|error| error.to_string()),
        Answer::Durable(None) => Err("the job had no protocol write".to_owned()),
        Answer::Conflict => Err("the row already exists".to_owned()),
        Answer::Full => Err("the disk is full".to_owned()),
    }
}

impl RunName {
    fn generate(order: &NewKey) -> Self {
        Self { kind: RunKind::Generate, request: order.request, attempt: order.attempt }
    }
}
