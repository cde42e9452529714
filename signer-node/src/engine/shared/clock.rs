//! Reading the time under the state lock. Every reading also checks for a resumed VM snapshot.
//!
//! Delays and limits depend on time, so a node whose clock is not trusted refuses whatever needs
//! it. A *liveness marker* is a random value that peers store for this node; finding one that it
//! did not create tells the node that it has been cloned.

use quorate_core::id::NodeId;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::time::{WallTime, WitnessedTime};
use quorate_proto::v1::ClockState;

use super::LockedState;
use crate::clock::{ClockCheckpoint, ClockFault, ClockSample, Now};
use crate::engine::clone_detection::wire::MarkerMessage;

impl LockedState {
    /// Returns the current time if the clock is trusted.
    pub(crate) fn now(&mut self) -> Result<Now, NodeRefusal> {
        let was_untrusted = self.clock.wait().is_some();
        let now = self.read_clocks().and_then(|sample| self.time.validate(&mut self.clock, sample));

        match &now {
            Err(fault) if !was_untrusted => {
                tracing::error!(%fault, "clock alarm: everything that depends on time is refused");
                self.audit.note_clock("fault", Some(fault.to_string()));
            }
            Ok(_) if was_untrusted => {
                tracing::warn!("the clock is trusted again");
                self.audit.note_clock("believed", None);
            }
            _ => {}
        }
        Ok(now?)
    }

    /// Describes the clock fault for the node's status.
    pub(crate) fn clock_state(&self, refusal: &NodeRefusal) -> ClockState {
        let wait = self.clock.wait();
        ClockState {
            fault: refusal.to_string(),
            since_ms: wait.map_or(0, |wait| wait.since_ms),
            until_ms: wait.map_or(0, |wait| wait.until_ms),
        }
    }

    /// Reads the host's clocks, dropping all nonces first if this memory may be a copy.
    pub(crate) fn read_clocks(&mut self) -> Result<ClockSample, ClockFault> {
        self.clones.read_clocks(&self.state.keyring)
    }

    /// Returns the last trusted time, which every commit stores.
    pub(crate) fn checkpoint(&self) -> ClockCheckpoint {
        self.clock.mark()
    }

    /// Returns the last trusted wall time. It dates events that must be recorded even during a
    /// clock fault.
    pub(crate) fn last_wall_time(&self) -> WallTime {
        WallTime::from_ms(self.checkpoint().wall_ms)
    }

    /// Returns the last trusted reading in witnessed time, the node's clock that cannot be set.
    pub(crate) fn last_witnessed_time(&self) -> WitnessedTime {
        WitnessedTime::from_ms(self.checkpoint().witnessed_ms)
    }

    /// Accepts the operator's confirmation that the host's clock was right at `confirmed`.
    pub(crate) fn settle_clock(&mut self, confirmed: ClockSample) -> Result<(), NodeRefusal> {
        let sample = self.time.read()?;
        self.clock.settle(confirmed, sample)?;
        Ok(())
    }

    /// Sends the peers a liveness marker that nobody waits for, if one is due.
    pub(crate) fn publish_marker(&mut self) {
        self.clones.heartbeat(&self.state.keyring);
    }

    /// Sends the open liveness markers again in a new session.
    pub(crate) fn resend_markers(&mut self, peer: &NodeId) {
        self.clones.resend_markers(&self.state.keyring, peer);
    }

    /// Handles a peer's liveness marker, or its answer to one.
    pub(crate) fn on_marker(&mut self, from: NodeId, message: MarkerMessage) {
        self.clones.on_marker(&self.state.keyring, from, message);
    }
}
