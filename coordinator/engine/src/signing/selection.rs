//! Signer selection: ranks the members of a key by their past behaviour, remaining quota and
//! latency.

use std::{
    collections::BTreeSet,
    sync::{Arc, PoisonError, atomic::Ordering},
};

use quorate_core::id::Purpose;
use quorate_policy::{quota_holders::QuotaHolderHistory, wallet_selector::wallet_id};

use super::{Signing, SigningJob};
use crate::{clock, division::Nodes, keys::Key, links::Link};

/// A node is far if its round-trip time exceeds four times the nearest node's by this many
/// microseconds.
const FAR_US: u64 = 100_000;

/// Time for which a node is deprioritised for a wallet if it has no remaining quota and cannot
/// report its usage, in milliseconds.
const OUT_OF_QUOTA_MS: u64 = 30_000;

impl Signing {
    /// Returns whether a node is connected and not silent.
    pub(crate) fn is_available(&self, index: u16) -> bool {
        self.links.get(index).is_some_and(|link| !link.is_silent(self.config.answer_timeout))
    }

    /// Returns the connected members of a key that are neither drained nor silent.
    pub(super) fn members(&self, key: &Key) -> Vec<Arc<Link>> {
        let links = key.package.nodes().values();
        let links = links.filter_map(|node| self.links.by_node(node));
        let links = links.filter(|link| !link.is_silent(self.config.answer_timeout));
        links.filter(|link| !self.is_drained(link.index())).collect()
    }

    /// Returns whether enough members of a key can be asked to sign.
    pub(crate) fn has_quorum(&self, key: &Key) -> bool {
        self.members(key).len() >= usize::from(key.package.params().threshold())
    }

    /// Returns whether enough of these holders of a key can sign together. Disputes concern only
    /// ECDSA.
    pub(crate) fn has_signer_set(&self, key: &Key, holders: &[u16]) -> bool {
        let size = usize::from(key.package.params().threshold());
        if holders.len() < size || key.package.purpose() != Purpose::Ecdsa {
            return holders.len() >= size;
        }
        let links = self.links.all().into_iter();
        let links = links.map(|link| (link.index(), link)).collect();
        self.disputes.exclusions(&links).pick(holders, size).is_some()
    }

    /// Returns the state of the nodes, as input for evaluating a request of this wallet. If too few
    /// are connected to sign, the request waits for more, so all count as connected.
    pub(crate) fn nodes(
        &self,
        key: &Key,
        wallet: &str,
        quota_holders: Arc<QuotaHolderHistory>,
        cluster_threshold: u16,
    ) -> Nodes {
        let now_ms = clock::now_ms();
        let links = self.links.all();
        let number = |link: &Arc<Link>| link.index();
        let members = self.members(key);
        let far_us = far_us(&members);

        let is_good = |link: &&Arc<Link>| {
            let node = link.index();
            !self.is_blamed(node)
                && !self.dissenters.contains(link)
                && !link.is_deprioritised(now_ms)
                && !self.is_out_of_quota(wallet, node, now_ms)
        };
        let near = |link: &&Arc<Link>| is_good(link) && link.rtt_us() <= far_us;

        let roster = self.links.roster();
        let committee = key.package.nodes().values();
        let committee = committee.filter_map(|node| Some(roster.index(node)?.get()));
        let committee: BTreeSet<u16> = committee.collect();
        let threshold = key.package.params().threshold();

        let connected: BTreeSet<u16> = links.iter().map(number).collect();
        let up: BTreeSet<u16> =
            connected.iter().copied().filter(|node| self.is_available(*node)).collect();
        let needed = quota_holders.at(now_ms).into_iter().flatten().chain(&committee).copied();
        // A retired node never returns, so nothing waits for it.
        let missing = needed.filter(|node| !up.contains(node) && !self.links.is_retired(*node));
        let (silent, offline) = missing.partition(|node| connected.contains(node));

        let nodes = Nodes {
            quota_holders,
            up,
            offline,
            silent,
            mute: BTreeSet::new(),
            full: links
                .iter()
                .map(number)
                .filter(|node| self.is_out_of_quota(wallet, *node, now_ms))
                .collect(),
            assumes_refunds: false,
            committee,
            signers: vec![
                members.iter().filter(near).map(number).collect(),
                members.iter().filter(is_good).map(number).collect(),
                members.iter().map(number).collect(),
            ],
            threshold,
            highest: threshold.max(cluster_threshold),
        };

        if self.has_quorum(key) { nodes } else { nodes.all_up(now_ms) }
    }

