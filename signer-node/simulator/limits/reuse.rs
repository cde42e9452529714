//! Scripted attacks that try to use one reservation twice, or to have it forgotten. Each ends with
//! payments that spend whatever quota is left.

use std::collections::BTreeMap;

use quorate_cluster_testkit::people::sign_intent;
use quorate_core::testing::rng;
use quorate_node_state::id::RequestDigest;
use quorate_policy::amount::Amount;
use quorate_policy::intent::Intent;
use quorate_policy::quota_share::QuotaShare;
use tonic::codegen::Bytes;

use super::cluster::Cluster;
use super::policy::{LIMIT_COUNTERS, Limit, Request, UNIT};
use super::{MINUTE_MS, PROOF_MS, SKEW_MS, SLACK_MS, WINDOW_MS};
use crate::simulator::{show, treasury};

/// A limit that every number of holders divides.
const LIMIT: u64 = 60;

/// The threshold and the number of nodes of each cluster.
const SHAPES: [(usize, usize); 3] = [(2, 3), (2, 4), (3, 5)];

/// A hostile coordinator. The first nodes, one fewer than the threshold, are hostile too.
struct Attacker {
    cluster: Cluster,
    hostile: Vec<usize>,
    honest: Vec<usize>,
    /// The time, the input and the amount of each signature.
    signed: Vec<(u64, u64, u64)>,
}

impl Attacker {
    /// Starts a cluster in which the first honest node's clock is ahead of the others.
    fn new((threshold, nodes): (usize, usize), limit: Limit, skew_ms: u64) -> Self {
        let all = Vec::from_iter(0..nodes);
        let (hostile, honest) = all.split_at(threshold - 1);
        let mut offsets = vec![0; nodes];
        offsets[honest[0]] = skew_ms;
        let threshold = threshold as u16;
        let mut cluster = Cluster::new(&offsets, (threshold, limit), &[(&all, threshold)], rng(0));
        cluster.start_with_holders(&all);
        Self { cluster, hostile: hostile.to_vec(), honest: honest.to_vec(), signed: Vec::new() }
    }

    fn request(&mut self, amount: u64) -> Request {
        self.cluster.request(0, [amount, 0], None)
    }

    /// Returns the proofs of those nodes that agree to reserve a share.
    fn prove(&mut self, nodes: &[usize], request: &Request, share: QuotaShare) -> Vec<Bytes> {
        let sharing = self.cluster.active(0);
        let reserve =
            |node: &usize| self.cluster.reserve(*node, request, &sharing, [share; LIMIT_COUNTERS]);
        nodes.iter().filter_map(reserve).collect()
    }

    fn lies(&self, request: &Request) -> Vec<Bytes> {
        self.hostile.iter().map(|liar| self.cluster.false_proof(*liar, request)).collect()
    }

    fn record(&mut self, request: &Request) {
        self.signed.push((self.cluster.now_ms, request.payment.input, request.payment.amounts[0]));
    }

    /// Returns whether an honest node signs with the hostile ones.
    fn sign(&mut self, node: usize, request: &Request, proofs: &[Bytes]) -> bool {
        let signers = [&self.hostile[..], &[node]].concat();
        let proofs = [proofs, &self.lies(request)].concat();
        let is_signed = self.cluster.sign_now((node, &signers), request, &proofs);
        if is_signed {
            self.record(request);
        }
        is_signed
    }

    /// Spends the quota of these honest nodes, one after the other.
    fn spend(&mut self, nodes: &[usize]) {
        for node in nodes {
            for amount in [32, 16, 8, 4, 2, 1] {
                while self.total() <= 2 * LIMIT {
                    let request = self.request(amount);
                    if !self.sign(*node, &request, &[]) {
                        break;
                    }
                }
            }
        }
    }

    fn spend_all(&mut self) {
        self.spend(&self.honest.clone());
    }

    /// Returns the largest amount that one honest node can reserve alone.
    fn portion(&self) -> u64 {
        LIMIT / self.honest.len() as u64
    }

    /// Asks every node for a non-signing commitment, and every honest one for a refund.
    fn refund(&mut self, request: &Request) {
        let mut committed = self.hostile.clone();
        let honest = self.honest.iter();
        committed.extend(honest.filter(|node| self.cluster.commit_not_to_sign(**node, request)));
        let commit = |node: &usize| self.cluster.non_signing_commitment(*node, request, 0);
        let commitments = Vec::from_iter(committed.iter().map(commit));
        for node in &self.honest {
            self.cluster.refund(*node, request, &commitments);
        }
    }

    fn restart_all(&mut self) {
        self.honest.iter().for_each(|node| self.cluster.restart(*node));
    }

