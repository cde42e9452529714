//! Carries the frames of one key in a turn between the core's `Party` and the router.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::Transport;
use quorate_core::id::NodeId;
use quorate_core::session::{Inbound, Outbound, Recipient};
use tokio::time::{Instant, sleep, timeout};

use crate::import::OriginCheck;
use crate::limits::{MAX_FRAMES_SENT, RETRY_INTERVAL, millis};
use crate::message::{AttemptId, Body, Message, Proposal};
use crate::node::Node;
use crate::router::FrameReceiver;
use crate::{Error, ErrorKind, Members, lock};

/// An approved proposal for one key, with the path of its frames.
pub(crate) struct Route {
    pub(crate) node: Arc<Node>,
    pub(crate) id: AttemptId,
    pub(crate) members: Arc<Members>,
    pub(crate) peers: Vec<u16>,
    pub(crate) proposal: Proposal,
    /// The place of the key among those of the attempt.
    pub(crate) position: u8,
    /// Whether the attempt has no other key.
    pub(crate) is_alone: bool,
    pub(crate) frames: FrameReceiver,
    pub(crate) deadline: Instant,
}

impl Route {
    pub(crate) fn peer_ids(&self) -> impl Iterator<Item = (u16, NodeId)> {
        let members = self.members.roster.by_index().map(|(index, id)| (index.get(), id));
        members.filter(|(index, _)| self.peers.contains(index))
    }

    /// Tells the peers not to wait for this key. A lone key's failure ends the whole attempt, and a
    /// closed queue has a cause that the peers learn from its source.
    pub(crate) fn cancel(&self, error: &Error) {
        if !self.is_alone && error.kind() != ErrorKind::Unavailable {
            let message = Message { id: self.id, body: Body::cancel_key(self.position, error) };
            for peer in &self.peers {
                lock(&self.node.router).send(*peer, &message);
            }
        }
    }
}

/// A transport that reaches only the participants of one turn.
pub(crate) struct TurnTransport {
    pub(crate) route: Option<Route>,
    /// Set at the new member of a replacement.
    pub(crate) origin: Option<OriginCheck>,
    opened: Instant,
    sent: usize,
}

impl TurnTransport {
    pub(crate) fn new(route: Option<Route>) -> Self {
        Self { route, origin: None, opened: Instant::now(), sent: 0 }
    }

    fn route(&mut self) -> io::Result<&mut Route> {
        let route = self.route.as_mut().filter(|route| Instant::now() < route.deadline);
        route.ok_or_else(|| io::Error::new(io::ErrorKind::TimedOut, "the turn has expired"))
    }

    /// Waits for a slow link. The frames of many keys could fill its buffer, which would end it.
    async fn wait_for_room(&mut self) -> io::Result<()> {
        loop {
            let route = self.route()?;
            if !route.peers.iter().any(|peer| lock(&route.node.router).is_congested(*peer)) {
                return Ok(());
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

impl Transport for TurnTransport {
    type Error = io::Error;

    fn now_ms(&self) -> u64 {
        millis(self.opened.elapsed())
    }

    async fn send(&mut self, outbound: Outbound) -> io::Result<()> {
        self.sent = self.sent.saturating_add(1);
        if self.sent > MAX_FRAMES_SENT {
            return Err(io::Error::other("the turn has sent too many frames"));
        }
        self.wait_for_room().await?;

        let route = self.route()?;
        let message = Message { id: route.id, body: Body::frame(route.position, outbound.bytes) };
        for (peer, id) in route.peer_ids() {
            if [Recipient::Everyone, Recipient::One(id)].contains(&outbound.to) {
                lock(&route.node.router).send(peer, &message);
            }
        }
        Ok(())
    }

    async fn receive(&mut self, deadline_ms: u64) -> io::Result<Option<Inbound>> {
        let remaining = Duration::from_millis(deadline_ms.saturating_sub(self.now_ms()));
        let route = self.route()?;
        let Ok(frame) = timeout(remaining, route.frames.recv()).await else {
            return Ok(None);
        };
        let frame = frame.ok_or(io::ErrorKind::ConnectionAborted)?;
        let sender = route.peer_ids().find(|(peer, _)| *peer == frame.peer);

        if let Some(origin) = &mut self.origin {
            origin.observe(frame.peer, &frame.value).await?;
        }
        Ok(sender.map(|(_, from)| Inbound { from, bytes: frame.value }))
    }
}
