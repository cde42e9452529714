//! An honest coordinator: it reads every node's remaining quota, and has the largest possible group
//! reserve each payment.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::testing::rng;
use quorate_policy::amount::Amount;
use quorate_policy::division::Divisor;
use quorate_policy::quota_share::QuotaShare;

use super::WINDOW_MS;
use super::cluster::Cluster;
use super::policy::{LIMIT_COUNTERS, Limit, Request};

/// The holders that reserve a payment on one limit counter, and the quota share of each.
type Division = (BTreeSet<u16>, QuotaShare);

pub(super) struct HonestCoordinator {
    pub(super) cluster: Cluster,
    divisor: Divisor,
    /// The time and amounts of each payment.
    paid: Vec<(u64, [u64; LIMIT_COUNTERS])>,
}

impl HonestCoordinator {
    /// Creates one key per committee, all with the cluster's threshold.
    pub(super) fn new(nodes: usize, threshold: u16, committees: &[Vec<usize>], limit: u64) -> Self {
        let keys = committees.iter().map(|members| (members.as_slice(), threshold));
        let keys = Vec::from_iter(keys);
        let limit = Limit::new(limit, WINDOW_MS);
        let cluster = Cluster::new(&vec![0; nodes], (threshold, limit), &keys, rng(0));
        Self { cluster, divisor: Divisor { holders: nodes as u16, threshold }, paid: Vec::new() }
    }

    /// Returns the remainder of each limit, computed from the list of payments.
    pub(super) fn left(&self) -> [u64; LIMIT_COUNTERS] {
        let is_recent = |at_ms: u64| at_ms + WINDOW_MS >= self.cluster.now_ms;
        let recent = self.paid.iter().filter(|(at_ms, _)| is_recent(*at_ms));
        let limits = [self.cluster.limit.amount; LIMIT_COUNTERS];
        recent.fold(limits, |left, (_, paid)| [left[0] - paid[0], left[1] - paid[1]])
    }

    /// Signs a payment with only the nodes in `up`. Returns its request, or `None` if they have too
    /// little quota.
    pub(super) fn pay(
        &mut self,
        key: usize,
        amounts: [u64; LIMIT_COUNTERS],
        up: &[usize],
    ) -> Option<Request> {
        let request = self.cluster.request(key, amounts, None);
        let divisions = [self.divide(&request, 0, up)?, self.divide(&request, 1, up)?];
        self.sign(&request, &divisions, up);
        self.paid.push((self.cluster.now_ms, amounts));
        Some(request)
    }

    /// Signs a request that needs no remaining quota, with equal shares from all nodes in `up`.
    pub(super) fn sign_with_all(&mut self, request: &Request, up: &[usize]) {
        let divisions = request.payment.amounts.map(|amount| {
            let group = up.iter().map(|node| *node as u16).collect();
            (group, self.divisor.share(self.counted(amount), up.len() as u16))
        });
        self.sign(request, &divisions, up);
    }

    fn counted(&self, amount: u64) -> Amount {
        Amount::from_u64(self.cluster.limit.counted(amount))
    }

    fn divide(&mut self, request: &Request, counter: usize, up: &[usize]) -> Option<Division> {
        let remaining =
            |node: &usize| (*node as u16, self.cluster.remaining_quota(*node, request)[counter]);
        let remaining: BTreeMap<u16, QuotaShare> = up.iter().map(remaining).collect();
        self.divisor.divide(self.counted(request.payment.amounts[counter]), &remaining)
    }

    /// Has the last members in `up` sign. The other holders of the divisions give proofs, as do the
    /// signers if one of them is outside a division.
    fn sign(&mut self, request: &Request, divisions: &[Division; LIMIT_COUNTERS], up: &[usize]) {
        let sharing = self.cluster.active(request.payment.key);
        let members = sharing.members.iter().copied().filter(|node| up.contains(node));
        let signers = Vec::from_iter(members.rev().take(sharing.threshold().into()));
        let is_in = |(group, _): &Division, node: usize| group.contains(&(node as u16));
        let all_signers_reserve =
            signers.iter().all(|node| divisions.iter().all(|division| is_in(division, *node)));

        let mut proofs = Vec::new();
        for &node in up.iter().filter(|node| !(all_signers_reserve && signers.contains(node))) {
            let quota_shares = divisions
                .each_ref()
                .map(|division| if is_in(division, node) { division.1 } else { QuotaShare::ZERO });
            let proof = self.cluster.reserve(node, request, &sharing, quota_shares);
            proofs.push(proof.expect("a holder reserves its quota share"));
        }
        for &signer in &signers {
            let is_signed = self.cluster.sign_now((signer, &signers), request, &proofs);
            assert!(is_signed, "node {signer} refused its quota share");
        }
    }
}
