//! The in-memory ECDSA state: pool entries, preprocessing runs and signatures under way.
//!
//! A *pool entry* is a single-use ECDSA presignature of one set of signers. A *run* makes entries,
//! and the set's member with the lowest index *leads* it. A signature is *opened* after its first
//! round and *answered* after its second; if it then fails to verify, the node can *explain* its
//! answer so that the culprit is found. Nothing here is stored, so a restart cannot bring back a
//! used entry. All times are on the boot clock.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use quorate_core::ecdsa::{Opened, PoolEntry, Responded};
use quorate_core::id::{NodeId, PairId, SessionId};
use quorate_policy::evaluate::Approved;
use quorate_proto::v1::{PoolEntries, PoolState};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc};

use super::run_size::{bulk_size, run_size};
use super::signers::{Committee, is_quorum, leader, leads};
use super::wire::{Greeting, MAX_BULK, RunHeader, RunMessage, signers_of_mask};
use crate::engine::active_share::ActiveShare;
use crate::engine::identity::NodeIdentity;

/// Maximum number of concurrent runs started by this node.
const OWN_RUNS: usize = 4;

/// Maximum number of those for one set. Concurrent runs share their disk waits.
const RUNS_PER_SET: usize = 2;

/// Maximum number of concurrent runs in total.
const MAX_RUNS: usize = 64;

/// Maximum number of concurrent runs started by one other node. It has [`OWN_RUNS`] at a time, and
/// runs that it abandoned may still be waiting here.
const RUNS_PER_LEADER: usize = 4 * OWN_RUNS;

/// Maximum number of buffered messages per peer for runs that have not started here: the first
/// round of [`OWN_RUNS`] full runs, twice.
const MAX_EARLY: usize = 256;

/// Maximum total size of those messages, in bytes.
const MAX_EARLY_BYTES: usize = 16 << 20;

/// Age in milliseconds at which an unused entry is replaced. It must stay well below the 31 days
/// for which the ids of spent entries are stored.
const MAX_AGE_MS: u64 = 7 * 86_400_000;

/// The lower maximum age for the entries of a pool that is full, or in which a coordinator lacked
/// one. Other signers may have lost their halves, and such entries only take up room.
const SUSPECT_AGE_MS: u64 = 900_000;

/// Minimum time in milliseconds for which entries outlive a coordinator's request for more. It may
/// have chosen them for the signatures that wait.
const REQUEST_GRACE_MS: u64 = 30_000;

/// Time for which pools are filled only on request after a refresh that keeps the pair setups. A
/// peer that activates the sharing later discards the entries made until then.
const REFILL_PAUSE: Duration = Duration::from_secs(2);

/// Maximum time that an opened signature waits for its second round, in milliseconds.
const OPENED_MS: u64 = 60_000;

/// Maximum number of opened signatures.
const MAX_OPENED: usize = 1_024;

/// Time for which an answered signature can be explained, in milliseconds.
const ANSWERED_MS: u64 = 60_000;

/// Maximum number of answered signatures kept for explanation.
const MAX_ANSWERED: usize = 1_024;

/// Maximum number of explanations within [`EXPLAIN_MS`]. An attacker who controls a signer learns
/// group elements of that many spent sessions.
const MAX_EXPLAINED: usize = 16;

/// The window in which explanations are counted, in milliseconds.
const EXPLAIN_MS: u64 = 3_600_000;

/// Interval between repeated greetings to a peer that uses a different setup.
const GREETING_INTERVAL: Duration = Duration::from_secs(1);

/// An entry, with the times of its creation and expiry.
struct PooledEntry {
    entry: PoolEntry,
    at_ms: u64,
    expires_ms: u64,
}

/// The pool of one set of signers.
#[derive(Default)]
struct Pool {
    entries: BTreeMap<SessionId, PooledEntry>,
    /// The size that a coordinator has temporarily requested.
    wanted: usize,
    /// The number of the last run that this node has started for the set.
    turn: u64,
    /// Whether an entry was taken since the last periodic maintenance.
    is_in_use: bool,
    /// Whether none was taken between the last two.
    is_idle: bool,
    /// The amount by which failures have lowered the size of this node's runs below [`MAX_BULK`].
    reduction: u8,
}

