//! The counters of budgets, and the charge that a request makes on them.
//!
//! The scope of such a counter is `budget/ID/UNIT`, followed by `/initiator/NAME` or `/wallet/NAME`
//! if the budget has `per`. A budget therefore keeps its history while these stay the same. No name
//! or symbol contains a slash.

use super::{CountedQuantity, LimitCounter, LimitDemand};
use crate::base::amount::Amount;
use crate::rules::document::Document;
use crate::rules::document::budget::Budget;

const SCOPE_PREFIX: &str = "budget/";

/// The charge of one request on one budget.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BudgetCharge<'d> {
    /// The budget.
    pub budget: &'d Budget,
    /// The request's worth in the budget's unit, or zero if it has no unit. `None` if the request
    /// moves another or an unpriced asset, or has an unknown effect.
    pub asked: Option<Amount>,
    /// The demands on `max` and `count`; empty if the request [never fits](Self::never_fits).
    pub demands: Vec<LimitDemand>,
    /// The reason why the request never fits.
    pub(crate) obstacle: Option<String>,
}

impl BudgetCharge<'_> {
    /// Returns whether the request cannot be measured, or exceeds `each`.
    #[must_use]
    pub const fn never_fits(&self) -> bool {
        self.obstacle.is_some()
    }
}

impl LimitCounter {
    /// Returns whether it belongs to a budget. No debit implies a share of such a counter, so a
    /// ledger must store each share itself.
    #[must_use]
    pub fn is_budget(&self) -> bool {
        self.scope.starts_with(SCOPE_PREFIX)
    }
}

/// Returns the budget of a counter, and the counter's initiator or wallet if the budget has `per`.
#[must_use]
pub fn budget_of<'d, 'c>(
    document: &'d Document,
    counter: &'c LimitCounter,
) -> Option<(&'d Budget, Option<&'c str>)> {
    let mut segments = counter.scope.strip_prefix(SCOPE_PREFIX)?.split('/');
    let id = segments.next()?;
    let budget = document.budgets().iter().find(|budget| budget.id.as_str() == id)?;
    Some((budget, segments.nth(2)))
}

/// Returns a budget's counters, each with its maximum. `owner` is the initiator or wallet whose
/// counters they are, if the budget has `per`.
pub(crate) fn budget_counters(
    budget: &Budget,
    owner: Option<&str>,
) -> impl Iterator<Item = (LimitCounter, Amount)> {
    let amounts = budget.max.map(|max| (CountedQuantity::Amounts, max));
    let count = budget.count.map(|count| Amount::from_u64(count.into()));
    let requests = count.map(|count| (CountedQuantity::Requests, count));

    amounts.into_iter().chain(requests).filter_map(move |(counted, maximum)| {
        let id = budget.id.as_str();
        let unit = budget.unit().unwrap_or("*");
        let scope = match budget.per().zip(owner) {
            Some((per, owner)) => [SCOPE_PREFIX, id, "/", unit, "/", per, "/", owner].concat(),
            None => [SCOPE_PREFIX, id, "/", unit].concat(),
        };
        Some((LimitCounter { scope, window: budget.window?, counted }, maximum))
    })
}
