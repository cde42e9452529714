//! One attempt to reshare one key. It is started on all participants and ends with a certificate,
//! an abort or a timeout.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use prost::bytes::Bytes;
use quorate_core::{
    id::{Attempt, Epoch, KeyId, PartyIndex},
    reshare::Request,
};
use quorate_proto::{
    convert::protocol,
    states::{CeremonyStage, OperationStage, Stateful as _},
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
};
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio_util::sync::CancellationToken;

use super::{
    EpochAndAttempt, NodeProgress, OperationId,
    history::history_of,
    reshares::{Halt, ReshareAuthority},
};
use crate::{
    engine::key_lifecycle::KeyLifecycle,
    keys::Key,
    links::{CallError, Link},
    tasks::join_all,
};

/// Time to wait for all participants to be ready before an attempt.
const PARTICIPANT_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for a node to answer the start.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a node to end a session.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// Time that a node may be disconnected before its attempts are aborted.
const RECONNECT_GRACE: Duration = Duration::from_secs(5);
/// Time that the nodes get to exchange the last certificate parts before the coordinator sends
/// them.
const PART_EXCHANGE_GRACE: Duration = Duration::from_secs(2);
/// Interval between checks for disconnected nodes.
const TICK: Duration = Duration::from_millis(200);
/// Capacity of the progress queue.
const PROGRESS_QUEUE: usize = 256;

/// The receiver of the nodes' progress reports for a running attempt.
#[derive(Debug)]
pub(super) struct Listener {
    /// The sharing being created.
    target: EpochAndAttempt,
    /// The participants' node numbers. Messages from other nodes are ignored.
    participants: BTreeSet<u16>,
    /// Whether the operation covers more than this key.
    is_batch: bool,
    sender: mpsc::Sender<NodeProgress>,
}

impl Listener {
    fn is_for(&self, target: EpochAndAttempt, number: u16) -> bool {
        self.target == target && self.participants.contains(&number)
    }
}

/// The state of a running attempt.
struct RunningAttempt {
    key_id: KeyId,
    epoch: Epoch,
    attempt: Attempt,
    /// Each participant's node number, and the boot id under which its session began.
    boots: BTreeMap<u16, Option<[u8; 16]>>,
    disconnected_since: BTreeMap<u16, Instant>,
    /// The certificate parts received so far, by node.
    parts: BTreeMap<u16, Bytes>,
    parts_complete_since: Option<Instant>,
    has_sent_parts: bool,
}

/// The way in which an attempt has ended.
pub(super) enum AttemptOutcome {
    /// Its certificate, or a later one, is stored.
    Certified,
    /// Another attempt may succeed.
    Failed(Failure),
    /// No other attempt may follow.
    Halted(Halt),
}

/// Returns whether a node reports a record of a key.
fn knows(link: &Link, key_id: &KeyId) -> bool {
    link.of_key(key_id, |_| Some(())).is_some()
}

/// Adds the number of the node that reported a failure to its message.
fn from_node(number: u16, mut failure: Failure) -> Failure {
    failure.message = format!("node {number}: {}", failure.message);
    failure
}

fn cancelled() -> Halt {
    Halt::Failed(Failure::new(FailureCode::Aborted, "the key operation was cancelled").hint(""))
}

fn timeout_failure(running: &RunningAttempt) -> Failure {
    let silent: Vec<u16> = running
        .boots
        .keys()
        .copied()
        .filter(|number| !running.parts.contains_key(number))
        .collect();
    let message = format!("the attempt timed out; no certificate part from nodes {silent:?}");
    let hint = "these nodes may be waiting for a peer: check the logs of all participants";
    Failure::new(FailureCode::TimedOut, message).hint(hint)
}

impl KeyLifecycle {
    /// Returns the node numbers of a request's participants.
    fn participants(&self, request: &Request) -> Vec<u16> {
        let roster = self.links.roster();
        let nodes = request.participants();
        nodes.iter().filter_map(|node| roster.index(node)).map(PartyIndex::get).collect()
    }

