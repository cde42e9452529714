//! Computes the use of one limit counter, and the largest payment that a limit on it lets pass.

use std::{cmp::Reverse, collections::BTreeMap, rc::Rc};

use quorate_coordinator_store::store::{
    Case,
    bookings::{Booked, EVERYBODY},
};
use quorate_policy::{
    amount::Amount, division::Divisor, ledger::window_start, limit_counter::LimitCounter,
    quota_share::QuotaShare,
};

use super::Nodes;

/// The use of a limit counter in one window.
#[derive(Clone, Debug)]
pub struct Usage {
    divisor: Divisor,
    /// The reservations of each holder that is reachable and has quota in the window.
    reserved: BTreeMap<u16, QuotaShare>,
    /// For a cancellation, the reservations of the attempts that it cancels, with their total under
    /// [`EVERYBODY`]. It can always take their place, even under a limit that was lowered since.
    cancelled: BTreeMap<u16, QuotaShare>,
    /// The total of the payments.
    spent: QuotaShare,
    /// The total that the holders' own reports imply, which a restored coordinator may not know.
    reported: QuotaShare,
    /// The budget charges of ready transfers, which have no reservations yet.
    queued: Amount,
}

impl Usage {
    /// Returns the total of the payments, with the transfers that are about to be signed.
    #[must_use]
    pub fn used(&self) -> Amount {
        self.spent.max(self.reported).floor().saturating_add(self.queued)
    }

    /// Returns the largest payment that fits a limit. That is the limit less [`Self::used`], unless a
    /// quota holder is away or has no quota, or was away for a payment in the window.
    #[must_use]
    pub fn left(&self, limit: Amount) -> Amount {
        // Subtraction never exhausts an unbounded limit, so an unbounded total leaves nothing.
        if self.spent == QuotaShare::ENDLESS {
            return Amount::ZERO;
        }
        let unspent = QuotaShare::of(limit, 1).saturating_sub(self.spent);
        let unspent = unspent.max(self.cancelled(EVERYBODY)).floor();
        let with_quota = self.divisor.largest_payment(&self.remaining(limit));
        with_quota.min(unspent).saturating_sub(self.queued)
    }

    /// Returns the largest payment that fits a limit after one of this amount.
    #[must_use]
    pub fn left_after(&self, amount: Amount, limit: Amount) -> Amount {
        let Some(shares) = self.divide(amount, limit) else {
            return Amount::ZERO;
        };
        let mut after = self.clone();
        after.spent = after.spent.saturating_add(QuotaShare::of(amount, 1));
        for (node, share) in shares {
            after.reserved.entry(node).and_modify(|used| *used = used.saturating_add(share));
        }
        after.left(limit)
    }

    /// Returns whether less is [left](Self::left) of a limit than its use explains.
    #[must_use]
    pub fn is_reduced(&self, limit: Amount) -> bool {
        let counted = self.spent.max(self.reported);
        let unspent = QuotaShare::of(limit, 1).saturating_sub(counted).floor();
        self.left(limit) < unspent.saturating_sub(self.queued)
    }

    /// Returns the share of an amount for each holder of the largest group that has quota for it.
    pub(super) fn divide(
        &self,
        amount: Amount,
        limit: Amount,
    ) -> Option<BTreeMap<u16, QuotaShare>> {
        if amount.is_zero() {
            return Some(BTreeMap::new());
        }
        let (group, share) = self.divisor.divide(amount, &self.remaining(limit))?;
        Some(group.into_iter().map(|node| (node, share)).collect())
    }

    /// Returns whether the failure of the dishonest holders could leave enough others, but too little
    /// quota for an amount.
    pub(super) fn is_tight(&self, amount: Amount, limit: Amount) -> bool {
        let threshold = usize::from(self.divisor.threshold);
        let mut holders = Vec::from_iter(self.remaining(limit));
        let spare = holders.len().saturating_sub(threshold).min(threshold.saturating_sub(1));

        // At worst, those with the most quota fail.
        holders.sort_by_key(|(_, left)| Reverse(*left));
        let others = holders.into_iter().skip(spare).collect();
        spare > 0 && self.divisor.largest_payment(&others) < amount
    }

    fn remaining(&self, limit: Amount) -> BTreeMap<u16, QuotaShare> {
        let quota = self.divisor.quota(limit);
        let left = |node: u16, used| quota.saturating_sub(used).max(self.cancelled(node));
        self.reserved.iter().map(|(node, used)| (*node, left(*node, *used))).collect()
    }

