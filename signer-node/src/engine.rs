//! Handles coordinator requests.
//!
//! Every call is decided from this node's own state: its policy, clock, ledger and keys. A
//! coordinator's claim is trusted only if an approver, an initiator or another node signed it. A
//! call takes a short step under one lock, then durably writes anything that must survive a crash,
//! and only then answers.
//!
//! [`Engine`] is the public face of the components: `wiring` builds them, and `dispatch` routes
//! calls and peer messages to them. Each holds the components below it that it uses, and none knows
//! the engine.
//!
//! # Lock order
//!
//! A task takes locks in this order, and may skip any. It never holds a synchronous lock across an
//! `await`.
//!
//! | | lock | owner | guards |
//! |---|---|---|---|
//! | 1 | `starting` (async, two) | `SessionRunner` | the queues to start a key generation and a reshare |
//! | 2 | key locks (async, one per key) | `SharedState` | a change of one key |
//! | 3 | name locks (async, one per key name) | `SharedState` | the addition of a key with that name |
//! | 4 | `activation` (async) | `SessionRunner` | the activation of a key with pair setups |
//! | 5 | `round` (async) | `Recovery` | one round of catching up |
//! | 6 | `deciding` (async) | `GovernanceService` | a governance decision, until it is durable |
//! | 7 | `archiving` (async) | `Reservations` | one run of archiving |
//! | 8 | `merging` (async) | `IdempotencySync` | one page of copied idempotency keys |
//! | 9 | `cached_limits` | `MetricsReporter` | the limits of the policy in force |
//! | 10 | state | `SharedState` | the decision state, the clock, clone detection, the ceremony table |
//! | 11 | pairs (read-write) | `Pairs` | pair setups and their failures |
//! | 12 | pools | `Pools` | ECDSA pool entries, runs and open signatures |
//! | 13 | `tunnels` | `Peers` | the sessions with other nodes |
//! | 14 | `outboxes` | `Peers` | the queues to coordinators |
//!
//! No other lock is taken while one of these is held: `HostTime`'s witnesses, an `ActiveShare`'s
//! nonces, the archive's cache, the store's queue, `Resharer`'s statement cache, `Recovery`'s
//! progress, `RevertGuard`'s answers and `BackupSource`'s verified backups.

pub(crate) mod active_share;
mod announcements;
mod audit;
pub mod backup;
mod ceremonies;
mod ceremony_table;
pub mod clock;
mod clone_detection;
#[cfg(all(any(test, feature = "fuzzing"), not(quorate_node_only)))]
pub(crate) mod decoders;
mod dialer;
mod dispatch;
mod evidence;
pub mod export;
mod governance;
pub mod host;
mod idempotency;
pub(crate) mod identity;
mod inbox;
pub(crate) mod key_store;
mod metrics;
mod pairs;
mod peers;
mod pools;
pub mod recovery;
mod reservations;
pub mod retained;
mod revert;
mod shared;
mod signing;
pub(crate) mod startup;
mod status;
pub(crate) mod time;
mod wiring;

use core::fmt;
use std::convert::Infallible;
use std::sync::Arc;

use quorate_core::id::{NodeId, PartyIndex};
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::cluster::ClusterFile;
use quorate_proto::link::hello_digest;
use quorate_proto::v1::{
    CoordinatorFrame, NodeFrame, NodeStatus, ReadingCall, RecoveryWait, SignedReading,
};
use quorate_proto::versions::Versions;
use quorate_service::metrics::{Exporter, Scrape};
use quorate_service::record::Recorder;
use tokio::sync::mpsc;

use self::backup::source::BackupSource;
use self::revert::Precondition;
use self::wiring::Components;
use crate::config::Config;
use crate::seal::Watch;

pub(crate) use self::peers::versions::describe_mismatch;
pub use self::startup::OpenError;
pub use self::time::TimeSource;
pub use status::SOFTWARE;

/// The highest frame version that this build supports.
pub const FRAME_VERSION: u32 = Versions::OURS.highest();

/// A signer node without its connection; cheap to clone.
#[derive(Clone)]
pub struct Engine(Arc<Components>);

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine").field("node", &self.0.local.node).finish_non_exhaustive()
    }
}

