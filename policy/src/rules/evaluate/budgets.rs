//! Applies budgets: a payment either fits and is charged, or meets the budget's `above` and is not.
//!
//! No node knows the total that was spent, so none could verify that a payment is over budget. Each
//! can verify those two cases. Only the approvals and the times decide which of them applies; the
//! ledger decides only whether a charge fits.
//!
//! An *attempt* is a relayer's request to sign one transaction, which may pay several transfers. A
//! *hard cap* is a budget without `above`.

use std::collections::BTreeMap;

use super::charges::charges;
use super::conditions::{Candidate, Conditions, Evaluation};
use super::gate::GateOutcome;
use super::reason::{Code, Reason};
use super::rules::Matched;
use super::{Facts, limits};
use crate::base::amount::Amount;
use crate::base::time::Period;
use crate::chains::conflict::ConflictKey;
use crate::rules::document::Rule;
use crate::rules::document::budget::Budget;
use crate::rules::ledger::window_start;
use crate::rules::limit_counter::budget::BudgetCharge;
use crate::rules::limit_counter::{CountedQuantity, LimitCounter, LimitDemand};

/// Checks the budgets of a raw request or a transfer, and then its approvals and times. Returns the
/// demands of the budgets that it fits. It waits for the `above` of each other budget, or is denied
/// by a hard cap.
pub(super) fn check_conditions<'d>(
    evaluation: &Evaluation<'d>,
    candidate: &Candidate<'_>,
    matched: &mut Matched<'d>,
    gate_outcome: GateOutcome,
    denials: &mut Vec<Reason>,
) -> (Conditions, Vec<LimitDemand>) {
    let conflict_keys = &candidate.request.transaction.conflicts;
    let mut demands = Vec::new();
    let mut waits = Vec::new();

    for charge in unapproved_charges(evaluation.document.budgets(), evaluation, candidate, matched)
    {
        let Some(excess) = excess(&charge, conflict_keys, &evaluation.facts) else {
            demands.extend(charge.demands);
            continue;
        };
        let Some(above) = &charge.budget.above else {
            denials.push(excess);
            continue;
        };

        // The remedy of a limit is replaced: a smaller request would be paid besides this one.
        let may_refill =
            !charge.never_fits() && charge.demands.iter().all(|it| it.asked <= it.limit);
        if may_refill && !evaluation.can_meet(candidate, matched, above) {
            let remedy = if above.require.is_empty() {
                "it expires too soon for the budget's delay, so wait until the budget refills"
            } else {
                "it cannot be approved, so wait until the budget refills"
            };
            waits.push(excess.remedy(remedy));
            continue;
        }

        matched.add_above(above, candidate.request);
        let code = match (charge.never_fits(), above.require.is_empty()) {
            (false, _) => Code::Limit,
            (true, false) => Code::ApprovalsMissing,
            (true, true) => Code::Delay,
        };
        let remedy = match (may_refill, above.require.is_empty()) {
            (true, false) => "have it approved, or wait until the budget refills",
            (false, false) => "have it approved",
            (true, true) => "wait until the delay ends or the budget refills",
            (false, true) => "wait until the delay ends",
        };
        waits.push(Reason { code, ..excess }.remedy(remedy));
    }

    let mut conditions = evaluation.check_conditions(candidate, matched, gate_outcome, denials);
    conditions.needs.reasons.append(&mut waits);
    (conditions, demands)
}

/// The summed demands of an attempt's transfers. Each may fit alone while their sum does not.
pub(super) struct AttemptCharges<'d> {
    budgets: &'d [Budget],
    sums: BTreeMap<LimitCounter, (&'d Budget, LimitDemand)>,
}

impl<'d> AttemptCharges<'d> {
    pub(super) const fn new(budgets: &'d [Budget]) -> Self {
        Self { budgets, sums: BTreeMap::new() }
    }

