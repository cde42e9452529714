//! An honest coordinator: it reads every node's remaining quota and divides each payment so that it
//! passes.

use std::collections::BTreeMap;

use quorate_core::testing::rng;
use quorate_policy::amount::Amount;
use quorate_policy::division::{Quorum, RemainingQuotas, divide, passes};
use quorate_policy::quota_share::QuotaShare;

use super::WINDOW_MS;
use super::cluster::Cluster;
use super::policy::{LIMIT_COUNTERS, Limit, Payment, Request, UNIT};

pub(super) struct HonestCoordinator {
    cluster: Cluster,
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
        Self { cluster, paid: Vec::new() }
    }

    pub(super) fn wait(&mut self, ms: u64) {
        self.cluster.wait(ms);
    }

    /// Returns the remainder of each limit, computed from the list of payments.
    pub(super) fn left(&self) -> [u64; LIMIT_COUNTERS] {
        let is_recent = |at_ms: u64| at_ms + WINDOW_MS >= self.cluster.now_ms;
        let recent = self.paid.iter().filter(|(at_ms, _)| is_recent(*at_ms));
        let limits = [self.cluster.limit.amount; LIMIT_COUNTERS];
        recent.fold(limits, |left, (_, paid)| [left[0] - paid[0], left[1] - paid[1]])
    }

    /// Signs a payment with only the nodes in `up`. Returns whether prior reservations were needed,
    /// or `None` if the payment does not pass.
    pub(super) fn pay(
        &mut self,
        key: usize,
        amounts: [u64; LIMIT_COUNTERS],
        up: &[usize],
    ) -> Option<bool> {
        let (cluster, number) = (&mut self.cluster, self.paid.len() as u64);
        let (sharing, now_ms) = (cluster.active(key), cluster.now_ms);
        let payment = Payment { number, input: number, key, amounts };
        let request = Request::new(payment, &sharing.public, (now_ms, now_ms + WINDOW_MS));
        let mut quotas = amounts.map(|asked| RemainingQuotas {
            asked: Amount::from_u64(asked * UNIT),
            rooms: BTreeMap::new(),
        });
        for node in up {
            for (limit_counter, remaining) in
                quotas.iter_mut().zip(cluster.remaining_quota(*node, &request))
            {
                limit_counter.rooms.insert(*node as u16, remaining);
            }
        }
        let threshold = sharing.threshold();
        let fits = |limit_counter: &RemainingQuotas| {
            limit_counter.asked <= passes(limit_counter.rooms.values().copied(), threshold)
        };
        let members = sharing.members.iter().filter(|node| up.contains(node));
        let members = members.map(|node| *node as u16).collect();
        let division = divide(&Quorum { members, threshold, highest: threshold }, &quotas);
        assert_eq!(division.is_some(), quotas.iter().all(fits), "`passes` and `divide` must agree");
        let division = division?;
        let mut proofs = Vec::new();
        if let Some(quota_shares) = &division.parts {
            for node in up {
                let quota_share = |limit_counter: usize| {
                    quota_shares[limit_counter].get(&(*node as u16)).copied()
                };
                let quota_shares = core::array::from_fn(|limit_counter| {
                    quota_share(limit_counter).unwrap_or(QuotaShare::ZERO)
                });
                let proof = cluster.reserve(*node, &request, &sharing, quota_shares);
                proofs.push(proof.expect("a node can reserve the quota that it reported"));
            }
        }
        let signers = division.signers.iter().take(threshold.into());
        let signers: Vec<usize> = signers.map(|node| usize::from(*node)).collect();
        for &signer in &signers {
            let commitment = cluster.commitment(signer, &sharing).expect("a member has a share");
            let is_signed =
                cluster.sign((signer, &signers), &request, (&sharing, &commitment), &proofs);
            assert!(is_signed, "a signer refused its assigned part");
        }
        self.paid.push((now_ms, amounts));
        Some(division.parts.is_some())
    }
}
