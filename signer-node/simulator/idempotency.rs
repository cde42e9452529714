//! A model of idempotency keys: each identifies one request, whatever a coordinator forgets or
//! withholds. See docs/internals/simulator.md.

mod blocked_key;
pub(super) mod calls;
pub(super) mod rule;
mod setting;
mod world;

use rule::Rule;
use world::World;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// The time at which every cluster is set up: 2026-12-01T00:00:00Z.
const START_MS: u64 = 1_796_083_200_000;
/// Retention of an idempotency key; longer than any request's lifetime.
const RETENTION_MS: u64 = 40 * DAY_MS;

/// Number of runs with no rule broken.
const RUNS: u64 = 200;

#[test]
fn no_idempotency_key_is_signed_twice() {
    let found = include_str!("idempotency/seeds.txt");
    let detecting = Rule::DETECTED_BY.map(|(_, seed)| seed);
    crate::simulator::every_run("no_idempotency_key_is", (found, RUNS), &detecting, |seed| {
        World::play(seed, None)
    });
}

#[expect(dead_code, reason = "a test of the woven copy")]
fn every_broken_idempotency_rule_is_found() {
    for (rule, seed) in Rule::DETECTED_BY {
        crate::simulator::assert_detected_by(rule.into(), seed, |seed| {
            World::play(seed, Some(rule))
        });
    }
}
