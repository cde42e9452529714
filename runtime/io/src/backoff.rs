//! Growing pauses between retries.
//!
//! A schedule has no state, because many callers store theirs: the last pause, or the number of
//! failures.

use std::time::Duration;

/// A schedule of pauses that double from a first one up to a longest one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
}

impl Backoff {
    /// If `longest` is shorter than `first`, every pause is `longest`.
    #[must_use]
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest }
    }

    /// Returns the pause after the first failure.
    #[must_use]
    pub fn first(self) -> Duration {
        self.nth(0)
    }

    /// Returns the pause that follows `previous`. The first one follows zero.
    #[must_use]
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).max(self.first).min(self.longest)
    }

    /// Returns the pause that follows `earlier_pauses` others.
    #[must_use]
    pub fn nth(self, earlier_pauses: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(earlier_pauses)).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let backoff = Backoff::new(Duration::from_secs(3), Duration::from_secs(20));

        let mut pause = Duration::ZERO;
        for (number, seconds) in (0..).zip([3, 6, 12, 20, 20]) {
            pause = backoff.after(pause);
            assert_eq!(pause, Duration::from_secs(seconds));
            assert_eq!(backoff.nth(number), pause);
        }

        assert_eq!(backoff.nth(u32::MAX), Duration::from_secs(20));
        assert_eq!(backoff.after(Duration::MAX), Duration::from_secs(20));
    }
}
