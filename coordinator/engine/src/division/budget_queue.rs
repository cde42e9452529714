//! Counts ready transfers against budgets until their attempts are reserved.
//!
//! Invariant: the charges of all queued transfers together fit every budget. A transfer reserves no
//! quota, so without the queue each of many would fit alone, and the relayer would spend a round of
//! each on an attempt that is denied.
//!
//! The queue is in memory and serves liveness only. Every evaluation of a transfer replaces its
//! entry, so a restarted coordinator rebuilds it, and one that shares a database catches up.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_coordinator_store::store::RequestId;
use quorate_policy::{amount::Amount, limit_counter::LimitCounter};

/// The amount that a request adds to each budget counter.
pub(crate) type Charges = BTreeMap<LimitCounter, Amount>;

/// The budget charges of the transfers that are ready and have no reserved attempt.
#[derive(Debug, Default)]
pub(crate) struct BudgetQueue {
    state: Mutex<QueueState>,
}

#[derive(Debug, Default)]
struct QueueState {
    transfers: BTreeMap<RequestId, Charges>,
    totals: Charges,
}

impl QueueState {
    fn remove(&mut self, id: RequestId) {
        for (counter, charge) in self.transfers.remove(&id).unwrap_or_default() {
            let total = self.totals.remove(&counter).unwrap_or(Amount::ZERO);
            let rest = total.saturating_sub(charge);
            if !rest.is_zero() {
                self.totals.insert(counter, rest);
            }
        }
    }
}

impl BudgetQueue {
    /// Returns the total on a counter, without the charge of the transfer `except`.
    pub(crate) fn total(&self, counter: &LimitCounter, except: Option<RequestId>) -> Amount {
        let state = self.state.lock();
        let total = state.totals.get(counter).copied().unwrap_or(Amount::ZERO);
        let own = except.and_then(|id| state.transfers.get(&id)?.get(counter));
        total.saturating_sub(own.copied().unwrap_or(Amount::ZERO))
    }

    /// Replaces a transfer's charges.
    pub(crate) fn set(&self, id: RequestId, charges: Charges) {
        let mut state = self.state.lock();
        state.remove(id);
        for (counter, charge) in &charges {
            let total = state.totals.entry(counter.clone()).or_insert(Amount::ZERO);
            *total = total.saturating_add(*charge);
        }
        if !charges.is_empty() {
            state.transfers.insert(id, charges);
        }
    }

    pub(crate) fn remove(&self, id: RequestId) {
        self.state.lock().remove(id);
    }

    pub(crate) fn transfers(&self) -> Vec<RequestId> {
        self.state.lock().transfers.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_policy::{limit_counter::CountedQuantity, time::Period};

    use super::*;

    #[test]
    fn a_transfer_counts_once_and_not_against_itself() {
        let day = Period::parse("1d").unwrap();
        let counter =
            LimitCounter::named("budget/daily/ETH", day, CountedQuantity::Amounts).unwrap();
        let charge = |amount| Charges::from([(counter.clone(), Amount::from_u64(amount))]);
        let [first, second] = [[1; 32], [2; 32]].map(RequestId::from_bytes);
        let queue = BudgetQueue::default();

        queue.set(first, charge(5));
        queue.set(first, charge(7));
        queue.set(second, charge(10));
        assert_eq!(queue.total(&counter, None), Amount::from_u64(17));
        assert_eq!(queue.total(&counter, Some(first)), Amount::from_u64(10));

        queue.set(second, Charges::new());
        assert_eq!(queue.transfers(), [first]);
        queue.remove(first);
        assert_eq!(queue.total(&counter, None), Amount::ZERO);
    }
}