impl Pool {
    /// Limits the present entries to [`SUSPECT_AGE_MS`], but expires none before `earliest_ms`.
    fn shorten_lifetimes(&mut self, earliest_ms: u64) {
        for kept in self.entries.values_mut() {
            let limit_ms = kept.at_ms.saturating_add(SUSPECT_AGE_MS).max(earliest_ms);
            kept.expires_ms = kept.expires_ms.min(limit_ms);
        }
    }
}

/// A message for a run's task.
pub(crate) struct RunInput {
    pub(crate) from: NodeId,
    /// The entry that it is for.
    pub(crate) number: u8,
    pub(crate) envelope: Vec<u8>,
}

/// A preprocessing run in progress.
struct Run {
    signers: BTreeSet<NodeId>,
    header: RunHeader,
    /// Set if this node started the run.
    own: bool,
    /// Set if it began before the latest refresh, so that its entries must be discarded.
    is_obsolete: bool,
    inbox: mpsc::Sender<RunInput>,
    /// The messages that a run for one entry has sent, resent when a peer session is replaced.
    sent: Vec<(NodeId, Vec<u8>)>,
}

impl Run {
    const fn new(
        signers: BTreeSet<NodeId>,
        header: RunHeader,
        own: bool,
        inbox: mpsc::Sender<RunInput>,
    ) -> Self {
        Self { signers, header, own, is_obsolete: false, inbox, sent: Vec::new() }
    }

    fn deliver(&self, from: NodeId, message: RunMessage) {
        let input = RunInput { from, number: message.number, envelope: message.envelope };
        if message.run == self.header
            && let Err(TrySendError::Full(_)) = self.inbox.try_send(input)
        {
            tracing::warn!(peer = %from, "preprocessing message queue is full");
        }
    }
}

/// A signature between its two online rounds.
pub(crate) struct OpenedSignature {
    pub(crate) opened: Opened,
    /// The policy's verdict, rechecked before the second message is released.
    pub(crate) approved: Arc<Approved>,
    /// The share it was opened with.
    pub(crate) key: Arc<ActiveShare>,
    pub(crate) pairs: BTreeMap<NodeId, PairId>,
    pub(crate) since_ms: u64,
    /// The number of times that the node had dropped all nonces when the entry was taken.
    pub(crate) nonce_resets: u64,
}

/// A signature that this node has answered, and can still explain.
struct AnsweredSignature {
    responded: Responded,
    pairs: BTreeMap<NodeId, PairId>,
    since_ms: u64,
}

/// All ECDSA state that is kept only in memory.
#[derive(Default)]
pub(crate) struct PoolTable {
    pools: BTreeMap<BTreeSet<NodeId>, Pool>,
    runs: BTreeMap<[u8; 32], Run>,
    /// Messages for runs that have not started here, with their senders. Oldest first.
    early: VecDeque<(NodeId, RunMessage)>,
    opened: BTreeMap<SessionId, OpenedSignature>,
    /// The most signatures opened at once since the last periodic maintenance, and before it.
    peak_opened: [usize; 2],
    answered: BTreeMap<SessionId, AnsweredSignature>,
    /// Boot-clock times of the latest explanations.
    explained: VecDeque<u64>,
    /// The latest greeting of each peer, which names its current start and its pair setup.
    greetings: BTreeMap<NodeId, Greeting>,
    /// The time at which this node last greeted each peer that uses a different setup.
    greeted_at: BTreeMap<NodeId, Instant>,
    /// Sets whose list of entries has changed since it was last announced.
    changed: BTreeSet<BTreeSet<NodeId>>,
    /// The number of runs that this node has started.
    turns: u64,
    /// The start of the latest [`REFILL_PAUSE`].
    paused_at: Option<Instant>,
    /// Notified when an entry is created or taken, so that another run may be due. A failed run
    /// does not notify; the next one waits for a tick.
    moved: Arc<Notify>,
}

