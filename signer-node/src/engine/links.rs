//! The links to coordinators as the engine sees them: a queue of outgoing frames for each.
//!
//! What answers no call goes to every coordinator. A session with another node travels over one link, so that its frames leave in order.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

use quorate_core::id::NodeId;
use quorate_proto::v1::{NodeFrame, node_frame};
use tokio::sync::mpsc;

use super::{Engine, FRAME_VERSION};

/// Frames that wait for a slow coordinator; more are dropped, and their senders recover.
const OUTBOX: usize = 1_024;

/// Where frames go that answer no call.
struct Outbox {
    sender: mpsc::Sender<NodeFrame>,
    version: u32,
}

impl Outbox {
    fn send(&self, body: node_frame::Body) {
        let frame = NodeFrame { version: self.version, call_id: 0, body: Some(body) };
        if self.sender.try_send(frame).is_err() {
            tracing::warn!("the coordinator does not keep up: a frame was dropped");
        }
    }
}

/// The queues by the numbers of their links.
#[derive(Default)]
pub(super) struct Outboxes(BTreeMap<u32, Outbox>);

impl Outboxes {
    /// Those whose receiver is still there.
    fn up(&self) -> impl Iterator<Item = (u32, &Outbox)> {
        let all = self.0.iter().map(|(link, outbox)| (*link, outbox));
        all.filter(|(_, outbox)| !outbox.sender.is_closed())
    }
}

impl Engine {
    /// Connects the frames that the node sends unasked; an earlier receiver gets no more. They are in [`FRAME_VERSION`].
    #[must_use]
    pub fn attach(&self) -> mpsc::Receiver<NodeFrame> {
        self.attach_in(FRAME_VERSION)
    }

    /// As [`Self::attach`], with frames in the version that was agreed on with the coordinator.
    #[must_use]
    pub fn attach_in(&self, version: u32) -> mpsc::Receiver<NodeFrame> {
        self.attach_link(0, version)
    }

    /// As [`Self::attach_in`], for one of several links. Only an earlier receiver of the same link gets no more. Sessions with nodes that
    /// have not been heard yet are tried over the links with the lowest numbers first.
    #[must_use]
    pub fn attach_link(&self, link: u32, version: u32) -> mpsc::Receiver<NodeFrame> {
        let (sender, receiver) = mpsc::channel(OUTBOX);
        self.outboxes().0.insert(link, Outbox { sender, version });
        self.restart_tunnels(link);
        self.announce_all_pools();
        receiver
    }

    /// Forgets a link that has ended: sessions with other nodes that travelled over it begin again over another one.
    pub fn detach_link(&self, link: u32) {
        self.outboxes().0.remove(&link);
        self.restart_tunnels(link);
    }

    /// The version of frames that was agreed on with the coordinator: it says what the coordinator knows. With several coordinators it is the
    /// lowest, and [`FRAME_VERSION`] without one.
    #[must_use]
    pub fn version(&self) -> u32 {
        let outboxes = self.outboxes();
        let versions = outboxes.up().map(|(_, outbox)| outbox.version);
        versions.min().unwrap_or(FRAME_VERSION)
    }

    /// The numbers of the links that are up, in ascending order.
    pub(crate) fn links_up(&self) -> Vec<u32> {
        self.outboxes().up().map(|(link, _)| link).collect()
    }

    /// Whether half of the queue towards a peer is free. Answers that a peer can ask for without end must not crowd out the sessions of others.
    pub(super) fn has_room_to_spare(&self, peer: &NodeId) -> bool {
        let link = self.tunnels().link_to(peer);
        let free = link.and_then(|link| Some(self.outboxes().0.get(&link)?.sender.capacity()));
        free.is_some_and(|free| free >= OUTBOX / 2)
    }

    fn outboxes(&self) -> MutexGuard<'_, Outboxes> {
        let outboxes = self.0.outboxes.lock();
        outboxes.unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a frame that answers no call to every coordinator; without one it is dropped.
    pub(super) fn send(&self, body: &node_frame::Body) {
        for (_, outbox) in self.outboxes().up() {
            outbox.send(body.clone());
        }
    }

    /// Sends a frame that answers no call over one link; if that has ended, the frame is dropped.
    pub(super) fn send_over(&self, link: u32, body: node_frame::Body) {
        if let Some(outbox) = self.outboxes().0.get(&link) {
            outbox.send(body);
        }
    }
}
