//! One link: its outgoing queue, its pending calls, and the node's measured latency and status.

use std::{
    collections::BTreeMap,
    fmt,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use prost::bytes::Bytes;
use quorate_core::id::{KeyId, NodeId};
use quorate_policy::{document::PolicyHash, optional_families::OptionalFamilies};
use quorate_proto::{
    cause::Cause,
    frames::{Answer, Call, status_digest},
    non_signing::NonSigningSubject,
    v1::{
        self, CapacityQuery, Close, CoordinatorFrame, SigningCapacity, coordinator_frame,
        node_frame, node_query, node_reply, transfer_call,
    },
    versions::Versions,
};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::{
    LinkEvent, Links,
    batches::{BatchHold, Batches, MAX_UNANSWERED_CALLS, SigningCall},
    handshake::Authenticated,
    silence::Silence,
};
use crate::clock;

/// The failure of a call to a node.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum CallError {
    /// The outgoing queue is full: the node does not keep up.
    #[error("the node's send queue is full")]
    Busy,
    /// The link is closed.
    #[error("the link is closed")]
    Gone,
    /// The node refused the call.
    #[error("refused: {}", .0.message)]
    Refused(Box<v1::Failure>, Cause),
    /// No answer in time.
    #[error("no answer in time")]
    TimedOut,
    /// The response type does not match the call.
    #[error("unexpected response type")]
    WrongKind,
    /// An envelope of another protocol version. The node is not at fault.
    #[error(
        "an answer in version {0} of the protocol, which is not known here; upgrade the older side"
    )]
    OtherVersion(u8),
}

impl CallError {
    /// Returns whether the node refused the call with this code.
    pub(crate) fn is_refusal(&self, code: v1::FailureCode) -> bool {
        matches!(self, Self::Refused(failure, _) if failure.code() == code)
    }
}

pub(super) type Outgoing = mpsc::Sender<Result<CoordinatorFrame, Status>>;

/// An authenticated link to a node.
pub struct Link {
    index: u16,
    node: NodeId,
    boot_id: [u8; 16],
    software: String,
    families: OptionalFamilies,
    versions: Versions,
    version: u32,
    connection: SocketAddr,
    out: Outgoing,
    pending: Mutex<BTreeMap<u64, oneshot::Sender<Answer>>>,
    next_call: AtomicU64,
    batches: Batches,
    /// Held while a batch is queued, so that the calls of two never mix.
    sending_batch: Mutex<()>,
    closed: CancellationToken,
    status: Mutex<Option<Arc<v1::NodeStatus>>>,
    capacity: Mutex<Option<SigningCapacity>>,
    /// The epoch and attempt that the node last acknowledged on this link, per key.
    acknowledged: Mutex<BTreeMap<KeyId, (u32, u32)>>,
    in_flight: AtomicUsize,
    rtt_us: AtomicU64,
    /// The shortest round trip so far, which load does not inflate.
    least_rtt_us: AtomicU64,
    offset_ms: AtomicI64,
    /// The time until which the node is deprioritised.
    deprioritised_until: Mutex<Option<Instant>>,
    silence: Mutex<Silence>,
    /// Whether a call has timed out since the last [`LinkEvent::Responsive`].
    has_missed_call: AtomicBool,
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link")
            .field("index", &self.index)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

/// A call that awaits its answer. It leaves the pending table when dropped.
pub(super) struct PendingCall<'l> {
    link: &'l Link,
    call_id: u64,
    receiver: oneshot::Receiver<Answer>,
}

