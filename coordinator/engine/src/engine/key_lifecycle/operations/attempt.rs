//! One attempt to reshare one key. It is started on all participants and ends with a certificate,
//! an abort or a timeout.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use prost::bytes::Bytes;
use quorate_coordinator_store::log;
use quorate_core::{
    id::{Attempt, Epoch, KeyId, NodeId},
    reshare::Request,
};
use quorate_proto::{
    convert::protocol,
    states::{CeremonyStage, OperationStage, Stateful as _},
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
};
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio_util::sync::CancellationToken;

use super::{NodeProgress, OperationId, refuse, reshares::ReshareAuthority, table::Listener};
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

/// The state of a running attempt.
struct RunningAttempt {
    key_id: KeyId,
    place: (Epoch, Attempt),
    /// Each participant's node number, and the boot id under which its session began.
    boots: BTreeMap<u16, Option<[u8; 16]>>,
    gone: BTreeMap<u16, Instant>,
    parts: BTreeMap<u16, Bytes>,
    complete: Option<Instant>,
    handed: bool,
}

/// The result of an attempt. The inner error fails the attempt. The outer error ends all work on
/// the key, and is `None` at shutdown.
type AttemptResult = Result<Result<(), Failure>, Option<Failure>>;

/// Returns whether a node reports a record of a key.
fn knows(link: &Link, key_id: &KeyId) -> bool {
    link.of_key(key_id, |_| Some(())).is_some()
}

fn named(number: u16, mut failure: Failure) -> Failure {
    failure.message = format!("node {number}: {}", failure.message);
    failure
}

fn cancelled() -> Failure {
    refuse(FailureCode::Aborted, "the key operation was cancelled", "")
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
    refuse(FailureCode::TimedOut, message, hint)
}

impl KeyLifecycle {
    fn numbers(&self, nodes: &BTreeSet<NodeId>) -> Vec<u16> {
        let roster = self.links.roster();
        let numbers = nodes.iter().filter_map(|node| roster.index(node));
        numbers.map(quorate_core::id::PartyIndex::get).collect()
    }

    /// Waits until all participants are connected, so that a hopeless attempt uses up no attempt
    /// number. It also waits for a node restored from a backup to catch up. An operation signed by
    /// approvers starts after the timeout regardless, since it may be what that node needs.
    pub(super) async fn await_participants(
        &self,
        request: &Request,
        authority: &ReshareAuthority,
        stop: &CancellationToken,
    ) -> Result<(), Option<Failure>> {
        let numbers = self.numbers(&request.participants());
        let begun = Instant::now();
        loop {
            if stop.is_cancelled() {
                return Err(Some(cancelled()));
            }

            let without = |ready: &dyn Fn(u16) -> bool| -> Vec<u16> {
                let numbers = numbers.iter().copied();
                numbers.filter(|number| !ready(*number)).collect()
            };
            if without(&|number| self.is_ready(number)).is_empty() {
                return Ok(());
            }

            if begun.elapsed() >= PARTICIPANT_TIMEOUT {
                let mut absent = without(&|number| self.links.get(number).is_some());
                if absent.is_empty() && matches!(authority, ReshareAuthority::Approved(_)) {
                    return Ok(());
                }
                if absent.is_empty() {
                    absent = without(&|number| self.is_ready(number));
                }
                let message = format!(
                    "nodes {absent:?} are not connected, or wait for their peers after a restore"
                );
                let hint = "start them, or sign a key operation that does not need them";
                return Err(Some(refuse(FailureCode::Unavailable, message, hint)));
            }

            tokio::select! {
                () = tokio::time::sleep(TICK) => {}
                () = self.stopping.cancelled() => return Err(None),
            }
        }
    }

    /// Returns whether a node is connected and has caught up with its peers.
    pub(super) fn is_ready(&self, number: u16) -> bool {
        let status = self.links.get(number).and_then(|link| link.status());
        status.is_some_and(|status| status.catching_up.is_empty())
    }

    /// Runs one attempt. `Ok(Ok(()))` means that its certificate, or a later one, is stored.
    pub(super) async fn attempt(
        self: &Arc<Self>,
        id: &OperationId,
        authority: &ReshareAuthority,
        key: &Arc<Key>,
        request: &Request,
        stop: &CancellationToken,
    ) -> AttemptResult {
        let key_id = key.id();
        let place = (request.epoch(), request.attempt());
        let (sender, mut progress_queue) = mpsc::channel(PROGRESS_QUEUE);
        let numbers = self.numbers(&request.participants());
        let listener = Listener {
            place,
            numbers: numbers.iter().copied().collect(),
            is_batch: matches!(authority, ReshareAuthority::Approved(plan) if plan.keys.len() > 1),
            sender,
        };
        self.listeners().insert(key_id, listener);

        let mut running = RunningAttempt {
            key_id,
            place,
            boots: numbers
                .iter()
                .map(|number| (*number, self.links.get(*number).map(|link| *link.boot_id())))
                .collect(),
            gone: BTreeMap::new(),
            parts: BTreeMap::new(),
            complete: None,
            handed: false,
        };

        log::info!(key = %key.row.name, epoch = place.0.0, attempt = place.1.0, "reshare attempt started");
        for number in numbers {
            self.start_at(number, id, authority, key, request);
        }
        let ended = self.await_attempt(id, &mut running, &mut progress_queue, stop).await;

        self.listeners().remove(&key_id);
        progress_queue.close();
        while let Ok((number, progress)) = progress_queue.try_recv() {
            self.accept_stray_certificate(number, progress.certificate);
        }
        if !matches!(ended, Ok(Ok(())) | Err(None)) {
            self.stop_attempt(&running).await;
        }
        ended
    }

