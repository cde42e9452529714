//! Evaluates the requests that wait for a budget again, oldest first, because budgets refill.

use std::{collections::BTreeSet, sync::Arc};

use quorate_coordinator_store::{
    state::State,
    store::{Record, RequestId},
    transfer_machine::{is_being_closed, is_ready},
};
use quorate_policy::{
    document::Document,
    evaluate::{Facts, Fraction, Verdict, attempt::FirstSeen, entry::evaluate_with},
    governance::Installed,
    ledger::Ledger,
    statement::SignedStatement,
};
use quorate_proto::{convert::wallet_keys::PackageKeys, v1};
use quorate_service::metrics::{MetricDescriptor, Scrape};

use super::{Requests, transfers::next_check_at};
use crate::{
    clock,
    division::budget_queue::BudgetQueue,
    intake::{Intake, budgets::QueueAccess, is_limit},
};

const OVER_BUDGET: MetricDescriptor = MetricDescriptor::gauge(
    "requests_over_budget",
    "Waiting requests and transfers for which a budget has too little left",
);

/// Returns whether one of these reasons is a budget that the request exceeds.
pub(super) fn names_budget(document: &Document, reasons: &[v1::Reason]) -> bool {
    let is_budget = |id: &str| document.budgets().iter().any(|budget| budget.id().as_str() == id);
    reasons.iter().any(|reason| is_limit(reason) && is_budget(&reason.rule))
}

fn waits_for_budget(document: &Document, record: &Record) -> bool {
    record.state == State::Announced
        && names_budget(document, &record.status.reasons)
        && !is_being_closed(record)
}

/// Returns the ready transfers, newest first, and then the other requests, oldest first. A budget
/// that has shrunk thus keeps the oldest, and one that has refilled admits the oldest that fit.
pub(super) fn in_check_order(mut records: Vec<Arc<Record>>) -> Vec<RequestId> {
    records.sort_by_key(|record| (record.status.created_ms, record.id));
    let ready = records.iter().rev().filter(|record| is_ready(&record.status));
    let others = records.iter().filter(|record| !is_ready(&record.status));
    ready.chain(others).map(|record| record.id).collect()
}

impl Requests {
    pub(in crate::engine) fn budget_queue(&self) -> Arc<BudgetQueue> {
        Arc::clone(&self.budget_queue)
    }

    /// Returns a request's access to the budget queue; `None` if the policy has no budgets.
    pub(super) fn queue_access(&self, policy: &Installed, intake: &Intake) -> Option<QueueAccess> {
        if policy.document().budgets().is_empty() {
            return None;
        }
        Some(QueueAccess::new(self.budget_queue(), intake))
    }

    pub(super) fn waits_for_budget(&self, record: &Record) -> bool {
        record.status.reasons.iter().any(is_limit)
            && self
                .governance
                .policy()
                .is_ok_and(|policy| waits_for_budget(policy.document(), record))
    }

    /// Returns whether a request would lack approvals even if every budget were unused. Its reasons
    /// do not tell, because they name only the strictest requirement of each group.
    pub(crate) fn lacks_approvals_despite_refill(&self, record: &Record) -> bool {
        let Ok((intake, policy)) = self.parse_stored(record) else { return false };
        let approvals: Vec<_> = record
            .approvals
            .iter()
            .filter_map(|bytes| SignedStatement::decode(bytes).ok())
            .collect();
        let unused = Ledger::new();
        let facts = Facts {
            now_ms: clock::now_ms(),
            first_seen_ms: Some(record.status.created_ms),
            frozen: false,
            ledger: &unused.view(*record.id.as_bytes()),
            share_of_limit: Fraction::WHOLE,
        };

        let keys = PackageKeys(&intake.key.package);
        let verdict = evaluate_with(
            &policy,
            &keys,
            &intake.signed,
            &approvals,
            &facts,
            &FirstSeen::default(),
        );
        matches!(verdict, Verdict::Needs(needs) if !needs.groups.is_empty())
    }

    /// Runs a pass over the ready transfers and the waiting requests whenever one is due.
    pub(super) async fn follow_budgets(self: Arc<Self>) {
        let mut suspected = BTreeSet::new();
        loop {
            self.budget_check_due.notified().await;
            suspected = self.prune_budget_queue(&suspected);
            if !suspected.is_empty() {
                self.check_budgets();
            }

            let mut records = self.live_records();
            records.retain(|record| is_ready(&record.status) || self.waits_for_budget(record));
            let ids = in_check_order(records);
            let count = ids.len();
            Arc::clone(&self).reevaluate_all(ids).await;
            tokio::time::sleep_until(next_check_at(count).into()).await;
        }
    }

    /// Makes a pass due.
    pub(in crate::engine) fn check_budgets(&self) {
        self.budget_check_due.notify_one();
    }

    /// Returns the requests that wait for a budget.
    pub(in crate::engine) fn over_budget(&self) -> Vec<Arc<Record>> {
        let Ok(policy) = self.governance.policy() else { return Vec::new() };
        let mut records = self.live_records();
        records.retain(|record| waits_for_budget(policy.document(), record));
        records
    }

    /// Removes the entries of transfers that are not ready, which a failed transaction or another
    /// coordinator's decision leaves behind. The live table learns of a decision only after its
    /// transaction, so an entry must have been `suspected` in the previous pass. Returns the entries
    /// that are suspected now.
    fn prune_budget_queue(&self, suspected: &BTreeSet<RequestId>) -> BTreeSet<RequestId> {
        let mut stale = BTreeSet::from_iter(self.budget_queue.transfers());
        stale.retain(|id| !self.peek(*id).is_some_and(|record| is_ready(&record.status)));
        for id in stale.intersection(suspected) {
            self.budget_queue.remove(*id);
        }
        stale.difference(suspected).copied().collect()
    }

    pub(super) fn report_budgets(&self, scrape: &mut Scrape) {
        scrape.put(&OVER_BUDGET, &[], self.over_budget().len());
    }
}