impl PendingCall<'_> {
    /// Waits for the answer until `deadline`. A later answer is dropped.
    pub(super) async fn answer(
        self,
        deadline: tokio::time::Instant,
    ) -> Result<node_frame::Body, CallError> {
        match self.any_answer(deadline).await? {
            Answer::Body(body) => Ok(body),
            _ => Err(CallError::WrongKind),
        }
    }

    async fn any_answer(mut self, deadline: tokio::time::Instant) -> Result<Answer, CallError> {
        tokio::select! {
            biased;
            answer = &mut self.receiver => match answer {
                Ok(Answer::Refusal(failure, cause)) => Err(CallError::Refused(failure, cause)),
                Ok(answer) => Ok(answer),
                Err(_) => Err(CallError::Gone),
            },
            () = self.link.closed.cancelled() => Err(CallError::Gone),
            () = tokio::time::sleep_until(deadline) => {
                self.link.has_missed_call.store(true, Ordering::Relaxed);
                Err(CallError::TimedOut)
            }
        }
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.link.pending.lock().remove(&self.call_id);
        self.link.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Link {
    pub(super) fn new(authenticated: Authenticated, connection: SocketAddr, out: Outgoing) -> Self {
        Self {
            index: authenticated.index,
            node: authenticated.node,
            boot_id: authenticated.boot_id,
            software: authenticated.software,
            families: authenticated.families,
            versions: authenticated.versions,
            version: authenticated.version,
            connection,
            out,
            pending: Mutex::default(),
            next_call: AtomicU64::new(1),
            batches: Batches::default(),
            sending_batch: Mutex::default(),
            closed: CancellationToken::new(),
            status: Mutex::new(None),
            capacity: Mutex::new(None),
            acknowledged: Mutex::default(),
            in_flight: AtomicUsize::new(0),
            rtt_us: AtomicU64::new(0),
            least_rtt_us: AtomicU64::new(u64::MAX),
            offset_ms: AtomicI64::new(0),
            deprioritised_until: Mutex::default(),
            silence: Mutex::default(),
            has_missed_call: AtomicBool::new(false),
        }
    }

    /// The authenticated party index.
    pub(crate) const fn index(&self) -> u16 {
        self.index
    }

    /// The authenticated node id.
    pub(crate) const fn node(&self) -> NodeId {
        self.node
    }

    /// Identifies the node's current process start.
    pub(crate) const fn boot_id(&self) -> &[u8; 16] {
        &self.boot_id
    }

    /// The remote address, which identifies the connection.
    pub(super) const fn connection(&self) -> SocketAddr {
        self.connection
    }

    /// The software name and version that the node reports.
    pub(crate) fn software(&self) -> &str {
        &self.software
    }

    /// The optional chain families of the node's build.
    pub(crate) const fn families(&self) -> &OptionalFamilies {
        &self.families
    }

    /// The frame versions that the node supports.
    pub(crate) const fn versions(&self) -> Versions {
        self.versions
    }

    /// The negotiated frame version.
    pub(crate) const fn version(&self) -> u32 {
        self.version
    }

    /// The number of calls that wait for an answer.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Smoothed round-trip time in microseconds; 0 before the first heartbeat.
    pub(crate) fn rtt_us(&self) -> u64 {
        self.rtt_us.load(Ordering::Relaxed)
    }

    /// The shortest round-trip time so far; very long before the first heartbeat.
    pub(super) fn least_round_trip(&self) -> Duration {
        Duration::from_micros(self.least_rtt_us.load(Ordering::Relaxed))
    }

    /// The offset of the node's clock from the coordinator's, in milliseconds; positive if ahead.
    pub(crate) fn offset_ms(&self) -> i64 {
        self.offset_ms.load(Ordering::Relaxed)
    }

    /// The node's latest status.
    pub(crate) fn status(&self) -> Option<Arc<v1::NodeStatus>> {
        self.status.lock().clone()
    }

    /// The node's latest capacity; `None` before its first answer.
    pub(crate) fn capacity(&self) -> Option<SigningCapacity> {
        self.capacity.lock().clone()
    }

    /// Queries and stores the node's capacity.
    pub(crate) async fn ask_capacity(
        &self,
        timeout: Duration,
    ) -> Result<SigningCapacity, CallError> {
        let query = node_query::Kind::Capacity(CapacityQuery {});
        let node_reply::Kind::Capacity(capacity) = self.query(query, timeout).await? else {
            return Err(CallError::WrongKind);
        };
        *self.capacity.lock() = Some(capacity.clone());
        Ok(capacity)
    }

    /// Reads part of a key's state in the latest status.
    pub(crate) fn of_key<T>(
        &self,
        id: &KeyId,
        read: impl FnOnce(&v1::KeyState) -> Option<T>,
    ) -> Option<T> {
        let status = self.status()?;
        let id: &[u8] = id.as_bytes();
        let position = status.keys.partition_point(|key| key.key_id.as_ref() < id);
        read(status.keys.get(position).filter(|key| key.key_id == id)?)
    }

    /// Records that the node has acknowledged a sharing of a key.
    pub(crate) fn note_acknowledged(&self, key: &KeyId, sharing: &v1::Sharing) {
        let mut acknowledged = self.acknowledged.lock();
        let known = acknowledged.entry(*key).or_default();
        *known = (sharing.epoch, sharing.attempt).max(*known);
    }

    /// Returns whether the node has acknowledged a sharing that its latest status does not show
    /// yet. A status can be one heartbeat old.
    pub(crate) fn is_ahead_of_status(&self, key: &KeyId, sharing: (u32, u32)) -> bool {
        let reported = self.of_key(key, |state| {
            state.sharing.as_ref().map(|sharing| (sharing.epoch, sharing.attempt))
        });
        let acknowledged = self.acknowledged.lock();
        acknowledged.get(key) == Some(&sharing) && reported < Some(sharing)
    }

    /// Returns whether the node should be asked only if no other is left.
    pub(crate) fn is_deprioritised(&self) -> bool {
        let until = *self.deprioritised_until.lock();
        until.is_some_and(|until| Instant::now() < until)
    }

    /// Deprioritises the node for at least this long.
    pub(crate) fn deprioritise(&self, duration_ms: u64) {
        let end = Instant::now().checked_add(Duration::from_millis(duration_ms));
        let mut until = self.deprioritised_until.lock();
        *until = end.max(*until);
    }

    /// Returns whether the node is known not to answer within `answer_timeout`.
    pub(crate) fn is_silent(&self, answer_timeout: Duration) -> bool {
        self.is_closed() || self.silence.lock().is_silent(answer_timeout, Instant::now())
    }

    /// Records that a signing call was sent and not answered in time.
    pub(super) fn mark_silent(&self) {
        tracing::warn!(
            node = self.index,
            "the node does not answer; it is not asked to sign for now"
        );
        self.silence.lock().on_timeout(Instant::now());
    }

    /// Ends the link.
    pub(crate) fn close(&self) {
        self.closed.cancel();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    pub(super) const fn closed(&self) -> &CancellationToken {
        &self.closed
    }

    /// Sends a frame that expects no answer.
    ///
    /// # Errors
    /// [`CallError::Busy`] or [`CallError::Gone`].
    pub(crate) fn tell(&self, body: coordinator_frame::Body) -> Result<(), CallError> {
        self.send(CoordinatorFrame::new(self.version, 0, Call::Body(body)))
    }

    /// Queues a frame that is not part of a batch, without using the room reserved for batches.
    fn send(&self, frame: CoordinatorFrame) -> Result<(), CallError> {
        let reserved = MAX_UNANSWERED_CALLS.saturating_sub(self.batches.unanswered_calls());
        if self.out.capacity() <= reserved && !self.is_closed() {
            return Err(CallError::Busy);
        }
        self.enqueue(frame)
    }

    fn enqueue(&self, frame: CoordinatorFrame) -> Result<(), CallError> {
        if self.is_closed() {
            return Err(CallError::Gone);
        }
        self.out.try_send(Ok(frame)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => CallError::Busy,
            mpsc::error::TrySendError::Closed(_) => CallError::Gone,
        })
    }

    /// Sends a call and waits up to `timeout` for the answer. A later answer is dropped.
    ///
    /// # Errors
    /// [`CallError`]; a `Failure` frame is [`CallError::Refused`].
    pub(crate) async fn call(
        &self,
        body: coordinator_frame::Body,
        timeout: Duration,
    ) -> Result<node_frame::Body, CallError> {
        self.start(Call::Body(body))?.answer(from_now(timeout)).await
    }

    /// Like [`Self::call`], for a step of signing. A timeout makes the node silent.
    pub(crate) async fn call_or_mark_silent(
        &self,
        body: coordinator_frame::Body,
        timeout: Duration,
    ) -> Result<node_frame::Body, CallError> {
        let answer = self.call(body, timeout).await;
        if matches!(answer, Err(CallError::TimedOut)) {
            self.mark_silent();
        }
        answer
    }

    /// Asks for a non-signing commitment, which the caller must verify.
    pub(crate) async fn request_non_signing_commitment(
        &self,
        subject: &NonSigningSubject,
        sharing: v1::Sharing,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let pending = self.start(Call::non_signing(subject, sharing))?;
        match pending.answer(from_now(timeout)).await? {
            node_frame::Body::NonSigning(answer) => Ok(answer.waiver),
            _ => Err(CallError::WrongKind),
        }
    }

    /// Asks for a closing commitment, which the caller must verify.
    pub(crate) async fn close_transfer(
        &self,
        close: Close,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let pending = self.start(Call::Transfer(transfer_call::Kind::Close(close)))?;
        match pending.any_answer(from_now(timeout)).await? {
            Answer::Closing(closing) => Ok(closing.commitment),
            _ => Err(CallError::WrongKind),
        }
    }

    /// Sends a query. The caller must check the kind of the reply.
    pub(crate) async fn query(
        &self,
        query: node_query::Kind,
        timeout: Duration,
    ) -> Result<node_reply::Kind, CallError> {
        match self.start(Call::Query(query))?.any_answer(from_now(timeout)).await? {
            Answer::Reply(reply) => Ok(reply),
            _ => Err(CallError::WrongKind),
        }
    }

    /// Sends a call that is not part of a batch.
    fn start(&self, call: Call) -> Result<PendingCall<'_>, CallError> {
        let frame = self.frame_for(call);
        let pending = self.expect_answer(frame.call_id);
        self.send(frame)?;
        Ok(pending)
    }

    /// Builds a frame with a new call id.
    fn frame_for(&self, call: Call) -> CoordinatorFrame {
        CoordinatorFrame::new(self.version, self.next_call.fetch_add(1, Ordering::Relaxed), call)
    }

    /// Registers a call before it is sent.
    fn expect_answer(&self, call_id: u64) -> PendingCall<'_> {
        let (sender, receiver) = oneshot::channel();
        self.pending.lock().insert(call_id, sender);
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        PendingCall { link: self, call_id, receiver }
    }

    /// Like [`Self::call`], for a call that can be part of a batch. It may wait to be sent for as
    /// long as a full batch may take, and the timeout counts from then. A node with another
    /// `policy` in force refuses it.
    pub(crate) async fn call_to_sign(
        &self,
        body: coordinator_frame::Body,
        policy: PolicyHash,
        timeout: Duration,
    ) -> Result<node_frame::Body, CallError> {
        self.call_in_batch(SigningCall { body, policy: Some(policy) }, timeout).await
    }

    /// Like [`Self::call_to_sign`], for a reservation proof. The node's own policy decides, because a
    /// refusal would enlarge the other holders' shares.
    pub(crate) async fn call_to_reserve(
        &self,
        announce: v1::Announce,
        timeout: Duration,
    ) -> Result<node_frame::Body, CallError> {
        let body = coordinator_frame::Body::Announce(announce);
        self.call_in_batch(SigningCall { body, policy: None }, timeout).await
    }

    async fn call_in_batch(
        &self,
        call: SigningCall,
        timeout: Duration,
    ) -> Result<node_frame::Body, CallError> {
        tokio::select! {
            biased;
            answer = self.batches.call(call, timeout) => answer,
            () = self.closed.cancelled() => Err(CallError::Gone),
        }
    }

    /// Returns whether a signing call that has waited for `late_after` waits because the node is
    /// slow, and not merely for its turn.
    pub(crate) fn is_late(&self, late_after: Duration) -> bool {
        self.batches.is_overdue(late_after)
    }

    /// Makes the signing calls that are made until the guard is dropped leave together.
    pub(crate) fn hold_batches(&self) -> BatchHold<'_> {
        self.batches.hold()
    }

    pub(super) const fn batches(&self) -> &Batches {
        &self.batches
    }

    /// Sends signing calls as one batch. A batch that cannot be queued whole ends the link, because
    /// the node would take the next one for its remainder.
    pub(super) fn send_batch(
        &self,
        calls: Vec<SigningCall>,
    ) -> Result<Vec<PendingCall<'_>>, CallError> {
        let _alone = self.sending_batch.lock();
        let count = calls.len();
        let mut pending = Vec::with_capacity(count);
        for (number, SigningCall { body, policy }) in (1..).zip(calls) {
            let mut frame = self.frame_for(Call::Body(body));
            if let Some(policy) = policy {
                frame.policy_hash = Bytes::copy_from_slice(policy.as_bytes());
            }
            frame.continues_batch = number < count;

            pending.push(self.expect_answer(frame.call_id));
            if let Err(error) = self.enqueue(frame) {
                self.close();
                return Err(error);
            }
        }
        Ok(pending)
    }

    /// Delivers an answer to its pending call. A late one is dropped.
    pub(super) fn answer(&self, call_id: u64, answer: Answer) {
        let waiting = self.pending.lock().remove(&call_id);
        if waiting.is_none_or(|sender| sender.send(answer).is_err()) {
            tracing::debug!(node = self.index, call = call_id, "a late answer was dropped");
            self.silence.lock().on_late_answer();
        }
    }

    /// Stores a status that the node sent.
    pub(crate) fn note_status(&self, mut status: v1::NodeStatus) {
        status.keys.sort_by(|one, other| one.key_id.cmp(&other.key_id));
        *self.status.lock() = Some(Arc::new(status));
    }

    /// Returns the node's current status if its digest shows that the stored one still holds.
    async fn unchanged_status(
        &self,
        timeout: Duration,
    ) -> Result<Option<v1::NodeStatus>, CallError> {
        if self.capacity().is_none() {
            return Ok(None);
        }
        let capacity = match self.ask_capacity(timeout).await {
            // A node that distrusts its clock refuses, and only its status says why.
            Err(CallError::Refused(..)) => return Ok(None),
            other => other?,
        };

        let stored = self.status().filter(|status| status_digest(status) == capacity.status_digest);
        Ok(stored.map(|status| v1::NodeStatus {
            clock_ms: capacity.clock_ms,
            free_bytes: capacity.free_bytes,
            ..Arc::unwrap_or_clone(status)
        }))
    }

    fn record_round_trip(&self, took_us: u64) {
        let old_us = self.rtt_us.load(Ordering::Relaxed);
        let smooth_us = if old_us == 0 {
            took_us
        } else {
            old_us.saturating_mul(7).saturating_add(took_us) / 8
        };
        self.rtt_us.store(smooth_us, Ordering::Relaxed);
        self.least_rtt_us.fetch_min(took_us, Ordering::Relaxed);
    }

    /// Updates the status and measures the round-trip time.
    pub(crate) async fn heartbeat(&self, timeout: Duration) -> Result<(), CallError> {
        let mut start = Instant::now();
        let mut start_ms = clock::now_ms();
        self.silence.lock().on_heartbeat_sent(start);

        let status = if let Some(status) = self.unchanged_status(timeout).await? {
            status
        } else {
            // Only the call that returns the node's time is measured.
            start = Instant::now();
            start_ms = clock::now_ms();
            let query = coordinator_frame::Body::StatusQuery(v1::StatusQuery {});
            let node_frame::Body::Status(status) = self.call(query, timeout).await? else {
                return Err(CallError::WrongKind);
            };
            status
        };
        self.silence.lock().on_heartbeat_answered(Instant::now());

        let took_us = clock::micros_since(start).max(1);
        self.record_round_trip(took_us);
        // A node that does not trust its clock reports 0.
        if status.clock_ms > 0 {
            let middle_ms = start_ms.saturating_add(took_us / 2_000);
            let offset_ms = status.clock_ms.wrapping_sub(middle_ms).cast_signed();
            self.offset_ms.store(offset_ms, Ordering::Relaxed);
            clock::record_node_time(*self.node.as_bytes(), status.clock_ms);
        }
        self.note_status(status);
        Ok(())
    }
}

fn from_now(duration: Duration) -> tokio::time::Instant {
    let now = tokio::time::Instant::now();
    now.checked_add(duration).unwrap_or(now)
}

/// Sends heartbeats until the link ends. Disconnects a node that stops answering.
pub(super) async fn keep_alive(links: Arc<Links>, link: Arc<Link>) {
    loop {
        match link.heartbeat(links.config.heartbeat_timeout).await {
            Ok(()) => {}
            Err(CallError::Gone) => return,
            Err(error) => {
                tracing::warn!(node = link.index(), %error, "no heartbeat; closing the link");
                link.close();
                return;
            }
        }
        if link.has_missed_call.swap(false, Ordering::Relaxed) {
            links.report(LinkEvent::Responsive(Arc::clone(&link))).await;
        }
        tokio::select! {
            () = tokio::time::sleep(links.config.heartbeat) => {}
            () = link.closed().cancelled() => return,
        }
    }
}