    /// Waits until all participants are connected, so that a hopeless attempt uses up no attempt
    /// number. It also waits for a node restored from a backup to catch up. An operation signed by
    /// approvers starts after the timeout regardless, since it may be what that node needs.
    pub(super) async fn await_participants(
        &self,
        request: &Request,
        authority: &ReshareAuthority,
        stop: &CancellationToken,
    ) -> Result<(), Halt> {
        let participants = self.participants(request);
        let begun = Instant::now();
        loop {
            if stop.is_cancelled() {
                return Err(cancelled());
            }

            let mut unready = participants.clone();
            unready.retain(|number| !self.is_ready(*number));
            if unready.is_empty() {
                return Ok(());
            }

            if begun.elapsed() >= PARTICIPANT_TIMEOUT {
                let mut disconnected = participants;
                disconnected.retain(|number| self.links.get(*number).is_none());
                if disconnected.is_empty() && matches!(authority, ReshareAuthority::Approved(_)) {
                    return Ok(());
                }

                let absent = if disconnected.is_empty() { unready } else { disconnected };
                let message = format!(
                    "nodes {absent:?} are not connected, or wait for their peers after a restore"
                );
                let hint = "start them, or sign a key operation that does not need them";
                return Err(Failure::new(FailureCode::Unavailable, message).hint(hint).into());
            }

            tokio::select! {
                () = tokio::time::sleep(TICK) => {}
                () = self.stopping.cancelled() => return Err(Halt::Shutdown),
            }
        }
    }

    /// Returns whether a node is connected and has caught up with its peers.
    pub(super) fn is_ready(&self, number: u16) -> bool {
        let status = self.links.get(number).and_then(|link| link.status());
        status.is_some_and(|status| status.catching_up.is_empty())
    }

    /// Runs one attempt.
    pub(super) async fn attempt(
        self: &Arc<Self>,
        id: &OperationId,
        authority: &ReshareAuthority,
        key: &Arc<Key>,
        request: &Request,
        stop: &CancellationToken,
    ) -> AttemptOutcome {
        let key_id = key.id();
        let participants = self.participants(request);
        let (sender, mut progress_queue) = mpsc::channel(PROGRESS_QUEUE);
        let listener = Listener {
            target: (request.epoch(), request.attempt()),
            participants: participants.iter().copied().collect(),
            is_batch: matches!(authority, ReshareAuthority::Approved(plan) if plan.keys.len() > 1),
            sender,
        };
        self.operations.listeners.lock().insert(key_id, listener);

        let boot_id = |number| self.links.get(number).map(|link| *link.boot_id());
        let mut running = RunningAttempt {
            key_id,
            epoch: request.epoch(),
            attempt: request.attempt(),
            boots: participants.iter().map(|&number| (number, boot_id(number))).collect(),
            disconnected_since: BTreeMap::new(),
            parts: BTreeMap::new(),
            parts_complete_since: None,
            has_sent_parts: false,
        };

        tracing::info!(key = %key.row.name, epoch = running.epoch.0, attempt = running.attempt.0, "reshare attempt started");
        for number in participants {
            self.spawn_session(number, id, authority, key, request);
        }
        let outcome = self.await_attempt(id, &mut running, &mut progress_queue, stop).await;

        self.operations.listeners.lock().remove(&key_id);
        progress_queue.close();
        while let Ok((number, progress)) = progress_queue.try_recv() {
            self.accept_stray_certificate(number, progress.certificate);
        }
        if !matches!(outcome, AttemptOutcome::Certified | AttemptOutcome::Halted(Halt::Shutdown)) {
            self.stop_attempt(&running).await;
        }
        outcome
    }