    fn listeners(&self) -> parking_lot::MutexGuard<'_, BTreeMap<KeyId, Listener>> {
        self.operations.listeners.lock()
    }

    /// Returns whether a node takes part in this attempt as part of an operation on several keys.
    pub(super) fn is_in_batch_attempt(
        &self,
        key_id: &KeyId,
        place: (Epoch, Attempt),
        number: u16,
    ) -> bool {
        let listeners = self.listeners();
        listeners
            .get(key_id)
            .is_some_and(|listener| listener.is_batch && listener.is_for(place, number))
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

        let place = (Epoch(progress.epoch), Attempt(progress.attempt));
        let sender = self
            .listeners()
            .get(&key_id)
            .filter(|listener| listener.is_for(place, link.index()))
            .map(|listener| listener.sender.clone());
        let node_progress = (link.index(), progress);
        let sent = match sender {
            Some(sender) => sender.try_send(node_progress),
            None => Err(TrySendError::Closed(node_progress)),
        };

        match sent {
            Ok(()) => {}
            Err(TrySendError::Closed((number, progress))) => {
                self.accept_stray_certificate(number, progress.certificate);
            }
            Err(TrySendError::Full((node, _))) => {
                log::warn!(node, "dropped a reshare progress message");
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
                log::warn!(
                    node = number,
                    reason = failure.message,
                    "failed to process a certificate"
                );
            }
        });
    }

    fn start_at(
        self: &Arc<Self>,
        number: u16,
        id: &OperationId,
        authority: &ReshareAuthority,
        key: &Arc<Key>,
        request: &Request,
    ) {
        let deadline_ms = self.config.links.round_timeout_ms();
        let statements = match authority {
            ReshareAuthority::Approved(_) => {
                self.operations.inspect(id, |status| status.statements.clone())
            }
            ReshareAuthority::Scheduled { .. } => None,
        };

        let (lifecycle, key) = (Arc::clone(self), Arc::clone(key));
        let start = v1::StartReshare {
            request: request.encode().into(),
            statements: statements.unwrap_or_default(),
            name: key.row.name.clone(),
            key_request: Bytes::copy_from_slice(&key.row.request_id),
            chain: None,
            deadline_ms,
        };

        let place = (request.epoch(), request.attempt());
        let request_id = Bytes::copy_from_slice(id.as_bytes());
        self.tasks.spawn(async move {
            let progress = match lifecycle.start_one(number, &key, start).await {
                Ok(progress) => progress,
                Err(failure) => v1::ReshareProgress {
                    request_id,
                    key_id: Bytes::copy_from_slice(key.id().as_bytes()),
                    epoch: place.0.0,
                    attempt: place.1.0,
                    stage: CeremonyStage::Aborted.to_string(),
                    failure: Some(failure),
                    ..Default::default()
                },
            };

            let sender = lifecycle
                .listeners()
                .get(&key.id())
                .filter(|listener| listener.is_for(place, number))
                .map(|listener| listener.sender.clone());
            if let Some(sender) = sender {
                // The receiver is gone if the attempt has ended.
                let _over = sender.send((number, progress)).await;
            }
        });
    }

    /// Starts one node's session. A node that is new to the key gets its history; one that is
    /// behind first gets the missing certificates.
    async fn start_one(
        self: &Arc<Self>,
        number: u16,
        key: &Arc<Key>,
        mut start: v1::StartReshare,
    ) -> Result<v1::ReshareProgress, Failure> {
        let gone = |error: &CallError| {
            let message = format!("node {number}: {error}");
            refuse(FailureCode::Unavailable, message, "see its log")
        };
        let link = self.links.get(number).ok_or_else(|| gone(&CallError::Gone))?;

        let id = key.id();
        if !knows(&link, &id) {
            start.chain = Some(self.history_of(key));
        }
        self.update_node(&link, key).await;

        for last in [false, true] {
            let body = coordinator_frame::Body::StartReshare(start.clone());
            match link.call(body, START_TIMEOUT).await {
                Ok(node_frame::Body::ReshareProgress(progress)) => return Ok(progress),
                Ok(_) => return Err(gone(&CallError::WrongKind)),
                Err(CallError::Refused(failure, _)) if !last => match failure.code() {
                    FailureCode::NeedCertificate => self.repair_node(&link, key).await,
                    FailureCode::Unknown => start.chain = Some(self.history_of(key)),
                    _ => return Err(named(number, *failure)),
                },
                Err(CallError::Refused(failure, _)) => return Err(named(number, *failure)),
                Err(error) => return Err(gone(&error)),
            }
        }
        Err(gone(&CallError::TimedOut))
    }

    async fn await_attempt(
        self: &Arc<Self>,
        id: &OperationId,
        running: &mut RunningAttempt,
        progress_queue: &mut mpsc::Receiver<NodeProgress>,
        stop: &CancellationToken,
    ) -> AttemptResult {
        let end = tokio::time::sleep(self.config.links.dkg_timeout);
        tokio::pin!(end);
        let mut ticks = tokio::time::interval(TICK);
        loop {
            let over = self
                .keys
                .get(&running.key_id)
                .is_some_and(|key| key.sharing().epoch_and_attempt() >= running.place);
            if over {
                return Ok(Ok(()));
            }

            tokio::select! {
                () = self.stopping.cancelled() => return Err(None),
                () = stop.cancelled() => return Err(Some(cancelled())),
                () = &mut end => return Ok(Err(timeout_failure(running))),
                Some((number, progress)) = progress_queue.recv() => {
                    if let Err(failure) = self.record_reshare_progress(id, running, number, progress).await {
                        return Ok(Err(failure));
                    }
                }
                _ = ticks.tick() => {
                    if let Err(failure) = self.check_participants(running) {
                        return Ok(Err(failure));
                    }
                }
            }
        }
    }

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

            let nodes = key.nodes.iter_mut();
            if let Some(node) = nodes.into_iter().find(|node| node.node == u32::from(number)) {
                node.stage.clone_from(&progress.stage);
            }
        });
        if !progress.part.is_empty() {
            running.parts.insert(number, progress.part.clone());
            if running.parts.len() == running.boots.len() {
                running.complete.get_or_insert_with(Instant::now);
            }
        }
        if !progress.evidence.is_empty() {
            self.record_evidence(Some(number), None, progress.evidence.clone()).await;
        }
        if !progress.certificate.is_empty()
            && let Err(failure) = self.accept_certificate(&progress.certificate).await
        {
            log::warn!(node = number, reason = failure.message, "failed to process a certificate");
        }
        if !progress.is(CeremonyStage::Aborted) || running.parts.contains_key(&number) {
            return Ok(());
        }
        Err(named(number, progress.failure.unwrap_or_default()))
    }

    /// Fails an attempt if a node has lost its session, and sends the certificate parts if the
    /// nodes have not exchanged them in time.
    fn check_participants(self: &Arc<Self>, running: &mut RunningAttempt) -> Result<(), Failure> {
        for (number, boot) in &running.boots {
            if running.parts.contains_key(number) {
                continue;
            }
            let link = self.links.get(*number);
            let same = link.as_ref().map(|link| *link.boot_id()) == *boot && boot.is_some();
            if same {
                running.gone.remove(number);
                continue;
            }
            let since = *running.gone.entry(*number).or_insert_with(Instant::now);
            if link.is_some() || since.elapsed() >= RECONNECT_GRACE {
                let message = format!("node {number} left during the ceremony");
                return Err(refuse(FailureCode::Unavailable, message, "see its log"));
            }
        }
        let waited = running.complete.map(|since| since.elapsed());
        if !running.handed && waited.is_some_and(|waited| waited >= PART_EXCHANGE_GRACE) {
            running.handed = true;
            self.send_certificate_parts(running);
        }
        Ok(())
    }

    fn send_certificate_parts(self: &Arc<Self>, running: &RunningAttempt) {
        let activate = v1::Activate {
            key_id: Bytes::copy_from_slice(running.key_id.as_bytes()),
            certificate: Bytes::new(),
            epoch: running.place.0.0,
            attempt: running.place.1.0,
            parts: running.parts.values().cloned().collect(),
        };
        let links = running.boots.keys().filter_map(|number| self.links.get(*number));
        for link in links {
            let (lifecycle, activate) = (Arc::clone(self), activate.clone());
            self.tasks.spawn(async move {
                let body = coordinator_frame::Body::Activate(activate);
                match link.call(body, START_TIMEOUT).await {
                    Ok(node_frame::Body::ReshareProgress(progress)) => {
                        lifecycle.on_reshare_progress(&link, progress);
                    }
                    Ok(_) => {}
                    Err(error) => {
                        log::warn!(node = link.index(), %error, "failed to send certificate parts");
                    }
                }
            });
        }
    }

    /// Tells all participants to stop an attempt and waits briefly for their answers, because a
    /// node cannot start a session while another is running.
    async fn stop_attempt(&self, running: &RunningAttempt) {
        let numbers = running.boots.keys();
        let links = numbers.filter_map(|number| self.links.get(*number));
        let calls = links.map(|link| {
            let stop = v1::StopReshare {
                key_id: Bytes::copy_from_slice(running.key_id.as_bytes()),
                epoch: running.place.0.0,
                attempt: running.place.1.0,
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
