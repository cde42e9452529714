//! The terms of a Bitcoin transaction that a fee bump must keep, besides its recipients.
//!
//! A *fee bump* replaces an approved transaction with one that pays a higher fee, and a
//! *cancellation* with one that pays only the wallet. A deposit address's *gain* is what it
//! receives less what it spends. Limits count gains, because a customer may be credited with them.

use std::collections::{BTreeMap, BTreeSet};

use super::change::Change;

/// The lock times and change paths of a transaction. Empty on other chains.
#[derive(Clone, Debug, Default)]
pub(crate) struct Terms {
    pub(crate) version: i32,
    /// The lock time in effect: zero where the sequence numbers disable it.
    pub(crate) lock_time: u32,
    /// The relative lock times in effect (BIP 68), by transaction id and output index of the input.
    pub(crate) relative_locks: BTreeMap<([u8; 32], u32), u32>,
    /// The derivation paths of the inputs.
    pub(crate) input_paths: BTreeSet<Vec<u32>>,
    /// The outputs to the wallet's key, by derivation path.
    pub(crate) change: BTreeMap<Vec<u32>, Change>,
    /// The gains that limits count, by the index of the deposit address.
    pub(crate) counted_gains: BTreeMap<u32, u64>,
}

impl Terms {
    /// Names the first term in which a replacement differs from the approved transaction. It may
    /// add inputs to pay its fee. A cancellation may also drop locks, so that it is valid before
    /// the payment that it replaces.
    pub(crate) fn difference_from(&self, approved: &Self, cancels: bool) -> Option<&'static str> {
        let keeps_lock_time =
            self.lock_time == approved.lock_time || cancels && self.lock_time == 0;
        let is_approved = |(input, lock)| approved.relative_locks.get(input) == Some(lock);
        let keeps_relative_locks = self.relative_locks == approved.relative_locks
            || cancels && self.relative_locks.iter().all(is_approved);
        let is_known =
            |path| approved.change.contains_key(path) || approved.input_paths.contains(path);
        let is_raised = |(child, gain)| Some(gain) > approved.counted_gains.get(child);

        if self.version != approved.version {
            Some("transaction version")
        } else if !keeps_lock_time {
            Some("lock time")
        } else if !keeps_relative_locks {
            Some("relative lock time")
        } else if !self.change.keys().all(is_known) {
            Some("change address")
        } else if self.counted_gains.iter().any(is_raised) {
            Some("amount for a deposit address")
        } else {
            None
        }
    }
}
