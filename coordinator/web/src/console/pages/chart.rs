//! A bar chart of the spending in a limit's window.

use std::collections::BTreeMap;

use quorate_coordinator_engine::api::Spending;
use quorate_policy::{amount::Amount, ledger::bucket_ms, time::Period};

use crate::console::{
    display::{Time, percent},
    rounded::Rounded,
};

/// The time buckets of a limit counter in one bar.
const BUCKETS_PER_BAR: u64 = 2;
/// The number of bars. A window touches one bucket more than its length holds.
const BARS: u64 = quorate_policy::ledger::BUCKETS.div_ceil(BUCKETS_PER_BAR).saturating_add(1);

pub(super) struct Chart {
    /// The width in bars. The height is 100.
    pub(super) width: u64,
    /// The bars above zero, oldest first.
    pub(super) bars: Vec<Bar>,
    /// The amount of the highest bar.
    pub(super) peak: Rounded,
    pub(super) since: Time,
    /// The spending that is in no bar, because it has no reservation on this counter.
    pub(super) omitted: Option<Rounded>,
}

pub(super) struct Bar {
    pub(super) x: u64,
    pub(super) y: usize,
    pub(super) height: usize,
    pub(super) from: Time,
    pub(super) amount: Rounded,
}

impl Chart {
    /// Returns `None` if nothing was spent.
    pub(super) fn new(
        spending: &Spending,
        window: Period,
        format: impl Fn(Amount) -> Rounded,
    ) -> Option<Self> {
        let bar_ms = bucket_ms(window).saturating_mul(BUCKETS_PER_BAR);
        let start_ms = |x| spending.since_ms.saturating_add(bar_ms.saturating_mul(x));
        let mut sums = BTreeMap::new();
        for x in 0..BARS {
            let period = start_ms(x)..start_ms(x).saturating_add(bar_ms);
            let buckets = spending.buckets.iter().filter(|(at_ms, _)| period.contains(at_ms));
            let sum = buckets.fold(Amount::ZERO, |sum, (_, amount)| sum.saturating_add(*amount));
            if !sum.is_zero() {
                sums.insert(x, sum);
            }
        }

        let peak = *sums.values().max()?;
        let omitted =
            sums.values().fold(spending.usage.used(), |rest, sum| rest.saturating_sub(*sum));
        let bar = |(x, sum)| {
            // The smallest amount stays visible.
            let height = percent(sum, peak).max(2);
            let y = 100_usize.saturating_sub(height);
            Bar { x, y, height, from: Time::at(start_ms(x)), amount: format(sum) }
        };

        Some(Self {
            width: BARS,
            bars: sums.into_iter().map(bar).collect(),
            peak: format(peak),
            since: Time::at(spending.since_ms),
            omitted: (!omitted.is_zero()).then(|| format(omitted)),
        })
    }
}
