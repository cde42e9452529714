//! One node's quota reservations against the windowed limits, per limit counter ([`LimitCounter`]).
//!
//! A node reserves its share of every outgoing amount in every scope, so that limits added by a
//! later policy count past spending. On counters that the current policy limits, it may reserve a
//! different share because a quota holder is away; a limit whose window changes later
//! counts that share too. A reservation is dated by its last use and can be refunded; both hold
//! until the request is settled, see [`QuotaReservations::settle`].
//!
//! A *scope* selects the spending that a limit sums, such as one wallet's outflow of one asset. A
//! *counter* is a scope with a window and a quantity: amounts or requests. A reservation has a
//! *default share* for each scope, and an *explicit share* for each counter on which it differs.
//!
//! Requests that spend the same nonce or coins form a *conflict set*, which counts once because the
//! chain accepts at most one of them. The methods call the id of that set `version`.
//!
//! A *share* is this node's fraction of a request's amount, not a key share. Times are milliseconds
//! on the caller's clock.

mod sums;
mod totals;

use std::collections::{BTreeMap, BTreeSet};

use self::sums::Sums;
pub use self::totals::{Steps, Totals};
use crate::base::amount::Amount;
use crate::base::quota_share::QuotaShare;
use crate::rules::ledger::Debit;
use crate::rules::limit_counter::{CountedQuantity, LimitCounter};

/// The quota reservation of one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuotaReservation {
    /// The time of the reservation, in milliseconds.
    pub at_ms: u64,
    /// The default shares, keyed by the scope's text form.
    pub shares: BTreeMap<String, Share>,
    /// The counters on which a share other than the default was reserved.
    pub parts: BTreeMap<LimitCounter, QuotaShare>,
}

/// A node's share of a request in one scope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    /// The share of the request's amounts.
    pub amounts: QuotaShare,
    /// The share of the request counted as one transaction.
    pub requests: QuotaShare,
}

impl Share {
    const fn of(self, counted: CountedQuantity) -> QuotaShare {
        match counted {
            CountedQuantity::Amounts => self.amounts,
            CountedQuantity::Requests => self.requests,
        }
    }
}

impl QuotaReservation {
    /// Creates the reservation of `1/divisor` of a request in each of its scopes.
    #[must_use]
    pub fn of_debits(at_ms: u64, debits: &[Debit], divisor: u16) -> Self {
        let mut sums: BTreeMap<String, Amount> = BTreeMap::new();
        for debit in debits {
            for scope in debit.scopes() {
                let sum = sums.entry(scope.to_string()).or_insert(Amount::ZERO);
                *sum = sum.saturating_add(debit.amount);
            }
        }

        let requests = QuotaShare::of(Amount::from_u64(1), divisor);
        let shares = sums.into_iter().map(|(scope, sum)| {
            let amounts = QuotaShare::of(sum, divisor);
            (scope, Share { amounts, requests })
        });
        Self { at_ms, shares: shares.collect(), parts: BTreeMap::new() }
    }

    /// Returns the share reserved on a counter.
    #[must_use]
    pub fn part(&self, counter: &LimitCounter) -> QuotaShare {
        let explicit = self.parts.get(counter).copied();
        explicit.unwrap_or_else(|| self.share_for_new_limit(counter.scope(), counter.counted()))
    }

    /// Returns the share that counts for a limit that was added, or given another window, later:
    /// the larger of the default share and the explicit shares in the same scope.
    fn share_for_new_limit(&self, scope: &str, counted: CountedQuantity) -> QuotaShare {
        let share = self.shares.get(scope).copied().unwrap_or_default();
        let explicit = windows(&self.parts, scope, counted).map(|(_, quota_share)| *quota_share);
        explicit.fold(share.of(counted), QuotaShare::max)
    }

    /// The scopes that the reservation covers.
    #[must_use]
    pub fn scopes(&self) -> BTreeSet<&str> {
        let explicit = self.parts.keys().map(LimitCounter::scope);
        self.shares.keys().map(String::as_str).chain(explicit).collect()
    }

