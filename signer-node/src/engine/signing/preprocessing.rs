//! Keeps the ECDSA pools full: starts preprocessing runs, and joins those of other nodes.
//!
//! A *pool entry* is a single-use ECDSA presignature of one set of signers, and each set has its
//! own pool. A *run* is the protocol in which a set makes entries. The member with the lowest index
//! starts it, once each peer's *greeting* has announced the same pair setup that this node holds.

mod run;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::id::NodeId;
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::batch::MAX_CALLS;
use quorate_proto::v1::{FillPool, PoolEntries};

use crate::config::Limits;
use crate::engine::dialer::Dialer;
use crate::engine::identity::NodeIdentity;
use crate::engine::pairs::Pairs;
use crate::engine::pairs::table::PairTable;
use crate::engine::peers::Peers;
use crate::engine::pools::Pools;
use crate::engine::pools::signers::{Committee, committees, is_quorum, signer_set, signer_sets};
use crate::engine::pools::table::{Delivery, PoolTable};
use crate::engine::pools::wire::{RunHeader, RunMessage, signer_mask, signers_of_mask};
use crate::engine::shared::SharedState;
use crate::engine::time::HostTime;
use crate::seal::Vault;

/// Maximum size of a pool. With one more run, the list of its entries still fits into a frame.
const MAX_POOL: usize = 1_800;

/// Starts and joins the runs that make pool entries.
pub(crate) struct Preprocessor {
    local: Arc<NodeIdentity>,
    limits: Arc<Limits>,
    vault: Arc<Vault>,
    time: Arc<HostTime>,
    peers: Arc<Peers>,
    pools: Arc<Pools>,
    pairs: Arc<Pairs>,
    dialer: Arc<Dialer>,
    state: Arc<SharedState>,
}