    /// Returns the progress queue of the attempt at `target`, if it runs and the node takes part.
    fn progress_sender(
        &self,
        key_id: &KeyId,
        target: EpochAndAttempt,
        number: u16,
    ) -> Option<mpsc::Sender<NodeProgress>> {
        let listeners = self.operations.listeners.lock();
        let listener = listeners.get(key_id)?;
        listener.is_for(target, number).then(|| listener.sender.clone())
    }

    /// Returns whether a node takes part in creating a key's sharing, in an operation on several
    /// keys.
    pub(super) fn is_in_batch_attempt(&self, key: &Key, number: u16) -> bool {
        let target = key.sharing().epoch_and_attempt();
        let listeners = self.operations.listeners.lock();
        listeners
            .get(&key.id())
            .is_some_and(|listener| listener.is_batch && listener.is_for(target, number))
    }

    /// Handles a node's reshare progress. A certificate is processed even if no attempt is waiting
    /// for it.
    pub(in crate::engine) fn on_reshare_progress(
        self: &Arc<Self>,
        link: &Arc<Link>,
        progress: v1::ReshareProgress,
    ) {
        let Ok(key_id) = protocol::key_id("key_id", &progress.key_id) else {
            return;
        };
        if progress.is(CeremonyStage::Active) && self.keys.get(&key_id).is_some() {
            self.record_ack(&key_id, link.index(), progress.sharing.as_ref());
        }

        let target = (Epoch(progress.epoch), Attempt(progress.attempt));
        let node_progress = (link.index(), progress);
        let sent = match self.progress_sender(&key_id, target, link.index()) {
            Some(sender) => sender.try_send(node_progress),
            None => Err(TrySendError::Closed(node_progress)),
        };

        match sent {
            Ok(()) => {}
            Err(TrySendError::Closed((number, progress))) => {
                self.accept_stray_certificate(number, progress.certificate);
            }
            Err(TrySendError::Full((node, _))) => {
                tracing::warn!(node, "dropped a reshare progress message");
            }
        }
    }

    /// Processes a certificate, if any, that no attempt is waiting for. Its sender is not sent
    /// another certificate, so a conflict can be detected only here.
    fn accept_stray_certificate(self: &Arc<Self>, number: u16, certificate: Bytes) {
        if certificate.is_empty() {
            return;
        }
        let lifecycle = Arc::clone(self);
        self.tasks.spawn(async move {
            if let Err(failure) = lifecycle.accept_certificate(&certificate).await {
                tracing::warn!(
                    node = number,
                    reason = failure.message,
                    "failed to process a certificate"
                );
            }
        });
    }

    /// Starts one node's session in the background. A failure is reported as the node's abort.
    fn spawn_session(
        self: &Arc<Self>,
        number: u16,
        id: &OperationId,
        authority: &ReshareAuthority,
        key: &Arc<Key>,
        request: &Request,
    ) {
        let statements = match authority {
            ReshareAuthority::Approved(_) => {
                self.operations.inspect(id, |status| status.statements.clone())
            }
            ReshareAuthority::Scheduled(_) => None,
        };

        let start = v1::StartReshare {
            request: request.encode().into(),
            statements: statements.unwrap_or_default(),
            name: key.row.name.clone(),
            key_request: Bytes::copy_from_slice(&key.row.request_id),
            chain: None,
            deadline_ms: self.config.links.round_timeout_ms(),
        };

        let lifecycle = Arc::clone(self);
        let key = Arc::clone(key);
        let epoch = request.epoch();
        let attempt = request.attempt();
        let request_id = Bytes::copy_from_slice(id.as_bytes());
        self.tasks.spawn(async move {
            let progress = match lifecycle.start_session(number, &key, start).await {
                Ok(progress) => progress,
                Err(failure) => v1::ReshareProgress {
                    request_id,
                    key_id: Bytes::copy_from_slice(key.id().as_bytes()),
                    epoch: epoch.0,
                    attempt: attempt.0,
                    stage: CeremonyStage::Aborted.to_string(),
                    failure: Some(failure),
                    ..Default::default()
                },
            };

            if let Some(sender) = lifecycle.progress_sender(&key.id(), (epoch, attempt), number) {
                // The receiver is gone if the attempt has ended.
                let _undelivered = sender.send((number, progress)).await;
            }
        });
    }

