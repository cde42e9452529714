//! Keeps the [`BudgetQueue`] in step with the decisions on transfers and attempts.
//!
//! The queue changes inside the evaluation. The store runs evaluations one at a time, so two
//! concurrent transfers cannot both take the rest of a budget.

use std::sync::Arc;

use quorate_coordinator_store::store::{Case, Decision, Judgement, RequestId};
use quorate_policy::payload::PayloadKind;
use quorate_proto::v1;

use super::{Intake, is_limit};
use crate::division::budget_queue::{BudgetQueue, Charges};

/// One request's access to the queue.
#[derive(Debug)]
pub(crate) struct QueueAccess {
    queue: Arc<BudgetQueue>,
    id: RequestId,
    kind: Option<PayloadKind>,
    /// The transfers and retries of an attempt.
    embedded: Vec<RequestId>,
    is_dry_run: bool,
}

/// A decision, and the budget charges that it has checked.
pub(super) type Evaluated = (Judgement, Charges);

impl QueueAccess {
    pub(crate) fn new(queue: Arc<BudgetQueue>, intake: &Intake) -> Self {
        let embedded = intake.embedded.iter().map(|record| record.id).collect();
        Self { queue, id: intake.id, kind: intake.kind, embedded, is_dry_run: false }
    }

    /// Returns an access that leaves the queue unchanged.
    pub(crate) fn for_dry_run(self) -> Self {
        Self { is_dry_run: true, ..self }
    }

    /// Evaluates the request and updates the queue. `evaluate` counts the queue that it is given.
    pub(super) fn judge(
        &self,
        case: &Case<'_>,
        evaluate: impl Fn(Option<(&BudgetQueue, RequestId)>) -> Evaluated,
    ) -> Judgement {
        // An attempt takes the place of its transfers, so the queue does not count against it.
        let is_attempt = self.kind == Some(PayloadKind::Attempt);
        let has_reserved_attempt = case.books.omits_spending();
        let queue =
            if is_attempt || has_reserved_attempt { None } else { Some((&*self.queue, self.id)) };
        let (mut judgement, charges) = evaluate(queue);

        match (self.kind, &judgement.decision) {
            // A denial is permanent, and the queued transfers may yet be cancelled.
            (Some(PayloadKind::Transfer), Decision::Deny(reasons))
                if reasons.iter().all(is_limit)
                    && !matches!(evaluate(None).0.decision, Decision::Deny(_)) =>
            {
                // The limit's own remedy suggests a smaller request, which would be a second payment.
                let waiting = |reason: &v1::Reason| v1::Reason {
                    remedy: "wait; it continues when the budget has enough left".to_owned(),
                    ..reason.clone()
                };
                let reasons = reasons.iter().map(waiting).collect();
                judgement.decision = Decision::Wait(reasons, v1::Needs::default());
            }
            _ if self.is_dry_run || case.books.is_rehearsal() => {}
            // A transfer that waits without a reason is ready.
            (Some(PayloadKind::Transfer), Decision::Wait(reasons, _))
                if reasons.is_empty() && !has_reserved_attempt =>
            {
                self.queue.set(self.id, charges);
            }
            (Some(PayloadKind::Transfer), _) => self.queue.remove(self.id),
            (Some(PayloadKind::Attempt), Decision::Approve(..)) => {
                for id in &self.embedded {
                    self.queue.remove(*id);
                }
            }
            _ => {}
        }
        judgement
    }
}
