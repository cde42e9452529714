//! The system clock.

use quorate_clock::wall_ms;

use crate::fail::Fail;

/// Returns the current time in Unix milliseconds.
///
/// # Errors
/// The clock is set before 1970.
pub fn now_ms() -> Result<u64, Fail> {
    wall_ms().map_err(|fault| Fail::failed(fault).hint("set the clock of this machine"))
}
