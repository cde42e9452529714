//! The relay between nodes. It forwards their encrypted sessions, and resets those it cannot
//! deliver.

use prost::bytes::Bytes;
use quorate_core::id::NodeId;
use quorate_proto::v1::{Tunnel, coordinator_frame};

use super::{Links, link::Link};

/// Forwards a tunnel frame to its destination node.
///
/// `from` must be the sending node. An undeliverable frame is answered with a reset on behalf of
/// the destination, so that the sender starts a new session instead of waiting.
pub(super) fn forward(links: &Links, sender: &Link, piece: Tunnel) {
    if piece.from.as_ref() != sender.node().as_bytes() {
        tracing::warn!(node = sender.index(), "dropped a tunnel frame with a false sender");
        return;
    }

    let receiver = <[u8; 32]>::try_from(piece.to.as_ref())
        .ok()
        .and_then(|to| links.by_node(&NodeId::from_bytes(to)));
    let reset = Tunnel {
        from: piece.to.clone(),
        to: piece.from.clone(),
        connection: piece.connection.clone(),
        seq: 0,
        data: Bytes::new(),
        reset: true,
    };
    let was_reset = piece.reset;
    let is_delivered = receiver.is_some_and(|receiver| {
        receiver.index() != sender.index()
            && receiver.tell(coordinator_frame::Body::Tunnel(piece)).is_ok()
    });
    if !is_delivered && !was_reset {
        // A sender whose own queue is full loses the reset too, and times out.
        let _full = sender.tell(coordinator_frame::Body::Tunnel(reset));
    }
}
