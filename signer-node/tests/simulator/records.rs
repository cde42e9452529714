//! A model of what people decide, and of how it is handed on. See docs/internals/simulator.md.

mod checks;
mod end;
mod facts;
mod node;
mod people;
mod rule;
mod world;

use rule::Rule;
use world::World;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
/// 2026-12-01T00:00:00Z: when every run begins.
const START_MS: u64 = 1_796_083_200_000;
/// How long people's signatures are in force.
const LIFE_MS: u64 = 24 * HOUR_MS;
/// How far right clocks, and what is signed by them, are apart at most.
const SKEW_MS: u64 = 10 * MINUTE_MS;

/// Runs when nobody breaks a rule.
const RUNS: u64 = 8;

#[test]
fn what_people_decide_holds_at_every_node() {
    let found = include_str!("records/seeds.txt");
    crate::every_run("what_people_decide", found, RUNS, |seed| World::play(seed, None));
}

#[test]
fn every_broken_rule_of_records_is_found() {
    for rule in Rule::ALL {
        crate::is_found(&format!("{rule:?}"), |seed| World::play(seed, Some(rule)));
    }
}
