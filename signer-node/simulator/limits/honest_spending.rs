//! The amounts that honest nodes and an honest coordinator can spend.

use quorate_policy::amount::Amount;
use quorate_policy::quota_share::QuotaShare;
use quorate_testkit::size::quick_or_full;

use super::honest_coordinator::HonestCoordinator;
use super::policy::{LIMIT_COUNTERS, UNIT};
use super::{LIMIT, PROOF_MS, SKEW_MS, WINDOW_MS};
use crate::simulator::FIRST;
use crate::simulator::seeded_rng::SeededRng;

/// The threshold, the number of the key's members, and the number of quota holders.
const CLUSTERS: [(u16, usize, usize); 4] = [(2, 3, 3), (2, 4, 4), (3, 5, 5), (2, 3, 4)];

/// Returns a coordinator for a cluster with one key, and all the nodes.
fn start(
    (threshold, members, nodes): (u16, usize, usize),
    limit: u64,
) -> (HonestCoordinator, Vec<usize>) {
    let committees = [Vec::from_iter(0..members)];
    (HonestCoordinator::new(nodes, threshold, &committees, limit), Vec::from_iter(0..nodes))
}

/// Asserts that `most` is the largest payment that passes, and makes it.
#[track_caller]
fn assert_largest_payment(coordinator: &mut HonestCoordinator, most: u64, up: &[usize]) {
    assert!(coordinator.pay(0, [most + 1, 0], up).is_none(), "more than {most} with {up:?}");
    assert!(coordinator.pay(0, [most, 0], up).is_some(), "less than {most} with {up:?}");
}

/// Asserts that each node has reserved this many units on the first limit counter.
#[track_caller]
fn assert_used(coordinator: &mut HonestCoordinator, expected: [u64; 3]) {
    let used = [0, 1, 2].map(|node| coordinator.cluster.used(node));
    assert_eq!(used, expected.map(|units| QuotaShare::of(Amount::from_u64(units * UNIT), 1)));
}

#[test]
fn the_whole_limit_passes_in_one_payment() {
    for cluster in CLUSTERS {
        let (mut coordinator, everybody) = start(cluster, LIMIT);
        assert_largest_payment(&mut coordinator, LIMIT, &everybody);
        assert!(coordinator.pay(0, [1, 0], &everybody).is_none());
    }
}

#[test]
fn the_whole_limit_passes_in_small_payments() {
    let payments = quick_or_full(50, 1_000);
    for cluster in CLUSTERS {
        let (mut coordinator, everybody) = start(cluster, payments);
        for paid in 0..payments {
            assert!(coordinator.pay(0, [1, 0], &everybody).is_some(), "{paid} in {cluster:?}");
        }
        assert!(coordinator.pay(0, [1, 0], &everybody).is_none());
    }
}

#[test]
fn fee_bumps_count_once_at_every_holder() {
    for cluster in CLUSTERS {
        let (mut coordinator, everybody) = start(cluster, LIMIT);
        let first = coordinator.pay(0, [LIMIT - 2, 0], &everybody).unwrap().payment;
        for _ in 0..3 {
            let bump = coordinator.cluster.request(0, first.amounts, Some(first.input));
            coordinator.sign_with_all(&bump, &everybody);
        }
        assert_largest_payment(&mut coordinator, 2, &everybody);
    }
}

/// With all nodes up, any payment up to the remaining limit passes, regardless of earlier payments
/// and of the key's committee.
#[test]
fn the_remaining_limit_can_be_paid() {
    let mut dice = SeededRng::new(FIRST);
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
        let mut coordinator = HonestCoordinator::new(nodes, threshold, &committees, limit);
        for _ in 0..12 {
            if dice.chance(300) {
                coordinator.cluster.wait(dice.between(1, 60) * WINDOW_MS / 60);
            }
            let left = coordinator.left();
            let key = dice.place(committees.len());
            let too_much = [left[0], left[1] + 1];
            assert!(coordinator.pay(key, too_much, &everybody).is_none(), "{too_much:?}");
            let asked = left.map(|left| match dice.below(3) {
                0 => left,
                1 => dice.below(left + 1),
                _ => dice.below(left / 8 + 1),
            });
            if asked != [0, 0] {
                let paid = coordinator.pay(key, asked, &everybody);
                assert!(paid.is_some(), "{asked:?} of {left:?} did not pass");
            }
        }
    }
}

