//! Signer selection: ranks the members of a key by their past behaviour, quota and latency.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
};

use quorate_core::id::Purpose;
use quorate_policy::quota_holders::QuotaHolderHistory;

use super::{Signing, SigningJob};
use crate::{clock, division::Nodes, keys::Key, links::Link};

/// A node is far if its round-trip time exceeds four times the nearest node's by this many
/// microseconds.
const FAR_US: u64 = 100_000;

/// The reasons to ask a node later than others, most important first. The lowest rank signs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_blamed: bool,
    dissents: bool,
    is_deprioritised: bool,
    lacks_quota_share: bool,
    is_far: bool,
    calls_in_flight: usize,
    rotated_position: usize,
}

impl Signing {
    /// Returns whether a node is connected and not silent.
    pub(crate) fn is_available(&self, index: u16) -> bool {
        self.links.get(index).is_some_and(|link| !link.is_silent(self.config.answer_timeout))
    }

    /// Returns the connected members of a key that may sign, and are neither drained nor silent.
    pub(super) fn members(&self, key: &Key) -> Vec<Arc<Link>> {
        let mut links = self.links.connected_members(&key.package);
        links.retain(|link| self.links.may_sign(link.index()));
        links.retain(|link| {
            !link.is_silent(self.config.answer_timeout) && !self.is_drained(link.index())
        });
        links
    }

    /// Returns whether enough members of a key can be asked to sign.
    pub(crate) fn has_quorum(&self, key: &Key) -> bool {
        self.members(key).len() >= key.threshold()
    }

    /// Returns whether enough of these members of a key can sign together. Disputes concern only
    /// ECDSA.
    pub(crate) fn has_signer_set(&self, key: &Key, members: &[u16]) -> bool {
        if members.len() < key.threshold() {
            return false;
        }
        if key.package.purpose() != Purpose::Ecdsa {
            return true;
        }

        let links = self.links.all().into_iter().map(|link| (link.index(), link)).collect();
        self.disputes.exclusions(&links).pick(members, key.threshold()).is_some()
    }

    /// Returns the state of the quota holders and of a key's members. Without a key it is that for a
    /// key with the cluster's threshold.
    pub(crate) fn nodes(
        &self,
        key: Option<&Key>,
        quota_holders: Arc<QuotaHolderHistory>,
        cluster_threshold: u16,
    ) -> Nodes {
        let open = self.links.all().into_iter().filter(|link| !link.is_closed());
        let connected: BTreeSet<u16> = open.map(|link| link.index()).collect();
        let up: BTreeSet<u16> =
            connected.iter().copied().filter(|node| self.is_available(*node)).collect();

        let members = key.into_iter().flat_map(|key| key.package.nodes().values());
        let members = members.filter_map(|node| Some(self.links.roster().index(node)?.get()));
        let needed =
            quota_holders.at(clock::now_ms()).into_iter().flatten().copied().chain(members);
        // A retired node never returns, so nothing waits for it.
        let missing = needed.filter(|node| !up.contains(node) && !self.links.is_retired(*node));
        let (silent, offline): (_, BTreeSet<u16>) =
            missing.partition(|node| connected.contains(node));

        let mut restarting = offline.clone();
        restarting.retain(|node| self.links.may_be_restarting(*node));

        let threshold = key.map_or(0, |key| key.package.params().threshold());
        Nodes {
            quota_holders,
            up,
            restarting,
            offline,
            silent,
            threshold: threshold.max(cluster_threshold),
            ..Nodes::default()
        }
    }

    /// Ranks the connected members that can sign a job, best first: not suspected, with a quota
    /// share in its plan, near, idle. Ties rotate.
    pub(super) fn rank_members(&self, job: &SigningJob) -> Vec<Arc<Link>> {
        let members = job.key.package.nodes();
        let mut links = self.members(&job.key);
        links.retain(|link| !job.alarmed.contains(&link.index()));
        let far_us = far_us(&links);
        let rotation = self.rotation.fetch_add(1, Ordering::Relaxed);

        let mut ranked = BTreeMap::new();
        for (position, link) in links.into_iter().enumerate() {
            let rank = Rank {
                is_blamed: self.is_blamed(link.index()),
                dissents: self.dissenters.contains(&link),
                is_deprioritised: link.is_deprioritised(),
                lacks_quota_share: !job.plan.reserves_everywhere(link.index()),
                is_far: link.rtt_us() > far_us,
                calls_in_flight: link.in_flight(),
                rotated_position: position
                    .wrapping_add(rotation)
                    .checked_rem(members.len())
                    .unwrap_or_default(),
            };
            ranked.insert((rank, position), link);
        }
        ranked.into_values().collect()
    }

    pub(super) fn is_blamed(&self, index: u16) -> bool {
        self.blamed.lock().contains(&index)
    }
}

/// Returns the round-trip time above which a node is far, in microseconds.
fn far_us(links: &[Arc<Link>]) -> u64 {
    let measured = links.iter().map(|link| link.rtt_us());
    let nearest = measured.filter(|rtt| *rtt > 0).min();
    nearest.unwrap_or_default().saturating_mul(4).saturating_add(FAR_US)
}