impl PoolTable {
    /// Drops the state that is useless after a peer has dropped its nonces. Runs that the peer
    /// started are kept, because they may be new.
    pub(crate) fn forget_entries_with(&mut self, peer: &NodeId) {
        for (set, pool) in &mut self.pools {
            if set.contains(peer) && !pool.entries.is_empty() {
                pool.entries.clear();
                self.changed.insert(set.clone());
            }
        }
        self.runs.retain(|_, run| !(run.own && run.signers.contains(peer)));
    }

    /// Drops everything that depends on a peer.
    pub(crate) fn forget_peer(&mut self, peer: &NodeId) {
        self.forget_entries_with(peer);
        self.runs.retain(|_, run| !run.signers.contains(peer));
        self.early.retain(|(from, _)| from != peer);
        self.opened.retain(|_, waiting| !waiting.pairs.contains_key(peer));
        self.answered.retain(|_, answered| !answered.pairs.contains_key(peer));
    }

    /// Drops everything that holds a nonce.
    pub(crate) fn forget_all(&mut self) {
        let peers: BTreeSet<NodeId> = self.pools.keys().flatten().copied().collect();
        peers.iter().for_each(|peer| self.forget_peer(peer));
        self.runs.clear();
        self.opened.clear();
        self.answered.clear();
    }

    /// Drops every opened signature of a key, because the share that opened it is obsolete.
    pub(crate) fn forget_key(&mut self, key: &[u8; 32]) {
        self.opened.retain(|_, waiting| waiting.key.share.public().key_id().as_bytes() != key);
    }

    /// Drops every entry, and those that the runs in progress will make. An entry serves any key,
    /// so one that was stolen before a refresh would reveal the new share. The runs continue,
    /// because their other signers would wait for them until a timeout.
    pub(crate) fn forget_entries(&mut self) {
        for (set, pool) in &mut self.pools {
            if !core::mem::take(&mut pool.entries).is_empty() {
                self.changed.insert(set.clone());
            }
        }
        self.runs.values_mut().for_each(|run| run.is_obsolete = true);
    }

    /// Starts a [`REFILL_PAUSE`].
    pub(crate) fn pause_refills(&mut self) {
        self.paused_at = Some(Instant::now());
    }

    /// Records a peer's greeting, and returns whether it is the first with this boot id. Entries
    /// from an earlier start of the peer are dropped.
    pub(crate) fn greet(&mut self, peer: NodeId, greeting: Greeting) -> bool {
        let before = self.greetings.insert(peer, greeting);
        let first = before.is_none_or(|before| before.boot != greeting.boot);
        if first && before.is_some() {
            self.forget_peer(&peer);
        }
        first
    }

    /// Returns a peer's latest greeting.
    pub(crate) fn greeting(&self, peer: &NodeId) -> Option<&Greeting> {
        self.greetings.get(peer)
    }

    /// Returns whether another greeting is due to a peer that uses a different setup.
    pub(crate) fn should_greet_again(&mut self, peer: NodeId) -> bool {
        let due = self.greeted_at.get(&peer).is_none_or(|last| last.elapsed() >= GREETING_INTERVAL);
        if due {
            self.greeted_at.insert(peer, Instant::now());
        }
        due
    }

    fn pool(&mut self, signers: &BTreeSet<NodeId>) -> &mut Pool {
        self.pools.entry(signers.clone()).or_default()
    }

    fn size(&self, signers: &BTreeSet<NodeId>) -> usize {
        let entries = self.pools.get(signers).map_or(0, |pool| pool.entries.len());
        let runs = self.runs.values().filter(|run| run.signers == *signers);
        runs.fold(entries, |size, run| size.saturating_add(run.header.count.into()))
    }

    fn running(&self, signers: &BTreeSet<NodeId>) -> usize {
        self.runs.values().filter(|run| run.signers == *signers).count()
    }

