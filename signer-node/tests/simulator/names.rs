//! A model of names: an idempotency key stands for one request, whatever a coordinator has forgotten or withholds. See docs/internals/simulator.md.

mod node;
mod rule;
mod world;

use rule::Rule;
use world::World;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// When every run begins.
const START_MS: u64 = 1_000 * DAY_MS;
/// How long a name is remembered: longer than any request lives.
const NAMES_MS: u64 = 40 * DAY_MS;

/// Runs when nobody breaks a rule.
const RUNS: u64 = 1_500;

#[test]
fn no_name_is_signed_twice() {
    let found = include_str!("names/seeds.txt");
    crate::every_run("no_name_is", found, RUNS, |seed| World::play(seed, None));
}

#[test]
fn every_broken_rule_of_names_is_found() {
    for rule in Rule::ALL {
        crate::is_found(&format!("{rule:?}"), |seed| World::play(seed, Some(rule)));
    }
}
