//! The time for certificate validation, which is always the host's wall clock.
use std::time::Duration;

use rustls::{pki_types::UnixTime, time_provider::TimeProvider};

use quorate_clock::wall_ms;

/// Returns the current time. A clock before 1970 gives the Unix epoch, at which no certificate is
/// valid.
#[must_use]
pub fn now() -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(wall_ms().unwrap_or_default()))
}

/// Provides [`now`] to rustls.
#[derive(Debug)]
pub(crate) struct HostClock;

impl TimeProvider for HostClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(now())
    }
}