    /// Returns whether there is capacity to join a run of the node that `leads` certain sets. A
    /// node that never finishes its runs must not crowd out the others.
    fn has_free_run_slot(&self, leads: impl Fn(&BTreeSet<NodeId>) -> bool) -> bool {
        let led_runs = self.runs.values().filter(|run| leads(&run.signers));
        self.runs.len() < MAX_RUNS && led_runs.count() < RUNS_PER_LEADER
    }

    /// Truncates `due` to the available capacity. Runs with an unreachable node last until they
    /// time out. To keep them from using all capacity, sets without a run come first, then those
    /// that have waited longest.
    fn select_runs(&mut self, due: &mut Vec<BTreeSet<NodeId>>, free_slots: usize) {
        due.retain(|signers| self.running(signers) < RUNS_PER_SET);
        due.sort_by_cached_key(|signers| {
            let turn = self.pools.get(signers).map_or(0, |pool| pool.turn);
            (self.running(signers), turn)
        });
        due.truncate(free_slots);
        for signers in due {
            self.turns = self.turns.saturating_add(1);
            let turn = self.turns;
            self.pool(signers).turn = turn;
        }
    }

    /// Ends a run that has succeeded, and adds its entries to their pool unless it is obsolete.
    pub(crate) fn complete_run(&mut self, id: &[u8; 32], entries: Vec<PoolEntry>, at_ms: u64) {
        let Some(run) = self.runs.remove(id).filter(|run| !run.is_obsolete) else {
            return;
        };

        let pool = self.pool(&run.signers);
        let expires_ms = at_ms.saturating_add(MAX_AGE_MS);
        for entry in entries {
            pool.entries.insert(entry.name(), PooledEntry { entry, at_ms, expires_ms });
        }
        self.changed.insert(run.signers);
        self.moved.notify_one();
    }

    /// Returns an entry without taking it, to read its signers and pair setups.
    pub(crate) fn entry(&self, name: &SessionId) -> Option<&PoolEntry> {
        let mut pools = self.pools.values();
        pools.find_map(|pool| pool.entries.get(name).map(|kept| &kept.entry))
    }

    /// Removes and returns an entry. It is never put back.
    pub(crate) fn take(&mut self, name: &SessionId) -> Option<PoolEntry> {
        let mut pools = self.pools.iter_mut();
        let (set, kept) =
            pools.find_map(|(set, pool)| Some((set.clone(), pool.entries.remove(name)?)))?;
        self.pool(&set).is_in_use = true;
        self.changed.insert(set);
        self.moved.notify_one();
        Some(kept.entry)
    }

    /// Keeps a signature until its second round.
    pub(crate) fn keep_opened(&mut self, name: SessionId, waiting: OpenedSignature) {
        evict_oldest(&mut self.opened, MAX_OPENED, |held| held.since_ms);
        self.opened.insert(name, waiting);
        let [peak, _] = &mut self.peak_opened;
        *peak = self.opened.len().max(*peak);
    }

    /// Keeps the data needed to explain a response if the signature fails to verify.
    pub(crate) fn keep_answered(
        &mut self,
        name: SessionId,
        responded: Responded,
        pairs: BTreeMap<NodeId, PairId>,
        since_ms: u64,
    ) {
        evict_oldest(&mut self.answered, MAX_ANSWERED, |held| held.since_ms);
        let answered = AnsweredSignature { responded, pairs, since_ms };
        self.answered.insert(name, answered);
    }

    /// Removes and returns the data needed to explain a response, with the setups that it depends
    /// on. It is never put back.
    pub(crate) fn take_answered(
        &mut self,
        name: &SessionId,
    ) -> Option<(Responded, BTreeMap<NodeId, PairId>)> {
        let answered = self.answered.remove(name)?;
        Some((answered.responded, answered.pairs))
    }