    /// Starts one node's session. A node that is new to the key gets its history; one that is
    /// behind first gets the missing certificates.
    async fn start_session(
        self: &Arc<Self>,
        number: u16,
        key: &Arc<Key>,
        mut start: v1::StartReshare,
    ) -> Result<v1::ReshareProgress, Failure> {
        let unavailable = |error: &CallError| {
            Failure::new(FailureCode::Unavailable, format!("node {number}: {error}"))
                .hint("see its log")
        };
        let link = self.links.get(number).ok_or_else(|| unavailable(&CallError::Gone))?;

        if !knows(&link, &key.id()) {
            start.chain = Some(history_of(key));
        }
        self.update_node(&link, key).await;

        let call = |start| link.call(coordinator_frame::Body::StartReshare(start), START_TIMEOUT);
        let mut answer = call(start.clone()).await;
        // The node's status may be out of date, so supply what it lacks and try once more.
        if let Err(CallError::Refused(failure, _)) = answer {
            match failure.code() {
                FailureCode::NeedCertificate => self.repair_node(&link, key).await,
                FailureCode::Unknown => start.chain = Some(history_of(key)),
                _ => return Err(from_node(number, *failure)),
            }
            answer = call(start).await;
        }

        match answer {
            Ok(node_frame::Body::ReshareProgress(progress)) => Ok(progress),
            Ok(_) => Err(unavailable(&CallError::WrongKind)),
            Err(CallError::Refused(failure, _)) => Err(from_node(number, *failure)),
            Err(error) => Err(unavailable(&error)),
        }
    }

    async fn await_attempt(
        self: &Arc<Self>,
        id: &OperationId,
        running: &mut RunningAttempt,
        progress_queue: &mut mpsc::Receiver<NodeProgress>,
        stop: &CancellationToken,
    ) -> AttemptOutcome {
        let end = tokio::time::sleep(self.config.links.dkg_timeout);
        tokio::pin!(end);
        let mut ticks = tokio::time::interval(TICK);
        let target = (running.epoch, running.attempt);
        loop {
            let key = self.keys.get(&running.key_id);
            if key.is_some_and(|key| key.sharing().epoch_and_attempt() >= target) {
                return AttemptOutcome::Certified;
            }

            let step = tokio::select! {
                () = self.stopping.cancelled() => return AttemptOutcome::Halted(Halt::Shutdown),
                () = stop.cancelled() => return AttemptOutcome::Halted(cancelled()),
                () = &mut end => Err(timeout_failure(running)),
                Some((number, progress)) = progress_queue.recv() => {
                    self.record_reshare_progress(id, running, number, progress).await
                }
                _ = ticks.tick() => self.check_participants(running),
            };
            if let Err(failure) = step {
                return AttemptOutcome::Failed(failure);
            }
        }
    }