impl Engine {
    /// Opens the store and restores the node's state. Nonces and sessions do not survive a restart.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(config: &Config, time: TimeSource) -> Result<Self, OpenError> {
        Ok(Self(Arc::new(Components::open(config, time)?)))
    }

    /// This node's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.local.node
    }

    /// Identifies this start of the node; 16 random bytes.
    #[must_use]
    pub fn boot(&self) -> [u8; 16] {
        self.0.local.boot
    }

    /// This node's party index.
    #[must_use]
    pub fn index(&self) -> PartyIndex {
        self.0.local.index
    }

    /// The cluster this node belongs to.
    #[must_use]
    pub fn cluster(&self) -> &ClusterFile {
        &self.0.local.cluster
    }

    /// Signs the coordinator's fresh nonce to prove this node's identity. Returns a 64-byte
    /// signature.
    #[must_use]
    pub fn prove(&self, nonce: &[u8; 32]) -> [u8; 64] {
        let local = &self.0.local;
        local.identity.sign(&hello_digest(
            local.cluster.cluster_id.as_str(),
            local.node.as_bytes(),
            &local.boot,
            nonce,
        ))
    }

    /// The store's seals and their health.
    #[must_use]
    pub fn seals(&self) -> &Watch {
        &self.0.seals
    }

    /// The writer of this node's audit log.
    #[must_use]
    pub fn recorder(&self) -> &Recorder {
        self.0.audit.recorder()
    }

    /// Returns the node's status. If the clock is not trusted, policy and freeze are omitted and
    /// `clock_ms` is 0.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        self.0.status.status()
    }

    /// Decodes a request under this node's own policy and key record, and signs the transaction
    /// summary.
    ///
    /// # Errors
    /// [`NodeRefusal`] if the policy does not know the request's initiator or wallet, or the request
    /// does not decode.
    pub fn summarize(&self, call: &ReadingCall) -> Result<SignedReading, NodeRefusal> {
        self.0.revert.check(Precondition::Running)?;
        self.0.announcements.summarize(call)
    }

    /// Returns a receiver for the node's unsolicited frames, in [`FRAME_VERSION`]. It replaces any
    /// earlier receiver.
    #[must_use]
    pub fn attach(&self) -> mpsc::Receiver<NodeFrame> {
        self.attach_link(0, FRAME_VERSION)
    }

    /// Like [`Self::attach`], for one of several links, with frames in the version negotiated with
    /// its coordinator. Replaces only an earlier receiver of the same link. Sessions with nodes
    /// that have not been reached yet are tried over the lowest-numbered links first.
    #[must_use]
    pub fn attach_link(&self, link: u32, version: u32) -> mpsc::Receiver<NodeFrame> {
        let receiver = self.0.peers.attach(link, version);
        self.0.dialer.restart_tunnels(link);
        self.0.dialer.ask_for_checkpoints();
        self.0.pools.announce_all();
        receiver
    }

    /// Removes a link that has ended. Peer sessions that used it restart over another link.
    pub fn detach_link(&self, link: u32) {
        self.0.peers.detach(link);
        self.0.dialer.restart_tunnels(link);
    }

    /// Returns the version of the session with a peer. `None` until the peer has announced its
    /// versions in a session, or if the builds have none in common.
    #[must_use]
    pub fn peer_version(&self, node: &NodeId) -> Option<u32> {
        self.0.peers.peer_version(node)
    }

    /// Returns whether a coordinator is connected.
    pub(crate) fn is_connected(&self) -> bool {
        !self.0.peers.links_up().is_empty()
    }

    /// Handles one frame. The response, if there is one, carries the call's id and version.
    pub async fn call(&self, frame: CoordinatorFrame) -> Option<NodeFrame> {
        self.call_over(0, frame).await
    }

    /// Like [`Self::call`], for a frame received over the given link.
    pub async fn call_over(&self, link: u32, frame: CoordinatorFrame) -> Option<NodeFrame> {
        self.0.handle(link, frame).await
    }

    /// Handles signing calls as one batch. Returns the responses in the order of the calls.
    pub async fn call_batch(&self, frames: Vec<CoordinatorFrame>) -> Vec<NodeFrame> {
        self.0.call_batch(frames).await
    }

    /// Persists the clock so that a restart cannot roll it back, and runs periodic maintenance.
    /// Call it every few seconds.
    ///
    /// # Errors
    /// [`NodeRefusal`] if the clock is not trusted or the write fails.
    pub async fn tick(&self) -> Result<(), NodeRefusal> {
        self.0.audit.tick().await;
        self.0.revert.stop_if_proven().await;
        self.0.dialer.ask_for_checkpoints();
        self.0.settlements.process_submissions().await;

        let pending = {
            let mut state = self.0.state.lock();
            let now = state.now()?;
            state.publish_marker();
            // A provisional policy must not cut the node off from the peers that would correct it.
            if state.governance.base().is_none() {
                state.retired_nodes(now).iter().for_each(|node| self.0.peers.retire(node));
            }
            let effects = state.expire(now);
            self.0.state.commit(&state, effects)
        };
        pending.durable().await?;

        self.0.pairs.retry_writes().await;
        self.0.governance.retry_writes().await?;
        self.0.submissions.process_submissions().await;
        self.0.recovery.advance().await?;
        self.0.governance.reconcile_retirements().await?;
        self.0.replication.compare_records();
        self.0.governance.close_holder_lists().await?;
        self.0.idempotency.sync().await?;
        self.0.reservations.archive_finished_requests().await
    }

    /// Does the part of [`Self::tick`] that a restored or joining node needs more often. Returns
    /// whether the node is still waiting for anything.
    pub(crate) async fn catch_up(&self) -> Result<bool, NodeRefusal> {
        self.0.recovery.advance().await?;
        Ok(!self.0.state.lock().open_challenge().is_empty())
    }

    /// Stops this node durably if it has the proof that its disk was reverted.
    pub(crate) async fn stop_if_reverted(&self) {
        self.0.revert.stop_if_proven().await;
    }

    /// Describes what this node waits for after a restore or after joining.
    #[must_use]
    pub fn recovery_waits(&self) -> Vec<RecoveryWait> {
        let waits = self.0.recovery.waits();
        if waits.is_empty() { Vec::from_iter(self.0.recovery.wait_for_holders()) } else { waits }
    }

    /// The automatic backup's access to this node, if one is configured.
    pub(crate) fn backup_source(&self) -> Option<&Arc<BackupSource>> {
        self.0.backup_source.as_ref()
    }

    /// Writes the audit entries that are due, and those that CLI subcommands have queued.
    pub(crate) async fn tick_audit_log(&self) {
        self.0.audit.tick().await;
    }

    /// Starts preprocessing runs to fill the pools, and drops expired entries. Call it a few times
    /// a second, inside the node's runtime.
    pub fn fill_pools(&self) {
        self.0.preprocessor.fill_pools();
    }

    /// Starts the runs that the pools lack, without dialling peers or dropping old entries.
    pub(crate) fn refill_pools(&self) {
        self.0.preprocessor.refill_pools();
    }

    /// Resolves when [`Self::refill_pools`] may have something to start.
    pub(crate) async fn pools_changed(&self) {
        self.0.pools.changed().await;
    }

    /// Exports metrics until the future is dropped.
    pub(crate) async fn export_metrics(&self, exporter: Exporter, config: &Config) -> Infallible {
        let engine = self.clone();
        let config = config.clone();
        let cluster = self.0.local.cluster.cluster_id.to_string();
        let party = format!("node-{}", config.index);
        let fill =
            move |scrape: &mut Scrape| engine.0.reporter.report(&config, engine.seals(), scrape);
        exporter.run(cluster, party, Box::new(fill)).await
    }

    /// Checks liveness by going through the same locks and store writer as a call. Returns false
    /// only if the writer is gone: a full disk, a wrong clock or a lost coordinator is no reason to
    /// restart.
    pub(crate) async fn answers(self) -> bool {
        drop(self.0.status.status());
        let pending = self.0.state.commit(&self.0.state.lock(), Vec::new());
        pending.answered().await
    }

    /// Flushes pending writes and closes the store, leaving it as a single file. The node does
    /// nothing afterwards.
    pub async fn close(&self) {
        self.0.audit.recorder().close().await;
        self.0.state.store().close().await;
    }
}