    /// Returns whether another explanation is allowed now, and counts it if so.
    pub(crate) fn may_explain(&mut self, boot_ms: u64) -> bool {
        self.explained.retain(|at_ms| boot_ms.saturating_sub(*at_ms) < EXPLAIN_MS);
        let is_allowed = self.explained.len() < MAX_EXPLAINED;
        if is_allowed {
            self.explained.push_back(boot_ms);
        }
        is_allowed
    }

    /// Removes and returns a signature that awaits its second round. It is never put back.
    pub(crate) fn take_opened(&mut self, name: &SessionId) -> Option<OpenedSignature> {
        self.opened.remove(name)
    }

    /// Drops expired entries and signatures, and notes which pools are idle. A pool with `most`
    /// entries is full.
    pub(crate) fn age(&mut self, boot_ms: u64, most: usize) {
        let [peak, _] = self.peak_opened;
        self.peak_opened = [0, peak];
        for (set, pool) in &mut self.pools {
            pool.is_idle = !core::mem::take(&mut pool.is_in_use);
            let before = pool.entries.len();
            if before >= most {
                pool.shorten_lifetimes(boot_ms);
            }
            pool.entries.retain(|_, kept| boot_ms < kept.expires_ms);
            if pool.entries.len() != before {
                self.changed.insert(set.clone());
            }
        }
        self.opened.retain(|_, held| boot_ms.saturating_sub(held.since_ms) < OPENED_MS);
        self.answered.retain(|_, held| boot_ms.saturating_sub(held.since_ms) < ANSWERED_MS);
    }

    pub(crate) fn list(&self, local: &NodeIdentity, signers: &BTreeSet<NodeId>) -> PoolEntries {
        let entries = self.pools.get(signers).into_iter().flat_map(|pool| pool.entries.keys());
        PoolEntries {
            signers: indices(local, signers),
            boot_id: local.boot.to_vec().into(),
            entries: entries.map(|name| name.as_bytes().to_vec().into()).collect(),
        }
    }

    /// Returns the messages to send again in a new session with a node. Runs for several entries
    /// are cancelled instead: their messages exceed what a session buffers during its handshake.
    pub(crate) fn resume_runs(&mut self, node: &NodeId) -> Vec<Vec<u8>> {
        self.runs.retain(|_, run| run.header.count == 1 || !run.signers.contains(node));
        let sent = self.runs.values().flat_map(|run| &run.sent);
        sent.filter(|(to, _)| to == node).map(|(_, message)| message.clone()).collect()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.runs.is_empty()
    }

    pub(crate) fn states(&self, local: &NodeIdentity, target: u64) -> Vec<PoolState> {
        let count = |value: usize| u32::try_from(value).unwrap_or(u32::MAX);
        let state = |(signers, pool): (&BTreeSet<NodeId>, &Pool)| PoolState {
            signers: indices(local, signers),
            entries: count(pool.entries.len()),
            target: u32::try_from(target).unwrap_or(u32::MAX),
        };
        self.pools.iter().map(state).collect()
    }

    pub(super) fn change_signal(&self) -> Arc<Notify> {
        Arc::clone(&self.moved)
    }

    /// Returns the entries of every set whose list has changed since the last call.
    pub(super) fn take_changed(&mut self, local: &NodeIdentity) -> Vec<PoolEntries> {
        let changed = core::mem::take(&mut self.changed);
        changed.iter().map(|signers| self.list(local, signers)).collect()
    }

    pub(super) fn mark_all_changed(&mut self) {
        self.changed.extend(self.pools.keys().cloned());
    }

    /// Asks for `count` more entries for a set, up to `most` in all. Returns its present entries.
    pub(crate) fn request(
        &mut self,
        local: &NodeIdentity,
        signers: &BTreeSet<NodeId>,
        count: usize,
        most: usize,
        boot_ms: u64,
    ) -> PoolEntries {
        let pool = self.pool(signers);
        pool.shorten_lifetimes(boot_ms.saturating_add(REQUEST_GRACE_MS));
        pool.wanted = pool.entries.len().saturating_add(count).min(most);
        self.list(local, signers)
    }

