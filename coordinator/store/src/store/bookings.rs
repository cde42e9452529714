//! The coordinator's view of each node's quota reservations.
//!
//! The nodes keep their own reservations and decide for themselves. This copy serves to ask the
//! right nodes for the right quota shares, and to refuse early what cannot pass. A node's own
//! report always replaces it.
//!
//! In the released names here, a *booking* is a reservation, a *meter* is a limit counter, a *step*
//! is a time bucket, and to *divide* is to split a request into quota shares.

use std::collections::{BTreeMap, BTreeSet};

use prost::bytes::Bytes;
use quorate_policy::{
    amount::Amount, ledger::bucket_ms, limit_counter::LimitCounter, quota_share::QuotaShare,
};

use super::RequestId;

/// The pseudo node number under which the total over all nodes is stored.
pub const EVERYBODY: u16 = 0;

/// A request's amount on one limit counter, split into quota shares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Division {
    /// The limit counter.
    pub meter: LimitCounter,
    /// The request's amount on it.
    pub asked: Amount,
    /// Quota shares by node number.
    pub parts: BTreeMap<u16, QuotaShare>,
}

/// The split of a request among the quota holders.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The limit counters that bound or count the request.
    pub divisions: Vec<Division>,
    /// Whether the request would no longer fit if the dishonest holders failed, although the others
    /// could sign smaller ones.
    pub is_tight: bool,
    /// Whether a signer may count the other signers only by their proofs, as it does after the quota
    /// holders change.
    pub follows_holder_change: bool,
    /// Identifies the versions of one payment, which count once because the chain confirms at most
    /// one. `None` if there can be no other version.
    pub version: Option<[u8; 32]>,
}

/// The reservations on a limit counter, excluding the request under decision and its other
/// versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Booked {
    /// By node number: the start of each time bucket and the amount reserved in it.
    pub steps: BTreeMap<u16, Vec<(u64, QuotaShare)>>,
    /// By node number: the start of the node's known history. It has no quota in windows that start
    /// earlier.
    pub full_before: BTreeMap<u16, u64>,
    /// The time from which the buckets of [`EVERYBODY`] include all spending; `None` if they never
    /// do.
    pub complete_since: Option<u64>,
}

impl Booked {
    /// Returns a node's total since `since_ms`, which is the start of a bucket.
    #[must_use]
    pub fn since(&self, node: u16, since_ms: u64) -> QuotaShare {
        let steps = self.steps.get(&node).into_iter().flatten();
        let counting = steps.filter(|(at_ms, _)| *at_ms >= since_ms);
        counting.fold(QuotaShare::ZERO, |sum, (_, part)| sum.saturating_add(*part))
    }
}

/// A [`Judge`](super::Judge)'s access to the reservations, and the receiver of its split.
pub trait Books {
    /// Returns the reservations on a counter since a time. `version` is that of [`Plan::version`].
    fn booked(&self, meter: &LimitCounter, version: Option<[u8; 32]>, since_ms: u64) -> Booked;

    /// Returns the total that other requests spent on a counter since a time, counting every
    /// version. Covers periods for which [`Booked`] is incomplete.
    fn spent(&self, meter: &LimitCounter, since_ms: u64) -> QuotaShare;

    /// Like [`spent`](Self::spent), but counts only the largest of the requests that share a
    /// version, and none of `version`.
    fn spent_by_payments(
        &self,
        meter: &LimitCounter,
        _version: Option<[u8; 32]>,
        since_ms: u64,
    ) -> QuotaShare {
        self.spent(meter, since_ms)
    }

    /// Returns the reservations on a counter since a time that outstanding refunds may release, by
    /// node number.
    #[doc(hidden)]
    fn refundable(&self, _meter: &LimitCounter, _since_ms: u64) -> BTreeMap<u16, QuotaShare> {
        BTreeMap::new()
    }

