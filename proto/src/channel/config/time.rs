//! The time by which certificates are judged: the host's, in every place.
use std::time::Duration;

use rustls::{pki_types::UnixTime, time_provider::TimeProvider};

use crate::clock::wall_ms;

/// Now. A host whose clock stands before 1970 gets that year, in which no certificate was valid.
#[must_use]
pub fn now() -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(wall_ms().unwrap_or_default()))
}

/// Tells rustls the same.
#[derive(Debug)]
pub(crate) struct HostClock;

impl TimeProvider for HostClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(now())
    }
}
