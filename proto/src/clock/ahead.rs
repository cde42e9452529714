//! Clocks that are ahead of the machine's, so that tests see what months do to a cluster. Only builds with debug assertions have them.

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

/// How far the clocks of a process are ahead, such as `30d`.
const VARIABLE: &str = "QUORATE_CLOCK_AHEAD";

static ASKED_FOR: LazyLock<Result<Period, TimeError>> =
    LazyLock::new(|| match env::var(VARIABLE) {
        Ok(text) => Period::parse(&text),
        Err(VarError::NotPresent) => Ok(Period::ZERO),
        Err(VarError::NotUnicode(_)) => Err(TimeError::BadPeriod),
    });

static HELD_BACK: AtomicBool = AtomicBool::new(false);

/// How far this process is ahead, in milliseconds.
pub(super) fn ahead_ms() -> Result<u64, ClockFault> {
    if HELD_BACK.load(Ordering::Relaxed) {
        return Ok(0);
    }
    ASKED_FOR.map(Period::as_ms).map_err(ClockFault::Ahead)
}

/// Whether this process has been asked to be ahead.
#[must_use]
pub fn is_asked_for() -> bool {
    *ASKED_FOR != Ok(Period::ZERO)
}

/// Has this process, and those that it starts from now on, go by the machine's own clocks for now, or no longer.
pub fn hold_back(held: bool) {
    HELD_BACK.store(held, Ordering::Relaxed);
}

/// Has a process that is about to be started go by the same clocks as this one.
pub fn hand_on(command: &mut Command) {
    if HELD_BACK.load(Ordering::Relaxed) {
        command.env_remove(VARIABLE);
    }
}