    /// Chooses the sets for which this node starts a run now, among `all` and those that have a
    /// pool, each with the number of entries to make. Also returns the peers for which `mismatched`
    /// holds a run back.
    pub(crate) fn plan_runs(
        &mut self,
        local: &NodeIdentity,
        committees: &BTreeSet<Committee>,
        mut all: BTreeSet<BTreeSet<NodeId>>,
        target: usize,
        mismatched: impl Fn(&Self, &BTreeSet<NodeId>) -> Vec<NodeId>,
        supports_bulk: impl Fn(&BTreeSet<NodeId>) -> bool,
    ) -> (Vec<(BTreeSet<NodeId>, u8)>, BTreeSet<NodeId>) {
        let mut counts = BTreeMap::new();
        let mut disagreeing = BTreeSet::new();
        let pooled = self.pools.keys();
        all.extend(pooled.filter(|set| is_quorum(committees, set)).cloned());
        let free_slots = OWN_RUNS.saturating_sub(self.runs.values().filter(|run| run.own).count());
        let opened = self.peak_opened.into_iter().max().unwrap_or_default();
        let is_paused = self.paused_at.is_some_and(|since| since.elapsed() < REFILL_PAUSE);
        let target = if is_paused { 0 } else { target };

        for signers in all {
            let size = self.size(&signers);
            let pool = self.pool(&signers);
            let goal = target.max(pool.wanted);
            let is_idle = pool.is_idle && !pool.is_in_use;
            if size >= goal {
                pool.wanted = 0;
            } else if leads(local, &signers) {
                let bulk = bulk_size(opened.max(pool.wanted / 2), pool.reduction);
                let mismatched_peers = mismatched(self, &signers);
                let largest = if supports_bulk(&signers) { bulk } else { 1 };
                if !mismatched_peers.is_empty() {
                    disagreeing.extend(mismatched_peers);
                } else if let Some(count) = run_size(size, goal, largest, is_idle) {
                    counts.insert(signers, count);
                }
            }
        }

        let mut due = counts.keys().cloned().collect();
        self.select_runs(&mut due, free_slots);
        (due.iter().filter_map(|signers| counts.remove_entry(signers)).collect(), disagreeing)
    }

    /// Adapts the size of a set's runs to the outcome of one that this node started. Over a slow
    /// link a large run never meets its deadline.
    pub(crate) fn note_outcome(&mut self, signers: &BTreeSet<NodeId>, count: u8, has_failed: bool) {
        let pool = self.pool(signers);
        pool.reduction = if has_failed {
            pool.reduction.max(MAX_BULK.saturating_sub(count.div_ceil(2)))
        } else {
            pool.reduction.saturating_sub(1)
        };
    }

    /// Returns the runs whose early messages are waiting and of which one can be joined now. The
    /// newest come first, because the others may have timed out.
    pub(crate) fn joinable(
        &self,
        local: &NodeIdentity,
        committees: &BTreeSet<Committee>,
        most: usize,
    ) -> Vec<(RunHeader, BTreeSet<NodeId>)> {
        let mut listed = BTreeSet::new();
        let mut runs = Vec::new();
        for (from, message) in self.early.iter().rev() {
            if let Some(signers) = signers_of_mask(&local.roster, message.run.signers)
                && self.may_join(local, committees, &signers, from, most)
                && listed.insert(message.run.id)
            {
                runs.push((message.run, signers));
            }
        }
        runs
    }

    /// Returns whether this node should join another node's run now.
    pub(crate) fn may_join(
        &self,
        local: &NodeIdentity,
        committees: &BTreeSet<Committee>,
        signers: &BTreeSet<NodeId>,
        from: &NodeId,
        most: usize,
    ) -> bool {
        leader(local, signers) == Some(*from)
            && *from != local.node
            && is_quorum(committees, signers)
            && self.has_capacity(local, signers, most)
    }

