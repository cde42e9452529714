//! A model of the rolling limits that nodes enforce together, without cryptography, disks or
//! messages. Nodes, some of them malicious, reserve, issue proofs, sign, commit not to sign and
//! refund in any order that the coordinator chooses. After every signature the total signed is
//! checked against the limit. See docs/internals/simulator.md.
//!
//! Seconds stand for minutes and the limit is twelve units, so that short runs still hit many
//! boundary cases.

mod honest_coordinator;
mod node;
pub(super) mod rule;
mod world;

use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::{FIRST, show};
use honest_coordinator::HonestCoordinator;
use rule::Rule;
use world::{SETTINGS, Setting, World};

const SECOND_MS: u64 = 1_000;
/// The start time of every run; greater than any window length.
const START_MS: u64 = 36_000 * SECOND_MS;
const WINDOW_MS: u64 = 60 * SECOND_MS;
/// Lifetime of nonces after their commitment is issued.
const NONCE_MS: u64 = 6 * SECOND_MS;
/// Lifetime of a reservation proof.
const VOUCHER_MS: u64 = 4 * SECOND_MS;
/// Maximum clock skew between two nodes.
const SKEW_MS: u64 = 2 * SECOND_MS;
/// Maximum age of a reservation when its request is signed.
const SLACK_MS: u64 = NONCE_MS + VOUCHER_MS + SKEW_MS;
/// Retention of a request after it expires.
const KEEP_MS: u64 = 5 * SECOND_MS;
const LIMIT: u64 = 12;

/// Runs per setting with no rule broken.
const RUNS: u64 = 60;
/// Number of runs within which every broken rule must be detected.
const DETECTION_RUNS: u64 = 1_000;

#[test]
fn no_coordinator_gets_more_than_the_limit_signed() {
    let mut signatures = 0;
    for (number, setting) in SETTINGS.iter().enumerate() {
        for seed in FIRST..FIRST + RUNS {
            let (signed, broken) = World::play(seed, setting, None);
            assert_eq!(broken, None, "seed {seed}, setting {number}: {setting:?}");
            signatures += signed as u64;
        }
    }
    show(&format!("limits: {signatures} signatures"));
    assert!(signatures > RUNS * SETTINGS.len() as u64, "{signatures} signatures");
}

#[test]
fn every_broken_rule_of_limits_is_found() {
    for rule in Rule::ALL {
        let setting: &Setting = &SETTINGS[rule.favour().0];
        let mut runs = FIRST..FIRST + DETECTION_RUNS;
        let found = runs.find_map(|seed| Some((seed, World::play(seed, setting, Some(rule)).1?)));
        let (seed, broken) = found.unwrap_or_else(|| panic!("breaking {rule:?} was not detected"));
        show(&format!("limits: {rule:?} is found by run {seed}: {broken}"));
    }
}

/// With all nodes up, any payment up to the remaining limit passes, regardless of earlier payments
/// and of the key's committee.
#[test]
fn the_remaining_limit_can_be_paid() {
    let mut dice = SeededRng::new(FIRST);
    let (mut payments, mut divided) = (0, 0);
    for _ in 0..40 {
        let nodes = dice.between(2, 4) as usize;
        let everybody: Vec<usize> = (0..nodes).collect();
        let threshold = dice.between(2, nodes as u64) as u16;
        let mut committee = |_| {
            let members = dice.between(threshold.into(), nodes as u64);
            dice.some(&everybody, members as usize)
        };
        let committees: Vec<Vec<usize>> = (0..2).map(&mut committee).collect();
        let limit = *dice.pick(&[12, 60, 1_200]);
        let mut honest_coordinator = HonestCoordinator::new(nodes, threshold, &committees, limit);
        for _ in 0..12 {
            if dice.chance(300) {
                honest_coordinator.wait(dice.between(1, 60) * SECOND_MS);
            }
            let left = honest_coordinator.left();
            let key = dice.place(committees.len());
            let too_much = [left[0], left[1] + 1];
            assert_eq!(honest_coordinator.pay(key, too_much, &everybody), None, "{too_much:?}");
            let asked = left.map(|left| match dice.below(3) {
                0 => left,
                1 => dice.below(left + 1),
                _ => dice.below(left / 8 + 1),
            });
            let paid = honest_coordinator.pay(key, asked, &everybody);
            let vouched = paid.unwrap_or_else(|| panic!("{asked:?} of {left:?} did not pass"));
            payments += 1;
            divided += u64::from(vouched);
        }
    }
    show(&format!("limits: {payments} payments, {divided} of them with prior reservations"));
    assert!(0 < divided && divided < payments);
}

#[test]
fn offline_nodes_reduce_the_limit_by_their_quota_shares() {
    for nodes in 2..=4 {
        let everybody: Vec<usize> = (0..nodes).collect();
        for threshold in 2..=nodes {
            for up in threshold..=nodes {
                let committees = [everybody.clone()];
                let mut honest_coordinator =
                    HonestCoordinator::new(nodes, threshold as u16, &committees, LIMIT);
                let most = LIMIT * up as u64 / nodes as u64;
                let there = &everybody[..up];
                assert_eq!(honest_coordinator.pay(0, [most + 1, 0], there), None);
                assert!(
                    honest_coordinator.pay(0, [most, 0], there).is_some(),
                    "{most}, {up} of {nodes}"
                );
                assert_eq!(honest_coordinator.pay(0, [1, 0], there), None);
            }
        }
    }
}
