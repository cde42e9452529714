//! Computes, for one limit counter, the remaining limit and the largest amount that would pass now.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use quorate_coordinator_store::store::{
    Case,
    bookings::{Booked, EVERYBODY},
};
use quorate_policy::{
    amount::Amount, division::passes, ledger::window_start, limit_counter::LimitDemand,
    quota_share::QuotaShare,
};

use super::Nodes;

/// A request's amount on one limit counter, with the existing reservations.
pub(super) struct CounterState<'a> {
    pub(super) asked: &'a LimitDemand,
    pub(super) nodes: &'a Nodes,
    pub(super) case: &'a Case<'a>,
    pub(super) booked: Rc<Booked>,
    /// The version of the request. Other requests of that version do not count against it.
    pub(super) version: Option<[u8; 32]>,
    /// The budget charges of other ready transfers, which have no reservations yet.
    pub(super) queued: Amount,
}

impl CounterState<'_> {
    /// Returns the start of the window.
    pub(super) fn start_ms(&self) -> u64 {
        window_start(self.case.now_ms, self.asked.meter.window())
    }

    pub(super) const fn now_ms(&self) -> u64 {
        self.case.now_ms
    }

    /// Returns a copy in which the other versions of the request count against it.
    pub(super) fn with_earlier_versions(&self) -> Self {
        let booked = self.case.books.booked(&self.asked.meter, None, self.start_ms());
        Self { booked: Rc::new(booked), version: None, ..*self }
    }

    /// Returns the reservations that count as refunded, by node number.
    fn refunded(&self, since_ms: u64) -> BTreeMap<u16, QuotaShare> {
        if !self.nodes.assumes_refunds {
            return BTreeMap::new();
        }
        self.case.books.refundable(&self.asked.meter, since_ms)
    }

    /// Returns each node's remaining quota for a window that starts at `since_ms`. Nodes that are
    /// not quota holders are omitted.
    pub(super) fn remaining_quotas(
        &self,
        nodes: &BTreeSet<u16>,
        since_ms: u64,
    ) -> BTreeMap<u16, QuotaShare> {
        let quota_holders = &self.nodes.quota_holders;
        let now_ms = self.case.now_ms;
        let limit = QuotaShare::of(self.asked.limit, quota_holders.most(since_ms, now_ms));
        let refunded = self.refunded(since_ms);
        let remaining = |node: u16| {
            let kept_ms = quota_holders.since(node, now_ms)?;
            let full_before = self.booked.full_before.get(&node).copied();
            let is_full = since_ms < kept_ms.max(full_before.unwrap_or_default())
                || self.nodes.full.contains(&node);
            Some(if is_full {
                QuotaShare::ZERO
            } else {
                let refund = refunded.get(&node).copied().unwrap_or(QuotaShare::ZERO);
                limit.saturating_sub(self.booked.since(node, since_ms).saturating_sub(refund))
            })
        };
        let remaining_quotas = nodes.iter().filter_map(|node| Some((*node, remaining(*node)?)));
        remaining_quotas.collect()
    }

    /// Returns the remainder of the whole limit, over all nodes.
    fn unspent(&self, since_ms: u64) -> Amount {
        // No debit implies a charge on a budget, so its reservations are the only record.
        let is_complete = self.asked.meter.is_budget()
            || self.booked.complete_since.is_some_and(|complete| complete <= since_ms);
        let spent = if is_complete {
            self.booked.since(EVERYBODY, since_ms)
        } else {
            self.case.books.spent_by_payments(&self.asked.meter, self.version, since_ms)
        };
        let refund = self.refunded(since_ms).remove(&EVERYBODY).unwrap_or(QuotaShare::ZERO);
        let spent = spent.saturating_sub(refund);
        let limit = QuotaShare::of(self.asked.limit, 1);
        // Subtraction never exhausts an unbounded limit, so treat an unbounded total as leaving
        // nothing.
        if spent == QuotaShare::ENDLESS {
            Amount::ZERO
        } else {
            limit.saturating_sub(spent).floor()
        }
    }

    /// Returns the largest amount that would pass if `up` are reachable and `provers` issue
    /// reservation proofs.
    fn most(&self, up: &BTreeSet<u16>, provers: &BTreeSet<u16>, since_ms: u64) -> Amount {
        let with_proofs =
            passes(self.remaining_quotas(provers, since_ms).into_values(), self.nodes.highest);
        let signers = self.nodes.committee.intersection(up).copied().collect();
        let mut alone: Vec<QuotaShare> =
            self.remaining_quotas(&signers, since_ms).into_values().collect();
        alone.sort_unstable_by(|one, other| other.cmp(one));
        let threshold = self.nodes.threshold;
        let least = alone.get(usize::from(threshold.saturating_sub(1)));
        let alone = least.map_or(Amount::ZERO, |least| least.times(threshold).floor());
        with_proofs.max(alone).min(self.unspent(since_ms)).saturating_sub(self.queued)
    }

    /// Returns the largest amount that would pass now.
    pub(super) fn passes(&self, since_ms: u64) -> Amount {
        let nodes = self.nodes;
        let provers = nodes.up.difference(&nodes.mute).copied().collect();
        self.most(&nodes.up, &provers, since_ms)
    }

    /// Returns the largest amount that would pass if every node were reachable.
    pub(super) fn left(&self, since_ms: u64) -> Amount {
        let all = self.nodes.all_up(self.case.now_ms).up;
        self.most(&all, &all, since_ms)
    }
}
