//! The system clock.

use crate::fail::Fail;

/// Returns the current time in Unix milliseconds.
///
/// # Errors
/// The clock is set before 1970.
pub fn now_ms() -> Result<u64, Fail> {
    quorate_node_cli::clock::now_ms().map_err(Fail::from_shared)
}
