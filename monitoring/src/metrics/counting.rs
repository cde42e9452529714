//! Counters and histograms for events that leave no trace in a service's state.

use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use super::scrape::{Buckets, MetricDescriptor, Scrape, Value};

/// Bucket bounds in seconds for work, from a fast disk flush to a call's timeout.
const WORK: &[f64] =
    &[0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// Bucket bounds in seconds for waits, from an automatic payment to a day of waiting for approvals.
const WAITS: &[f64] =
    &[0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0, 600.0, 3_600.0, 86_400.0];

const WRITE_TIME: MetricDescriptor = MetricDescriptor::histogram(
    "store_write_duration_seconds",
    "Time to write one group of changes to disk",
);
const WRITE_FAILURES: MetricDescriptor =
    MetricDescriptor::counter("store_write_failures", "Failed store writes");

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

/// Counters for a small set of events.
///
/// Report every event, including those with a count of zero: a series that starts at 1 shows no
/// increase.
#[derive(Debug)]
pub struct Tally<K>(Mutex<BTreeMap<K, u64>>);

impl<K> Default for Tally<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord> Tally<K> {
    /// Increments an event's counter.
    pub fn count(&self, what: K) {
        let mut counts = lock(&self.0);
        let count = counts.entry(what).or_default();
        *count = count.saturating_add(1);
    }

    /// Returns an event's count.
    pub fn of(&self, what: &K) -> u64 {
        lock(&self.0).get(what).copied().unwrap_or_default()
    }
}

/// A histogram of durations. The default is for work, from half a millisecond to ten seconds.
#[derive(Debug)]
pub struct Timings(Mutex<Buckets>);

impl Default for Timings {
    fn default() -> Self {
        Self::with(WORK)
    }
}

impl Timings {
    /// Creates a histogram for waits of up to a day, such as for approvals.
    #[must_use]
    pub fn of_waits() -> Self {
        Self::with(WAITS)
    }

    fn with(bounds: &'static [f64]) -> Self {
        Self(Mutex::new(Buckets {
            bounds,
            counts: vec![0; bounds.len().saturating_add(1)],
            sum: 0.0,
        }))
    }

    /// Records a duration.
    pub fn note(&self, took: Duration) {
        let seconds = took.as_secs_f64();
        let mut buckets = lock(&self.0);
        let place = buckets.bounds.partition_point(|bound| *bound < seconds);
        if let Some(count) = buckets.counts.get_mut(place) {
            *count = count.saturating_add(1);
        }
        buckets.sum += seconds;
    }

    /// Reports the durations as one series of a histogram.
    pub fn report(
        &self,
        scrape: &mut Scrape,
        metric: &MetricDescriptor,
        labels: &[(&'static str, &str)],
    ) {
        let buckets = lock(&self.0).clone();
        scrape.insert(metric, labels, Value::Buckets(buckets));
    }
}

/// Metrics of a store's writes.
#[derive(Debug, Default)]
pub struct Writes {
    timings: Timings,
    failures: AtomicU64,
    /// The time of the last write if it failed; `None` if it succeeded.
    failed_at: Mutex<Option<Instant>>,
}

impl Writes {
    /// Records a successful write that started at `begun`.
    pub fn done(&self, begun: Instant) {
        self.timings.note(begun.elapsed());
        *self.failed_at() = None;
    }

    /// Records a failed write.
    pub fn failed(&self) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        *self.failed_at() = Some(Instant::now());
    }

    /// Returns whether the last write failed less than `period` ago.
    #[must_use]
    pub fn failed_within(&self, period: Duration) -> bool {
        self.failed_at().is_some_and(|at| at.elapsed() < period)
    }

    fn failed_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.failed_at.lock()
    }

    /// Reports the write durations and the failure count.
    pub fn report(&self, scrape: &mut Scrape) {
        self.timings.report(scrape, &WRITE_TIME, &[]);
        scrape.put(&WRITE_FAILURES, &[], self.failures.load(Ordering::Relaxed));
    }
}
