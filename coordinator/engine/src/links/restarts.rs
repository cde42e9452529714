//! Tracks when each node disconnected, and whether it may only be restarting.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use crate::clock;

/// A node gets one grace period in a time of this many, so one that flaps holds little up.
const PERIODS_BETWEEN: u32 = 4;

/// The disconnections of the nodes since the start of this process.
#[derive(Debug)]
pub(super) struct Restarts {
    grace: Duration,
    /// The start of this process, when every node has yet to connect.
    started: Instant,
    /// The start of each node's latest grace period.
    disconnected: Mutex<BTreeMap<u16, Instant>>,
    /// The time at which each node last lost its link, Unix milliseconds.
    lost_ms: Mutex<BTreeMap<u16, u64>>,
}

impl Restarts {
    pub(super) fn new(grace: Duration) -> Self {
        Self {
            grace,
            started: Instant::now(),
            disconnected: Mutex::default(),
            lost_ms: Mutex::default(),
        }
    }

    pub(super) fn on_disconnected(&self, node: u16) {
        self.lost_ms.lock().insert(node, clock::now_ms());

        let mut disconnected = self.disconnected.lock();
        let pause = self.grace.saturating_mul(PERIODS_BETWEEN);
        if disconnected.get(&node).is_none_or(|last| last.elapsed() >= pause) {
            disconnected.insert(node, Instant::now());
        }
    }

    pub(super) fn lost_ms(&self, node: u16) -> Option<u64> {
        self.lost_ms.lock().get(&node).copied()
    }

    /// Returns whether an offline node is within its grace period.
    pub(super) fn is_awaited(&self, node: u16) -> bool {
        let disconnected = self.disconnected.lock();
        disconnected.get(&node).unwrap_or(&self.started).elapsed() < self.grace
    }
}
