//! Tracks the nodes that have only just disconnected, and may be restarting.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// A node gets one grace period in a time of this many, so one that flaps holds little up.
const PERIODS_BETWEEN: u32 = 4;

/// The start of each node's latest grace period.
#[derive(Debug)]
pub(super) struct Restarts {
    grace: Duration,
    /// The start of this process, when every node has yet to connect.
    started: Instant,
    disconnected: Mutex<BTreeMap<u16, Instant>>,
}

impl Restarts {
    pub(super) fn new(grace: Duration) -> Self {
        Self { grace, started: Instant::now(), disconnected: Mutex::default() }
    }

    pub(super) fn on_disconnected(&self, node: u16) {
        let mut disconnected = self.disconnected.lock();
        let pause = self.grace.saturating_mul(PERIODS_BETWEEN);
        if disconnected.get(&node).is_none_or(|last| last.elapsed() >= pause) {
            disconnected.insert(node, Instant::now());
        }
    }

    /// Returns whether an offline node is within its grace period.
    pub(super) fn is_awaited(&self, node: u16) -> bool {
        let disconnected = self.disconnected.lock();
        disconnected.get(&node).unwrap_or(&self.started).elapsed() < self.grace
    }
}
