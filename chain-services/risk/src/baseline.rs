//! The statistics of a wallet's past payments.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{amount::Amount, chain::Asset};

use super::{
    payment::Payment,
    settings::{DAY_MS, HOUR_MS, RiskRules},
};

/// The statistics of a wallet's released payments in the baseline period.
#[derive(Debug, Default)]
pub(super) struct Baseline {
    pub(super) payments: u64,
    /// The time between the first and the last payment.
    pub(super) span_ms: u64,
    /// The number of UTC days with a payment.
    pub(super) active_days: u64,
    /// The 99th percentile of the number of payments in the burst windows that have any.
    pub(super) usual_peak: u64,
    /// The number of payments in each UTC hour of the day.
    hours: BTreeMap<u64, u64>,
    /// The payments' totals of each asset, sorted.
    amounts: BTreeMap<Asset, Vec<Amount>>,
}

impl Baseline {
    /// Computes the statistics of payments, which must be in time order.
    pub(super) fn of<'p>(payments: impl Iterator<Item = &'p Payment>, rules: &RiskRules) -> Self {
        let mut baseline = Self::default();
        let mut first_ms = None;
        let mut days = BTreeSet::new();
        let mut windows = BTreeMap::new();
        for payment in payments {
            let at_ms = payment.at_ms;
            baseline.payments = baseline.payments.saturating_add(1);
            baseline.span_ms = at_ms.saturating_sub(*first_ms.get_or_insert(at_ms));
            days.insert(at_ms / DAY_MS);
            increment(&mut baseline.hours, hour_of(at_ms));
            if let Some(burst) = rules.burst
                && let Some(window) = at_ms.checked_div(burst.window_ms)
            {
                increment(&mut windows, window);
            }
            for (asset, total) in payment.totals() {
                baseline.amounts.entry(asset).or_default().push(total);
            }
        }

        for amounts in baseline.amounts.values_mut() {
            amounts.sort_unstable();
        }
        baseline.active_days = to_u64(days.len());
        let mut counts: Vec<u64> = windows.into_values().collect();
        counts.sort_unstable();
        baseline.usual_peak = percentile(&counts, 99).unwrap_or(0);
        baseline
    }

    pub(super) fn payments_in_hour(&self, hour: u64) -> u64 {
        self.hours.get(&hour).copied().unwrap_or(0)
    }

    /// Returns a percentile of an asset's amounts, or `None` if there are fewer than `min_payments`.
    pub(super) fn amount_at(&self, asset: Asset, rank: u64, min_payments: u64) -> Option<Amount> {
        let amounts = self.amounts.get(&asset)?;
        if to_u64(amounts.len()) < min_payments {
            return None;
        }
        percentile(amounts, rank)
    }

    /// Returns the number of payments whose total of an asset is from `low` to `high`.
    pub(super) fn payments_between(&self, asset: Asset, low: Amount, high: Amount) -> u64 {
        self.amounts.get(&asset).map_or(0, |amounts| {
            let below = amounts.partition_point(|amount| *amount < low);
            to_u64(amounts.partition_point(|amount| *amount <= high).saturating_sub(below))
        })
    }
}

/// Returns the UTC hour of the day, from 0 to 23.
pub(super) const fn hour_of(at_ms: u64) -> u64 {
    at_ms % DAY_MS / HOUR_MS
}

pub(super) fn to_u64(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

fn increment(counts: &mut BTreeMap<u64, u64>, key: u64) {
    let count = counts.entry(key).or_default();
    *count = count.saturating_add(1);
}

/// Returns the nearest-rank percentile of sorted values.
fn percentile<T: Copy>(sorted: &[T], rank: u64) -> Option<T> {
    let position = to_u64(sorted.len()).saturating_mul(rank).div_ceil(100);
    sorted.get(usize::try_from(position.saturating_sub(1)).ok()?).copied()
}
