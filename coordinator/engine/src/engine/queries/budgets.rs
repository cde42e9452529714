//! Reports the use of budgets: of all their counters, or of those that a waiting request is charged
//! to.

use quorate_coordinator_store::{
    state::State,
    store::RequestId,
    transfer_machine::{is_being_closed, is_ready},
};
use quorate_policy::{
    amount::Amount,
    document::{Document, budget::Budget, prices::budget_number},
    ledger::{unlocks, window_start},
    limit_counter::{
        CountedQuantity, LimitCounter,
        budget::{BudgetCharge, budget_of},
        standing,
    },
};
use quorate_proto::v1::{BudgetList, BudgetStatus, Failure};

use super::{NO_REQUEST, Queries, limits::CheckedBound};
use crate::division::{QuotaPlanner, Usage};

/// The most counters in one answer. Reading them occupies the store's only writer.
const MAX_COUNTERS: usize = 1_000;

/// Formats an amount of a counter as a decimal number in its unit.
pub(super) fn number(counter: &LimitCounter, amount: Amount) -> String {
    match counter.counted() {
        CountedQuantity::Amounts => budget_number(amount),
        CountedQuantity::Requests => amount.to_string(),
    }
}

fn bare_status(budget: &Budget, bound: &str) -> BudgetStatus {
    BudgetStatus {
        budget: budget.id().to_string(),
        bound: bound.to_owned(),
        unit: budget.unit().unwrap_or_default().to_owned(),
        is_hard_cap: budget.is_hard_cap(),
        ..BudgetStatus::default()
    }
}

/// Returns the status of a charge that exceeds the budget whatever has been spent.
pub(super) fn single_payment_status(charge: &BudgetCharge<'_>) -> BudgetStatus {
    let text = |amount: Option<Amount>| amount.map(budget_number).unwrap_or_default();
    BudgetStatus {
        max: text(charge.budget.each()),
        asked: text(charge.asked),
        is_exceeded: true,
        ..bare_status(charge.budget, "each")
    }
}

/// Returns the status of a counter with the maximum `max`; `None` unless it is a budget's.
pub(super) fn counter_status(
    document: &Document,
    counter: &LimitCounter,
    max: Amount,
    usage: &Usage,
) -> Option<BudgetStatus> {
    let (budget, name) = budget_of(document, counter)?;
    let mut status = match counter.counted() {
        CountedQuantity::Amounts => bare_status(budget, "max"),
        CountedQuantity::Requests => {
            BudgetStatus { unit: String::new(), ..bare_status(budget, "count") }
        }
    };
    let name = name.unwrap_or_default().to_owned();
    if budget.per() == Some("wallet") {
        status.wallet = name;
    } else {
        status.initiator = name;
    }

    Some(BudgetStatus {
        window_ms: counter.window().as_ms(),
        max: number(counter, max),
        used: number(counter, usage.used()),
        left: number(counter, usage.left(max)),
        is_reduced: usage.is_reduced(max),
        ..status
    })
}

impl Queries {
    /// Returns the budget counters of the policy in force.
    pub(crate) async fn budgets(&self) -> Result<BudgetList, Failure> {
        let policy = match self.governance.policy() {
            Ok(policy) if !policy.document().budgets().is_empty() => policy,
            _ => return Ok(BudgetList::default()),
        };
        let mut counters = Vec::from_iter(standing(policy.document()));
        counters.retain(|(counter, _)| counter.is_budget());
        let omitted = counters.len().saturating_sub(MAX_COUNTERS);
        counters.truncate(MAX_COUNTERS);

        let queue = self.requests.budget_queue();
        let nodes = self.nodes_of(policy.document(), counters.iter().map(|(counter, _)| counter));
        let budgets = self.read_ledger(NO_REQUEST, move |case| {
            let statuses = counters.iter().zip(&nodes).filter_map(|((counter, max), nodes)| {
                let planner = QuotaPlanner::new(case, nodes).with_queue(Some((&queue, NO_REQUEST)));
                let usage = |since_ms| planner.usage(counter, &[], since_ms);
                let start_ms = window_start(case.now_ms, counter.window());
                let current = usage(start_ms);
                let has_risen = |since_ms| usage(since_ms).left(*max) > current.left(*max);
                Some(BudgetStatus {
                    refills_ms: unlocks(start_ms, counter.window(), has_risen).unwrap_or_default(),
                    ..counter_status(policy.document(), counter, *max, &current)?
                })
            });
            statuses.collect()
        });

        Ok(BudgetList {
            budgets: budgets.await?,
            omitted: u32::try_from(omitted).unwrap_or(u32::MAX),
        })
    }

    /// Returns the bounds of budgets that apply to a request; none unless it waits.
    pub(crate) async fn budgets_of_request(&self, id: RequestId) -> Result<BudgetList, Failure> {
        let mut list = BudgetList::default();
        if !self.governance.policy().is_ok_and(|policy| !policy.document().budgets().is_empty()) {
            return Ok(list);
        }
        let record = self.requests.record(id).await?;
        if record.state != State::Announced || is_ready(&record.status) || is_being_closed(&record)
        {
            return Ok(list);
        }

        for bound in self.checked_bounds(&record).await? {
            // A bound is listed once, however often it was checked.
            if let CheckedBound::Budget(status) = bound
                && !list.budgets.contains(&status)
            {
                list.budgets.push(*status);
            }
        }
        Ok(list)
    }
}
