//! Signatures that await their second round, and answered ones that can still be explained.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::ecdsa::{Opened, Responded};
use quorate_core::id::{KeyId, NodeId, PairId, SessionId};
use quorate_policy::evaluate::Approved;

use super::PoolTable;
use crate::engine::active_share::ActiveShare;

/// Maximum time that an opened signature waits for its second round, in milliseconds.
const OPENED_MS: u64 = 60_000;

/// Maximum number of opened signatures.
const MAX_OPENED: usize = 1_024;

/// Time for which an answered signature can be explained, in milliseconds.
const ANSWERED_MS: u64 = 60_000;

/// Maximum number of answered signatures kept for explanation.
const MAX_ANSWERED: usize = 1_024;

/// Maximum number of explanations within [`EXPLAIN_MS`]. It gives operators time to react before a
/// cheater has used up those of a key's lifetime (specification, 7.3).
const MAX_EXPLAINED: usize = 16;

/// The window in which explanations are counted, in milliseconds.
const EXPLAIN_MS: u64 = 3_600_000;

/// A signature between its two online rounds.
pub(crate) struct OpenedSignature {
    pub(crate) opened: Opened,
    /// The policy's verdict, rechecked before the second message is released.
    pub(crate) approved: Arc<Approved>,
    /// The share it was opened with.
    pub(crate) key: Arc<ActiveShare>,
    pub(crate) pairs: BTreeMap<NodeId, PairId>,
    pub(crate) since_ms: u64,
    /// The number of times that the node had dropped all nonces when the entry was taken.
    pub(crate) nonce_resets: u64,
}

/// A signature that this node has answered, and can still explain.
pub(crate) struct AnsweredSignature {
    pub(crate) responded: Responded,
    pub(crate) key_id: KeyId,
    /// The setups that it depends on.
    pub(crate) pairs: BTreeMap<NodeId, PairId>,
    pub(crate) since_ms: u64,
}

impl PoolTable {
    /// Keeps a signature until its second round.
    pub(crate) fn keep_opened(&mut self, name: SessionId, waiting: OpenedSignature) {
        evict_oldest(&mut self.opened, MAX_OPENED, |held| held.since_ms);
        self.opened.insert(name, waiting);
        let [peak, _] = &mut self.peak_opened;
        *peak = self.opened.len().max(*peak);
    }

    /// Removes and returns a signature that awaits its second round. It is never put back.
    pub(crate) fn take_opened(&mut self, name: &SessionId) -> Option<OpenedSignature> {
        self.opened.remove(name)
    }

    /// Keeps the data needed to explain a response if the signature fails to verify.
    pub(crate) fn keep_answered(&mut self, name: SessionId, answered: AnsweredSignature) {
        evict_oldest(&mut self.answered, MAX_ANSWERED, |held| held.since_ms);
        self.answered.insert(name, answered);
    }

    /// Removes and returns the data needed to explain a response. It is never put back.
    pub(crate) fn take_answered(&mut self, name: &SessionId) -> Option<AnsweredSignature> {
        self.answered.remove(name)
    }

    /// Returns whether another explanation is allowed now, and counts it if so.
    pub(crate) fn may_explain(&mut self, boot_ms: u64) -> bool {
        self.explained.retain(|at_ms| boot_ms.saturating_sub(*at_ms) < EXPLAIN_MS);
        let is_allowed = self.explained.len() < MAX_EXPLAINED;
        if is_allowed {
            self.explained.push_back(boot_ms);
        }
        is_allowed
    }

    /// Drops expired signatures, and starts a new period for the peak of opened ones.
    pub(super) fn age_signatures(&mut self, boot_ms: u64) {
        let [peak, _] = self.peak_opened;
        self.peak_opened = [0, peak];
        self.opened.retain(|_, held| boot_ms.saturating_sub(held.since_ms) < OPENED_MS);
        self.answered.retain(|_, held| boot_ms.saturating_sub(held.since_ms) < ANSWERED_MS);
    }
}

/// Evicts the oldest sixteenth of a full map, so that the search for them is rare.
fn evict_oldest<T>(held: &mut BTreeMap<SessionId, T>, most: usize, since_ms: impl Fn(&T) -> u64) {
    if held.len() >= most {
        let mut by_age: Vec<_> = held.iter().map(|(name, item)| (since_ms(item), *name)).collect();
        by_age.sort_unstable();
        for (_, name) in by_age.iter().take(most.div_ceil(16)) {
            held.remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_explains_at_most_sixteen_responses_an_hour() {
        let hour_ms = 3_600_000;
        let mut table = PoolTable::default();
        for boot_ms in 0..16 {
            assert!(table.may_explain(boot_ms));
        }
        assert!(!table.may_explain(hour_ms - 1));

        // Only the first explanation has left the window.
        assert!(table.may_explain(hour_ms));
        assert!(!table.may_explain(hour_ms));
    }
}
