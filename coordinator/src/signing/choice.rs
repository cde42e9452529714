//! Who is asked: members of a key by what is known of them, and by the room that they have under the limits.

use std::{
    collections::BTreeSet,
    sync::{Arc, PoisonError, atomic::Ordering},
};

use quorate_core::id::Purpose;
use quorate_policy::keepers::Keepers;

use super::{Job, Signing};
use crate::{clock, division::Nodes, keys::Key, links::Link};

/// How much slower than four times the nearest a node must be to be asked later, in microseconds.
const FAR_US: u64 = 100_000;

/// How long a node that has no room for a wallet, and cannot say how much it has, is asked last for that wallet, in milliseconds.
const CROWDED_MS: u64 = 30_000;

impl Signing {
    /// The connected members of a key that may be chosen, by node number.
    pub(super) fn members(&self, key: &Key) -> Vec<Arc<Link>> {
        let links = key.package.nodes().values();
        let links = links.filter_map(|node| self.links.by_node(node));
        links.filter(|link| !self.is_drained(link.index())).collect()
    }

    /// Whether enough members of a key are connected.
    pub(crate) fn has_quorum(&self, key: &Key) -> bool {
        self.members(key).len() >= usize::from(key.package.params().threshold())
    }

    /// Whether enough of these holders of a key may be asked together. Disputes concern only ECDSA.
    pub(crate) fn has_signer_set(&self, key: &Key, holders: &[u16]) -> bool {
        let size = usize::from(key.package.params().threshold());
        if holders.len() < size || key.package.purpose() != Purpose::Ecdsa {
            return holders.len() >= size;
        }
        let links = self.links.all().into_iter();
        let links = links.map(|link| (link.index(), link)).collect();
        self.disputes.edges(&links).pick(holders, size).is_some()
    }

    /// The nodes as a decision about a request for this wallet sees them. Where too few are connected to sign, it waits for more, so they
    /// all count as connected.
    pub(crate) fn nodes(
        &self,
        key: &Key,
        wallet: &str,
        keepers: Arc<Keepers>,
        cluster_threshold: u16,
    ) -> Nodes {
        let now_ms = clock::now_ms();
        let links = self.links.all();
        let number = |link: &Arc<Link>| link.index();
        let members = self.members(key);
        let far_us = far_us(&members);
        let is_good = |link: &&Arc<Link>| {
            let node = link.index();
            !self.is_convicted(node)
                && !self.dissenters.contains(link)
                && !link.is_shunned(now_ms)
                && !self.is_crowded(wallet, node, now_ms)
        };
        let near = |link: &&Arc<Link>| is_good(link) && link.rtt_us() <= far_us;
        let roster = self.links.roster();
        let committee = key.package.nodes().values();
        let committee = committee.filter_map(|node| Some(roster.index(node)?.get()));
        let threshold = key.package.params().threshold();
        let nodes = Nodes {
            keepers,
            up: links.iter().map(number).collect(),
            mute: links.iter().filter(|link| link.is_mute()).map(number).collect(),
            full: links
                .iter()
                .map(number)
                .filter(|node| self.is_crowded(wallet, *node, now_ms))
                .collect(),
            committee: committee.collect(),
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

    /// The connected members of a key, best first: unsuspected, with room, near, idle; turns decide between equals.
    pub(super) fn order(&self, job: &Job) -> Vec<Arc<Link>> {
        let now_ms = clock::now_ms();
        let members = job.key.package.nodes();
        let links = self.members(&job.key);
        let far_us = far_us(&links);
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let wallet = &job.approved.intent().wallet;
        let planned = &job.plan.signers;
        let mut ranked: Vec<_> = links
            .into_iter()
            .enumerate()
            .map(|(position, link)| {
                let place =
                    position.wrapping_add(turn).checked_rem(members.len()).unwrap_or_default();
                let room = planned.iter().position(|node| *node == link.index());
                let rank = (
                    self.is_convicted(link.index()),
                    self.dissenters.contains(&link),
                    link.is_shunned(now_ms),
                    self.is_crowded(wallet, link.index(), now_ms),
                    room.unwrap_or(planned.len()),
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

    pub(super) fn is_convicted(&self, index: u16) -> bool {
        self.convicted.lock().unwrap_or_else(PoisonError::into_inner).contains(&index)
    }

    fn is_crowded(&self, wallet: &str, index: u16, now_ms: u64) -> bool {
        let mut crowded = self.crowded.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (wallet.to_owned(), index);
        match crowded.get(&key) {
            Some(until_ms) if *until_ms > now_ms => true,
            Some(_) => {
                crowded.remove(&key);
                false
            }
            None => false,
        }
    }

    /// Remembers for a while that nodes have no room for a wallet, and cannot say how much they have.
    pub(crate) fn note_crowded(&self, wallet: &str, nodes: &BTreeSet<u16>) {
        let until_ms = clock::now_ms().saturating_add(CROWDED_MS);
        let mut crowded = self.crowded.lock().unwrap_or_else(PoisonError::into_inner);
        crowded.extend(nodes.iter().map(|node| ((wallet.to_owned(), *node), until_ms)));
    }
}

/// From which round-trip time on a node is far, in microseconds.
fn far_us(links: &[Arc<Link>]) -> u64 {
    let measured = links.iter().map(|link| link.rtt_us());
    let nearest = measured.filter(|rtt| *rtt > 0).min();
    nearest.unwrap_or_default().saturating_mul(4).saturating_add(FAR_US)
}
