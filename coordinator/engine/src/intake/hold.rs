//! Holds a payment that has waited for a budget's approvals and has a recipient warning.
//!
//! Otherwise it would be paid when the budget refills, perhaps while its approver checks the
//! address. A held payment is evaluated as if that budget had nothing left, so the budget's
//! approvals end the hold. If a later policy takes them from the budget, the payment can only be
//! rejected. The nodes know nothing of the hold.
//!
//! The request's stored reasons are the only record. They name the budgets whose approvals it
//! *awaits* and the ones that hold it, and every evaluation reads them in its own transaction.

use std::{collections::BTreeSet, sync::Arc};

use quorate_coordinator_store::store::{Case, Decision, Judge};
use quorate_policy::{
    document::Document,
    evaluate::Code,
    governance::Installed,
    limit_counter::{LimitCounter, budget::budget_of},
};
use quorate_proto::v1;

use super::is_limit;

/// The reason code of a held payment. The reason's `rule` is the budget.
const RECIPIENT_WARNING: &str = "recipient_warning";

/// The result of comparing a payment's recipients with the known addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RecipientCheck {
    /// The payment stays back in this evaluation, and a later one decides.
    NotMade,
    Clear,
    /// The description of a warning.
    Warning(String),
}

/// Returns whether a reason is the hold of a payment.
#[must_use]
pub fn is_hold(reason: &v1::Reason) -> bool {
    reason.code == RECIPIENT_WARNING
}

/// Returns whether a reason is that the approvals of a budget are missing.
#[must_use]
pub fn awaits_budget_approval(document: &Document, reason: &v1::Reason) -> bool {
    reason.code == Code::ApprovalsMissing.as_str()
        && document.budgets().iter().any(|budget| budget.id().as_str() == reason.rule)
}

/// Returns whether an id names a budget that is a hard cap, or has only a delay.
#[must_use]
pub fn takes_no_approvals(document: &Document, id: &str) -> bool {
    let budget = document.budgets().iter().find(|budget| budget.id().as_str() == id);
    budget.is_some_and(|budget| budget.is_hard_cap() || budget.is_lifted_by_waiting())
}

/// The budgets that a request may not use in one evaluation.
pub(super) struct Hold<'a> {
    document: &'a Document,
    budgets: BTreeSet<&'a str>,
    /// The message of the hold; `None` if the recipients have only not been checked.
    message: Option<String>,
}

impl<'a> Hold<'a> {
    /// Returns `None` if the request may use every budget.
    pub(super) fn new(
        document: &'a Document,
        case: &Case<'a>,
        check: &RecipientCheck,
    ) -> Option<Self> {
        // A transfer whose attempt may be signed cannot be kept back any more.
        if case.books.omits_spending() {
            return None;
        }

        // A hold outlasts its warning, which can vanish when an earlier payment is archived.
        let message = match (case.reasons.iter().find(|reason| is_hold(reason)), check) {
            (Some(held), _) => Some(held.message.clone()),
            (None, RecipientCheck::Warning(warning)) => {
                Some(format!("it does not go on when the budget refills, because {warning}"))
            }
            (None, RecipientCheck::NotMade) => None,
            (None, RecipientCheck::Clear) => return None,
        };

        let mut budgets = BTreeSet::new();
        for reason in case.reasons {
            if is_hold(reason) || awaits_budget_approval(document, reason) {
                budgets.insert(reason.rule.as_str());
            }
        }
        Some(Self { document, budgets, message })
    }

    pub(super) fn covers(&self, counter: &LimitCounter) -> bool {
        budget_of(self.document, counter)
            .is_some_and(|(budget, _)| self.budgets.contains(budget.id().as_str()))
    }

    /// Replaces the reasons that promise a refill with the hold, which comes first.
    pub(super) fn record(&self, decision: &mut Decision) {
        let Some(message) = &self.message else { return };

        // The policy would let it go on after a delay, or ask for approvals that cannot help.
        if let Some(budget) = self.budgets.iter().find(|id| takes_no_approvals(self.document, id))
            && !matches!(decision, Decision::Deny(_))
        {
            let reason = v1::Reason {
                code: RECIPIENT_WARNING.to_owned(),
                rule: (*budget).to_owned(),
                message: message.clone(),
                remedy: "it can no longer be approved under this budget, so reject it".to_owned(),
            };
            *decision = Decision::Wait(vec![reason], v1::Needs::default());
            return;
        }

        let Decision::Wait(reasons, _) = decision else { return };
        for reason in reasons.iter_mut() {
            if is_limit(reason) && self.budgets.contains(reason.rule.as_str()) {
                RECIPIENT_WARNING.clone_into(&mut reason.code);
                message.clone_into(&mut reason.message);
                "check the recipient, then have it approved or reject it"
                    .clone_into(&mut reason.remedy);
            }
        }
        reasons.sort_by_key(|reason| !is_hold(reason));
    }
}

/// Returns an evaluator that keeps the record of holds and awaited budgets while an obstacle, such
/// as a freeze, stops the evaluation before the budgets.
pub(crate) fn keep_record(policy: Option<Arc<Installed>>, evaluator: Judge) -> Judge {
    Arc::new(move |case: &Case<'_>| {
        let mut judgement = evaluator(case);
        // An evaluation that has reached the approvals always states an earliest time.
        if let Decision::Wait(reasons, needs) = &mut judgement.decision
            && needs.not_before_ms == 0
        {
            for stored in case.reasons {
                let is_same = |new: &v1::Reason| new.code == stored.code && new.rule == stored.rule;
                let is_awaited = policy.as_ref().is_some_and(|policy| {
                    awaits_budget_approval(policy.document(), stored)
                        && !takes_no_approvals(policy.document(), &stored.rule)
                });
                if (is_hold(stored) || is_awaited) && !reasons.iter().any(is_same) {
                    reasons.push(stored.clone());
                }
            }
        }
        judgement
    })
}