    /// Returns the total on a counter since a time of the unsigned payments for which no node has
    /// reserved anything, except `version`. Without `includes_live`, only failed ones count.
    #[doc(hidden)]
    fn unreserved(
        &self,
        _meter: &LimitCounter,
        _version: Option<[u8; 32]>,
        _since_ms: u64,
        _includes_live: bool,
    ) -> QuotaShare {
        QuotaShare::ZERO
    }

    /// Returns whether spending is left out, so that remaining amounts must not be reported.
    #[doc(hidden)]
    fn omits_spending(&self) -> bool {
        false
    }

    /// Returns whether the store runs the judge only to learn what it reads. The ledger then appears
    /// empty, the judgement is discarded, and the judge must change nothing outside the store.
    fn is_rehearsal(&self) -> bool {
        false
    }

    /// Reports the digests of the request's conflict keys, which the store keeps whatever the
    /// decision.
    fn report_conflict_keys(&self, _keys: &[[u8; 32]]) {}

    /// Returns stored statements, each with the time at which it arrived: those of the request, of
    /// the `embedded` transfers and retries, and of the request whose approvals it may inherit. The
    /// conflict keys must have been reported.
    #[doc(hidden)]
    fn approval_arrivals(&self, _embedded: &[RequestId], _now_ms: u64) -> Vec<(Bytes, u64)> {
        Vec::new()
    }

    /// Reports the split of an approved request. The step that reserves the request stores it.
    fn divide(&self, plan: Plan);
}

/// A node's report of its reservations on a limit counter: times and amounts.
pub type Told = (LimitCounter, Vec<(u64, QuotaShare)>);

/// Returns the start of the counter's time bucket that contains `at_ms`.
#[must_use]
pub const fn step_ms(meter: &LimitCounter, at_ms: u64) -> u64 {
    let step = bucket_ms(meter.window());
    match at_ms.checked_rem(step) {
        Some(into) => at_ms.saturating_sub(into),
        None => at_ms,
    }
}

/// Returns the first time at which a reservation made at `at_ms` has left the counter's window.
#[must_use]
pub const fn until_ms(meter: &LimitCounter, at_ms: u64) -> u64 {
    let next = step_ms(meter, at_ms).saturating_add(bucket_ms(meter.window()));
    next.saturating_add(meter.window().as_ms())
}

impl Plan {
    /// Returns the time until which the request counts on any counter if it is reserved now; zero
    /// if no counter applies.
    #[must_use]
    pub fn until_ms(&self, now_ms: u64) -> u64 {
        self.divisions
            .iter()
            .map(|division| until_ms(&division.meter, now_ms))
            .max()
            .unwrap_or_default()
    }

    /// Returns the nodes that reserve a share on any counter.
    #[must_use]
    pub fn holders(&self) -> BTreeSet<u16> {
        self.divisions.iter().flat_map(|division| division.parts.keys().copied()).collect()
    }

    /// Returns whether a node reserves a share on every counter on which any node does.
    #[must_use]
    pub fn reserves_everywhere(&self, node: u16) -> bool {
        self.divisions
            .iter()
            .all(|division| division.parts.is_empty() || division.parts.contains_key(&node))
    }
}

#[cfg(test)]
mod tests {
    use quorate_policy::{ledger::window_start, limit_counter::CountedQuantity, time::Period};

    use super::*;

    #[test]
    fn a_reservation_counts_until_the_window_has_left_its_bucket() {
        let hour = Period::from_ms(3_600_000);
        let meter =
            LimitCounter::named("wallet/hot/native", hour, CountedQuantity::Amounts).unwrap();
        let at_ms = 1_796_083_200_000 + 61_000;
        assert_eq!(step_ms(&meter, at_ms), at_ms - 1_000);
        let end = until_ms(&meter, at_ms);
        assert!(window_start(end - 1, hour) <= step_ms(&meter, at_ms));
        assert!(window_start(end, hour) > step_ms(&meter, at_ms));
    }
}