    /// Merges two reservations, taking the larger of each share and the later time.
    fn merge_max(&self, other: &Self) -> Self {
        let mut shares = self.shares.clone();
        for (scope, share) in &other.shares {
            let known = shares.entry(scope.clone()).or_default();
            known.amounts = known.amounts.max(share.amounts);
            known.requests = known.requests.max(share.requests);
        }

        let counters = self.parts.keys().chain(other.parts.keys());
        let quota_shares =
            counters.map(|counter| (counter.clone(), self.part(counter).max(other.part(counter))));
        Self { at_ms: self.at_ms.max(other.at_ms), parts: quota_shares.collect(), shares }
    }
}

/// Conflicting requests, of which the chain accepts at most one, and the reservation that counts
/// for the whole set.
#[derive(Clone, Debug, Default)]
struct ConflictSet {
    requests: BTreeSet<[u8; 32]>,
    /// The merged reservation of the settled requests. It still counts, because the chain may
    /// accept one of them.
    settled: Option<QuotaReservation>,
    counted: QuotaReservation,
}

/// All quota reservations of one node.
#[derive(Clone, Debug, Default)]
pub struct QuotaReservations {
    /// Requests whose reservations may still change, each with the id of its conflict set.
    live: BTreeMap<[u8; 32], ([u8; 32], QuotaReservation)>,
    conflict_sets: BTreeMap<[u8; 32], ConflictSet>,
    /// Usage on counters without explicit shares, by scope: amounts, then request counts.
    by_scope: BTreeMap<String, [Sums; 2]>,
    /// Usage on counters with explicit shares.
    by_counter: BTreeMap<LimitCounter, Sums>,
    /// Reservations finalised since the last [`Self::take_closed`], each with the id of its
    /// conflict set.
    closed: Vec<([u8; 32], QuotaReservation)>,
}

/// Returns the entries of a scope for all windows.
fn windows<'a, T>(
    all: &'a BTreeMap<LimitCounter, T>,
    scope: &'a str,
    counted: CountedQuantity,
) -> impl Iterator<Item = (&'a LimitCounter, &'a T)> {
    let entries = all.range(LimitCounter::first_of(scope)..);
    let entries = entries.take_while(move |(counter, _)| counter.scope() == scope);
    entries.filter(move |(counter, _)| counter.counted() == counted)
}

/// Returns the last millisecond of the step that contains `at_ms`.
fn last_of_step(at_ms: u64, step_ms: u64) -> u64 {
    let step_ms = step_ms.max(1);
    let steps = at_ms.checked_div(step_ms).unwrap_or_default();
    let next = steps.saturating_add(1).saturating_mul(step_ms);
    next.saturating_sub(1)
}

/// Returns a quantity's position in a scope's pair of sums.
const fn index_of(counted: CountedQuantity) -> usize {
    match counted {
        CountedQuantity::Amounts => 0,
        CountedQuantity::Requests => 1,
    }
}

impl QuotaReservations {
    /// Reserves quota for a request, replacing its previous reservation. Requests that conflict on
    /// their chain share a `version` and count once, with the largest share and the latest time.
    /// Any other request is its own version.
    pub fn book(&mut self, request: [u8; 32], version: [u8; 32], reservation: QuotaReservation) {
        let known = self.live.get(&request);
        if known.is_some_and(|(before, _)| *before != version) {
            self.give_back(&request);
        }
        self.live.insert(request, (version, reservation));
        let set = self.conflict_sets.entry(version).or_default();
        set.requests.insert(request);
        self.recount(&version);
    }

    /// Returns the reservation of an unsettled request.
    #[must_use]
    pub fn booking(&self, request: &[u8; 32]) -> Option<&QuotaReservation> {
        self.live.get(request).map(|(_, reservation)| reservation)
    }

    /// Refunds a request's reservation in full.
    pub fn give_back(&mut self, request: &[u8; 32]) {
        if let Some((version, _)) = self.live.remove(request) {
            if let Some(set) = self.conflict_sets.get_mut(&version) {
                set.requests.remove(request);
            }
            self.recount(&version);
        }
    }

