//! Health checks on the status that a node reports about itself and its pair setups.

use crate::{
    states::{PairSetupState, Stateful as _},
    v1::{NodeStatus, PairState},
};

impl NodeStatus {
    /// Returns whether the node can sign: its clock is trusted, it has enough disk space, and it is
    /// not catching up after a restore.
    #[must_use]
    pub fn can_sign(&self) -> bool {
        // A node reports the time 0 while it does not trust its clock.
        self.clock_ms > 0 && self.catching_up.is_empty() && self.free_bytes >= self.free_bytes_least
    }
}

impl PairState {
    /// Returns whether a consistency check between the two nodes has failed, even if that is not
    /// yet stored.
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        matches!(self.state(), Some(PairSetupState::Poisoned | PairSetupState::Stopped))
    }
}
