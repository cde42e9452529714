//! A model of idempotency keys: each identifies one request, whatever a coordinator forgets or
//! withholds. See docs/internals/simulator.md.

mod node;
pub(super) mod rule;
mod world;

use rule::Rule;
use world::World;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// The start time of every run.
const START_MS: u64 = 1_000 * DAY_MS;
/// Retention of an idempotency key; longer than any request's lifetime.
const RETENTION_MS: u64 = 40 * DAY_MS;

/// Number of runs with no rule broken.
const RUNS: u64 = 1_500;

#[test]
fn no_idempotency_key_is_signed_twice() {
    let found = include_str!("idempotency/seeds.txt");
    crate::simulator::every_run("no_idempotency_key_is", found, RUNS, |seed| {
        World::play(seed, None)
    });
}

#[test]
fn every_broken_idempotency_rule_is_found() {
    for rule in Rule::ALL {
        crate::simulator::assert_detected(&format!("{rule:?}"), |seed| {
            World::play(seed, Some(rule))
        });
    }
}
