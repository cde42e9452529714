//! The node's status report.
//!
//! Coordinators read the node's policy, freezes, keys and pools from it. A *sharing* is one set of
//! shares of a key, and its *position* is its epoch and attempt number. A sharing is *prepared*
//! until its certificate arrives, and a `part` is this node's signature for that certificate.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::id::KeyId;
use quorate_node_state::keyring::known_key::{KnownKey, sharing_of};
use quorate_node_state::keyring::record::SharingPosition;
use quorate_proto::v1::{
    self, FreezeState, KeyState, NodeFrame, NodeStatus, PolicyState, PreparedState, node_frame,
};
use quorate_service::metrics::host;

use crate::config::Limits;
use crate::engine::audit::AuditLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::pairs::Pairs;
use crate::engine::peers::Peers;
use crate::engine::pools::Pools;
use crate::engine::shared::{LockedState, SharedState};
use crate::engine::time::HostTime;

pub use quorate_proto::versions::SOFTWARE;

/// Time for which a failed store write is reported. Without a bound it would be reported forever
/// once load balancers stop sending the payments whose writes could clear it.
const STORE_FAILURE_HOLD: Duration = Duration::from_secs(60);

fn fits(status: &NodeStatus) -> bool {
    let body = Some(node_frame::Body::Status(status.clone()));
    NodeFrame { body, ..NodeFrame::default() }.check().is_ok()
}

/// Builds the node's status.
pub(crate) struct StatusReporter {
    /// Path of the TLS certificate for coordinator links, used to report its expiry.
    certificate: PathBuf,
    local: Arc<NodeIdentity>,
    limits: Arc<Limits>,
    time: Arc<HostTime>,
    audit: Arc<AuditLog>,
    peers: Arc<Peers>,
    pools: Arc<Pools>,
    pairs: Arc<Pairs>,
    state: Arc<SharedState>,
}

impl StatusReporter {
    #[expect(clippy::too_many_arguments, reason = "one argument for each dependency")]
    pub(crate) fn new(
        certificate: PathBuf,
        local: &Arc<NodeIdentity>,
        limits: &Arc<Limits>,
        time: &Arc<HostTime>,
        audit: &Arc<AuditLog>,
        peers: &Arc<Peers>,
        pools: &Arc<Pools>,
        pairs: &Arc<Pairs>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            certificate,
            local: Arc::clone(local),
            limits: Arc::clone(limits),
            time: Arc::clone(time),
            audit: Arc::clone(audit),
            peers: Arc::clone(peers),
            pools: Arc::clone(pools),
            pairs: Arc::clone(pairs),
            state: Arc::clone(state),
        })
    }

    /// Returns the status, shortened until it fits into one frame.
    pub(crate) fn status(&self) -> NodeStatus {
        let mut status = self.full_status();
        if fits(&status) {
            return status;
        }

        // An oversized frame would close the link. Omit data that can be queried separately first.
        for prepared in status.keys.iter_mut().flat_map(|key| &mut key.prepared) {
            prepared.part.clear();
        }
        if !fits(&status) {
            for key in &mut status.keys {
                key.certificate_part.clear();
            }
        }
        if !fits(&status) {
            for key in &mut status.keys {
                key.prepared.clear();
            }
        }
        while !fits(&status) && status.keys.pop().is_some() {}
        status
    }

    /// Sends the status to every coordinator.
    pub(crate) fn broadcast(&self) {
        self.peers.broadcast(&node_frame::Body::Status(self.status()));
    }

    /// Returns the state of each key.
    pub(crate) fn key_states(&self, state: &LockedState) -> Vec<KeyState> {
        let describe = |(key, known_key): (&KeyId, &KnownKey)| {
            let running = state.ceremonies.reshares_of(key);
            key_state(known_key, &self.local, &running)
        };
        let pending = state.ceremonies.key_states();
        state.keyring.iter().map(describe).chain(pending).collect()
    }

    /// The free bytes of the store's disk, and the minimum for signing. A node that cannot write
    /// its store or audit log reports none free, which every release reads as unable to sign.
    fn writable_space(&self) -> (u64, u64) {
        let recorder = self.audit.recorder();
        let min_free_bytes = self.limits.free_bytes;
        let log_space = recorder.log().and_then(|log| host::free_bytes(log.dir()));
        let store_fails = self.state.store().writes().failed_within(STORE_FAILURE_HOLD);
        if recorder.is_failing() || log_space == Some(0) || store_fails {
            return (0, min_free_bytes.max(1));
        }
        (self.state.store().free_bytes(), min_free_bytes)
    }

    fn full_status(&self) -> NodeStatus {
        let (free_bytes, free_bytes_least) = self.writable_space();
        let mut state = self.state.lock();
        let now = state.now();
        let refusal = now.as_ref().err();
        let clock = refusal.map(|refusal| state.clock_state(refusal));
        let now = now.ok();
        let keys = self.key_states(&state);
        // Coordinators of every release choose no signer that reports a challenge.
        let challenge = if state.is_reverted() {
            state.keyring.challenge().to_vec()
        } else {
            state.open_challenge()
        };

        NodeStatus {
            index: self.local.index.get().into(),
            clock_ms: now.map_or(0, |now| now.wall_ms),
            policy: Some(
                now.map_or_else(PolicyState::default, |now| state.governance.policy_state(now)),
            ),
            freeze: Some(
                now.map_or_else(FreezeState::default, |now| state.governance.freeze_state(now)),
            ),
            keys,
            software: SOFTWARE.to_owned(),
            ledger_entries: state.limits.ledger().shares(),
            pairs: self.pairs.read().states(&self.local),
            pools: self.pools.states(),
            catching_up: challenge.into(),
            free_bytes,
            free_bytes_least,
            certificate_days: self.certificate_days(),
            records: state.governance.attested_digest(&self.local.cluster, now).to_vec().into(),
            suspended: now.map_or_else(Vec::new, |now| state.governance.suspended(now)),
            clock,
            ..NodeStatus::default()
        }
    }

    /// Returns the whole days until the coordinator link's certificate expires: negative once it
    /// has expired, 0 if it cannot be read.
    fn certificate_days(&self) -> i64 {
        let local = &self.local;
        let path = &self.certificate;
        let leaf = quorate_tls::config::read_leaf(path, &local.cluster.cluster_id).ok();
        let sample = self.time.read().ok();
        let (Some(leaf), Some(sample)) = (leaf, sample) else {
            return 0;
        };
        let seconds = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        let left = seconds(leaf.not_after).saturating_sub(seconds(sample.wall_ms / 1_000));
        left.div_euclid(86_400)
    }
}

