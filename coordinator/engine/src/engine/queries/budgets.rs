//! Reports the use of budgets: of all their counters, or of those that a waiting request is charged
//! to. Has the requests that wait for a budget evaluated again when that use changes.

use std::{sync::Arc, time::Duration};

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
use crate::{
    clock,
    division::{QuotaPlanner, Usage},
};

/// The most counters in one answer. Reading them occupies the store's only writer.
const MAX_COUNTERS: usize = 1_000;

/// The interval at which the [`BudgetInputs`] are compared.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The longest time without a pass, in milliseconds. It refreshes the requests' other reasons, and
/// covers a change that was undone between two comparisons.
const PERIOD_MS: u64 = 600_000;

/// The state that can let a request that waits for a budget go on. Approvals, delays and governance
/// records have it evaluated by themselves.
#[derive(PartialEq)]
struct BudgetInputs {
    budgets: Vec<BudgetStatus>,
    /// The time of the last change of a request that waits for a budget.
    updated_ms: u64,
    /// The store's counter, because the budgets lack the ready transfers of other coordinators.
    change_counter: u64,
    /// The number of addresses in the policy that are past their cool-off, and so may be exempt.
    usable_addresses: usize,
    period: u64,
}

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
    /// Has the requests that wait for a budget evaluated again whenever their inputs have changed,
    /// until shutdown.
    pub(in crate::engine) async fn follow_budget_inputs(self: Arc<Self>) {
        let checks = async {
            let mut previous = None;
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                let waiting = self.requests.over_budget();
                let updated_ms = waiting.into_iter().map(|record| record.status.updated_ms).max();
                let Some(updated_ms) = updated_ms else { continue };

                let current = self.budget_inputs(updated_ms).await;
                if current.is_none() || current != previous {
                    self.requests.check_budgets();
                }
                previous = current;
            }
        };
        self.stopping.run_until_cancelled(checks).await;
    }

    /// Returns `None` unless all inputs can be read.
    async fn budget_inputs(&self, updated_ms: u64) -> Option<BudgetInputs> {
        let now_ms = clock::now_ms();
        let policy = self.governance.policy().ok()?;
        let addresses = policy.document().addresses().iter();
        let usable_addresses = addresses.filter(|entry| entry.usable_after_ms <= now_ms).count();
        Some(BudgetInputs {
            budgets: self.budgets().await.ok().filter(|list| list.omitted == 0)?.budgets,
            updated_ms,
            change_counter: self.transfers.change_counter().await.ok()?,
            usable_addresses,
            period: now_ms / PERIOD_MS,
        })
    }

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

        // A held payment does not go on when the budget refills, so it is promised no time.
        if self.requests.is_held_or_due(&record).await {
            for status in &mut list.budgets {
                status.refills_ms = 0;
            }
        }
        Ok(list)
    }
}
