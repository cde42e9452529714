//! Checks a request against the nodes' remaining quota and splits it into quota shares.
//!
//! The check applies the nodes' own arithmetic to their known reservations, and also compares the
//! whole limit with the total spent. It serves to refuse early what the nodes would refuse, and to
//! ask the right nodes. Each node still decides for itself.
//!
//! A *quota holder* enforces a fraction of each limit, and its *share* is the part of a payment
//! that it reserves. The *divisor* computes both from the number of holders and the threshold.
//! Requests with one *version* exclude each other on the chain, so they do not count against each
//! other.

mod account;
pub(crate) mod budget_queue;
mod refusal;
#[cfg(test)]
mod tests;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use quorate_coordinator_store::store::{
    Case, RequestId,
    bookings::{Booked, Division, Plan},
};
use quorate_policy::{
    amount::Amount,
    conflict::{self, ConflictKey},
    division::Divisor,
    evaluate::Approved,
    ledger::{EarlierRequest, LedgerView, ScopeKey, unlocks, window_start},
    limit_counter::{LimitCounter, LimitDemand, LimitOutcome},
    quota_holders::QuotaHolderHistory,
};

use account::CounterState;
pub use account::Usage;
use budget_queue::{BudgetQueue, Charges};

/// The state of the nodes at the time of a decision, by node number.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nodes {
    /// The quota holders over time.
    pub(crate) quota_holders: Arc<QuotaHolderHistory>,
    /// Nodes that are reachable now.
    pub(crate) up: BTreeSet<u16>,
    /// Quota holders and members that are disconnected and not retired.
    pub(crate) offline: BTreeSet<u16>,
    /// The offline nodes that have only just disconnected.
    pub(crate) restarting: BTreeSet<u16>,
    /// Quota holders and members that are connected and do not answer.
    pub(crate) silent: BTreeSet<u16>,
    /// Nodes that have failed to reserve their share of this request, and are not asked again.
    pub(crate) failed: BTreeSet<u16>,
    /// Whether the outstanding refunds count as made. Nothing may be reserved on this assumption.
    pub(crate) assumes_refunds: bool,
    /// The greater of the key's and the cluster's threshold.
    pub(crate) threshold: u16,
}

impl Nodes {
    /// Returns a copy in which every quota holder is reachable.
    pub(crate) fn all_up(&self, now_ms: u64) -> Self {
        let up = self.quota_holders.at(now_ms).cloned().unwrap_or_default();
        Self { up, failed: BTreeSet::new(), ..self.clone() }
    }

    /// Returns a copy in which these nodes are reachable too.
    pub(crate) fn with_reachable(&self, more: &BTreeSet<u16>) -> Self {
        Self { up: &self.up | more, ..self.clone() }
    }

    /// Returns the quota holders that can be asked to reserve.
    fn reserving(&self, now_ms: u64) -> impl Iterator<Item = u16> {
        let holders = self.quota_holders.at(now_ms).into_iter().flatten().copied();
        holders.filter(|node| self.up.contains(node) && !self.failed.contains(node))
    }

    /// Returns the divisor for a window that starts at `since_ms`.
    fn divisor(&self, since_ms: u64, now_ms: u64) -> Divisor {
        Divisor { holders: self.quota_holders.most(since_ms, now_ms), threshold: self.threshold }
    }

    /// Returns whether the quota holders changed within a day. A node needs every proof for much less
    /// time, but it may learn of the change late.
    fn holders_changed_recently(&self, now_ms: u64) -> bool {
        const DAY_MS: u64 = 24 * 60 * 60 * 1000;
        self.quota_holders.sets(now_ms.saturating_sub(DAY_MS), now_ms).nth(1).is_some()
    }

    /// Names the offline and the silent nodes, if there are any.
    pub(crate) fn describe_missing(&self) -> Option<String> {
        refusal::describe(&self.offline, &self.silent, &BTreeSet::new())
    }
}