/// Describes a key. `running` lists its reshares that are in progress.
fn key_state(key: &KnownKey, local: &NodeIdentity, running: &[SharingPosition]) -> KeyState {
    let me = &local.node;
    let public = key.lineage.active();
    // Report only the highest attempt, to bound the size of the status. Lower ones can be
    // queried by their requests.
    let highest = key.prepared.last_key_value();
    let prepared = highest.map(|(position, stored)| PreparedState {
        sharing: Some(v1::Sharing {
            epoch: position.0,
            attempt: position.1,
            id: stored.sharing.as_bytes().to_vec().into(),
        }),
        request_id: stored.request.as_bytes().to_vec().into(),
        part: local.signed_vote(stored).into(),
        running: running.contains(position),
    });

    KeyState {
        key_id: public.key_id().as_bytes().to_vec().into(),
        name: key.name.clone(),
        scheme: public.purpose().as_str().to_owned(),
        epoch: public.epoch().0,
        state: key.share_state(me).to_string(),
        public_key: public.public_key().into(),
        request_id: key.request.as_bytes().to_vec().into(),
        certificate_part: key.part.clone().into(),
        threshold: public.params().threshold().into(),
        sharing: Some(sharing_of(public)),
        index: public.index_of(me).map_or(0, |index| index.get().into()),
        since_ms: key.active_since.as_ms(),
        prepared: prepared.into_iter().collect(),
        confirmation: key.confirmation(local).to_vec().into(),
        nodes: generating_nodes(key, local),
    }
}

/// Returns the numbers of the nodes that generated the key, ascending, without those that have
/// left the cluster file.
fn generating_nodes(key: &KnownKey, local: &NodeIdentity) -> Vec<u32> {
    let made = key.lineage.base().nodes();
    let numbers = made.values().filter_map(|node| local.roster.index(node));
    let mut numbers: Vec<u32> = numbers.map(|number| number.get().into()).collect();
    numbers.sort_unstable();
    numbers
}
