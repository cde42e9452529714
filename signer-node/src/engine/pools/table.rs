//! The in-memory ECDSA state: pool entries, preprocessing runs and signatures under way.
//!
//! A *pool entry* is a single-use ECDSA presignature of one set of signers. A *run* makes entries,
//! and the set's member with the lowest index *leads* it. A signature is *opened* after its first
//! round and *answered* after its second; if it then fails to verify, the node can *explain* its
//! answer so that the culprit is found. Nothing here is stored, so a restart cannot bring back a
//! used entry. All times are on the boot clock.

mod entries;
mod greetings;
mod planning;
mod runs;
mod signatures;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use quorate_core::id::{KeyId, NodeId, SessionId};
use quorate_proto::v1::PoolEntries;
use tokio::sync::Notify;

use self::entries::Pool;
use self::runs::Run;
pub(crate) use self::runs::{Delivery, RunInput};
pub(crate) use self::signatures::{AnsweredSignature, OpenedSignature};
use super::wire::{Greeting, RunMessage};
use crate::engine::identity::NodeIdentity;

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
    /// The start of the latest pause of refills.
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
    pub(crate) fn forget_key(&mut self, key: &KeyId) {
        self.opened.retain(|_, waiting| waiting.key.share.public().key_id() != *key);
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

    /// Drops expired entries and signatures, and notes which pools are idle. A pool with `most`
    /// entries is full.
    pub(crate) fn age(&mut self, boot_ms: u64, most: usize) {
        self.age_entries(boot_ms, most);
        self.age_signatures(boot_ms);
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
}
