//! The number of entries that a preprocessing run makes.
//!
//! A *pool entry* is a single-use ECDSA presignature of one set of signers, and a *run* makes
//! several at once. `reduction` is the amount by which failed runs have lowered the maximum size.

use super::wire::MAX_BULK;

/// The size of runs while few signatures are in flight.
const LIGHT_BULK: u8 = 4;

/// Returns the size of a full run while this many signatures are in flight. A larger run saves
/// commits, but delays the signatures that wait for it or share the processor with it.
pub(super) fn bulk_size(in_flight: usize, reduction: u8) -> u8 {
    let in_flight = u8::try_from(in_flight).unwrap_or(u8::MAX);
    in_flight.max(LIGHT_BULK).min(MAX_BULK.saturating_sub(reduction))
}

/// Returns the number of entries to make now for a pool that is below its goal. While the pool is
/// in use and at least half full, it waits until a run of the `largest` size fits.
pub(super) fn run_size(size: usize, goal: usize, largest: u8, is_idle: bool) -> Option<u8> {
    let missing = goal.saturating_sub(size);
    let count = u8::try_from(missing).unwrap_or(u8::MAX).min(largest);
    (count == largest || missing >= size || is_idle).then_some(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_in_use_is_refilled_in_full_runs_and_never_runs_dry() {
        let cases = [
            // Size, goal, largest run, idle, and the expected run.
            (31, 32, 16, false, None),
            (17, 32, 16, false, None),
            (16, 32, 16, false, Some(16)),
            (0, 300, 16, false, Some(16)),
            (31, 32, 16, true, Some(1)),
            (1, 2, 16, false, Some(1)),
            (0, 5, 16, false, Some(5)),
            // Failed runs have lowered the largest size to one.
            (31, 32, 1, false, Some(1)),
        ];
        for (size, goal, largest, is_idle, expected) in cases {
            assert_eq!(run_size(size, goal, largest, is_idle), expected, "{size} of {goal}");
        }
    }

    #[test]
    fn runs_grow_with_the_load() {
        assert_eq!([0, 1, 9, 16, 1_000].map(|load| bulk_size(load, 0)), [4, 4, 9, 16, 16]);
        assert_eq!([0, 1_000].map(|load| bulk_size(load, 15)), [1, 1]);
    }
}