/// A ledger view that checks rolling limits against the nodes' remaining quota.
pub(crate) struct QuotaPlanner<'a> {
    case: &'a Case<'a>,
    nodes: &'a Nodes,
    /// Whether the request is a relayer's attempt.
    is_attempt: bool,
    /// Cache of the reservations read so far.
    reservations: RefCell<BTreeMap<LimitCounter, Rc<Booked>>>,
    /// The transfers that count against budgets too, and the request's own id among them.
    queue: Option<(&'a BudgetQueue, RequestId)>,
    /// Selects the budget counters that the request does not fit, whatever they have left.
    is_held: &'a dyn Fn(&LimitCounter) -> bool,
    /// The budget charges that have been checked so far.
    charges: RefCell<Charges>,
}

impl<'a> QuotaPlanner<'a> {
    pub(crate) const fn new(case: &'a Case<'a>, nodes: &'a Nodes) -> Self {
        Self {
            case,
            nodes,
            is_attempt: false,
            reservations: RefCell::new(BTreeMap::new()),
            queue: None,
            is_held: &|_| false,
            charges: RefCell::new(BTreeMap::new()),
        }
    }

    /// Counts the other transfers of a queue against the budgets.
    pub(crate) fn with_queue(self, queue: Option<(&'a BudgetQueue, RequestId)>) -> Self {
        Self { queue, ..self }
    }

    pub(crate) fn for_attempt(self, is_attempt: bool) -> Self {
        Self { is_attempt, ..self }
    }

    pub(crate) fn with_hold(self, is_held: &'a dyn Fn(&LimitCounter) -> bool) -> Self {
        Self { is_held, ..self }
    }

    pub(crate) fn into_charges(self) -> Charges {
        self.charges.into_inner()
    }

    /// Returns a counter's state, reading its reservations on first use.
    fn counter_state<'b>(
        &'b self,
        meter: &'b LimitCounter,
        conflict_keys: &[ConflictKey],
    ) -> CounterState<'b> {
        let start = window_start(self.case.now_ms, meter.window());
        let booked = |version| self.case.books.booked(meter, version, start);
        let version = self.version(conflict_keys);
        let mut known = self.reservations.borrow_mut();
        let reservations = known.entry(meter.clone()).or_insert_with(|| Rc::new(booked(version)));
        CounterState {
            queued: self.queue.map(|(queue, own)| queue.total(meter, Some(own))),
            meter,
            nodes: self.nodes,
            case: self.case,
            reservations: Rc::clone(reservations),
            with_cancelled: self.cancelled_version(conflict_keys).map(|_| booked(None)),
            version,
        }
    }

    /// Returns the version of a request with these conflict keys.
    fn version(&self, conflict_keys: &[ConflictKey]) -> Option<[u8; 32]> {
        let held = |name: &[u8; 32]| self.case.ledger.held_version(name, self.case.now_ms);
        self.cancelled_version(conflict_keys).or_else(|| conflict::version(conflict_keys, held))
    }

    /// Returns the version of the attempts that the request cancels, even if they have expired.
    fn cancelled_version(&self, conflict_keys: &[ConflictKey]) -> Option<[u8; 32]> {
        if !self.is_attempt {
            return None;
        }
        conflict::cancelled_version(conflict_keys, |name| self.case.ledger.held_version(name, 0))
    }

    /// Returns the use of a counter in a window that starts at `since_ms`, for a request with these
    /// conflict keys.
    pub(crate) fn usage(
        &self,
        meter: &LimitCounter,
        conflict_keys: &[ConflictKey],
        since_ms: u64,
    ) -> Usage {
        self.counter_state(meter, conflict_keys).usage(self.nodes, since_ms)
    }

    /// Returns the time from which a request that exceeds a limit fits it, if nothing else is spent.
    pub(crate) fn fits_at(
        &self,
        demand: &LimitDemand,
        conflict_keys: &[ConflictKey],
    ) -> Option<u64> {
        let LimitDemand { meter, asked, limit, .. } = demand;
        let start_ms = window_start(self.case.now_ms, meter.window());
        let fits = |since_ms| *asked <= self.usage(meter, conflict_keys, since_ms).left(*limit);
        if fits(start_ms) {
            return None;
        }
        unlocks(start_ms, meter.window(), fits)
    }

    /// Splits an approved request into quota shares. Returns `None` if the reachable nodes lack
    /// quota for it.
    pub(crate) fn divide(&self, approved: &Approved) -> Option<Plan> {
        let version = self.version(approved.conflicts());
        let now_ms = self.case.now_ms;
        let mut plan = Plan { version, ..Plan::default() };

        for LimitDemand { meter, asked, limit, .. } in approved.metered() {
            let state = self.counter_state(meter, approved.conflicts());
            let usage = state.usage(self.nodes, state.start_ms());
            let parts = usage.divide(*asked, *limit)?;
            plan.is_tight |= usage.is_tight(*asked, *limit);
            plan.follows_holder_change = self.nodes.holders_changed_recently(now_ms);
            plan.divisions.push(Division { meter: meter.clone(), asked: *asked, parts });
        }

        // No quota bounds these amounts, so every reachable holder records them.
        let holders: Vec<u16> = self.nodes.reserving(now_ms).collect();
        let count = u16::try_from(holders.len()).unwrap_or(u16::MAX);
        for (meter, &asked) in approved.counted() {
            let divisor = self.nodes.divisor(window_start(now_ms, meter.window()), now_ms);
            let share = divisor.share(asked, count);
            let parts = holders.iter().map(|node| (*node, share)).collect();
            plan.divisions.push(Division { meter: meter.clone(), asked, parts });
        }
        Some(plan)
    }
}

