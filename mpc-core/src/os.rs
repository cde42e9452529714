//! The operating system's random generator, for callers. No protocol uses it directly.

use rand_core::{CryptoRng, UnwrapErr};

/// The operating system's generator, in the form that this crate's functions take.
///
/// Drawing from it panics if the system cannot supply randomness: there is no safe way to continue.
#[must_use]
pub fn os_rng() -> impl CryptoRng {
    UnwrapErr(getrandom::SysRng)
}