    /// Returns whether the limits on runs and entries allow another run of a set's leader.
    pub(crate) fn has_capacity(
        &self,
        local: &NodeIdentity,
        signers: &BTreeSet<NodeId>,
        most: usize,
    ) -> bool {
        let starter = leader(local, signers);
        self.has_free_run_slot(|set| leader(local, set) == starter) && self.size(signers) < most
    }

    /// Passes a message to its run, or keeps it until the run starts.
    pub(crate) fn deliver(&mut self, from: NodeId, message: RunMessage) -> Delivery {
        if let Some(run) = self.runs.get(&message.run.id) {
            run.deliver(from, message);
            return Delivery::Passed;
        }

        self.early.push_back((from, message));
        let mut count = 0_usize;
        let mut bytes = 0_usize;
        let mut kept = core::mem::take(&mut self.early);
        // The newest messages of the sender are kept.
        while let Some((sender, message)) = kept.pop_back() {
            if sender == from {
                count = count.saturating_add(1);
                bytes = bytes.saturating_add(message.envelope.len());
            }
            if sender != from || (count <= MAX_EARLY && bytes <= MAX_EARLY_BYTES) {
                self.early.push_front((sender, message));
            }
        }
        Delivery::Kept
    }

    /// Registers a run and passes it its early messages. Returns false if it is already under way.
    pub(crate) fn begin_run(
        &mut self,
        header: RunHeader,
        signers: &BTreeSet<NodeId>,
        own: bool,
        inbox: mpsc::Sender<RunInput>,
    ) -> bool {
        if self.runs.contains_key(&header.id) {
            return false;
        }

        let run = Run::new(signers.clone(), header, own, inbox);
        for (from, message) in core::mem::take(&mut self.early) {
            if message.run.id == header.id {
                run.deliver(from, message);
            } else {
                self.early.push_back((from, message));
            }
        }
        self.runs.insert(header.id, run);
        true
    }

    /// Notes messages that a run sends to a node. Returns false if the run is gone.
    pub(crate) fn note_sent(&mut self, id: &[u8; 32], to: NodeId, messages: &[Vec<u8>]) -> bool {
        let Some(run) = self.runs.get_mut(id) else {
            return false;
        };
        if run.header.count == 1 {
            run.sent.extend(messages.iter().map(|message| (to, message.clone())));
        }
        true
    }

    /// Removes the run with the id `pool` if its task has ended. A newer run with that id stays.
    pub(crate) fn end_run(&mut self, pool: &[u8; 32]) {
        self.runs.retain(|name, run| name != pool || !run.inbox.is_closed());
    }
}

/// The fate of a run's message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delivery {
    /// Its run is under way.
    Passed,
    /// Its run has not started here.
    Kept,
}

/// Evicts the oldest sixteenth of a full map, so that the search for them is rare.
fn evict_oldest<T>(held: &mut BTreeMap<SessionId, T>, most: usize, since_ms: impl Fn(&T) -> u64) {
    if held.len() >= most {
        let mut by_age: Vec<_> = held.iter().map(|(name, item)| (since_ms(item), *name)).collect();
        by_age.sort_unstable();
        for (_, name) in by_age.iter().take(most.div_ceil(16)) {
            held.remove(name);
        }
    }
}