impl LedgerView for QuotaPlanner<'_> {
    fn sum(&self, scope: &ScopeKey, since_ms: u64) -> Amount {
        self.case.ledger.sum(scope, since_ms)
    }

    fn count(&self, scope: &ScopeKey, since_ms: u64) -> u64 {
        self.case.ledger.count(scope, since_ms)
    }

    fn conflict(&self, raw_digest: &[u8; 32]) -> Option<[u8; 32]> {
        self.case.ledger.conflict(raw_digest)
    }

    fn duplicate(&self, raw_digest: &[u8; 32], conflict_keys: &[ConflictKey]) -> Option<[u8; 32]> {
        self.case.ledger.duplicate(raw_digest, conflict_keys)
    }

    fn holder(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        self.case.ledger.holder(key, now_ms)
    }

    fn held_version(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        self.case.ledger.held_version(key, now_ms)
    }

    fn earlier(&self, conflict_keys: &[ConflictKey], now_ms: u64) -> Option<EarlierRequest> {
        self.case.ledger.earlier(conflict_keys, now_ms)
    }

    fn has_signed(&self, conflict_keys: &[ConflictKey]) -> bool {
        self.case.ledger.has_signed(conflict_keys)
    }

    fn weigh(&self, demand: &LimitDemand, conflict_keys: &[ConflictKey]) -> Option<LimitOutcome> {
        self.weigh_in_units(demand, conflict_keys, &|amount| amount.to_string())
    }

    fn weigh_in_units(
        &self,
        demand: &LimitDemand,
        conflict_keys: &[ConflictKey],
        format: &dyn Fn(Amount) -> String,
    ) -> Option<LimitOutcome> {
        if demand.meter.is_budget() {
            self.charges.borrow_mut().insert(demand.meter.clone(), demand.asked);
        }
        let state = self.counter_state(&demand.meter, conflict_keys);
        let outcome = refusal::weigh(&state, demand, format);
        if outcome == LimitOutcome::Fits && (self.is_held)(&demand.meter) {
            let message =
                format!("{} has refilled, but the recipients must be checked", demand.name);
            return Some(LimitOutcome::Exceeds { message, remedy: None });
        }
        Some(outcome)
    }
}
