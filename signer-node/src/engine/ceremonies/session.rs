//! The task that runs one key generation or reshare: input, step, write, send.
//!
//! The protocol's *session* is a state machine without I/O. Each of its *steps* may require a
//! write, and the step's messages leave only when that write is durable, so a crash cannot make the
//! node contradict itself. A *slot* routes incoming messages to the session.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::envelope::sign_drafts;
use quorate_core::id::{NodeId, PairId};
use quorate_core::session::{Effects, Inbound, Outbound, Ready, Session, Step, Write, WriteKind};
use quorate_core::{Error, Fault, Rejection};
use quorate_node_state::id::CeremonyId;
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::states::CeremonyStage;
use quorate_proto::v1::{DkgProgress, FailureCode, node_frame};
use tokio::sync::{MutexGuard, mpsc};

use crate::config::Limits;
use crate::engine::ceremony_table::SessionSlot;
use crate::engine::ceremony_table::lockstep::GateWaiter;
use crate::engine::ceremony_table::wire::{decode_ceremony_message, encode_ceremony_message};
use crate::engine::dialer::Dialer;
use crate::engine::evidence::EvidenceLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::pairs::Pairs;
use crate::engine::peers::Peers;
use crate::engine::shared::SharedState;
use crate::engine::time::HostTime;
use crate::store::{Change, Table};

/// Interval between checks for deadlines and broken tunnels.
const TICK: Duration = Duration::from_millis(200);

/// Interval between checks for capacity to start a ceremony.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The cause of a ceremony's early end.
pub(crate) enum CeremonyError {
    Protocol(Error),
    Refused(NodeRefusal),
}

/// Handles the results of a ceremony's protocol session.
pub(crate) trait Ceremony: Sized + Send + Sync {
    /// The component that stores the results.
    type Owner: Send + Sync;
    type Session: Session<Output = Self::Output> + Send;
    type Output: Send;

    /// The ceremony's name in log messages.
    const NAME: &'static str;

    /// The id of its slot, which its messages carry.
    fn name(&self) -> &CeremonyId;

    /// Returns whether the session is still collecting its first round.
    fn is_in_round_1(session: &Self::Session) -> bool;

    /// Makes a new share, or a certificate, durable.
    fn write(
        &self,
        owner: &Self::Owner,
        session: &mut Self::Session,
        write: &Write,
    ) -> impl Future<Output = Result<(), NodeRefusal>> + Send;

    /// Sends the messages that are due. Returns true when the session has ended.
    fn take(
        &self,
        owner: &Self::Owner,
        session: &mut Self::Session,
        effects: Effects<Self::Output>,
    ) -> impl Future<Output = bool> + Send;

    /// Reports an early end to the coordinator.
    fn report(&self, owner: &Self::Owner, end: CeremonyError);
}

/// Runs the protocol sessions of key generations and reshares, and carries their messages.
pub(crate) struct SessionRunner {
    /// Start queues, one for key generations and one for reshares.
    starting: [tokio::sync::Mutex<()>; 2],
    /// Held while a key and its pair setups become active.
    activation: tokio::sync::Mutex<()>,
    local: Arc<NodeIdentity>,
    limits: Arc<Limits>,
    time: Arc<HostTime>,
    peers: Arc<Peers>,
    evidence: Arc<EvidenceLog>,
    pairs: Arc<Pairs>,
    dialer: Arc<Dialer>,
    state: Arc<SharedState>,
}

