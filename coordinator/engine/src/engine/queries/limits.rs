//! Finds the limits and budgets that a waiting request would count against.

use std::{cell::RefCell, collections::BTreeMap};

use quorate_coordinator_store::store::Record;
use quorate_policy::{
    amount::Amount,
    conflict::ConflictKey,
    document::Document,
    evaluate::{Facts, Fraction, explain},
    ledger::{LedgerView, ScopeKey, window_start},
    limit_counter::{LimitDemand, LimitOutcome, budget::BudgetCharge},
};
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{BudgetStatus, Failure},
};

use super::{
    Queries,
    budgets::{counter_status, number, single_payment_status},
};
use crate::division::{QuotaPlanner, Usage};

/// A bound that the policy checks for a request.
pub(super) enum CheckedBound {
    /// A rule's limit, with the use of its counter.
    Limit(LimitDemand, Box<Usage>),
    Budget(Box<BudgetStatus>),
}

/// A ledger view that records each bound that the policy checks.
struct RecordingLedger<'a> {
    /// Decides as the request's evaluation does.
    planner: QuotaPlanner<'a>,
    /// Counts only reachable nodes, even while there are too few of them to sign.
    reachable: QuotaPlanner<'a>,
    now_ms: u64,
    document: &'a Document,
    bounds: RefCell<Vec<CheckedBound>>,
}

impl LedgerView for RecordingLedger<'_> {
    fn sum(&self, scope: &ScopeKey, since_ms: u64) -> Amount {
        self.planner.sum(scope, since_ms)
    }

    fn count(&self, scope: &ScopeKey, since_ms: u64) -> u64 {
        self.planner.count(scope, since_ms)
    }

    fn conflict(&self, raw_digest: &[u8; 32]) -> Option<[u8; 32]> {
        self.planner.conflict(raw_digest)
    }

    fn duplicate(&self, raw_digest: &[u8; 32], uses: &[ConflictKey]) -> Option<[u8; 32]> {
        self.planner.duplicate(raw_digest, uses)
    }

    fn holder(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        self.planner.holder(key, now_ms)
    }

    fn weigh(&self, demand: &LimitDemand, uses: &[ConflictKey]) -> Option<LimitOutcome> {
        let counter = &demand.meter;
        let usage =
            self.reachable.usage(counter, uses, window_start(self.now_ms, counter.window()));
        let bound = match counter_status(self.document, counter, demand.limit, &usage) {
            None => CheckedBound::Limit(demand.clone(), Box::new(usage)),
            Some(status) => CheckedBound::Budget(Box::new(BudgetStatus {
                refills_ms: self.planner.fits_at(demand, uses).unwrap_or_default(),
                asked: number(counter, demand.asked),
                is_exceeded: self.planner.weigh(demand, uses) != Some(LimitOutcome::Fits),
                ..status
            })),
        };
        self.bounds.borrow_mut().push(bound);
        // The evaluation must go on to the remaining bounds.
        Some(LimitOutcome::Fits)
    }

    fn note_charge(&self, charge: &BudgetCharge<'_>) {
        if charge.never_fits() {
            let status = Box::new(single_payment_status(charge));
            self.bounds.borrow_mut().push(CheckedBound::Budget(status));
        }
    }
}

impl Queries {
    /// Returns the limits that a waiting request would count against, each with the use of its
    /// counter.
    pub(crate) async fn limits_used(
        &self,
        record: &Record,
    ) -> Result<Vec<(LimitDemand, Usage)>, Failure> {
        // Several rules may have the same limit.
        let mut distinct = BTreeMap::new();
        for bound in self.checked_bounds(record).await? {
            if let CheckedBound::Limit(demand, usage) = bound {
                distinct.insert((demand.meter.clone(), demand.limit), (demand, *usage));
            }
        }
        Ok(distinct.into_values().collect())
    }

    /// Evaluates a stored request without its approvals, and returns the bounds that are checked.
    pub(super) async fn checked_bounds(
        &self,
        record: &Record,
    ) -> Result<Vec<CheckedBound>, Failure> {
        let Ok((intake, policy)) = self.requests.parse_stored(record) else {
            return Ok(Vec::new());
        };

        let nodes = self.requests.nodes(&intake);
        let reachable = self.requests.reachable_nodes(Some(&intake.key));
        let queue = self.requests.budget_queue();
        self.read_ledger(record.id, move |case| {
            let planner =
                |nodes| QuotaPlanner::new(case, nodes).with_queue(Some((&queue, intake.id)));
            let ledger = RecordingLedger {
                planner: planner(&nodes),
                reachable: planner(&reachable),
                now_ms: case.now_ms,
                document: policy.document(),
                bounds: RefCell::default(),
            };
            let facts = Facts {
                now_ms: case.now_ms,
                first_seen_ms: Some(case.first_seen_ms),
                frozen: false,
                ledger: &ledger,
                share_of_limit: Fraction::WHOLE,
            };

            let keys = PackageKeys(&intake.key.package);
            let _verdict =
                explain(policy.document(), policy.hash(), &keys, &intake.signed, &[], &facts);
            ledger.bounds.into_inner()
        })
        .await
    }
}
