//! The engine's side of the coordinator links: a queue of outgoing frames for each.
//!
//! A *link* is the connection to one coordinator. A *peer session* is an end-to-end TLS tunnel to
//! another node, which a coordinator relays but cannot read. Of two nodes, the one with the lower
//! id *dials*, and the other can only ask it to.
//!
//! Unsolicited frames go to every coordinator. A peer session uses one link, so that its frames are
//! sent in order.

mod tunnels;
pub(crate) mod versions;

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;

use quorate_core::id::NodeId;
use quorate_proto::v1::{NodeFrame, Tunnel, node_frame};
use quorate_proto::versions::Versions;
use quorate_tls::nested::TunnelIdentity;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use zeroize::Zeroizing;

use self::tunnels::{TunnelFrame, Tunnels};
use crate::engine::identity::NodeIdentity;

/// Capacity of the queue to a coordinator. Excess frames are dropped, and their senders recover.
const OUTBOX: usize = 1_024;

/// The queue of unsolicited frames for one link.
struct Outbox {
    sender: mpsc::Sender<NodeFrame>,
    version: u32,
}

impl Outbox {
    fn send(&self, body: node_frame::Body) {
        let frame =
            NodeFrame { version: self.version, call_id: 0, body: Some(body), ..Default::default() };
        if let Err(TrySendError::Full(_)) = self.sender.try_send(frame) {
            tracing::warn!("coordinator queue is full; dropped a frame");
        }
    }
}

/// The queues, by link number.
#[derive(Default)]
pub(crate) struct Outboxes(BTreeMap<u32, Outbox>);

impl Outboxes {
    /// Returns the queues whose receiver is still open.
    fn up(&self) -> impl Iterator<Item = (u32, &Outbox)> {
        let all = self.0.iter().map(|(link, outbox)| (*link, outbox));
        all.filter(|(_, outbox)| !outbox.sender.is_closed())
    }
}

/// Sends frames to coordinators, and messages to other nodes through them.
pub(crate) struct Peers {
    tunnels: Mutex<Tunnels>,
    outboxes: Mutex<Outboxes>,
}

impl Peers {
    pub(crate) fn new(local: &NodeIdentity, tunnel: TunnelIdentity) -> Self {
        Self {
            tunnels: Mutex::new(Tunnels::new(local.node, tunnel, &local.roster)),
            outboxes: Mutex::default(),
        }
    }

    /// Opens the queue of a link, replacing an earlier one.
    pub(crate) fn attach(&self, link: u32, version: u32) -> mpsc::Receiver<NodeFrame> {
        let (sender, receiver) = mpsc::channel(OUTBOX);
        self.outboxes().0.insert(link, Outbox { sender, version });
        receiver
    }

    pub(crate) fn detach(&self, link: u32) {
        self.outboxes().0.remove(&link);
    }

    /// Returns whether a session with a peer has begun, even if the peer has not answered yet.
    pub(crate) fn has_session(&self, node: &NodeId) -> bool {
        self.tunnels().link_to(node).is_some()
    }

    /// Returns the version that this node and a peer use in their session, once the peer has
    /// announced its versions.
    pub(crate) fn peer_version(&self, node: &NodeId) -> Option<u32> {
        let theirs = self.tunnels().versions(node)?;
        Versions::OURS.common(theirs).ok()
    }

    /// Returns whether a peer has announced, in its session, only versions that this build lacks.
    pub(crate) fn is_incompatible(&self, node: &NodeId) -> bool {
        let theirs = self.tunnels().versions(node);
        theirs.is_some_and(|theirs| Versions::OURS.common(theirs).is_err())
    }

    pub(crate) fn note_versions(&self, peer: &NodeId, versions: Versions) {
        self.tunnels().note_versions(peer, versions);
    }

    /// Stops all communication with a retired node.
    pub(crate) fn retire(&self, node: &NodeId) {
        if self.tunnels().remove(node) {
            tracing::info!(peer = %node, "the policy has retired this peer");
        }
    }