impl SessionRunner {
    #[expect(clippy::too_many_arguments, reason = "one argument for each dependency")]
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        limits: &Arc<Limits>,
        time: &Arc<HostTime>,
        peers: &Arc<Peers>,
        evidence: &Arc<EvidenceLog>,
        pairs: &Arc<Pairs>,
        dialer: &Arc<Dialer>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            starting: Default::default(),
            activation: tokio::sync::Mutex::new(()),
            local: Arc::clone(local),
            limits: Arc::clone(limits),
            time: Arc::clone(time),
            peers: Arc::clone(peers),
            evidence: Arc::clone(evidence),
            pairs: Arc::clone(pairs),
            dialer: Arc::clone(dialer),
            state: Arc::clone(state),
        })
    }

    /// Waits until no other key or pair setup is being activated.
    pub(super) async fn lock_activation(&self) -> MutexGuard<'_, ()> {
        self.activation.lock().await
    }

    /// Registers a session, and returns the inbox of its messages.
    pub(super) fn open_slot(
        &self,
        slot: SessionSlot,
    ) -> Result<mpsc::Receiver<Inbound>, NodeRefusal> {
        self.state.lock().ceremonies.open_slot(slot, &self.limits)
    }

    pub(super) fn close_slot(&self, request: &CeremonyId) {
        let waiters = self.state.lock().ceremonies.close_slot(request);
        self.release_waiters(waiters);
    }

    /// Sends session messages, batched per peer, and keeps them for resending over a new tunnel.
    pub(super) fn send_messages<'a>(
        &self,
        messages: impl IntoIterator<Item = (&'a CeremonyId, u32, &'a Outbound)>,
    ) {
        let me = self.local.node;
        let mut for_peers: BTreeMap<NodeId, Vec<Vec<u8>>> = BTreeMap::new();
        for (request, attempt, outbound) in messages {
            let mut state = self.state.lock();
            let Some(recipients) = state.ceremonies.note_sent(request, outbound, me) else {
                continue;
            };
            if recipients.dealer {
                let progress = DkgProgress {
                    request_id: request.as_bytes().to_vec().into(),
                    stage: CeremonyStage::Import.to_string(),
                    said: outbound.bytes.clone().into(),
                    ..DkgProgress::default()
                };
                self.peers.broadcast(&node_frame::Body::DkgProgress(progress));
            }

            for node in recipients.nodes {
                let message = encode_ceremony_message(request, attempt, &outbound.bytes);
                for_peers.entry(node).or_default().push(message);
            }
        }

        for (node, messages) in for_peers {
            self.peers.send_batch(&node, &messages);
        }
    }

    /// Signs and sends the messages of these sessions, and wakes the sessions. The writes that the
    /// messages depend on are already durable.
    pub(super) fn release_waiters(&self, mut waiters: Vec<GateWaiter>) {
        if waiters.is_empty() {
            return;
        }

        let all = waiters.iter_mut().flat_map(|waiter| &mut waiter.send);
        sign_drafts(&self.local.identity, all.map(|outbound| &mut outbound.bytes));
        self.send_messages(waiters.iter().flat_map(|waiter| {
            let send = waiter.send.iter();
            send.map(|outbound| (&waiter.name, waiter.attempt, outbound))
        }));

        for waiter in waiters {
            // The waiting task ends only when the node stops.
            let _ = waiter.passed.send(waiter.send);
        }
    }

    /// Passes a peer's ceremony message to its session.
    pub(crate) fn on_message(&self, from: NodeId, message: &[u8]) {
        let Ok(early) = decode_ceremony_message(from, message) else {
            tracing::warn!(peer = %from, "a peer's message was malformed");
            return;
        };
        self.state.lock().ceremonies.deliver(early);
    }

    /// Executes a session's first step. Nothing is sent before the session id is in the replay log.
    pub(super) async fn begin<C: Ceremony>(
        &self,
        owner: &C::Owner,
        ceremony: &C,
        session: &mut C::Session,
        step: Step<C::Output>,
    ) -> Result<Effects<C::Output>, NodeRefusal> {
        let done = self.persist_step(owner, ceremony, session, step).await;
        done.map_err(|end| match end {
            CeremonyError::Protocol(error) => NodeRefusal::internal(error),
            CeremonyError::Refused(refusal) => refusal,
        })
    }

    /// Waits briefly for capacity for another session. The other nodes and the requester may have
    /// finished the previous one while this node is still writing. Waiters start in arrival order;
    /// keep the guard until the slot is open. `reshare` is false for a key generation, and `pairs`
    /// is set if the session creates pair setups.
    pub(super) async fn wait_for_capacity(
        &self,
        reshare: bool,
        pairs: bool,
    ) -> Option<MutexGuard<'_, ()>> {
        let begun = tokio::time::Instant::now();
        // Leave the rest of the call's deadline for the ceremony itself.
        let max_wait = Duration::from_millis(self.limits.call_deadline_ms / 2);
        let [dkg, resharing] = &self.starting;
        let queue = if reshare { resharing } else { dkg };
        let guard = tokio::time::timeout(max_wait, queue.lock()).await.ok();

        let is_busy = || self.state.lock().ceremonies.are_busy(reshare, pairs, &self.limits);
        while is_busy() && begun.elapsed() < max_wait {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        guard
    }

    /// Runs a ceremony to completion. `setups` are the existing pair setups that it reuses.
    pub(super) async fn drive<C: Ceremony>(
        self: Arc<Self>,
        owner: Arc<C::Owner>,
        mut session: C::Session,
        ceremony: C,
        setups: BTreeMap<NodeId, PairId>,
        mut inbox: mpsc::Receiver<Inbound>,
        first: Effects<C::Output>,
    ) {
        self.dialer.redial();
        let has_ended = ceremony.take(&owner, &mut session, first).await;
        let end = if has_ended {
            None
        } else {
            self.run(&*owner, &mut session, &ceremony, &mut inbox).await.err()
        };
        self.close_slot(ceremony.name());

        if let Some(end) = end {
            if let CeremonyError::Protocol(Error::Aborted(abort)) = &end
                && let Fault::StalePair { peer } = abort.fault
                && let Some(used) = setups.get(&peer)
            {
                self.pairs.require_new_setup(peer, *used).await;
            }
            ceremony.report(&owner, end);
        }
    }

    async fn run<C: Ceremony>(
        &self,
        owner: &C::Owner,
        session: &mut C::Session,
        ceremony: &C,
        inbox: &mut mpsc::Receiver<Inbound>,
    ) -> Result<(), CeremonyError> {
        let mut ticks = tokio::time::interval(TICK);
        loop {
            let input = tokio::select! {
                input = inbox.recv() => match input {
                    Some(input) => Some(input),
                    // It was stopped, or its certificate came from elsewhere.
                    None => return Ok(()),
                },
                _ = ticks.tick() => None,
            };

            let boot_ms = self.time.boot_ms().map_err(CeremonyError::Refused)?;
            let step = match input {
                Some(input) => match (input.from, session.handle(input, boot_ms)) {
                    (peer, Err(Error::Rejected(Rejection::WrongSession)))
                        if C::is_in_round_1(session) =>
                    {
                        // A message attributed to the dealer of an import may come from anywhere,
                        // since the coordinator relays it.
                        if let Some(index) = self.local.indices(&[peer]).first() {
                            return Err(CeremonyError::Refused(Self::mismatched_parameters(
                                *index,
                            )));
                        }
                        Ok(Step::idle())
                    }
                    (_, step) => step,
                },
                None => {
                    self.dialer.redial();
                    Ok(Step::idle())
                }
            };

            if self.process_step(owner, ceremony, session, step).await? {
                return Ok(());
            }
            while session.deadline_ms().is_some_and(|deadline| deadline <= boot_ms) {
                let step = session.tick(boot_ms);
                if self.process_step(owner, ceremony, session, step).await? {
                    return Ok(());
                }
            }
        }
    }

    /// Builds the refusal for a peer that uses another session id. A slot receives messages of one
    /// request and attempt only, so the peer was started with different parameters. Waiting would
    /// make it look unresponsive. It is not blamed.
    fn mismatched_parameters(index: u32) -> NodeRefusal {
        NodeRefusal::new(
            FailureCode::Aborted,
            format!(
                "node {index} and this node were started on different terms: threshold, members, scheme, name or key"
            ),
            "compare the cluster files and builds of the nodes, then order it again",
        )
    }

    async fn process_step<C: Ceremony>(
        &self,
        owner: &C::Owner,
        ceremony: &C,
        session: &mut C::Session,
        step: Result<Step<C::Output>, Error>,
    ) -> Result<bool, CeremonyError> {
        let step = match step {
            Ok(step) => step,
            Err(Error::Rejected(rejection)) => {
                tracing::debug!(%rejection, "a message of a {} was dropped", C::NAME);
                return Ok(false);
            }
            Err(error) => return Err(CeremonyError::Protocol(error)),
        };
        let effects = self.persist_step(owner, ceremony, session, step).await?;
        Ok(ceremony.take(owner, session, effects).await)
    }

    /// Performs a step's required write, and only then releases its effects.
    async fn persist_step<C: Ceremony>(
        &self,
        owner: &C::Owner,
        ceremony: &C,
        session: &mut C::Session,
        step: Step<C::Output>,
    ) -> Result<Effects<C::Output>, CeremonyError> {
        match step.split() {
            Ready::Now(effects) => Ok(effects),
            Ready::AfterWrite(write, held) => {
                let written = match write.kind() {
                    WriteKind::Replay => self.write_replay(ceremony.name(), &write).await,
                    _ => ceremony.write(owner, session, &write).await,
                };
                written.map_err(CeremonyError::Refused)?;
                held.release(write.stored()).map_err(CeremonyError::Protocol)
            }
        }
    }

    /// Adds a session id to the replay log, which refuses one that this node has used before.
    async fn write_replay(&self, name: &CeremonyId, write: &Write) -> Result<(), NodeRefusal> {
        let append = Change::Append {
            table: Table::Replay,
            key: write.bytes().to_vec(),
            body: name.as_bytes().to_vec(),
        };
        self.state.commit_now(vec![append]).await
    }

    /// Returns the refusal and the evidence for an early end. Stores evidence that blames a node.
    pub(super) fn explain_end(&self, end: CeremonyError) -> (NodeRefusal, Vec<u8>) {
        if let CeremonyError::Protocol(Error::Aborted(abort)) = &end {
            abort.evidence.iter().for_each(|found| self.evidence.report(found));
        }
        match end {
            CeremonyError::Refused(refusal) => (refusal, Vec::new()),
            CeremonyError::Protocol(error) => self.explain(&error),
        }
    }

    /// Builds a refusal that names both nodes of a failed pair setup. Neither is blamed.
    fn failed_pair(&self, fault: &Fault) -> Option<NodeRefusal> {
        let pair = match fault {
            Fault::PairSetupFailed { peer } => [self.local.node, *peer],
            Fault::PairFailureReported { pair } => [pair.0, pair.1],
            _ => return None,
        };

        let [reporter, peer] = <[u32; 2]>::try_from(self.local.indices(&pair)).ok()?;
        Some(NodeRefusal::new(
            FailureCode::Aborted,
            format!(
                "node {reporter} reports that its pair setup with node {peer} failed; either node or their link may be at fault"
            ),
            "check both nodes and their link, then start again",
        ))
    }

    /// Returns the refusal and the evidence for a protocol error.
    fn explain(&self, error: &Error) -> (NodeRefusal, Vec<u8>) {
        let retry = "start another attempt";
        match error {
            Error::Aborted(abort) => {
                let evidence = abort
                    .evidence
                    .as_ref()
                    .map(quorate_core::evidence::Evidence::encode)
                    .unwrap_or_default();
                let refusal = self.failed_pair(&abort.fault).unwrap_or_else(|| {
                    NodeRefusal::new(
                        FailureCode::Aborted,
                        error.to_string(),
                        "investigate the blamed nodes before retrying",
                    )
                });
                (refusal.with_culprits(self.local.indices(&error.culprits())), evidence)
            }
            Error::TimedOut { missing } => {
                let silent: Vec<_> = missing.iter().copied().collect();
                let reasons = self
                    .local
                    .indices(&silent)
                    .iter()
                    .map(|index| format!("node {index} did not respond"))
                    .collect();
                (
                    NodeRefusal::new(FailureCode::TimedOut, error.to_string(), retry)
                        .with_reasons(reasons),
                    Vec::new(),
                )
            }
            Error::Misuse(_)
            | Error::RandomnessUnavailable
            | Error::Rejected(_)
            | Error::Unreachable(_) => (NodeRefusal::internal(error), Vec::new()),
        }
    }
}
