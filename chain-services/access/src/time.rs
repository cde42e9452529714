//! Times and durations in milliseconds.
//!
//! The wall clock can step, so it gives only the times that are signed, stored or compared with
//! another host's. Pauses use [`MonotonicTime`].

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_clock::wall_ms;

/// The difference between the progress of the two clocks that counts as a step of the wall clock.
const STEP_MS: u64 = 2_000;

/// A time on the monotonic clock. Unlike that of [`Instant`], its arithmetic saturates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MonotonicTime(u64);

impl MonotonicTime {
    /// The earliest time. A pause that ends then is always over.
    pub const START: Self = Self(0);

    /// Returns the current time.
    pub fn now() -> Self {
        static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
        Self(to_ms(ORIGIN.elapsed()))
    }

    /// Returns a later time.
    #[must_use]
    pub const fn plus_ms(self, duration_ms: u64) -> Self {
        Self(self.0.saturating_add(duration_ms))
    }

    /// Returns the milliseconds since `earlier`, or zero if that is later.
    pub const fn ms_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// Detects steps of the wall clock, by comparing it with the monotonic clock.
#[derive(Debug)]
struct StepDetector {
    /// The wall time at [`MonotonicTime::START`], according to the last sample.
    start_ms: Option<u64>,
    stepped_at: Option<MonotonicTime>,
}

impl StepDetector {
    const NEW: Self = Self { start_ms: None, stepped_at: None };

    /// Takes a sample of both clocks, and returns the time since the last step.
    fn sample(&mut self, now_ms: u64, now: MonotonicTime) -> u64 {
        let start_ms = now_ms.saturating_sub(now.ms_since(MonotonicTime::START));
        let previous_ms = self.start_ms.replace(start_ms);
        if previous_ms.is_some_and(|previous_ms| previous_ms.abs_diff(start_ms) > STEP_MS) {
            self.stepped_at = Some(now);
        }
        self.stepped_at.map_or(u64::MAX, |stepped_at| now.ms_since(stepped_at))
    }
}

/// Returns the time since a call first saw the wall clock's last step, or `u64::MAX` if none has
/// seen a step. A greater age of a stored time may be due to that step.
pub fn steady_ms() -> u64 {
    static DETECTOR: Mutex<StepDetector> = Mutex::new(StepDetector::NEW);
    let mut detector = DETECTOR.lock();
    detector.sample(now_ms(), MonotonicTime::now())
}

/// Returns the host's time in Unix milliseconds.
pub fn now_ms() -> u64 {
    wall_ms().unwrap_or_default()
}

/// Returns a duration in milliseconds. It saturates.
pub fn to_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_in_either_direction_restarts_the_steady_time() {
        let mut detector = StepDetector::NEW;
        let mut sample =
            |now_ms, elapsed_ms| detector.sample(now_ms, MonotonicTime::START.plus_ms(elapsed_ms));

        assert_eq!(sample(50_000_000, 0), u64::MAX);
        assert_eq!(sample(50_060_000, 60_000), u64::MAX);
        assert_eq!(sample(60_061_000, 61_000), 0);
        assert_eq!(sample(60_075_000, 75_000), 14_000);
        assert_eq!(sample(50_076_000, 76_000), 0);
        assert_eq!(sample(50_077_000, 77_000), 1_000);
    }
}