    /// Returns the other nodes that are not retired.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        self.tunnels().peers().collect()
    }

    /// Returns how often a link has begun or ended.
    pub(crate) fn breaks(&self) -> u64 {
        self.tunnels().breaks()
    }

    /// The numbers of the links that are up, in ascending order.
    pub(crate) fn links_up(&self) -> Vec<u32> {
        self.outboxes().up().map(|(link, _)| link).collect()
    }

    /// Returns whether half of the queue towards a peer is free. Answers that a peer can request
    /// without limit must not crowd out other sessions.
    pub(crate) fn has_spare_capacity(&self, peer: &NodeId) -> bool {
        let link = self.tunnels().link_to(peer);
        let free = link.and_then(|link| Some(self.outboxes().0.get(&link)?.sender.capacity()));
        free.is_some_and(|free| free >= OUTBOX / 2)
    }

    /// Sends an unsolicited frame to every connected coordinator.
    pub(crate) fn broadcast(&self, body: &node_frame::Body) {
        for (_, outbox) in self.outboxes().up() {
            outbox.send(body.clone());
        }
    }

    /// Sends an unsolicited frame over one link, or drops it if the link has ended.
    fn send_over(&self, link: u32, body: node_frame::Body) {
        if let Some(outbox) = self.outboxes().0.get(&link) {
            outbox.send(body);
        }
    }

    /// Sends one message to one node, if there is a session with it.
    pub(crate) fn send_to_peer(&self, to: &NodeId, message: &[u8]) {
        let mut tunnels = self.tunnels();
        let frames = tunnels.send(to, message, &self.links_up());
        self.relay(&tunnels, frames);
    }

    /// Sends messages to a peer in as few frames as they fit into.
    pub(crate) fn send_batch(&self, to: &NodeId, messages: &[Vec<u8>]) {
        let mut tunnels = self.tunnels();
        let frames = tunnels.send_all(to, messages, &self.links_up());
        self.relay(&tunnels, frames);
    }

    /// Sends messages to a peer one by one, with no other message between them.
    pub(crate) fn send_each(&self, to: &NodeId, messages: impl Iterator<Item = Vec<u8>>) {
        let mut tunnels = self.tunnels();
        let up = self.links_up();
        for message in messages {
            let frames = tunnels.send(to, &message, &up);
            self.relay(&tunnels, frames);
        }
    }

    /// Feeds a relayed frame to its session. Returns nothing for a frame that is dropped.
    pub(crate) fn receive(&self, link: u32, frame: &Tunnel) -> Option<Received> {
        let mut tunnels = self.tunnels();
        let Some((from, outcome)) = tunnels.receive(link, frame) else {
            tracing::warn!(
                "dropped a tunnel frame from an unknown or retired node, or for another node"
            );
            return None;
        };
        self.relay(&tunnels, outcome.frames);
        Some(Received { from, is_new_session: outcome.began, messages: outcome.messages })
    }

    /// Dials the peers that this node dials and has no session with, and returns them.
    pub(crate) fn dial(&self) -> Vec<NodeId> {
        let mut tunnels = self.tunnels();
        let mut begun = Vec::new();
        for (node, frames) in tunnels.dial(&self.links_up()) {
            self.relay(&tunnels, frames);
            begun.push(node);
        }
        begun
    }

    /// Returns whether a peer waits for this node to dial.
    pub(crate) fn is_dial_requested(&self) -> bool {
        self.tunnels().is_dial_requested()
    }

    /// Asks the peers that should dial this node to do so, if they have not.
    pub(crate) fn request_dials(&self) {
        let tunnels = self.tunnels();
        for outgoing in tunnels.request_dials(&self.links_up()) {
            self.send_over(outgoing.link, node_frame::Body::Tunnel(outgoing.frame));
        }
    }

    /// Ends the sessions over a link. With `reconnect`, asks the peers that dial this node to do
    /// so.
    pub(crate) fn end_sessions_over(&self, link: u32, reconnect: bool) {
        let mut tunnels = self.tunnels();
        let frames = tunnels.forget(link, &self.links_up());
        if reconnect {
            self.relay(&tunnels, frames);
        }
    }

    pub(crate) fn end_stalled_sessions(&self) {
        self.tunnels().forget_stalled();
    }

    pub(crate) fn end_all_sessions(&self) {
        self.tunnels().forget_all();
    }

    /// Queues tunnel frames. The tunnels stay locked so that sequence numbers leave in order.
    fn relay(&self, _order: &MutexGuard<'_, Tunnels>, frames: Vec<TunnelFrame>) {
        for outgoing in frames {
            self.send_over(outgoing.link, node_frame::Body::Tunnel(outgoing.frame));
        }
    }

    fn tunnels(&self) -> MutexGuard<'_, Tunnels> {
        self.tunnels.lock()
    }

    fn outboxes(&self) -> MutexGuard<'_, Outboxes> {
        self.outboxes.lock()
    }
}

/// The messages that one frame has completed.
pub(crate) struct Received {
    pub(crate) from: NodeId,
    /// Whether the frame began a session, so that earlier messages must be sent again.
    pub(crate) is_new_session: bool,
    pub(crate) messages: Vec<Zeroizing<Vec<u8>>>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_capture::capture_log;

    #[test]
    fn a_closed_queue_is_not_logged_as_full() {
        let (sender, receiver) = mpsc::channel(1);
        let outbox = Outbox { sender, version: Versions::OURS.highest() };
        let send = || outbox.send(node_frame::Body::Tunnel(Tunnel::default()));

        send();
        assert!(capture_log(send).contains("queue is full"));
        drop(receiver);
        assert_eq!(capture_log(send), "");
    }
}
