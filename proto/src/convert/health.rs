//! What a node's status means for whoever watches the cluster.

use crate::v1::{NodeStatus, PairState};

impl NodeStatus {
    /// Whether the node would give a share now, as far as its clock, its disks and a return from a backup go.
    #[must_use]
    pub fn can_sign(&self) -> bool {
        self.clock_ms > 0 && self.catching_up.is_empty() && self.free_bytes >= self.free_bytes_least
    }
}

impl PairState {
    /// Whether a check between the two nodes has failed, be that on disk yet or not.
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        matches!(self.status.as_str(), "poisoned" | "stopped")
    }
}
