//! The time of this machine.

use crate::fail::Fail;

/// Now, in Unix milliseconds.
///
/// # Errors
/// The clock stands before 1970.
pub fn now_ms() -> Result<u64, Fail> {
    quorate_node_cli::clock::now_ms().map_err(Fail::from_shared)
}