impl Preprocessor {
    #[expect(clippy::too_many_arguments, reason = "one argument for each dependency")]
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        limits: &Arc<Limits>,
        vault: &Arc<Vault>,
        time: &Arc<HostTime>,
        peers: &Arc<Peers>,
        pools: &Arc<Pools>,
        pairs: &Arc<Pairs>,
        dialer: &Arc<Dialer>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: Arc::clone(local),
            limits: Arc::clone(limits),
            vault: Arc::clone(vault),
            time: Arc::clone(time),
            peers: Arc::clone(peers),
            pools: Arc::clone(pools),
            pairs: Arc::clone(pairs),
            dialer: Arc::clone(dialer),
            state: Arc::clone(state),
        })
    }

    /// Drops old entries, dials missing peers and starts the runs that the pools lack.
    pub(crate) fn fill_pools(self: &Arc<Self>) {
        let needs_sessions = {
            let mut state = self.state.lock();
            let reading = state.read_clocks();
            let max_entries = self.max_entries();
            let aged = reading.map(|reading| self.pools.lock().age(reading.boot_ms, max_entries));
            aged.is_ok() && state.keyring.has_shares()
        };
        // All nonces need peer sessions, because clone detection runs over them. A node without
        // shares dials on request, or a restored peer would report it as silent.
        if needs_sessions || self.peers.is_dial_requested() {
            self.dialer.redial();
        }
        self.refill_pools();
    }

    /// Handles a coordinator's call for more entries of one set, and returns the present ones.
    pub(crate) fn fill_pool(self: &Arc<Self>, call: &FillPool) -> Result<PoolEntries, NodeRefusal> {
        let signers = signer_set(&self.local, &call.signers)?;
        if !is_quorum(&committees(&self.state.lock().keyring), &signers) {
            return Err(NodeRefusal::unknown("an ECDSA key with these signers"));
        }
        let count = usize::try_from(call.count).unwrap_or(usize::MAX);
        let max_entries = self.max_entries();
        let boot_ms = self.time.boot_ms()?;
        let list = self.pools.lock().request(&self.local, &signers, count, max_entries, boot_ms);
        self.dialer.redial();
        self.refill_pools();
        Ok(list)
    }

    /// The configured number of entries in each pool.
    fn target(&self) -> usize {
        usize::try_from(self.limits.pool_entries).unwrap_or(usize::MAX)
    }

    /// The number of entries of one set above which no run starts, however many are requested. Two
    /// coordinators can each gather those of a full batch.
    fn max_entries(&self) -> usize {
        self.target().saturating_mul(4).clamp(2 * MAX_CALLS, MAX_POOL)
    }

    /// Like [`Self::fill_pools`], without dialling or dropping, so that it is cheap enough to run
    /// after every entry.
    pub(crate) fn refill_pools(self: &Arc<Self>) {
        let (committees, reading) = {
            let mut state = self.state.lock();
            (committees(&state.keyring), state.read_clocks())
        };
        if reading.is_err() || committees.is_empty() {
            return;
        }

        let local = &self.local;
        let all_sets: BTreeSet<BTreeSet<NodeId>> =
            committees.iter().flat_map(|committee| signer_sets(local, committee)).collect();
        self.join_early(&committees);

        let (due, disagreeing) = {
            let pairs = self.pairs.read();
            let mismatched = |pools: &PoolTable, signers: &BTreeSet<NodeId>| {
                self.mismatched_peers(&pairs, pools, signers)
            };
            let mut pools = self.pools.lock();
            pools.plan_runs(local, &committees, all_sets, self.target(), mismatched)
        };

        for peer in disagreeing {
            if self.pools.lock().should_greet_again(peer) {
                self.pairs.greet(&peer);
            }
        }

        for (signers, count) in due {
            let mut run =
                RunHeader { id: [0; 32], signers: signer_mask(&local.roster, &signers), count };
            if crate::seal::random(&mut run.id).is_ok() {
                self.start_run(&signers, run, true);
            }
        }
        self.pools.announce();
    }

    /// Returns the signers whose setup with this node differs from this node's, or is not announced
    /// yet.
    fn mismatched_peers(
        &self,
        pairs: &PairTable,
        pools: &PoolTable,
        signers: &BTreeSet<NodeId>,
    ) -> Vec<NodeId> {
        let peers = signers.iter().filter(|node| **node != self.local.node);
        peers
            .filter(|peer| pairs.live(peer).is_some() && !agrees(pairs, pools, peer))
            .copied()
            .collect()
    }

    /// Joins the runs whose first messages arrived while the key was not active yet or the pool was
    /// full.
    fn join_early(self: &Arc<Self>, committees: &BTreeSet<Committee>) {
        let local = &self.local;
        let due = self.pools.lock().joinable(local, committees, self.max_entries());
        for (run, signers) in due {
            self.start_run(&signers, run, false);
        }
    }

    /// Handles a preprocessing message, and joins the run if the set's first node started it.
    pub(crate) fn on_run_message(self: &Arc<Self>, from: NodeId, bytes: &[u8]) {
        let local = &self.local;
        let Ok(message) = RunMessage::decode(bytes) else {
            tracing::warn!(peer = %from, "a peer's message was malformed");
            return;
        };

        let run = message.run;
        let Some(signers) = signers_of_mask(&local.roster, run.signers)
            .filter(|set| set.contains(&local.node) && set.contains(&from))
        else {
            return;
        };

        if self.pools.lock().deliver(from, message) == Delivery::Passed {
            return;
        }
        let committees = committees(&self.state.lock().keyring);
        if self.pools.lock().may_join(local, &committees, &signers, &from, self.max_entries()) {
            self.start_run(&signers, run, false);
        }
    }
}

/// Returns whether both nodes use the same setup, according to the peer's greeting.
fn agrees(pairs: &PairTable, pools: &PoolTable, peer: &NodeId) -> bool {
    match (pairs.live(peer), pools.greeting(peer)) {
        (Some(live), Some(theirs)) => *live.name().as_bytes() == theirs.name,
        _ => false,
    }
}
