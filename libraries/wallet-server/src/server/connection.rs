//! The server's [`Transport`]: one device's numbered requests, and the cached reply.
//!
//! The party sees the frames of each request once and in order. The reply has all that it sends
//! before it next waits.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::body::Bytes;
use quorate_core::Transport;
use quorate_core::id::NodeId;
use quorate_core::party::remote::{ServerRefusal, SignedReply, SignedRequest};
use quorate_core::party::wallet::opened_wallet;
use quorate_core::session::{Inbound, Outbound, Recipient};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use super::Replica;
use super::budget::{Reservation, counted_size};
use super::registry::{ConnectionId, ConnectionKind, RequestQueue};
use crate::{Login, millis};

/// Repeats that may wait while a request runs.
const QUEUE_LENGTH: usize = 4;
/// The time for which the last reply of a finished operation can be fetched again.
const LINGER: Duration = Duration::from_secs(30);
/// The peak memory of a request, as a multiple of its size.
pub(super) const WORKING_MEMORY_FACTOR: usize = 8;

type Responder = oneshot::Sender<Result<Bytes, ServerRefusal>>;

pub(super) struct QueuedRequest {
    pub(super) request: SignedRequest,
    pub(super) frames: Vec<Vec<u8>>,
    pub(super) login: Option<Login>,
    pub(super) responder: Responder,
    pub(super) _upload: Vec<Reservation>,
}

struct RunningRequest {
    request: SignedRequest,
    size: usize,
    responder: Responder,
    memory: Reservation,
}

struct CachedReply {
    request: SignedRequest,
    reply: SignedReply,
    body: Bytes,
}

/// The database's Unix time, carried forward by the monotonic clock.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    started: Instant,
    started_ms: u64,
}

impl Clock {
    pub(super) fn now_ms(self) -> u64 {
        self.started_ms.saturating_add(millis(self.started.elapsed()))
    }
}

pub(super) struct Connection {
    pub(super) replica: Arc<Replica>,
    pub(super) wallet: String,
    pub(super) device: NodeId,
    pub(super) kind: ConnectionKind,
    pub(super) clock: Clock,
    requests: mpsc::Receiver<Box<QueuedRequest>>,
    running: Option<RunningRequest>,
    cached: Option<CachedReply>,
    inbox: VecDeque<Vec<u8>>,
    outbox: Vec<Vec<u8>>,
    is_closed: bool,
    pub(super) reservations: Vec<Reservation>,
    /// Dropped last, so that an eviction finds the reservations returned.
    pub(super) activity: watch::Sender<Option<Login>>,
}

impl Connection {
    /// Admission sets the kind and the reservations once it has read the wallet.
    pub(super) fn new(
        replica: Arc<Replica>,
        wallet: &str,
        device: NodeId,
        now_ms: u64,
    ) -> (Self, RequestQueue) {
        let (queue, requests) = mpsc::channel(QUEUE_LENGTH);
        let connection = Self {
            replica,
            wallet: wallet.to_owned(),
            device,
            kind: ConnectionKind::UnknownDevice,
            clock: Clock { started: Instant::now(), started_ms: now_ms },
            requests,
            running: None,
            cached: None,
            inbox: VecDeque::new(),
            outbox: Vec::new(),
            is_closed: false,
            reservations: Vec::new(),
            activity: watch::Sender::default(),
        };
        (connection, queue)
    }

    /// Sends the operation's last frames, or `refusal` if it has none, and then answers repeats.
    pub(super) async fn finish(mut self, refusal: ServerRefusal) {
        if self.running.is_some() && self.reply(refusal).is_ok() {
            let linger = LINGER.min(self.replica.config.idle_timeout);
            drop(timeout(linger, self.next_request()).await);
        }
    }

    /// Answers the running request, if any. One that has produced no frame gets `refusal`.
    fn reply(&mut self, refusal: ServerRefusal) -> Result<(), ServerRefusal> {
        let Some(RunningRequest { request, size, responder, mut memory }) = self.running.take()
        else {
            return Ok(());
        };
        let frames = std::mem::take(&mut self.outbox);
        if frames.is_empty() {
            drop(responder.send(Err(refusal)));
            return Err(refusal);
        }
        let Replica { storage, config, .. } = &*self.replica;
        let (reply, body) = request.reply(storage.identity_key(), &config.replica_name, &frames);
        // The state between two requests is smaller than the first of them.
        memory.shrink_to(size.saturating_add(body.len()));
        let body = memory.attach(body);
        drop(responder.send(Ok(body.clone())));
        self.cached = Some(CachedReply { request, reply, body });
        Ok(())
    }

