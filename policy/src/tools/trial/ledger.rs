//! The spending of a trial's payments, as a party sees it that holds every quota.

use core::cell::RefCell;
use std::collections::BTreeMap;

use crate::base::amount::Amount;
use crate::rules::ledger::{Debit, LedgerView, ScopeKey, window_start};
use crate::rules::limit_counter::budget::BudgetCharge;
use crate::rules::limit_counter::{LimitCounter, LimitDemand};

/// The payments of one scope or counter, each with its time and the running total, so that a sum
/// over thousands of them takes one search.
#[derive(Debug, Default)]
struct History(Vec<(u64, Amount)>);

impl History {
    fn add(&mut self, at_ms: u64, amount: Amount) {
        self.0.push((at_ms, total(&self.0).saturating_add(amount)));
    }

    /// Returns the sum and the number of the payments at `since_ms` or later.
    fn since(&self, since_ms: u64) -> (Amount, usize) {
        let (earlier, later) = self.0.split_at(self.0.partition_point(|(ms, _)| *ms < since_ms));
        (total(&self.0).saturating_sub(total(earlier)), later.len())
    }
}

fn total(payments: &[(u64, Amount)]) -> Amount {
    payments.last().map_or(Amount::ZERO, |(_, total)| *total)
}

/// An in-memory ledger with a clock that only moves forward.
#[derive(Debug, Default)]
pub(super) struct TrialLedger {
    pub(super) now_ms: u64,
    scopes: BTreeMap<ScopeKey, History>,
    budgets: BTreeMap<LimitCounter, History>,
    /// The demands of the latest evaluation on the budgets that its payment fits. For any other
    /// budget the payment must be approved, which leaves that budget untouched.
    fitting: RefCell<Vec<LimitDemand>>,
}

impl TrialLedger {
    pub(super) fn new(now_ms: u64) -> Self {
        Self { now_ms, ..Self::default() }
    }

    pub(super) fn begin_evaluation(&self) {
        self.fitting.borrow_mut().clear();
    }

    /// Records the payment of the latest evaluation.
    pub(super) fn charge(&mut self, debits: &[Debit]) {
        let mut outflows: BTreeMap<ScopeKey, Amount> = BTreeMap::new();
        for debit in debits {
            for scope in debit.scopes() {
                let sum = outflows.entry(scope).or_insert(Amount::ZERO);
                *sum = sum.saturating_add(debit.amount);
            }
        }

        for (scope, amount) in outflows {
            self.scopes.entry(scope).or_default().add(self.now_ms, amount);
        }
        for demand in self.fitting.take() {
            self.budgets.entry(demand.meter).or_default().add(self.now_ms, demand.asked);
        }
    }
}

impl LedgerView for TrialLedger {
    fn sum(&self, scope: &ScopeKey, since_ms: u64) -> Amount {
        self.scopes.get(scope).map_or(Amount::ZERO, |history| history.since(since_ms).0)
    }

    fn count(&self, scope: &ScopeKey, since_ms: u64) -> u64 {
        let count = self.scopes.get(scope).map_or(0, |history| history.since(since_ms).1);
        u64::try_from(count).unwrap_or(u64::MAX)
    }

    fn conflict(&self, _: &[u8; 32]) -> Option<[u8; 32]> {
        None
    }

    fn holder(&self, _: &[u8; 32], _: u64) -> Option<[u8; 32]> {
        None
    }

    fn note_charge(&self, charge: &BudgetCharge<'_>) {
        let fits = |demand: &LimitDemand| {
            let start_ms = window_start(self.now_ms, demand.meter.window());
            let used = self.charged(&demand.meter, start_ms).unwrap_or(Amount::ZERO);
            used.saturating_add(demand.asked) <= demand.limit
        };
        if charge.demands.iter().all(fits) {
            self.fitting.borrow_mut().extend(charge.demands.iter().cloned());
        }
    }

    fn charged(&self, counter: &LimitCounter, since_ms: u64) -> Option<Amount> {
        Some(self.budgets.get(counter).map_or(Amount::ZERO, |history| history.since(since_ms).0))
    }
}
