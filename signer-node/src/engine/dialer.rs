//! Starts peer sessions, and resends in each new session the messages that the previous one may
//! have lost.
//!
//! A *peer session* is a TLS tunnel to another node, relayed over a *link* to a coordinator. Each
//! begins with a query for the peer's checkpoint of this node's audit log, the node's versions, a
//! greeting that names the pair setup, and the digest of its governance records.

use std::sync::Arc;

use quorate_core::id::NodeId;
use quorate_proto::versions::Versions;

use crate::engine::identity::NodeIdentity;
use crate::engine::pairs::Pairs;
use crate::engine::peers::Peers;
use crate::engine::peers::versions::{decode_versions, describe_mismatch, encode_versions};
use crate::engine::pools::Pools;
use crate::engine::revert::RevertGuard;
use crate::engine::shared::SharedState;

/// Keeps the sessions with other nodes up.
pub(crate) struct Dialer {
    local: Arc<NodeIdentity>,
    peers: Arc<Peers>,
    pools: Arc<Pools>,
    pairs: Arc<Pairs>,
    revert: Arc<RevertGuard>,
    state: Arc<SharedState>,
}

impl Dialer {
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        peers: &Arc<Peers>,
        pools: &Arc<Pools>,
        pairs: &Arc<Pairs>,
        revert: &Arc<RevertGuard>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            local: Arc::clone(local),
            peers: Arc::clone(peers),
            pools: Arc::clone(pools),
            pairs: Arc::clone(pairs),
            revert: Arc::clone(revert),
            state: Arc::clone(state),
        })
    }

    /// Restarts every tunnel that used this link, after the link was opened or closed.
    pub(crate) fn restart_tunnels(&self, link: u32) {
        let idle = self.state.lock().ceremonies.is_idle() && self.pools.lock().is_idle();
        self.peers.end_sessions_over(link, !idle);
        if !idle {
            self.redial();
        }
    }

    /// Opens tunnels to the peers that this node dials and has no tunnel with.
    pub(crate) fn redial(&self) {
        self.peers.dial().into_iter().for_each(|node| self.resend_to(node));
    }

    /// Resends to a peer everything that running sessions have sent to it.
    pub(crate) fn resend_to(&self, node: NodeId) {
        let messages = self.state.lock().ceremonies.messages_sent_to(node);
        let run_messages = self.pools.lock().resume_runs(&node);
        let first = [
            encode_versions(Versions::OURS),
            self.pairs.greeting_for(&node).encode(),
            self.governance_summary(),
        ];
        let first = self.revert.query().into_iter().chain(first);
        self.peers.send_each(&node, first.chain(messages).chain(run_messages));
    }

    /// Asks the peers whose checkpoints this start still waits for, and opens sessions with them.
    pub(crate) fn ask_for_checkpoints(&self) {
        if self.revert.repeat_queries() {
            self.redial();
        }
    }

    /// Returns the digest of this node's governance records and its time, as a message.
    pub(crate) fn governance_summary(&self) -> Vec<u8> {
        let mut state = self.state.lock();
        let now = state.now().ok();
        state.governance.summary(now)
    }

    /// Handles a peer's announcement of its supported versions.
    pub(crate) fn on_versions(&self, from: NodeId, message: &[u8]) {
        let Ok(theirs) = decode_versions(message) else {
            tracing::debug!(peer = %from, "dropped a peer's malformed version message");
            return;
        };

        self.peers.note_versions(&from, theirs);
        if let Err(apart) = Versions::OURS.common(theirs) {
            let reason = describe_mismatch(&apart, "the other node");
            tracing::warn!(peer = %from, reason, "refusing the messages of a peer");
            return;
        }

        self.revert.on_versions(from);
        self.resume_key_sync(&from);
        if self.peers.has_spare_capacity(&from) {
            self.state.lock().resend_markers(&from);
        }
    }

    /// Resumes the idempotency key sync with a newly connected peer, if its keys are still missing.
    fn resume_key_sync(&self, node: &NodeId) {
        let index = self.local.roster.index(node).map(|index| index.get());
        let missing = {
            let mut state = self.state.lock();
            let knows_all_keys = state.now().is_ok_and(|now| state.knows_all_keys(now));
            let query = index.and_then(|index| state.requests.next_query(index));
            if knows_all_keys { None } else { query }
        };
        if let Some(query) = missing {
            self.peers.send_to_peer(node, &query.encode());
        }
    }
}