    /// Returns the most that was signed in any period to which the bound applies. Of the versions of
    /// one payment only the largest counts.
    fn total(&self) -> u64 {
        let total_from = |(start_ms, ..): &(u64, u64, u64)| {
            let period = *start_ms..start_ms + WINDOW_MS - SLACK_MS;
            let mut largest = BTreeMap::new();
            for (_, input, amount) in self.signed.iter().filter(|it| period.contains(&it.0)) {
                let known = largest.entry(input).or_insert(0);
                *known = *amount.max(known);
            }
            largest.values().sum()
        };
        self.signed.iter().map(total_from).max().unwrap_or(0)
    }
}

/// Runs an attack on a limit and on a budget in every cluster, and then spends the rest.
fn assert_bounded(name: &str, skew_ms: u64, attack: impl Fn(&mut Attacker)) {
    let totals = SHAPES.map(|shape| {
        [false, true].map(|is_budget| {
            let limit = Limit { amount: LIMIT, window_ms: WINDOW_MS, is_budget };
            let mut attacker = Attacker::new(shape, limit, skew_ms);
            attack(&mut attacker);
            attacker.spend_all();
            attacker.total()
        })
    });
    show(&format!("limits: {name}: signed {totals:?} of {LIMIT}"));
    let is_bounded = totals.as_flattened().iter().all(|total| (1..=LIMIT).contains(total));
    assert!(is_bounded, "{name}: signed {totals:?} of {LIMIT}");
}

#[test]
fn a_proof_of_zero_lowers_no_reservation() {
    assert_bounded("proofs of zero around a real one", 0, |it| {
        let (request, honest) = (it.request(it.portion()), it.honest.clone());
        it.prove(&honest, &request, QuotaShare::ZERO);
        let proofs = it.prove(&honest[..1], &request, QuotaShare::ENDLESS);
        it.prove(&honest, &request, QuotaShare::ZERO);
        assert!(it.sign(honest[1], &request, &proofs));

        let request = it.request(it.portion());
        let zeros = it.prove(&honest, &request, QuotaShare::ZERO);
        assert!(it.sign(honest[1], &request, &zeros));
        it.prove(&honest, &request, QuotaShare::ZERO);
        it.restart_all();
    });
}

#[test]
fn a_proof_covers_no_other_request_or_window() {
    assert_bounded("replayed proofs", 0, |it| {
        let (request, honest) = (it.request(it.portion()), it.honest.clone());
        let proofs = it.prove(&honest[..1], &request, QuotaShare::ENDLESS);
        it.spend(&honest[1..]);
        let version = it.cluster.request(0, [LIMIT, 0], Some(request.payment.input));
        for other in [it.request(it.portion()), version] {
            assert!(!it.sign(honest[1], &other, &proofs));
        }
        it.cluster.wait(WINDOW_MS - MINUTE_MS);
        assert!(!it.sign(honest[1], &request, &proofs));
    });
}

#[test]
fn a_proof_covers_no_other_counter() {
    assert_bounded("a proof on another counter", 0, |it| {
        let (amounts, honest) = ([it.portion() / 2; LIMIT_COUNTERS], it.honest.clone());
        let (request, sharing) = (it.cluster.request(0, amounts, None), it.cluster.active(0));
        let shares = [QuotaShare::ZERO, QuotaShare::ENDLESS];
        let proof = it.cluster.reserve(honest[0], &request, &sharing, shares).unwrap();
        it.spend_all();
        assert!(!it.sign(honest[1], &request, &[proof]));
    });
}

#[test]
fn a_refund_and_a_signature_exclude_each_other() {
    assert_bounded("a refund before the signature", 0, |it| {
        let (request, honest) = (it.request(it.portion()), it.honest.clone());
        let proofs = it.prove(&honest, &request, QuotaShare::ENDLESS);
        it.refund(&request);
        it.restart_all();
        assert!(honest.iter().all(|node| !it.sign(*node, &request, &proofs)));
    });
    assert_bounded("a refund after a signature on proofs alone", 0, |it| {
        let (request, honest) = (it.request(it.portion()), it.honest.clone());
        it.spend(&honest[1..]);
        let proofs = it.prove(&honest[..1], &request, QuotaShare::ENDLESS);
        assert!(it.sign(honest[1], &request, &proofs));
        it.restart_all();
        it.refund(&request);
    });
}