    /// Waits for the next request in sequence, and answers all others.
    async fn next_request(&mut self) -> Result<QueuedRequest, ServerRefusal> {
        self.activity.send_replace(None);
        loop {
            let queued = *self.requests.recv().await.ok_or(ServerRefusal::Gone)?;
            let request = &queued.request;
            let needs_login = queued.login.is_none() && self.kind != ConnectionKind::VetoOnly;
            let answer = match &self.cached {
                _ if needs_login => Err(ServerRefusal::LoginRequired),
                None if request.number() == 0 => return Ok(queued),
                Some(last) if request.follows(&last.reply) && self.allows(&queued.frames) => {
                    return Ok(queued);
                }
                Some(last) if request.digest() == last.request.digest() => Ok(last.body.clone()),
                // A delayed retry is no fault of the device.
                Some(last) if request.number() < last.request.number() => {
                    Err(ServerRefusal::OutOfSequence)
                }
                _ => {
                    drop(queued.responder.send(Err(ServerRefusal::OutOfSequence)));
                    return Err(ServerRefusal::OutOfSequence);
                }
            };
            drop(queued.responder.send(answer));
        }
    }

    /// An exchange may neither restart, which would bypass admission, nor carry surplus frames.
    fn allows(&self, frames: &[Vec<u8>]) -> bool {
        self.kind == ConnectionKind::Signing
            || matches!(frames, [frame] if opened_wallet(frame).is_none())
    }

    /// Starts the next request for which there is memory. A refused one can be repeated.
    async fn start_request(&mut self) -> Result<(), ServerRefusal> {
        loop {
            let QueuedRequest { request, frames, login, responder, .. } =
                self.next_request().await?;
            self.activity.send_replace(Some(login.unwrap_or_default()));

            let size: usize = frames.iter().map(Vec::len).sum();
            // The connection's own reservation covers a small request, such as a veto.
            let peak = counted_size(size).saturating_mul(WORKING_MEMORY_FACTOR);
            match self
                .replica
                .reserve(&self.replica.memory, &self.wallet, Some(self.kind), peak)
                .await
            {
                Ok(memory) => {
                    self.replica.registry.mark_used(&self.wallet, ConnectionId::of(&request));
                    self.running = Some(RunningRequest { request, size, responder, memory });
                    (self.inbox, self.cached) = (frames.into(), None);
                    return Ok(());
                }
                Err(refusal) => drop(responder.send(Err(refusal))),
            }
        }
    }

    /// Answers the running request and starts the next. Any failure is final.
    pub(super) async fn advance(&mut self, deadline_ms: u64) -> Result<(), ServerRefusal> {
        if std::mem::replace(&mut self.is_closed, true) {
            return Err(ServerRefusal::Gone);
        }
        self.reply(ServerRefusal::InvalidRequest)?;
        let remaining = self.lifetime().checked_sub(self.clock.started.elapsed());
        let wait = Duration::from_millis(deadline_ms.saturating_sub(self.now_ms()))
            .min(self.replica.config.idle_timeout)
            .min(remaining.ok_or(ServerRefusal::Gone)?);
        timeout(wait, self.start_request()).await.map_err(|_| ServerRefusal::Gone)??;
        self.is_closed = false;
        Ok(())
    }

    /// The age after which the connection starts no further request.
    pub(super) const fn lifetime(&self) -> Duration {
        match self.kind {
            ConnectionKind::Signing => Duration::from_hours(1),
            ConnectionKind::VetoOnly => Duration::from_secs(30),
            _ => Duration::from_mins(5),
        }
    }
}

impl Transport for Connection {
    type Error = ServerRefusal;

    fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    async fn send(&mut self, message: Outbound) -> Result<(), ServerRefusal> {
        if message.to == Recipient::One(self.device) {
            self.outbox.push(message.bytes);
        }
        Ok(())
    }

    async fn receive(&mut self, deadline_ms: u64) -> Result<Option<Inbound>, ServerRefusal> {
        if self.inbox.is_empty() {
            self.advance(deadline_ms).await?;
        }
        Ok(self.inbox.pop_front().map(|bytes| Inbound { from: self.device, bytes }))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.requests.close();
        self.replica.registry.remove_closed(&self.wallet);
    }
}