    /// Finalises a request's reservation. It counts until it has left every window.
    pub fn settle(&mut self, request: &[u8; 32]) {
        let Some((version, reservation)) = self.live.remove(request) else {
            return;
        };
        let Some(set) = self.conflict_sets.get_mut(&version) else {
            return;
        };

        set.requests.remove(request);
        if set.requests.is_empty() {
            let set = self.conflict_sets.remove(&version);
            let counted = set.map(|set| (version, set.counted));
            self.closed.extend(counted);
        } else {
            let settled = set.settled.take();
            set.settled = Some(match settled {
                Some(known) => known.merge_max(&reservation),
                None => reservation,
            });
        }
    }

    /// Returns the id of an unsettled request's conflict set.
    #[must_use]
    pub fn version(&self, request: &[u8; 32]) -> Option<&[u8; 32]> {
        self.live.get(request).map(|(version, _)| version)
    }

    /// Takes the reservations finalised since the last call: one for each conflict set whose
    /// requests are all settled.
    pub fn take_closed(&mut self) -> Vec<([u8; 32], QuotaReservation)> {
        core::mem::take(&mut self.closed)
    }

    /// Stops counting reservations returned by [`Self::take_closed`], because the caller now counts
    /// them elsewhere.
    pub fn hand_over<'a>(&mut self, closed: impl IntoIterator<Item = &'a QuotaReservation>) {
        let mut scopes = BTreeSet::new();
        for reservation in closed {
            self.update_sums(reservation, Sums::remove);
            scopes.extend(reservation.scopes());
        }
        for scope in scopes {
            self.drop_empty_sums(scope);
        }
    }

    /// Drops a scope's empty buckets, and all its sums once no usage is left.
    fn drop_empty_sums(&mut self, scope: &str) {
        for sums in self.by_scope.get_mut(scope).into_iter().flatten() {
            sums.drop_empty();
        }
        let counters = self.by_counter.range_mut(LimitCounter::first_of(scope)..);
        for (_, sums) in counters.take_while(|(counter, _)| counter.scope() == scope) {
            sums.drop_empty();
        }

        if self.by_scope.get(scope).is_some_and(|sums| sums.iter().all(Sums::is_empty)) {
            self.by_scope.remove(scope);
            let amounts = windows(&self.by_counter, scope, CountedQuantity::Amounts);
            let requests = windows(&self.by_counter, scope, CountedQuantity::Requests);
            let unused: Vec<LimitCounter> =
                amounts.chain(requests).map(|(counter, _)| counter.clone()).collect();
            for counter in &unused {
                self.by_counter.remove(counter);
            }
        }
    }

    /// Recomputes the reservation that counts for a conflict set.
    fn recount(&mut self, version: &[u8; 32]) {
        let Some(set) = self.conflict_sets.get_mut(version) else {
            return;
        };

        let all = set.requests.iter();
        let all = all.filter_map(|request| self.live.get(request));
        let counted = all
            .map(|(_, reservation)| reservation.clone())
            .chain(set.settled.clone())
            .reduce(|merged, other| merged.merge_max(&other));

        let before = core::mem::take(&mut set.counted);
        if set.requests.is_empty() {
            self.conflict_sets.remove(version);
            let counted = counted.clone();
            self.closed.extend(counted.map(|counted| (*version, counted)));
        } else if let Some(counted) = &counted {
            set.counted = counted.clone();
        }

        self.update_sums(&before, Sums::remove);
        if let Some(counted) = counted {
            self.update_sums(&counted, Sums::add);
        }
    }

    /// Adds a reservation to every sum that it counts in, or removes it, as `update` does.
    fn update_sums(
        &mut self,
        reservation: &QuotaReservation,
        update: fn(&mut Sums, u64, QuotaShare),
    ) {
        let at_ms = reservation.at_ms;

        // A counter gets its own sums with its first explicit share. They start as a copy of the
        // scope's, which have held its usage until now.
        for counter in reservation.parts.keys() {
            if !self.by_counter.contains_key(counter) {
                let before = self.by_scope.get(counter.scope());
                let before = before.and_then(|sums| sums.get(index_of(counter.counted())));
                let before = before.cloned().unwrap_or_default();
                self.by_counter.insert(counter.clone(), before);
            }
        }

        for scope in reservation.scopes() {
            let by_scope = self.by_scope.entry(scope.to_owned()).or_default();
            for (sums, counted) in
                by_scope.iter_mut().zip([CountedQuantity::Amounts, CountedQuantity::Requests])
            {
                update(sums, at_ms, reservation.share_for_new_limit(scope, counted));
            }
            let by_counter = self.by_counter.range_mut(LimitCounter::first_of(scope)..);
            for (counter, sums) in by_counter.take_while(|(counter, _)| counter.scope() == scope) {
                update(sums, at_ms, reservation.part(counter));
            }
        }
    }

    /// Returns the usage of a counter since `since_ms`.
    #[must_use]
    pub fn used(&self, counter: &LimitCounter, since_ms: u64) -> QuotaShare {
        let by_scope = || {
            let all = self.by_scope.get(counter.scope());
            all.and_then(|sums| sums.get(index_of(counter.counted())))
        };
        let sums = self.by_counter.get(counter).or_else(by_scope);
        sums.map_or(QuotaShare::ZERO, |sums| sums.since(since_ms))
    }

    /// Returns the usage without a request's conflict set, and the largest share that another
    /// request of that set has on the counter.
    #[must_use]
    pub fn used_beside(
        &self,
        counter: &LimitCounter,
        request: &[u8; 32],
        version: &[u8; 32],
        since_ms: u64,
    ) -> (QuotaShare, QuotaShare) {
        let used = self.used(counter, since_ms);
        let Some(set) = self.conflict_sets.get(version) else {
            return (used, QuotaShare::ZERO);
        };

        let own = if sums::counts(set.counted.at_ms, since_ms) {
            set.counted.part(counter)
        } else {
            QuotaShare::ZERO
        };

        let others = set.requests.iter().filter(|other| *other != request);
        let others = others.filter_map(|other| self.booking(other));
        let others = others.chain(&set.settled);
        let others = others.filter(|reservation| sums::counts(reservation.at_ms, since_ms));
        let largest = others.map(|reservation| reservation.part(counter)).max();
        (used.saturating_sub(own), largest.unwrap_or(QuotaShare::ZERO))
    }

    /// Returns the usage of a counter since `since_ms` in steps of `step_ms`: each step's last
    /// millisecond and its sum.
    #[must_use]
    pub fn steps(
        &self,
        counter: &LimitCounter,
        since_ms: u64,
        step_ms: u64,
    ) -> Vec<(u64, QuotaShare)> {
        let mut times = BTreeSet::new();
        if let Some(sums) = self.by_scope.get(counter.scope()) {
            times.extend(sums.iter().flat_map(|sums| sums.times(since_ms)));
        }
        let ends = times.into_iter().map(|at_ms| last_of_step(at_ms, step_ms));
        let ends: BTreeSet<u64> = ends.collect();

        // Going back in time, a step's sum is the usage since its start less that of the later
        // steps.
        let mut later = QuotaShare::ZERO;
        let mut found = Vec::with_capacity(ends.len());
        for end in ends.into_iter().rev() {
            let begin = end.saturating_add(1).saturating_sub(step_ms.max(1));
            let all = self.used(counter, begin.max(since_ms));
            found.push((end, all.saturating_sub(later)));
            later = all;
        }

        found.retain(|(_, quota_share)| !quota_share.is_zero());
        found.reverse();
        found
    }

    /// Drops reservations older than `at_ms`, which must be outside every window.
    pub fn forget_before(&mut self, at_ms: u64) {
        for sums in self.by_scope.values_mut().flatten() {
            sums.forget_before(at_ms);
        }
        self.by_scope.retain(|_, sums| !sums.iter().all(Sums::is_empty));
        for sums in self.by_counter.values_mut() {
            sums.forget_before(at_ms);
        }
        let by_scope = &self.by_scope;
        self.by_counter.retain(|counter, _| by_scope.contains_key(counter.scope()));
    }
}

#[cfg(test)]
mod tests;