    /// Records a node's progress. An abort before the node has sent its certificate part fails the
    /// attempt.
    async fn record_reshare_progress(
        self: &Arc<Self>,
        id: &OperationId,
        running: &mut RunningAttempt,
        number: u16,
        progress: v1::ReshareProgress,
    ) -> Result<(), Failure> {
        if !running.boots.contains_key(&number) {
            return Ok(());
        }

        self.update_key_status(id, &running.key_id, |key| {
            match progress.state() {
                Some(CeremonyStage::Round1) => key.set_state(OperationStage::Round1),
                Some(CeremonyStage::Round2) => key.set_state(OperationStage::Round2),
                Some(CeremonyStage::Round3) => key.set_state(OperationStage::Round3),
                _ => {}
            }

            if let Some(node) = key.nodes.iter_mut().find(|node| node.node == u32::from(number)) {
                node.stage.clone_from(&progress.stage);
            }
        });

        if !progress.part.is_empty() {
            running.parts.insert(number, progress.part.clone());
            if running.parts.len() == running.boots.len() {
                running.parts_complete_since.get_or_insert_with(Instant::now);
            }
        }
        if !progress.evidence.is_empty() {
            self.record_evidence(Some(number), None, progress.evidence.clone()).await;
        }
        if !progress.certificate.is_empty()
            && let Err(failure) = self.accept_certificate(&progress.certificate).await
        {
            tracing::warn!(
                node = number,
                reason = failure.message,
                "failed to process a certificate"
            );
        }

        if progress.is(CeremonyStage::Aborted) && !running.parts.contains_key(&number) {
            return Err(from_node(number, progress.failure.unwrap_or_default()));
        }
        Ok(())
    }

    /// Fails an attempt if a node has lost its session, and sends the certificate parts if the
    /// nodes have not exchanged them in time.
    fn check_participants(self: &Arc<Self>, running: &mut RunningAttempt) -> Result<(), Failure> {
        for (number, boot) in &running.boots {
            if running.parts.contains_key(number) {
                continue;
            }

            let link = self.links.get(*number);
            if link.as_ref().is_some_and(|link| Some(*link.boot_id()) == *boot) {
                running.disconnected_since.remove(number);
                continue;
            }

            let has_restarted = link.is_some();
            let since = *running.disconnected_since.entry(*number).or_insert_with(Instant::now);
            if has_restarted || since.elapsed() >= RECONNECT_GRACE {
                let message = format!("node {number} left during the ceremony");
                return Err(Failure::new(FailureCode::Unavailable, message).hint("see its log"));
            }
        }

        let is_overdue = running
            .parts_complete_since
            .is_some_and(|since| since.elapsed() >= PART_EXCHANGE_GRACE);
        if is_overdue && !running.has_sent_parts {
            running.has_sent_parts = true;
            self.send_certificate_parts(running);
        }
        Ok(())
    }

    fn send_certificate_parts(self: &Arc<Self>, running: &RunningAttempt) {
        let activate = v1::Activate {
            key_id: Bytes::copy_from_slice(running.key_id.as_bytes()),
            certificate: Bytes::new(),
            epoch: running.epoch.0,
            attempt: running.attempt.0,
            parts: running.parts.values().cloned().collect(),
        };
        let links = running.boots.keys().filter_map(|number| self.links.get(*number));
        for link in links {
            let lifecycle = Arc::clone(self);
            let activate = activate.clone();
            self.tasks.spawn(async move {
                let body = coordinator_frame::Body::Activate(activate);
                match link.call(body, START_TIMEOUT).await {
                    Ok(node_frame::Body::ReshareProgress(progress)) => {
                        lifecycle.on_reshare_progress(&link, progress);
                    }
                    Ok(_) => {}
                    Err(error) => {
                        tracing::warn!(node = link.index(), %error, "failed to send certificate parts");
                    }
                }
            });
        }
    }

    /// Tells all participants to stop an attempt and waits briefly for their answers, because a
    /// node cannot start a session while another is running.
    async fn stop_attempt(&self, running: &RunningAttempt) {
        let links = running.boots.keys().filter_map(|number| self.links.get(*number));
        let calls = links.map(|link| {
            let stop = v1::StopReshare {
                key_id: Bytes::copy_from_slice(running.key_id.as_bytes()),
                epoch: running.epoch.0,
                attempt: running.attempt.0,
            };
            async move {
                let body = coordinator_frame::Body::StopReshare(stop);
                // A node that misses this aborts at its own timeout.
                let _undelivered = link.call(body, STOP_TIMEOUT).await;
            }
        });
        join_all(calls).await;
    }
}
