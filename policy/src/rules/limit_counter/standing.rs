//! The limit counters that a policy defines independently of any request.
//!
//! A *counter* identifies one running total by its scope (here an asset, a wallet or a budget), its
//! window, and whether it sums amounts or requests. Several limits can share a counter, and the lowest
//! binds.

use std::collections::BTreeMap;

use super::budget::budget_counters;
use super::{CountedQuantity, LimitCounter};
use crate::base::amount::Amount;
use crate::rules::document::budget::{Budget, BudgetSplit};
use crate::rules::document::{Document, Limit, Scope, Wallet};
use crate::rules::scope_key::ScopeKey;

/// Returns the counters of a policy's windowed limits and budgets, each with its lowest limit.
/// Per-destination counters are excluded, because they depend on the request.
#[must_use]
pub fn standing(document: &Document) -> BTreeMap<LimitCounter, Amount> {
    let mut lowest = BTreeMap::new();
    for rule in document.rules().iter().chain(document.bounds()) {
        for wallet in document.wallets_matching(&rule.matches) {
            for (counter, maximum) in
                rule.limits.iter().flat_map(|limit| counters_of(limit, wallet))
            {
                let known = lowest.entry(counter).or_insert(maximum);
                *known = maximum.min(*known);
            }
        }
    }

    for budget in document.budgets() {
        for owner in owners(document, budget) {
            lowest.extend(budget_counters(budget, owner));
        }
    }
    lowest
}

/// Returns the initiators or wallets that have counters of a budget, or one `None` without `per`.
fn owners<'d>(document: &'d Document, budget: &'d Budget) -> Vec<Option<&'d str>> {
    match (budget.per, &budget.initiators, &budget.wallets) {
        (None, ..) => vec![None],
        (Some(BudgetSplit::Initiator), Some(named), _) => {
            named.iter().map(|id| Some(id.as_str())).collect()
        }
        (Some(BudgetSplit::Initiator), None, _) => {
            let people = document.people().keys().map(|id| Some(id.as_str()));
            let machines = document.machines().keys().map(|id| Some(id.as_str()));
            people.chain(machines).collect()
        }
        (Some(BudgetSplit::Wallet), _, Some(named)) => {
            named.iter().map(|id| Some(id.as_str())).collect()
        }
        (Some(BudgetSplit::Wallet), _, None) => {
            document.wallets().keys().map(|id| Some(id.as_str())).collect()
        }
    }
}

/// Returns a limit's counters for one wallet, each with its maximum.
fn counters_of(limit: &Limit, wallet: &Wallet) -> Vec<(LimitCounter, Amount)> {
    let scope = match (limit.scope, limit.asset) {
        (Scope::Asset, Some(asset)) => ScopeKey::Asset { chain: wallet.chain, asset },
        (Scope::Wallet, asset) => ScopeKey::Wallet { wallet: wallet.id.clone(), asset },
        _ => return Vec::new(),
    };
    let Some(window) = limit.window else {
        return Vec::new();
    };

    let amounts = limit.max.map(|max| (CountedQuantity::Amounts, max));
    let count = limit.count.map(|count| Amount::from_u64(count.into()));
    let requests = count.map(|count| (CountedQuantity::Requests, count));
    let both = amounts.into_iter().chain(requests);
    both.map(|(counted, maximum)| (LimitCounter::new(&scope, window, counted), maximum)).collect()
}
