//! A model of the rolling limits that nodes enforce together, without ceremonies or messages. Real
//! node states, beside hostile nodes, reserve, issue proofs, sign, commit not to sign and refund in
//! any order that the coordinator chooses. After every signature the total signed is checked against
//! the limit. See docs/internals/simulator.md.
//!
//! The limit is twelve units, so that short runs still hit many boundary cases.

mod cluster;
mod exhaustion;
mod honest_coordinator;
mod honest_spending;
mod model;
mod policy;
mod reuse;
pub(super) mod rule;
mod world;

use quorate_core::testing::rng;
use quorate_policy::quota_share::QuotaShare;

use crate::simulator::counters::LimitCounters;
use crate::simulator::{FIRST, Report, assert_detected_by, is_full_size, seeds, show};
use cluster::Cluster;
use policy::{LIMIT_COUNTERS, Limit, Payment, Request};
use rule::Rule;
use world::{SETTINGS, World};

const MINUTE_MS: u64 = 60_000;
const WINDOW_MS: u64 = 120 * MINUTE_MS;
/// A window in which requests are archived while their spending still counts.
const LONG_WINDOW_MS: u64 = 36 * WINDOW_MS;
const LIMIT: u64 = 12;

// The documented bounds, repeated here so that the check does not depend on the node's constants.
/// Lifetime of nonces after their commitment is issued.
const NONCE_MS: u64 = 15 * MINUTE_MS;
/// Lifetime of a reservation proof.
const PROOF_MS: u64 = 5 * MINUTE_MS;
/// Maximum clock skew between two nodes.
const SKEW_MS: u64 = 5 * MINUTE_MS;
/// Maximum age of a reservation when its request is signed.
const SLACK_MS: u64 = NONCE_MS + PROOF_MS + SKEW_MS;

/// Runs per setting with no rule broken.
const RUNS: u64 = 5;

#[test]
fn no_coordinator_gets_more_than_the_limit_signed() {
    let mut total = LimitCounters::default();
    for (number, setting) in SETTINGS.iter().enumerate() {
        let (seeds, before) = (seeds("", RUNS), total.signatures);
        for seed in &seeds {
            let (counters, broken) = World::play(*seed, setting, None);
            assert_eq!(broken, None, "seed {seed}, setting {number}: {setting:?}");
            total.add(&counters);
        }
        let signatures = total.signatures - before;
        if is_full_size() {
            assert!(signatures > seeds.len() as u64, "{signatures} signatures in setting {number}");
        }
    }
    show(&format!("limits: {total}"));
    total.assert_coverage();
}

#[expect(dead_code, reason = "a test of the woven copy")]
fn every_broken_rule_of_limits_is_found() {
    for rule in Rule::ALL {
        let Some((setting, _)) = rule.favour() else {
            exhaustion::assert_exceeds_limit_without(rule);
            continue;
        };
        // At full size, the test above runs these seeds in every setting with no rule broken.
        assert!((FIRST..FIRST + RUNS).contains(&rule.detecting_seed()), "{rule:?}");
        assert_detected_by(rule.into(), rule.detecting_seed(), |seed| {
            let (_, broken) = World::play(seed, &SETTINGS[setting], Some(rule));
            Report { broken, trace: Vec::new() }
        });
    }
}

/// A non-signing commitment also holds for sharings that the node joins later, so the restore must
/// be recorded even if the backup lacks the key, or has no key at all.
#[test]
fn a_node_restored_without_the_key_keeps_its_non_signing_commitment() {
    // Node 2 commits not to sign a request for the first key, and has a share only of the second.
    let both: [(&[usize], u16); 2] = [(&[0, 1], 2), (&[1, 2], 2)];
    for keys in [&both[..], &both[..1]] {
        let limit = Limit::new(LIMIT, WINDOW_MS);
        let mut cluster = Cluster::new(&[0; 3], (2, limit), keys, rng(0));
        let request = |cluster: &Cluster, number| {
            let payment = Payment { number, input: number, key: 0, amounts: [2, 0] };
            let lifetime = (cluster.now_ms, cluster.now_ms + WINDOW_MS);
            Request::new(payment, &cluster.active(0).public, lifetime)
        };
        let committed = request(&cluster, 1);
        assert!(cluster.commit_not_to_sign(2, &committed));
        cluster.wait(3 * SKEW_MS);
        cluster.restore(2);
        cluster.activate(0, 2, &[0, 1, 2]);
        cluster.wait(3 * SKEW_MS);
        let (later, sharing) = (request(&cluster, 2), cluster.active(0));
        let is_signed = [committed, later].map(|request| {
            let reserve = |node| {
                cluster.reserve(node, &request, &sharing, [QuotaShare::ENDLESS; LIMIT_COUNTERS])
            };
            let proofs = [0, 1].map(reserve).map(Option::unwrap);
            let commitment = cluster.commitment(2, &sharing).unwrap();
            cluster.sign((2, &[0, 2]), &request, (&sharing, &commitment), &proofs)
        });
        assert_eq!(is_signed, [false, true], "{} keys in the backup", keys.len() - 1);
    }
}