fn indices(local: &NodeIdentity, signers: &BTreeSet<NodeId>) -> Vec<u32> {
    let mut list: Vec<u32> = signers
        .iter()
        .filter_map(|node| local.roster.index(node))
        .map(|index| index.get().into())
        .collect();
    list.sort_unstable();
    list
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_capture::capture_log;

    #[test]
    fn a_leader_that_ends_no_run_leaves_room_for_the_others() {
        let [hostile, honest, me] = [1, 2, 3].map(|byte| NodeId::from_bytes([byte; 32]));
        let mut pools = PoolTable::default();
        let (inbox, _messages) = mpsc::channel(1);
        for name in 0..=u8::MAX {
            if pools.has_free_run_slot(|set| set.contains(&hostile)) {
                let header = RunHeader { id: [name; 32], signers: 5, count: 1 };
                let run = Run::new([hostile, me].into(), header, false, inbox.clone());
                pools.runs.insert([name; 32], run);
            }
        }
        assert!(pools.runs.len() >= OWN_RUNS);
        assert!(pools.has_free_run_slot(|set| set.contains(&honest)));
    }

    #[test]
    fn a_run_that_spans_a_refresh_continues_but_adds_nothing_to_its_pool() {
        let signers = BTreeSet::new();
        let mut pools = PoolTable::default();
        let (inbox, _messages) = mpsc::channel(1);
        let [before, after] = [1, 2].map(|id| RunHeader { id: [id; 32], signers: 3, count: 1 });

        pools.begin_run(before, &signers, true, inbox.clone());
        pools.forget_entries();
        pools.begin_run(after, &signers, true, inbox);
        assert_eq!(pools.running(&signers), 2);

        pools.complete_run(&before.id, Vec::new(), 0);
        assert!(pools.changed.is_empty());
        pools.complete_run(&after.id, Vec::new(), 0);
        assert!(pools.changed.contains(&signers) && pools.is_idle());
    }

    #[test]
    fn runs_are_halved_after_a_failure_and_grow_back_slowly() {
        let mut pools = PoolTable::default();
        let signers = BTreeSet::new();
        let mut next = |count, has_failed| {
            pools.note_outcome(&signers, count, has_failed);
            MAX_BULK - pools.pool(&signers).reduction
        };
        let outcomes = [(16, false), (16, true), (8, true), (16, true), (1, true), (1, false)];
        assert_eq!(outcomes.map(|(count, failed)| next(count, failed)), [16, 8, 4, 4, 1, 2]);
    }

    #[test]
    fn early_messages_are_bounded_for_each_sender() {
        let [flooder, honest] = [1, 2].map(|byte| NodeId::from_bytes([byte; 32]));
        let message = |length: usize| RunMessage {
            run: RunHeader { id: [0; 32], signers: 3, count: 1 },
            number: 0,
            envelope: vec![0; length],
        };
        for (length, kept) in [(1, 256), (1 << 20, 16)] {
            let mut pools = PoolTable::default();
            pools.deliver(honest, message(1));
            for _ in 0..kept + 3 {
                pools.deliver(flooder, message(length));
            }
            let of = |node| pools.early.iter().filter(|(from, _)| *from == node).count();
            assert_eq!((of(honest), of(flooder)), (1, kept));
        }
    }

    #[test]
    fn runs_with_an_absent_node_do_not_starve_other_sets() {
        let set = |other: u8| [1, other].map(|byte| NodeId::from_bytes([byte; 32])).into();
        let gone: BTreeSet<NodeId> = set(2);
        let here: BTreeSet<NodeId> = set(3);
        let mut pools = PoolTable::default();
        let (inbox, _messages) = mpsc::channel(1);
        let header = RunHeader { id: [9; 32], signers: 3, count: 1 };
        let run = Run::new(gone.clone(), header, true, inbox);
        pools.runs.insert([9; 32], run);
        let mut due = vec![gone.clone(), here.clone()];
        pools.select_runs(&mut due, 1);
        assert_eq!(due.as_slice(), core::slice::from_ref(&here), "nothing is under way for it");
        pools.runs.clear();
        let mut due = vec![here, gone.clone()];
        pools.select_runs(&mut due, 1);
        assert_eq!(due, [gone], "the other one had its turn");
    }

    #[test]
    fn a_closed_queue_is_not_logged_as_full() {
        let (inbox, receiver) = mpsc::channel(1);
        let header = RunHeader { id: [9; 32], signers: 3, count: 1 };
        let run = Run::new(BTreeSet::new(), header, true, inbox);
        let message = || RunMessage { run: header, number: 0, envelope: Vec::new() };
        let send = || run.deliver(NodeId::from_bytes([1; 32]), message());

        send();
        assert!(capture_log(send).contains("queue is full"));
        drop(receiver);
        assert_eq!(capture_log(send), "");
    }
}
