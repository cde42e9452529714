//! In-process channels for the examples that call `drive`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use quorate_core::Transport;
use quorate_core::id::NodeId;
use quorate_core::session::{Inbound, Outbound, Recipient};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, timeout};

/// Between machines these would be connections with mutual TLS, and `from` would come from the
/// peer's certificate.
pub(crate) struct Channels {
    me: NodeId,
    inbox: UnboundedReceiver<Inbound>,
    all: BTreeMap<NodeId, UnboundedSender<Inbound>>,
    begun: Instant,
}

impl Channels {
    /// Connects every node with every other; the ends are in the order of the nodes.
    pub(crate) fn among(nodes: impl IntoIterator<Item = NodeId>) -> Vec<Self> {
        let (mut all, mut inboxes) = (BTreeMap::new(), Vec::new());
        for node in nodes {
            let (channel, inbox) = unbounded_channel();
            all.insert(node, channel);
            inboxes.push((node, inbox));
        }
        let end = |(me, inbox)| Self { me, inbox, all: all.clone(), begun: Instant::now() };
        inboxes.into_iter().map(end).collect()
    }
}

// ANCHOR: transport
impl Transport for Channels {
    type Error = Infallible;

    fn now_ms(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    async fn send(&mut self, message: Outbound) -> Result<(), Infallible> {
        for (node, channel) in self.all.iter().filter(|(node, _)| **node != self.me) {
            if [Recipient::Everyone, Recipient::One(*node)].contains(&message.to) {
                let (from, bytes) = (self.me, message.bytes.clone());
                let _gone = channel.send(Inbound { from, bytes });
            }
        }
        Ok(())
    }

    async fn receive(&mut self, deadline_ms: u64) -> Result<Option<Inbound>, Infallible> {
        let left = Duration::from_millis(deadline_ms.saturating_sub(self.now_ms()));
        Ok(timeout(left, self.inbox.recv()).await.ok().flatten())
    }
}
// ANCHOR_END: transport
