//! A model of transfers: whatever a relayer and a coordinator claim or withhold, no transfer is paid
//! twice unless approvers allowed a new round, and nothing pays under the idempotency key of a
//! closed transfer. See docs/internals/simulator.md.

mod budgets;
mod chain;
mod closing;
mod cluster;
mod holders;
mod members;
mod requests;
pub(super) mod rule;
mod scenarios;
mod script;
mod search;
mod setting;
mod world;

use parking_lot::Mutex;

use rule::Rule;
use world::World;

use crate::simulator::counters::TransferCounters;
use crate::simulator::{assert_detected_by, every_run, number, show};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Number of runs with no rule broken.
const RUNS: u64 = 27;

#[test]
fn no_transfer_is_paid_twice() {
    let total = Mutex::new(TransferCounters::default());
    let detecting = Rule::DETECTED_BY.map(|(_, seed)| seed);
    every_run("transfers::no_transfer_is", ("", RUNS), &detecting, |seed| {
        let (counters, report) = World::play(seed, None);
        total.lock().add(&counters);
        report
    });
    let total = total.into_inner();
    show(&format!("transfers: {total}"));
    if number("QUORATE_SIM_SEED").is_none() {
        total.assert_coverage();
    }
}

#[expect(dead_code, reason = "a test of the woven copy")]
fn every_broken_transfer_rule_is_found() {
    for (rule, seed) in Rule::DETECTED_BY {
        assert_detected_by(rule.into(), seed, |seed| World::play(seed, Some(rule)).1);
    }
}
