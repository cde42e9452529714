//! Stops a node whose disk was reverted to an older copy, because it has forgotten what it signed.
//!
//! The *proof* of a revert is a checkpoint that this node signed for its audit log, and that the
//! log does not continue. Peers hold such checkpoints as witnesses. If only the store was reverted,
//! the proof is the store's later position in the log. On the proof, the node stores a row and
//! refuses all work. Its next start loads the store as a restored one, which only
//! `quorate node recover` clears.
//!
//! A coordinator could withhold the proof from the cosigning rounds, so each peer session begins
//! with a query for it. After a start, the node signs nothing until enough peers have answered.
//!
//! ```text
//! 9 | 1 | log id 16       asks for the last cosigned checkpoint of the sender's log
//! 9 | 2 | checkpoint      the answer, as text; empty if the peer holds none
//! ```

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_audit::Party;
use quorate_core::id::NodeId;
use quorate_node_state::keyring::record::{SharingRecord, append_sharing_record};
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::v1::FailureCode;
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, timeout, timeout_at};

use crate::engine::audit::AuditLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::peers::Peers;
use crate::engine::shared::SharedState;
use crate::engine::time::HostTime;

/// First byte of both messages.
pub(crate) const CHECKPOINTS: u8 = 9;
const QUERY: u8 = 1;
const ANSWER: u8 = 2;

/// The command that clears a restored or reverted node.
pub(crate) const RECOVER: &str = "quorate node recover --config FILE --policy HASH";

/// The time for which a call waits for the required answers before it is refused.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after the latest answer for which calls wait for the remaining peers. The first to
/// answer may have been away while the lost entries were cosigned.
const GRACE: Duration = Duration::from_secs(1);

/// The condition under which a call is answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Precondition {
    /// None, because the call only reports on this node or stops it.
    None,
    /// This start has seen no proof of a revert.
    Running,
    /// No revert awaits recovery, and enough peers have answered since this start.
    PeersAnswered,
}

/// The messages that peers have sent since this start.
#[derive(Default)]
struct Answers {
    /// The peers that have sent a query of their own, and so can answer one.
    queried_by: BTreeSet<NodeId>,
    answered: BTreeSet<NodeId>,
    /// The time at which `answered` last grew.
    latest: Option<Instant>,
}

/// Exchanges checkpoints with peers, and refuses calls while this node is or may be reverted.
pub(crate) struct RevertGuard {
    answers: watch::Sender<Answers>,
    /// Cleared once calls no longer wait for answers.
    is_waiting: AtomicBool,
    /// Set once the proof's row is durable.
    stored: OnceCell<()>,
    local: Arc<NodeIdentity>,
    time: Arc<HostTime>,
    audit: Arc<AuditLog>,
    peers: Arc<Peers>,
    state: Arc<SharedState>,
}