#[test]
fn versions_of_a_payment_free_no_quota() {
    assert_bounded("smaller, larger and refunded versions", 0, |it| {
        for node in it.honest.clone() {
            let first = it.request(1);
            assert!(it.sign(node, &first, &[]));
            for amount in [it.portion(), 1, LIMIT] {
                let version = it.cluster.request(0, [amount, 0], Some(first.payment.input));
                assert_eq!(it.sign(node, &version, &[]), amount < LIMIT);
            }
            let unsigned = it.cluster.request(0, [it.portion(), 0], Some(first.payment.input));
            it.prove(&[node], &unsigned, QuotaShare::ENDLESS);
            it.refund(&unsigned);
        }
        it.restart_all();
    });
}

#[test]
fn a_request_that_spends_two_inputs_joins_no_two_payments() {
    assert_bounded("a bridge between two payments", 0, |it| {
        for node in it.honest.clone() {
            let [first, second, mut bridge] = [it.portion(); 3].map(|amount| it.request(amount));
            let inputs = [second.payment.input, first.payment.input];
            let outputs = [(0, it.portion() * UNIT)];
            let raw_tx = treasury::bitcoin(&it.cluster.active(0).public, &inputs, &outputs, 2_000);
            bridge.intent = sign_intent(Intent { raw_tx, ..bridge.intent.intent().clone() });
            bridge.digest = RequestDigest::of(&bridge.intent);

            assert!(it.sign(node, &first, &[]));
            for _ in 0..2 {
                it.prove(&[node], &bridge, QuotaShare::ENDLESS);
                it.sign(node, &second, &[]);
            }
            it.refund(&bridge);
            it.sign(node, &second, &[]);
        }
    });
}

#[test]
fn a_late_signature_with_skewed_clocks_keeps_the_bound() {
    assert_bounded("the edge of the window", SKEW_MS, |it| {
        let (request, honest) = (it.request(it.portion()), it.honest.clone());
        let proofs = it.prove(&honest[..1], &request, QuotaShare::ENDLESS);
        it.cluster.wait(PROOF_MS + SKEW_MS);
        it.spend(&honest[1..]);
        assert!(it.sign(honest[1], &request, &proofs));
        it.cluster.wait(WINDOW_MS - SLACK_MS - MINUTE_MS);
        for _ in 0..8 {
            it.spend_all();
            it.cluster.wait(4 * MINUTE_MS);
        }
    });
}

#[test]
fn many_small_payments_gain_nothing_from_rounding() {
    assert_bounded("small payments with changing groups", 0, |it| {
        let honest = it.honest.clone();
        for turn in 0..=LIMIT as usize {
            let request = it.request(1);
            // Each issuer reserves the share that is right only if all holders take part.
            let amount = Amount::from_u64(it.cluster.limit.counted(1));
            let share = QuotaShare::of(amount, (honest.len() + it.hostile.len()) as u16);
            let proofs = it.prove(&honest[..=turn % honest.len()], &request, share);
            it.sign(honest[turn / 2 % honest.len()], &request, &proofs);
        }
    });
}

/// Has two honest nodes sign the largest payment that they will, and changes the quota holders at
/// every node between their signature shares.
fn sign_across_change(it: &mut Attacker, [first, second]: [usize; 2], holders: &[usize]) {
    let (signers, sharing) = ([&it.hostile[1..], &[first, second]].concat(), it.cluster.active(0));
    let mut open = Vec::new();
    for amount in [32, 16, 8, 4, 2, 1] {
        for _ in 0..2 {
            let request = it.request(amount);
            let (lies, commitment) = (it.lies(&request), it.cluster.commitment(second, &sharing));
            if it.cluster.sign_now((first, &signers), &request, &lies) {
                open.push((request, commitment.unwrap(), lies));
            }
        }
    }

    it.cluster.set_quota_holders(holders);
    it.cluster.wait(1);
    for (request, commitment, lies) in open {
        if it.cluster.sign((second, &signers), &request, (&sharing, &commitment), &lies) {
            it.record(&request);
        }
    }
}

#[test]
fn a_holder_that_is_removed_between_two_signature_shares_adds_nothing() {
    assert_bounded("a signer is removed from the holders", 0, |it| {
        let honest = it.honest.clone();
        let (removed, others) = honest.split_last().unwrap();
        it.spend(&honest[1..]);
        let holders = [&it.hostile[..], others].concat();
        sign_across_change(it, [honest[0], *removed], &holders);
    });
}

#[test]
fn a_holder_that_is_added_between_two_signature_shares_adds_nothing() {
    assert_bounded("a signer is added to the holders", 0, |it| {
        let honest = it.honest.clone();
        let (added, others) = honest.split_last().unwrap();
        it.cluster.start_with_holders(&[&it.hostile[..], others].concat());
        it.spend(&others[1..]);
        let holders = [&it.hostile[..], &honest].concat();
        sign_across_change(it, [*added, honest[0]], &holders);
    });
}
