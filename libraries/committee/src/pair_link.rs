//! The signing state of one connection.
//!
//! Approvals, channels and expected answers belong to one connection, and end with it.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_core::id::NodeId;
use quorate_core::roster::Member;
use tokio::sync::{Mutex as AsyncMutex, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::approvals::{self, Approvals};
use crate::limits::PROPOSAL_BUFFER;
use crate::message::{AttemptId, Body, Message};
use crate::node::Node;
use crate::responder::{self, ReceivedRequest};
use crate::rounds::{self, QueuedRequest};
use crate::{Error, attempt, lock};

/// A message of this host that the peer has not answered.
pub(crate) struct UnansweredMessage {
    pub(crate) nonce: [u8; 16],
    /// Whether the answer depends on the peer's callback.
    pub(crate) is_proposal: bool,
    sent: Instant,
    answer: oneshot::Sender<Body>,
}

pub(crate) struct PairLink {
    pub(crate) node: Arc<Node>,
    pub(crate) peer: u16,
    /// The identity that TLS has authenticated.
    pub(crate) peer_id: NodeId,
    pub(crate) serial: u64,
    /// The peer's requests that this host has approved.
    pub(crate) approvals: Approvals,
    /// Takes this host's requests that the peer has approved.
    pub(crate) approved_requests: mpsc::UnboundedSender<QueuedRequest>,
    /// The free bytes of [`PROPOSAL_BUFFER`].
    pub(crate) proposal_space: Arc<Semaphore>,
    /// Held during a catch-up with the peer.
    pub(crate) catch_up: AsyncMutex<()>,
    channel_requests: mpsc::UnboundedSender<ReceivedRequest>,
    /// By nonce, and so from the oldest to the newest.
    unanswered: Mutex<BTreeMap<[u8; 16], UnansweredMessage>>,
    is_closed: watch::Sender<bool>,
}

impl PairLink {
    /// Returns the link of a member, and the future that runs its rounds in both directions.
    pub(crate) fn open(
        node: &Arc<Node>,
        peer: &Member,
        serial: u64,
    ) -> (Arc<Self>, impl Future<Output = ()> + use<>) {
        let (approved_requests, queued) = mpsc::unbounded_channel();
        let (channel_requests, received) = mpsc::unbounded_channel();
        let link = Arc::new(Self {
            node: Arc::clone(node),
            peer: peer.index.get(),
            peer_id: peer.identity.node_id(),
            serial,
            approvals: Approvals::default(),
            approved_requests,
            proposal_space: Arc::new(Semaphore::new(PROPOSAL_BUFFER)),
            catch_up: AsyncMutex::default(),
            channel_requests,
            unanswered: Mutex::default(),
            is_closed: watch::Sender::new(false),
        });

        let proposing = rounds::run(Arc::clone(&link), queued);
        let responding = responder::run(Arc::clone(&link), received);
        (link, async move {
            tokio::join!(proposing, responding);
        })
    }

    /// Handles the peer's message without waiting. An error ends the connection.
    pub(crate) fn dispatch(
        self: &Arc<Self>,
        Message { id, body }: Message,
        charge: OwnedSemaphorePermit,
    ) -> io::Result<()> {
        if self.is_closed() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if id.proposer == self.node.index
            && let Some(message) = lock(&self.unanswered).remove(&id.nonce)
        {
            let _abandoned = message.answer.send(body);
            return Ok(());
        }

        match body {
            Body::Approve(_) | Body::Channel(_) if id.proposer != self.peer => {
                return Err(io::Error::other(
                    "the peer has another index; compare the members files",
                ));
            }
            Body::Approve(proposal) => approvals::start(self, id, *proposal, charge)?,
            Body::Channel(request) => {
                let _closed = self.channel_requests.send(ReceivedRequest { id, request, charge });
            }
            Body::Cancel { .. } if id.proposer == self.peer && self.approvals.remove(id) => {}
            body => attempt::dispatch(&self.node, self.peer, Message { id, body }, charge),
        }
        Ok(())
    }

    /// Queues a message, unless this connection has ended.
    pub(crate) fn send(&self, id: AttemptId, body: Body) {
        let mut router = lock(&self.node.router);
        if router.connection(self.peer) == Some(self.serial) {
            router.send(self.peer, &Message { id, body });
        }
    }

    /// Sends a message with a new id, which its one answer repeats.
    pub(crate) fn ask(self: &Arc<Self>, body: Body) -> PendingAnswer {
        let id = lock(&self.node.router).next_id(self.node.index);
        let (answer, receiver) = oneshot::channel();
        let is_proposal = matches!(body, Body::Approve(_));
        let message =
            UnansweredMessage { nonce: id.nonce, is_proposal, sent: Instant::now(), answer };
        lock(&self.unanswered).insert(id.nonce, message);

        self.send(id, body);
        PendingAnswer { link: Arc::clone(self), id, receiver }
    }

    /// Waits until the answer to a matching message is overdue.
    pub(crate) async fn overdue(&self, matches: impl Fn(&UnansweredMessage) -> bool) {
        loop {
            let oldest = lock(&self.unanswered).values().find(|m| matches(m)).map(|m| m.sent);
            let waited = oldest.map(|sent| sent.elapsed()).unwrap_or_default();
            let remaining = self.node.timeouts.overdue().saturating_sub(waited);
            if remaining.is_zero() {
                return;
            }
            sleep(remaining).await;
        }
    }

    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.is_closed.borrow()
    }

    pub(crate) async fn closed(&self) {
        drop(self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await);
    }
}

/// The answer to one message. Once this is dropped, a late answer is ignored.
pub(crate) struct PendingAnswer {
    link: Arc<PairLink>,
    pub(crate) id: AttemptId,
    receiver: oneshot::Receiver<Body>,
}

impl PendingAnswer {
    pub(crate) async fn wait(mut self, limit: Duration) -> Result<Body, Error> {
        let answer = timeout(limit, &mut self.receiver).await;
        answer.ok().and_then(Result::ok).ok_or_else(|| Error::timed_out(&[self.link.peer]))
    }
}

impl Drop for PendingAnswer {
    fn drop(&mut self) {
        lock(&self.link.unanswered).remove(&self.id.nonce);
    }
}
