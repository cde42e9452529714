//! Tracks whether the store accepts writes, for health checks and metrics.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_service::metrics::{MetricDescriptor, Scrape, Writes};

const ROUND_TRIPS: MetricDescriptor =
    MetricDescriptor::counter("store_round_trips", "Round trips of the writer to PostgreSQL");

/// A writer that makes no progress for this long counts as stalled. No timeout of PostgreSQL ends
/// a commit that waits for a synchronous standby.
const STALL: Duration = Duration::from_secs(5);

/// A failure counts for at least this long: a database may accept the probe and refuse real steps.
const FAILURE_HOLD: Duration = Duration::from_secs(5);

/// The recent outcomes of the writer thread.
#[derive(Debug, Default)]
pub(in crate::store) struct WriteMonitor {
    writes: Writes,
    round_trips: AtomicU64,
    state: Mutex<WriterState>,
}

#[derive(Debug, Default)]
struct WriterState {
    /// The last progress in the open transaction; `None` while the writer is idle.
    progress_at: Option<Instant>,
    /// The last failure. Only a probe clears it, because other steps may commit without writing.
    failed_at: Option<Instant>,
}

impl WriteMonitor {
    /// Records that the writer has begun a transaction or finished a step.
    pub(super) fn progress(&self) {
        self.state.lock().progress_at = Some(Instant::now());
    }

    /// Records how often the writer has waited for the database server since the start.
    pub(super) fn set_round_trips(&self, total: u64) {
        self.round_trips.store(total, Ordering::Relaxed);
    }

    /// Records a commit, and how many of its steps the database refused.
    pub(super) fn committed(&self, begun: Instant, refused: usize) {
        self.writes.done(begun);
        if refused > 0 {
            self.failed(refused);
        }
        self.state.lock().progress_at = None;
    }

    /// Records the end of a transaction in which this many steps were not stored.
    pub(super) fn failed(&self, steps: usize) {
        for _ in 0..steps {
            self.writes.failed();
        }
        *self.state.lock() = WriterState { progress_at: None, failed_at: Some(Instant::now()) };
    }

    /// Records that a probe was committed.
    pub(in crate::store) fn probe_succeeded(&self) {
        self.state.lock().failed_at.take_if(|at| at.elapsed() >= FAILURE_HOLD);
    }

    /// Returns whether writes are neither failing nor stalled.
    pub(in crate::store) fn is_writable(&self) -> bool {
        let state = self.state.lock();
        state.failed_at.is_none() && state.progress_at.is_none_or(|at| at.elapsed() < STALL)
    }

    /// Adds the durations, failures and round trips of writes to a scrape.
    pub(in crate::store) fn report(&self, scrape: &mut Scrape) {
        self.writes.report(scrape);
        scrape.put(&ROUND_TRIPS, &[], self.round_trips.load(Ordering::Relaxed));
    }
}