#[test]
fn with_m_of_n_holders_up_the_fraction_m_minus_f_of_n_minus_f_passes() {
    for nodes in 2..=5 {
        for threshold in 2..=nodes {
            for up in threshold..=nodes {
                let (mut coordinator, everybody) = start((threshold as u16, nodes, nodes), LIMIT);
                let liars = threshold - 1;
                let most = LIMIT * (up - liars) as u64 / (nodes - liars) as u64;
                assert_largest_payment(&mut coordinator, most, &everybody[..up]);
                assert!(coordinator.pay(0, [1, 0], &everybody[..up]).is_none());
            }
        }
    }
}

/// The last node has no quota, and is one of the signers.
#[test]
fn a_new_or_restored_holder_costs_as_much_as_one_that_is_away() {
    for (cluster, most) in [((2, 3, 3), 6), ((2, 4, 4), 8), ((3, 5, 5), 8)] {
        for is_new in [true, false] {
            let (mut coordinator, everybody) = start(cluster, LIMIT);
            let (last, others) = everybody.split_last().unwrap();
            if is_new {
                coordinator.cluster.start_with_holders(others);
                coordinator.cluster.set_quota_holders(&everybody);
            } else {
                coordinator.cluster.restore(*last);
            }
            coordinator.cluster.wait(3 * SKEW_MS);
            assert_largest_payment(&mut coordinator, most, &everybody);
        }
    }
}

#[test]
fn a_payment_made_while_a_holder_is_away_counts_more_until_it_leaves_the_window() {
    for (cluster, counted) in [((2, 3, 3), 8), ((2, 4, 4), 6), ((3, 5, 5), 6)] {
        let (mut coordinator, everybody) = start(cluster, LIMIT);
        coordinator.pay(0, [4, 0], &everybody[1..]).unwrap();
        assert_largest_payment(&mut coordinator, LIMIT - counted, &everybody);
        coordinator.cluster.wait(WINDOW_MS + WINDOW_MS / 30);
        assert_largest_payment(&mut coordinator, LIMIT, &everybody);
    }
}

#[test]
fn a_rescue_is_divided_like_any_payment_and_recorded_beyond_the_quota() {
    let (mut coordinator, everybody) = start((2, 3, 3), LIMIT);
    let small = coordinator.cluster.request(0, [3, 0], None).into_rescue();
    coordinator.sign_with_all(&small, &everybody);
    assert_used(&mut coordinator, [1, 1, 1]);
    assert_largest_payment(&mut coordinator, LIMIT - 3, &everybody);

    let large = coordinator.cluster.request(0, [30, 0], None).into_rescue();
    coordinator.sign_with_all(&large, &everybody);
    assert_used(&mut coordinator, [14, 14, 14]);
    coordinator.cluster.restart(0);

    let with_one_away = coordinator.cluster.request(0, [3, 0], None).into_rescue();
    coordinator.sign_with_all(&with_one_away, &[1, 2]);
    assert_used(&mut coordinator, [14, 16, 16]);
}

#[test]
fn a_rescue_needs_no_holders_and_no_usable_proofs() {
    let (mut coordinator, _) = start((2, 3, 3), LIMIT);
    let cluster = &mut coordinator.cluster;
    cluster.start_with_holders(&[0, 1]);
    let sharing = cluster.active(0);
    let bounded = cluster.request(0, [4, 0], None);
    let rescue = cluster.request(0, [40, 0], None).into_rescue();
    let mut prove = |request| {
        cluster.reserve(1, request, &sharing, [QuotaShare::ZERO; LIMIT_COUNTERS]).unwrap()
    };
    let proofs = [prove(&bounded), prove(&rescue)];
    cluster.wait(PROOF_MS + 1);

    // Only one of the signers is a holder. One proof is for another request, and both have expired.
    for (request, is_signed) in [(&bounded, false), (&rescue, true)] {
        for node in [0, 2] {
            let commitment = cluster.commitment(node, &sharing).unwrap();
            let package = (&*sharing, &commitment);
            let signs = cluster.sign_with_any_proofs((node, &[0, 2]), request, package, &proofs);
            assert_eq!(signs, is_signed, "node {node}");
        }
    }
    assert_used(&mut coordinator, [20, 0, 0]);
}