    /// Adds the charges of one transfer. `conflict_keys` are those of the attempt.
    ///
    /// Approvals go to transfers, so an attempt is denied instead of waiting for them. It does wait
    /// for the delay of `above`, which ends at a slightly different time for each party.
    pub(super) fn add<'m>(
        &mut self,
        evaluation: &Evaluation<'_>,
        transfer: &Candidate<'_>,
        conflict_keys: &[ConflictKey],
        matched: &mut Matched<'m>,
        denials: &mut Vec<Reason>,
    ) where
        'd: 'm,
    {
        for charge in unapproved_charges(self.budgets, evaluation, transfer, matched) {
            let budget = charge.budget;
            let own_excess = || excess(&charge, conflict_keys, &evaluation.facts);
            if let Some(above) = &budget.above
                && lacks_only_time(evaluation, transfer, matched, above)
                && own_excess().is_some()
            {
                matched.add_above(above, transfer.request);
                continue;
            }
            if charge.never_fits() {
                denials.extend(own_excess());
            }

            for demand in charge.demands {
                let nothing = LimitDemand { asked: Amount::ZERO, ..demand.clone() };
                let (_, sum) = self.sums.entry(demand.meter).or_insert((budget, nothing));
                sum.asked = sum.asked.saturating_add(demand.asked);
            }
        }
    }

    /// Adds a denial for each sum that does not fit, and returns the sums.
    pub(super) fn check(
        &self,
        conflict_keys: &[ConflictKey],
        facts: &Facts<'_>,
        denials: &mut Vec<Reason>,
    ) -> Vec<LimitDemand> {
        let mut demands = Vec::new();
        for (budget, demand) in self.sums.values() {
            denials.extend(weigh(budget, demand, conflict_keys, facts));
            demands.push(demand.clone());
        }
        demands
    }
}

/// Returns the request's charges on the budgets whose `above` it does not meet. Each `above` that it
/// meets joins the matched rules, so that the verdict names the budget and its approvers.
fn unapproved_charges<'d: 'm, 'm>(
    budgets: &'d [Budget],
    evaluation: &Evaluation<'_>,
    candidate: &Candidate<'_>,
    matched: &mut Matched<'m>,
) -> Vec<BudgetCharge<'d>> {
    let mut charges = charges(budgets, candidate.request, &evaluation.facts);
    charges.retain(|charge| match &charge.budget.above {
        Some(above) if evaluation.meets(candidate, above, hold(evaluation, matched, above)) => {
            matched.add_above(above, candidate.request);
            false
        }
        _ => {
            evaluation.facts.ledger.note_charge(charge);
            true
        }
    });
    charges
}

/// Returns how long the approvals of `above` are held before they lift its budget.
fn hold(evaluation: &Evaluation<'_>, matched: &Matched<'_>, above: &Rule) -> Period {
    matched.delaying_rule(evaluation.document, above).delay
}

/// Returns whether an unmet `above` has all its approvals.
fn lacks_only_time(
    evaluation: &Evaluation<'_>,
    candidate: &Candidate<'_>,
    matched: &Matched<'_>,
    above: &Rule,
) -> bool {
    let undelayed = Rule { delay: Period::ZERO, ..above.clone() };
    hold(evaluation, matched, above) > Period::ZERO
        && evaluation.meets(candidate, &undelayed, Period::ZERO)
}

/// Returns the reason why a charge does not fit, if it does not.
fn excess(
    charge: &BudgetCharge<'_>,
    conflict_keys: &[ConflictKey],
    facts: &Facts<'_>,
) -> Option<Reason> {
    let budget = charge.budget;
    if let Some(obstacle) = &charge.obstacle {
        return Some(Reason::new(Code::Limit, obstacle.as_str()).rule(&budget.id));
    }

    // Every demand is weighed, because a ledger may report the state of each counter.
    let excesses = charge.demands.iter().map(|demand| weigh(budget, demand, conflict_keys, facts));
    excesses.fold(None, Option::or)
}

/// Checks a demand against its counter. It never fits a ledger that does not record charges.
fn weigh(
    budget: &Budget,
    demand: &LimitDemand,
    conflict_keys: &[ConflictKey],
    facts: &Facts<'_>,
) -> Option<Reason> {
    let format = |amount: Amount| match demand.meter.counted() {
        CountedQuantity::Amounts => budget.format(amount),
        CountedQuantity::Requests if amount == Amount::from_u64(1) => "1 payment".to_owned(),
        CountedQuantity::Requests => format!("{amount} payments"),
    };
    let charged = |since_ms| facts.ledger.charged(&demand.meter, since_ms);
    let start_ms = window_start(facts.now_ms, demand.meter.window());

    let reason = match facts.ledger.weigh_in_units(demand, conflict_keys, &format) {
        Some(outcome) => limits::exceeds(outcome),
        None if charged(start_ms).is_some() => {
            let used = |since_ms| charged(since_ms).unwrap_or(Amount::MAX);
            limits::check_sum(demand, start_ms, facts, &used, &format)
        }
        None => {
            let message = format!("this program does not record the charges on {}", demand.name);
            Some(Reason::new(Code::Limit, message).remedy("ask the cluster"))
        }
    };
    reason.map(|reason| reason.rule(&budget.id))
}
