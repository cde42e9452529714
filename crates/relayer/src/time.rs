//! Times and durations in milliseconds.

use std::time::Duration;

use quorate_proto::clock::wall_ms;

/// Returns the host's time in Unix milliseconds.
pub(crate) fn now_ms() -> u64 {
    wall_ms().unwrap_or_default()
}

pub(crate) fn to_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
