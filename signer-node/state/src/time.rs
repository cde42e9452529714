//! The two scales on which a node measures time, and the spans between two times.
//!
//! **Times of different scales cannot be compared.** [`WallTime`] is the scale of signed creation
//! and expiry times, and the host's administrator can set it. [`WitnessedTime`] cannot be set, so
//! delays and limit windows use it. Only a reading of both clocks, a [`Now`], converts between
//! them.
//!
//! **Arithmetic saturates.** Other parties choose many of these times, so no value may panic or
//! wrap.
//!
//! Stored rows, wire messages and the policy crate use plain milliseconds. Convert with `from_ms`
//! and `as_ms` at those boundaries. An event that never happened has the time `None`.

use core::ops::{Add, Sub};

use quorate_clock::Now;
use quorate_policy::evaluate::MAX_SKEW_MS;
use quorate_policy::intent::Intent;

/// The most that another party's wall clock may be ahead of this node's.
pub const MAX_SKEW: TimeSpan = TimeSpan::from_ms(MAX_SKEW_MS);

/// A time on the wall clock, in Unix milliseconds. It can jump in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WallTime(u64);

/// A time on this node's witnessed clock, which never goes back and never runs faster than real
/// time. That clock stops while the machine is off, so its times mean nothing to other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WitnessedTime(u64);

/// A length of time on either scale, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimeSpan(u64);

/// Implements the conversions from and to milliseconds, and the addition of a span.
macro_rules! impl_milliseconds {
    ($name:ident) => {
        impl $name {
            /// The least value, at which subtraction saturates.
            pub const ZERO: Self = Self(0);

            /// The greatest value, at which addition saturates.
            pub const MAX: Self = Self(u64::MAX);

            /// Wraps a number of milliseconds.
            pub const fn from_ms(ms: u64) -> Self {
                Self(ms)
            }

            /// Returns the number of milliseconds.
            pub const fn as_ms(self) -> u64 {
                self.0
            }
        }

        impl Add<TimeSpan> for $name {
            type Output = Self;

            fn add(self, span: TimeSpan) -> Self {
                Self(self.0.saturating_add(span.0))
            }
        }
    };
}

/// Implements the operations on the times of one scale.
macro_rules! impl_time_scale {
    ($name:ident) => {
        impl_milliseconds!($name);

        impl $name {
            /// Returns `None` for time zero, which stored rows and messages use for "never".
            pub const fn nonzero(self) -> Option<Self> {
                if self.0 == 0 { None } else { Some(self) }
            }

            /// Subtracts a span; `None` if the result would lie before time zero.
            pub fn checked_sub(self, span: TimeSpan) -> Option<Self> {
                self.0.checked_sub(span.0).map(Self)
            }
        }

        impl Sub<TimeSpan> for $name {
            type Output = Self;

            fn sub(self, span: TimeSpan) -> Self {
                Self(self.0.saturating_sub(span.0))
            }
        }

        impl Sub for $name {
            type Output = TimeSpan;

            /// Returns the span since `earlier`; zero if that time is later.
            fn sub(self, earlier: Self) -> TimeSpan {
                TimeSpan(self.0.saturating_sub(earlier.0))
            }
        }
    };
}

impl_time_scale!(WallTime);
impl_time_scale!(WitnessedTime);
impl_milliseconds!(TimeSpan);

impl TimeSpan {
    /// Creates a span of whole minutes.
    pub const fn from_minutes(minutes: u64) -> Self {
        Self(minutes.saturating_mul(60_000))
    }

    /// Creates a span of whole days.
    pub const fn from_days(days: u64) -> Self {
        Self(days.saturating_mul(86_400_000))
    }
}

/// Typed access to a reading of the node's clocks.
pub trait NowExt {
    /// Returns the current wall time.
    fn wall_time(&self) -> WallTime;

    /// Returns the current witnessed time.
    fn witnessed_time(&self) -> WitnessedTime;

    /// Returns a confirmed lower bound on the real time. State that expired before it may be
    /// dropped, even if the wall clock turns out to be ahead.
    fn certain_time(&self) -> WallTime;

    /// Returns the wall time that is as far from now as a witnessed time is.
    fn to_wall(&self, time: WitnessedTime) -> WallTime;

    /// Returns the witnessed time that is as far from now as a wall time is.
    fn to_witnessed(&self, time: WallTime) -> WitnessedTime;
}

impl NowExt for Now {
    fn wall_time(&self) -> WallTime {
        WallTime(self.wall_ms)
    }

    fn witnessed_time(&self) -> WitnessedTime {
        WitnessedTime(self.witnessed_ms)
    }

    fn certain_time(&self) -> WallTime {
        WallTime(self.certain_ms)
    }

    fn to_wall(&self, time: WitnessedTime) -> WallTime {
        WallTime(self.on_wall(time.0))
    }

    fn to_witnessed(&self, time: WallTime) -> WitnessedTime {
        WitnessedTime(self.witnessed(time.0))
    }
}

/// Typed access to the times that an initiator has signed in a request.
pub trait IntentExt {
    /// Returns the creation time, by the initiator's clock.
    fn created_at(&self) -> WallTime;

    /// Returns the time from which the request may no longer be signed.
    fn expires_at(&self) -> WallTime;
}

impl IntentExt for Intent {
    fn created_at(&self) -> WallTime {
        WallTime(self.created_ms)
    }

    fn expires_at(&self) -> WallTime {
        WallTime(self.expires_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates() {
        assert_eq!(WallTime::MAX + MAX_SKEW, WallTime::MAX);
        assert_eq!(WallTime(1) - MAX_SKEW, WallTime::ZERO);
        assert_eq!(WitnessedTime(1) - WitnessedTime(2), TimeSpan::ZERO);
    }

    #[test]
    fn conversion_keeps_the_distance_from_now() {
        let now = Now::new(1_000, 300);
        assert_eq!(now.to_wall(WitnessedTime(250)), WallTime(950));
        assert_eq!(now.to_witnessed(WallTime(950)), WitnessedTime(250));
    }
}