    fn cancelled(&self, node: u16) -> QuotaShare {
        self.cancelled.get(&node).copied().unwrap_or(QuotaShare::ZERO)
    }
}

/// The reservations on one limit counter, as a request finds them.
pub(super) struct CounterState<'a> {
    pub(super) meter: &'a LimitCounter,
    pub(super) nodes: &'a Nodes,
    pub(super) case: &'a Case<'a>,
    pub(super) reservations: Rc<Booked>,
    /// For a cancellation of attempts, the reservations including theirs.
    pub(super) with_cancelled: Option<Booked>,
    /// The version of the request. Other requests of that version do not count against it.
    pub(super) version: Option<[u8; 32]>,
    /// The budget charges of other ready transfers, which have no reservations yet. `None` if
    /// the request precedes them.
    pub(super) queued: Option<Amount>,
}

impl CounterState<'_> {
    /// Returns the start of the window.
    pub(super) fn start_ms(&self) -> u64 {
        window_start(self.case.now_ms, self.meter.window())
    }

    /// Returns the use in a window that starts at `since_ms`, for this state of the nodes.
    pub(super) fn usage(&self, nodes: &Nodes, since_ms: u64) -> Usage {
        let now_ms = self.case.now_ms;
        let refunded = if nodes.assumes_refunds {
            self.case.books.refundable(self.meter, since_ms)
        } else {
            BTreeMap::new()
        };
        let refund = |node: u16| refunded.get(&node).copied().unwrap_or(QuotaShare::ZERO);
        let reserved_by =
            |node: u16| self.reservations.since(node, since_ms).saturating_sub(refund(node));
        let has_quota = |node: &u16| {
            let known_since_ms =
                self.reservations.full_before.get(node).copied().unwrap_or_default();
            let holder_since_ms = nodes.quota_holders.since(*node, now_ms);
            holder_since_ms
                .is_some_and(|holder_since_ms| holder_since_ms.max(known_since_ms) <= since_ms)
        };

        // Others may have reserved larger shares while a holder was away, so the least one counts.
        let divisor = nodes.divisor(since_ms, now_ms);
        let holders = nodes.quota_holders.at(now_ms).into_iter().flatten().copied();
        let least = holders.filter(has_quota).map(reserved_by).min().unwrap_or_default();

        // A request that waits for a faulty holder takes no quota, so it must not block others.
        // Until it fails, though, it keeps its place in a budget, as a ready transfer does.
        let follows_queue = self.meter.is_budget() && self.queued.is_some();
        let spent = self.spent(since_ms);
        let node_numbers = self.reservations.steps.keys().filter(|node| **node != EVERYBODY);
        let reserved_by_nodes = node_numbers
            .map(|node| self.reservations.since(*node, since_ms))
            .fold(QuotaShare::ZERO, QuotaShare::saturating_add);
        let mut uncounted = refund(EVERYBODY);
        if reserved_by_nodes < spent {
            let unreserved =
                self.case.books.unreserved(self.meter, self.version, since_ms, !follows_queue);
            uncounted = uncounted.max(unreserved);
        }

        let reserving = nodes.reserving(now_ms).filter(has_quota);
        Usage {
            divisor,
            reported: least.times(divisor.holders),
            reserved: reserving.map(|node| (node, reserved_by(node))).collect(),
            cancelled: self.cancelled(since_ms),
            spent: spent.saturating_sub(uncounted),
            queued: self.queued.unwrap_or(Amount::ZERO),
        }
    }

    /// Returns the reservations of the attempts that the request cancels.
    fn cancelled(&self, since_ms: u64) -> BTreeMap<u16, QuotaShare> {
        let Some(all) = &self.with_cancelled else { return BTreeMap::new() };
        let of = |node| {
            all.since(node, since_ms).saturating_sub(self.reservations.since(node, since_ms))
        };
        all.steps.keys().map(|node| (*node, of(*node))).collect()
    }

    /// Returns the total of the payments that this coordinator knows.
    fn spent(&self, since_ms: u64) -> QuotaShare {
        // No debit implies a charge on a budget, so its reservations are the only record.
        let is_complete = self.meter.is_budget()
            || self.reservations.complete_since.is_some_and(|complete| complete <= since_ms);
        if is_complete {
            self.reservations.since(EVERYBODY, since_ms)
        } else {
            self.case.books.spent_by_payments(self.meter, self.version, since_ms)
        }
    }
}
