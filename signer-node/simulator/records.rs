//! A model of governance records and their replication. See docs/internals/simulator.md.

mod calls;
mod checks;
mod end;
mod facts;
pub(super) mod governors;
mod host;
mod keys;
mod retirement;
pub(super) mod rule;
mod world;

use rule::Rule;
use world::World;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
/// The start time of every run: 2026-12-01T00:00:00Z.
const START_MS: u64 = 1_796_083_200_000;
/// Lifetime of a signed statement.
const LIFE_MS: u64 = 24 * HOUR_MS;
/// Maximum skew between correct clocks, and between the times that they put in statements.
const SKEW_MS: u64 = 10 * MINUTE_MS;

/// Number of runs with no rule broken.
const RUNS: u64 = 12;

#[test]
fn governance_actions_hold_at_every_node() {
    let found = include_str!("records/seeds.txt");
    let detecting = Rule::DETECTED_BY.map(|(_, seed)| seed);
    crate::simulator::every_run("governance_actions_hold", (found, RUNS), &detecting, |seed| {
        World::play(seed, None)
    });
}

#[expect(dead_code, reason = "a test of the woven copy")]
fn every_broken_rule_of_records_is_found() {
    for (rule, seed) in Rule::DETECTED_BY {
        crate::simulator::assert_detected_by(rule.into(), seed, |seed| {
            World::play(seed, Some(rule))
        });
    }
}
