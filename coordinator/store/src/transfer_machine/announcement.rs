//! Decides what the nodes' answers to the announcement of a transfer amount to.
//!
//! The idempotency key is bound once a majority of quota holders has acknowledged the transfer.
//! Refusals stop the transfer only if several nodes refuse for good and the other quota holders
//! are no majority.
//!
//! The *announcement* sends a new transfer to the nodes. A node that acknowledges the transfer
//! *binds* its idempotency key: it refuses any other request with that key. The *quota holders* are
//! the nodes among which limits are divided. *Closing* collects their commitments never to sign a
//! stopped transfer.

use std::collections::BTreeSet;

use quorate_proto::cause::Cause;

use super::{
    ClosingObstacle, Transition, TransitionError,
    node_refusals::{Refusals, is_key_taken, majority_of},
};

/// The result of an announcement that no further answer can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnnouncementOutcome {
    /// A majority of quota holders has bound the idempotency key.
    Bound,
    /// No majority will acknowledge another attempt, so the transfer must stop.
    Refused,
}

/// The answers to one announcement of a transfer.
#[derive(Debug)]
pub struct AnnouncementTally {
    acknowledged: BTreeSet<u16>,
    pub refusals: Refusals,
}

impl AnnouncementTally {
    #[must_use]
    pub const fn new(holders: BTreeSet<u16>) -> Self {
        Self { acknowledged: BTreeSet::new(), refusals: Refusals::new(holders) }
    }

    /// Adds a node's verified acknowledgement, or the cause of its refusal.
    pub fn add(&mut self, node: u16, answer: Result<(), Cause>) {
        if let Err(cause) = answer {
            self.refusals.causes.insert(node, cause);
        } else {
            self.acknowledged.insert(node);
        }
    }

    /// Returns `None` while the answers decide nothing.
    #[must_use]
    pub fn outcome(&self) -> Option<AnnouncementOutcome> {
        let holders = &self.refusals.holders;
        if self.acknowledged.intersection(holders).count() >= majority_of(holders) {
            return Some(AnnouncementOutcome::Bound);
        }

        let is_permanent = |cause| matches!(cause, Cause::KeyTaken { .. } | Cause::TransferStopped);
        if self.refusals.rule_out_majority(is_permanent) {
            return Some(AnnouncementOutcome::Refused);
        }
        None
    }

    /// Returns the obstacle to closing if another request has the idempotency key. That request
    /// may have been paid, so this transfer must never become `void`.
    #[must_use]
    pub fn closing_obstacle(&self) -> Option<ClosingObstacle> {
        if !self.refusals.rule_out_majority(is_key_taken) {
            return None;
        }
        Some(self.refusals.obstacle(None))
    }
}

impl Transition {
    pub(super) fn on_announced(&mut self) -> Result<(), TransitionError> {
        if self.transfer.progress.is_announced {
            return Ok(());
        }
        self.transfer.progress.is_announced = true;
        self.update_state()
    }
}