    /// Ranks the connected members that can sign a job, best first: not suspected, with remaining
    /// quota, near, idle. Ties rotate.
    pub(super) fn rank_members(&self, job: &SigningJob) -> Vec<Arc<Link>> {
        let now_ms = clock::now_ms();
        let members = job.key.package.nodes();
        let links = self.members(&job.key);
        let far_us = far_us(&links);
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let wallet = wallet_id(&job.approved.intent().wallet);
        let planned = &job.plan.signers;

        // Without reservation proofs, all signers refuse unless each of them is a quota holder.
        let signers_reserve =
            !job.plan.vouched && job.plan.divisions.iter().any(|it| !it.asked.is_zero());
        let eligible = job.quota_holders.at(now_ms).filter(|_| signers_reserve);

        let mut ranked: Vec<_> = links
            .into_iter()
            .filter(|link| eligible.is_none_or(|holders| holders.contains(&link.index())))
            .enumerate()
            .map(|(position, link)| {
                let place =
                    position.wrapping_add(turn).checked_rem(members.len()).unwrap_or_default();
                let planned_rank = planned.iter().position(|node| *node == link.index());
                let rank = (
                    self.is_blamed(link.index()),
                    self.dissenters.contains(&link),
                    link.is_deprioritised(now_ms),
                    self.is_out_of_quota(wallet, link.index(), now_ms),
                    planned_rank.unwrap_or(planned.len()),
                    link.rtt_us() > far_us,
                    link.in_flight(),
                    place,
                );
                (rank, link)
            })
            .collect();

        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, link)| link).collect()
    }

    pub(super) fn is_blamed(&self, index: u16) -> bool {
        self.blamed.lock().unwrap_or_else(PoisonError::into_inner).contains(&index)
    }

    fn is_out_of_quota(&self, wallet: &str, index: u16, now_ms: u64) -> bool {
        let mut out_of_quota = self.out_of_quota.lock().unwrap_or_else(PoisonError::into_inner);
        // All deposit addresses of a wallet share its quota.
        let key = (wallet_id(wallet).to_owned(), index);
        match out_of_quota.get(&key) {
            Some(until_ms) if *until_ms > now_ms => true,
            Some(_) => {
                out_of_quota.remove(&key);
                false
            }
            None => false,
        }
    }

    /// Deprioritises, for a while, nodes that have no remaining quota for a wallet and cannot
    /// report their usage.
    pub(crate) fn mark_out_of_quota(&self, wallet: &str, nodes: &BTreeSet<u16>) {
        let until_ms = clock::now_ms().saturating_add(OUT_OF_QUOTA_MS);
        let mut out_of_quota = self.out_of_quota.lock().unwrap_or_else(PoisonError::into_inner);
        out_of_quota
            .extend(nodes.iter().map(|node| ((wallet_id(wallet).to_owned(), *node), until_ms)));
    }
}

/// Returns the round-trip time above which a node is far, in microseconds.
fn far_us(links: &[Arc<Link>]) -> u64 {
    let measured = links.iter().map(|link| link.rtt_us());
    let nearest = measured.filter(|rtt| *rtt > 0).min();
    nearest.unwrap_or_default().saturating_mul(4).saturating_add(FAR_US)
}
