//! Time-bucketed sums that support removing individual entries.
//!
//! A node uses them to tell how much it has reserved within a limit's sliding window. Each entry is
//! a [`QuotaShare`], an exact fraction of an amount, and is added to both its second and its hour.

use crate::base::quota_share::QuotaShare;

/// Entries within one second share a bucket.
const SECOND_MS: u64 = 1_000;
/// Seconds per hourly bucket. Hourly sums let a one-year window take thousands of additions instead
/// of millions.
const HOUR: u64 = 3_600;

/// Reserved totals per second and per hour, oldest first. Buckets are created on demand.
#[derive(Clone, Debug, Default)]
pub(super) struct Sums {
    seconds: Vec<(u64, QuotaShare)>,
    hours: Vec<(u64, QuotaShare)>,
}

const fn second(at_ms: u64) -> u64 {
    match at_ms.checked_div(SECOND_MS) {
        Some(second) => second,
        None => 0,
    }
}

const fn hour(second: u64) -> u64 {
    match second.checked_div(HOUR) {
        Some(hour) => hour,
        None => 0,
    }
}

/// Returns whether a reservation at `at_ms` counts in a window that starts at `since_ms`, at
/// one-second resolution.
pub(super) const fn counts(at_ms: u64, since_ms: u64) -> bool {
    second(at_ms) >= second(since_ms)
}

/// Returns the bucket for `at`, creating it if necessary.
fn sum_at(sums: &mut Vec<(u64, QuotaShare)>, at: u64) -> Option<&mut QuotaShare> {
    let place = sums.partition_point(|(other, _)| *other < at);
    if sums.get(place).is_none_or(|(other, _)| *other != at) {
        sums.insert(place, (at, QuotaShare::ZERO));
    }
    sums.get_mut(place).map(|(_, sum)| sum)
}

impl Sums {
    fn change(&mut self, at_ms: u64, change: impl Fn(QuotaShare) -> QuotaShare) {
        let second = second(at_ms);
        for (sums, at) in [(&mut self.seconds, second), (&mut self.hours, hour(second))] {
            if let Some(sum) = sum_at(sums, at) {
                *sum = change(*sum);
            }
        }
    }

    pub(super) fn add(&mut self, at_ms: u64, quota_share: QuotaShare) {
        if !quota_share.is_zero() {
            self.change(at_ms, |sum| sum.saturating_add(quota_share));
        }
    }

    /// Removes a previously added share. A saturated sum stays saturated.
    pub(super) fn remove(&mut self, at_ms: u64, quota_share: QuotaShare) {
        if !quota_share.is_zero() {
            self.change(at_ms, |sum| sum.saturating_sub(quota_share));
        }
    }

    /// Drops empty buckets.
    pub(super) fn drop_empty(&mut self) {
        self.seconds.retain(|(_, quota_share)| !quota_share.is_zero());
        self.hours.retain(|(_, quota_share)| !quota_share.is_zero());
    }

    /// Returns the total since `since_ms`, including the whole second that contains it.
    pub(super) fn since(&self, since_ms: u64) -> QuotaShare {
        let first = second(since_ms);
        let first_whole_hour = hour(first).saturating_add(1);

        // The first hour may be partial, so it is summed by seconds.
        let seconds = self.seconds.partition_point(|(at, _)| *at < first);
        let seconds = self.seconds.iter().skip(seconds);
        let seconds = seconds.take_while(|(at, _)| hour(*at) < first_whole_hour);

        let hours = self.hours.partition_point(|(at, _)| *at < first_whole_hour);
        let hours = self.hours.iter().skip(hours);

        let all = seconds.chain(hours).map(|(_, quota_share)| *quota_share);
        all.fold(QuotaShare::ZERO, QuotaShare::saturating_add)
    }

    /// Returns the times of the non-empty buckets since `since_ms`, in milliseconds.
    pub(super) fn times(&self, since_ms: u64) -> impl Iterator<Item = u64> {
        let first = second(since_ms);
        let place = self.seconds.partition_point(|(at, _)| *at < first);
        let all = self.seconds.iter().skip(place);
        let all = all.filter(|(_, quota_share)| !quota_share.is_zero());
        all.map(|(at, _)| at.saturating_mul(SECOND_MS))
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.seconds.is_empty()
    }

    /// Drops all hours that end before `at_ms`.
    pub(super) fn forget_before(&mut self, at_ms: u64) {
        let first = hour(second(at_ms));
        self.seconds.retain(|(at, _)| hour(*at) >= first);
        self.hours.retain(|(at, _)| *at >= first);
    }
}