impl RevertGuard {
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        time: &Arc<HostTime>,
        audit: &Arc<AuditLog>,
        peers: &Arc<Peers>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            answers: watch::Sender::default(),
            // No peer can hold a checkpoint of a new log.
            is_waiting: AtomicBool::new(audit.recorder().has_history()),
            stored: OnceCell::new(),
            local: Arc::clone(local),
            time: Arc::clone(time),
            audit: Arc::clone(audit),
            peers: Arc::clone(peers),
            state: Arc::clone(state),
        })
    }

    /// Returns whether this start has seen the proof. Its memory still holds the reverted state.
    pub(crate) fn awaits_restart(&self) -> bool {
        self.audit.proves_revert()
    }

    /// Returns the operator's next step for a reverted node.
    pub(crate) fn remedy(&self) -> String {
        let restart = if self.awaits_restart() { "restart it, and " } else { "" };
        format!("follow docs/runbooks/node-reverted.md: {restart}run on its host: {RECOVER}")
    }

    /// Refuses a call if this node is known to be reverted.
    pub(crate) fn check(&self, precondition: Precondition) -> Result<(), NodeRefusal> {
        let is_refused = match precondition {
            Precondition::None => false,
            Precondition::Running => self.awaits_restart(),
            Precondition::PeersAnswered => self.state.lock().is_reverted(),
        };
        if !is_refused {
            return Ok(());
        }
        let message = "this node's disk was reverted, so it has forgotten what it signed";
        Err(NodeRefusal::new(FailureCode::CatchingUp, message, &self.remedy()))
    }

    /// Like [`Self::check`], and also waits for the peers' answers if the call needs them.
    pub(crate) async fn admit(&self, precondition: Precondition) -> Result<(), NodeRefusal> {
        self.check(precondition)?;
        if precondition == Precondition::PeersAnswered && self.is_waiting.load(Ordering::SeqCst) {
            Box::pin(self.await_answers()).await?;
            self.check(precondition)?;
        }
        Ok(())
    }

    /// Waits for as many peers as every signature needs besides this node, and briefly for the
    /// others. Requiring more would keep a threshold of nodes from signing after a restart.
    async fn await_answers(&self) -> Result<(), NodeRefusal> {
        let peers: BTreeSet<NodeId> = self.peers.others().into_iter().collect();
        let threshold = {
            let keyring = &self.state.lock().keyring;
            let thresholds = keyring.values().map(|key| key.lineage.active().params().threshold());
            thresholds.fold(self.local.cluster.threshold, u16::min)
        };
        let needed = usize::from(threshold).saturating_sub(1).min(peers.len());

        let mut answers = self.answers.subscribe();
        let count = |answers: &Answers| answers.answered.intersection(&peers).count();
        let enough = answers.wait_for(|answers| count(answers) >= needed);
        if timeout(ANSWER_TIMEOUT, enough).await.is_err() {
            return Err(NodeRefusal::unavailable(
                format!(
                    "since its start, this node lacks the confirmation of {needed} other nodes that its disk was not reverted"
                ),
                "start the other nodes, and see `quorate node status`",
            ));
        }

        let latest = answers.borrow().latest;
        if let Some(deadline) = latest.and_then(|latest| latest.checked_add(GRACE)) {
            let all = answers.wait_for(|answers| count(answers) == peers.len());
            // An answer that comes later still stops the node.
            drop(timeout_at(deadline, all).await);
        }
        self.is_waiting.store(false, Ordering::SeqCst);
        Ok(())
    }

    /// Returns the query for a peer's checkpoint, unless the audit log is disabled.
    pub(crate) fn query(&self) -> Option<Vec<u8>> {
        let log = self.audit.recorder().log()?;
        Some([[CHECKPOINTS, QUERY].as_slice(), &log.origin().id()].concat())
    }

    /// Repeats the query to the peers that calls would wait for. Returns whether there are any.
    pub(crate) fn repeat_queries(&self) -> bool {
        if !self.is_waiting.load(Ordering::SeqCst) || self.awaits_restart() {
            return false;
        }

        self.peers.end_stalled_sessions();
        let mut silent = self.peers.others();
        silent.retain(|peer| !self.answers.borrow().answered.contains(peer));
        if let Some(query) = self.query() {
            silent.iter().for_each(|peer| self.peers.send_to_peer(peer, &query));
        }
        !silent.is_empty()
    }

    /// Handles a peer's query, or its answer.
    pub(crate) fn on_message(&self, from: NodeId, message: &[u8]) {
        match message {
            [_, QUERY, log_id @ ..] => {
                self.answers.send_if_modified(|answers| answers.queried_by.insert(from));
                if let Some(answer) = self.answer(from, log_id)
                    && self.peers.has_spare_capacity(&from)
                {
                    self.peers.send_to_peer(&from, &answer);
                }
            }
            [_, ANSWER, checkpoint @ ..] => {
                if !checkpoint.is_empty() {
                    self.audit.recorder().compare_checkpoint(&String::from_utf8_lossy(checkpoint));
                }
                self.count_answer(from);
            }
            _ => tracing::debug!(peer = %from, "dropped a peer's malformed checkpoint message"),
        }
    }

    fn answer(&self, from: NodeId, log_id: &[u8]) -> Option<Vec<u8>> {
        let party = Party::Node(self.local.roster.index(&from)?.get());
        let held = self.audit.recorder().held_checkpoint(party, log_id.try_into().ok()?);
        let text = held.map(|checkpoint| checkpoint.to_string()).unwrap_or_default();
        Some([[CHECKPOINTS, ANSWER].as_slice(), text.as_bytes()].concat())
    }

    /// Counts a peer that announces its versions without having sent a query. It keeps no audit
    /// log, and so has no checkpoint to show. No relay can remove a query from a session and
    /// deliver the message after it.
    pub(crate) fn on_versions(&self, from: NodeId) {
        if !self.answers.borrow().queried_by.contains(&from) {
            self.count_answer(from);
        }
    }

    fn count_answer(&self, from: NodeId) {
        self.answers.send_modify(|answers| {
            if answers.answered.insert(from) {
                answers.latest = Some(Instant::now());
            }
        });
    }

    /// Ends the peer sessions and stores the revert, if this start has seen the proof. A failed
    /// write is retried at the next call.
    pub(crate) async fn stop_if_proven(&self) {
        if self.awaits_restart()
            && let Err(refusal) = Box::pin(self.stored.get_or_try_init(|| self.stop())).await
        {
            tracing::error!(%refusal, "failed to store that this node's disk was reverted");
        }
    }

    async fn stop(&self) -> Result<(), NodeRefusal> {
        let Some(log) = self.audit.recorder().log().map(|log| log.origin().id()) else {
            return Ok(());
        };
        self.peers.end_all_sessions();
        let remedy = self.remedy();
        tracing::error!("alert: this node's disk was reverted, so it signs nothing; {remedy}");

        // The last trusted time may be that of the old copy, so the host's clock counts too.
        let host_ms = self.time.read()?.wall_ms;
        let at_ms = self.state.lock().last_wall_time().as_ms().max(host_ms);
        let row = append_sharing_record(&SharingRecord::Reverted { log, at_ms });
        self.state.commit_now(vec![row]).await
    }
}
