//! The latest greeting of each peer, and the rate at which this node repeats its own.

use core::time::Duration;
use std::time::Instant;

use quorate_core::id::NodeId;

use super::PoolTable;
use crate::engine::pools::wire::Greeting;

/// Interval between repeated greetings to a peer that uses a different setup.
const GREETING_INTERVAL: Duration = Duration::from_secs(1);

impl PoolTable {
    /// Records a peer's greeting, and returns whether it is the first with this boot id. Entries
    /// from an earlier start of the peer are dropped.
    pub(crate) fn greet(&mut self, peer: NodeId, greeting: Greeting) -> bool {
        let before = self.greetings.insert(peer, greeting);
        let first = before.is_none_or(|before| before.boot != greeting.boot);
        if first && before.is_some() {
            self.forget_peer(&peer);
        }
        first
    }

    /// Returns a peer's latest greeting.
    pub(crate) fn greeting(&self, peer: &NodeId) -> Option<&Greeting> {
        self.greetings.get(peer)
    }

    /// Returns whether another greeting is due to a peer that uses a different setup.
    pub(crate) fn should_greet_again(&mut self, peer: NodeId) -> bool {
        let due = self.greeted_at.get(&peer).is_none_or(|last| last.elapsed() >= GREETING_INTERVAL);
        if due {
            self.greeted_at.insert(peer, Instant::now());
        }
        due
    }
}
