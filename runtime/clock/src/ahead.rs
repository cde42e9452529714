//! A clock offset for tests that simulate months of operation. Exists only in builds with debug
//! assertions.

use std::{
    env::{self, VarError},
    process::Command,
    sync::{
        LazyLock,
        atomic::{AtomicBool, Ordering},
    },
};

use quorate_policy::time::{Period, TimeError};

use super::ClockFault;

/// The environment variable that sets the offset, such as `30d`.
const VARIABLE: &str = "QUORATE_CLOCK_AHEAD";

static OFFSET: LazyLock<Result<Period, TimeError>> = LazyLock::new(|| match env::var(VARIABLE) {
    Ok(text) => Period::parse(&text),
    Err(VarError::NotPresent) => Ok(Period::ZERO),
    Err(VarError::NotUnicode(_)) => Err(TimeError::BadPeriod),
});

static SUSPENDED: AtomicBool = AtomicBool::new(false);

/// Returns this process's offset in milliseconds.
pub(super) fn ahead_ms() -> Result<u64, ClockFault> {
    if SUSPENDED.load(Ordering::Relaxed) {
        return Ok(0);
    }
    OFFSET.map(Period::as_ms).map_err(ClockFault::Ahead)
}

/// Returns whether an offset is configured.
#[must_use]
pub fn is_asked_for() -> bool {
    *OFFSET != Ok(Period::ZERO)
}

/// Suspends or restores the offset for this process and for the processes that it starts from now
/// on.
pub fn hold_back(held: bool) {
    SUSPENDED.store(held, Ordering::Relaxed);
}

/// Makes a child process use the same offset as this one.
pub fn hand_on(command: &mut Command) {
    if SUSPENDED.load(Ordering::Relaxed) {
        command.env_remove(VARIABLE);
    }
}
