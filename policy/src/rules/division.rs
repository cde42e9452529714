//! Divides a payment among the quota holders, so that dishonest nodes cannot add to a limit.
//!
//! The *quota holders* are the `N` nodes that share a limit `L`, and each may reserve `L / N`. Fewer
//! than `h` of them are dishonest, where `h` is the higher of the key's and the cluster's threshold.
//! A payment is signed only if `m` holders, at least `h`, have each reserved a [share](Divisor::share)
//! of it. The share is so large that, whichever `h - 1` holders only pretend, the others spend the
//! same fraction of their quota as the payment does of `L` (specification, 9.4).
//!
//! With all holders the share is `1 / N`, so honest nodes can spend the whole limit.

#[cfg(not(quorate_node_only))]
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::base::amount::Amount;
use crate::base::quota_share::QuotaShare;

/// The two numbers that determine the quota shares on one limit counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Divisor {
    /// `N`: the largest number of quota holders in the counter's window.
    pub holders: u16,
    /// `h`: the higher of the key's and the cluster's threshold.
    pub threshold: u16,
}

impl Divisor {
    /// Returns the numbers of holders that may reserve a payment.
    #[must_use]
    pub const fn group_sizes(self) -> RangeInclusive<u16> {
        self.threshold..=self.holders
    }

    /// Returns one holder's quota of a limit.
    #[must_use]
    pub fn quota(self, limit: Amount) -> QuotaShare {
        QuotaShare::of(limit, self.holders)
    }

    /// Returns the share of an amount that each of `reserving` holders must reserve:
    /// `a (N - f) / (N (m - f))` with `f = h - 1`, rounded up. Fewer than `h` holders count as
    /// `h`.
    #[must_use]
    pub fn share(self, amount: Amount, reserving: u16) -> QuotaShare {
        self.quota(amount).scaled(self.honest(self.holders), self.honest(reserving))
    }

    /// Returns the share for the fewest holders that may reserve a payment.
    #[must_use]
    pub fn largest_share(self, amount: Amount) -> QuotaShare {
        self.share(amount, self.threshold)
    }

    /// Returns the number of these holders that are certainly honest, and at least one.
    fn honest(self, holders: u16) -> u16 {
        holders.saturating_sub(self.threshold).saturating_add(1)
    }
}

#[cfg(not(quorate_node_only))]
impl Divisor {
    /// Returns the largest group of holders that have their share of an amount left, with that
    /// share; `None` if there is none. `remaining` has each holder's remaining quota.
    #[must_use]
    pub fn divide(
        self,
        amount: Amount,
        remaining: &BTreeMap<u16, QuotaShare>,
    ) -> Option<(BTreeSet<u16>, QuotaShare)> {
        self.group_sizes().rev().find_map(|size| {
            let share = self.share(amount, size);
            let able = remaining.iter().filter(|(_, left)| share.fits(QuotaShare::ZERO, **left));
            let group: BTreeSet<u16> = able.map(|(holder, _)| *holder).collect();
            (group.len() >= usize::from(size)).then_some((group, share))
        })
    }

    /// Returns the largest amount that [`Self::divide`] accepts.
    #[must_use]
    pub fn largest_payment(self, remaining: &BTreeMap<u16, QuotaShare>) -> Amount {
        let mut quotas: Vec<QuotaShare> = remaining.values().copied().collect();
        quotas.sort_unstable_by(|left, right| right.cmp(left));

        let groups = (1..).zip(quotas).filter(|(size, _)| self.group_sizes().contains(size));
        let payments = groups.map(|(size, least_quota)| {
            let in_total = least_quota.times(self.holders).times(self.honest(size));
            in_total.divided(self.honest(self.holders)).floor()
        });
        payments.max().unwrap_or(Amount::ZERO)
    }
}

#[cfg(test)]
#[expect(clippy::arithmetic_side_effects, reason = "test values are small")]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn unspent(divisor: Divisor, limit: u64, holders: u16) -> BTreeMap<u16, QuotaShare> {
        (1..=holders).map(|holder| (holder, divisor.quota(Amount::from_u64(limit)))).collect()
    }

    #[test]
    fn the_whole_limit_passes_with_all_holders_and_less_with_one_away() {
        for (threshold, holders, with_one_away) in
            [(2, 3, 300), (2, 4, 400), (3, 5, 400), (3, 3, 0)]
        {
            let divisor = Divisor { holders, threshold };
            let largest = |up| divisor.largest_payment(&unspent(divisor, 600, up));
            assert_eq!(largest(holders), Amount::from_u64(600));
            assert_eq!(largest(holders - 1), Amount::from_u64(with_one_away));
            assert_eq!(largest(threshold - 1), Amount::ZERO);
        }
    }

    #[test]
    fn a_holder_with_too_little_left_is_left_out() {
        let divisor = Divisor { holders: 3, threshold: 2 };
        let units = |amount| QuotaShare::of(Amount::from_u64(amount), 1);
        let remaining = [(1, units(20)), (2, units(9)), (3, units(20))].into();
        let divide = |amount| divisor.divide(Amount::from_u64(amount), &remaining);
        assert_eq!(divide(27), Some(([1, 2, 3].into(), units(9))));
        assert_eq!(divide(30), Some(([1, 3].into(), units(20))));
        assert_eq!(divide(31), None);
    }

    #[test]
    fn an_amount_too_large_to_count_fits_no_quota() {
        let divisor = Divisor { holders: 3, threshold: 2 };
        let endless = (1..=3).map(|holder| (holder, QuotaShare::ENDLESS)).collect();
        assert_eq!(divisor.divide(Amount::MAX, &endless), None);
    }

    proptest! {
        /// The invariant of the specification: any `h - 1` holders leave `a (N - h + 1) / N`.
        #[test]
        fn the_honest_holders_reserve_their_fraction(
            holders in 2_u16..=32, threshold in 2_u16..=32, reserving in 2_u16..=32, amount in any::<u64>(),
        ) {
            let threshold = threshold.min(holders);
            let reserving = reserving.clamp(threshold, holders);
            let amount = Amount::from_u64(amount);
            let share = Divisor { holders, threshold }.share(amount, reserving);
            let reserved = share.times(reserving - threshold + 1).times(holders);
            prop_assert!(reserved >= QuotaShare::of(amount, 1).times(holders - threshold + 1));
        }

        #[test]
        fn the_largest_payment_passes_and_one_unit_more_does_not(
            quotas in proptest::collection::vec(0_u64..500, 2..8), threshold in 2_u16..5, absent in 0_u16..3,
        ) {
            let divisor = Divisor { holders: u16::try_from(quotas.len()).unwrap() + absent, threshold };
            let quotas = quotas.iter().map(|units| QuotaShare::of(Amount::from_u64(*units), 7));
            let remaining: BTreeMap<u16, QuotaShare> = (1..).zip(quotas).collect();
            let largest = divisor.largest_payment(&remaining).to_u64().unwrap();
            let passes = |amount| divisor.divide(Amount::from_u64(amount), &remaining).is_some();
            prop_assert!(largest == 0 || passes(largest));
            prop_assert!(!passes(largest + 1));
        }
    }
}
