//! The host's clocks, and the times that other nodes report.
//!
//! A host's wall clock can be set, so the node compares it with the monotonic *boot clock* and with
//! the wall times of its peers, the *witnesses*.

use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;

use quorate_core::id::NodeId;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::time::WallTime;

use crate::clock::{Clock, ClockFault, ClockSample, Now, Witnesses};
use crate::engine::identity::NodeIdentity;

/// The source of time: the system clocks, or a test.
pub type TimeSource = Arc<dyn Fn() -> Result<ClockSample, ClockFault> + Send + Sync>;

/// Reads the host's clocks, and collects the times of other nodes to compare them with.
pub(crate) struct HostTime {
    source: TimeSource,
    /// The times reported by other nodes.
    witnesses: Mutex<Witnesses>,
    local: Arc<NodeIdentity>,
}

impl HostTime {
    pub(crate) fn new(source: TimeSource, local: &Arc<NodeIdentity>) -> Arc<Self> {
        Arc::new(Self { source, witnesses: Mutex::default(), local: Arc::clone(local) })
    }

    /// Reads the clocks, without checking them.
    pub(crate) fn read(&self) -> Result<ClockSample, ClockFault> {
        (self.source)()
    }

    /// Monotonic milliseconds since boot, used for ceremony deadlines.
    pub(crate) fn boot_ms(&self) -> Result<u64, NodeRefusal> {
        Ok(self.read()?.boot_ms)
    }

    /// Has `clock` validate a reading, given the wall time that enough other nodes support.
    pub(crate) fn validate(
        &self,
        clock: &mut Clock,
        reading: ClockSample,
    ) -> Result<Now, ClockFault> {
        let others_ms = self.witnesses().time(self.local.cluster.threshold, reading.boot_ms);
        clock.now_among(reading, others_ms)
    }

    /// Records a time that another node signed or sent in a peer session.
    pub(crate) fn observe_peer_time(&self, node: NodeId, time: WallTime) {
        if node == self.local.node {
            return;
        }
        if let Ok(boot_ms) = self.boot_ms() {
            self.witnesses().hear(*node.as_bytes(), time.as_ms(), boot_ms);
        }
    }

    fn witnesses(&self) -> MutexGuard<'_, Witnesses> {
        self.witnesses.lock()
    }
}
