//! The pool of each set of signers: its entries, their expiry, and their lists for coordinators.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::ecdsa::PoolEntry;
use quorate_core::id::{NodeId, SessionId};
use quorate_proto::v1::{PoolEntries, PoolState};

use super::PoolTable;
use crate::engine::identity::NodeIdentity;

/// Age in milliseconds at which an unused entry is replaced. It must stay well below the 31 days
/// for which the ids of spent entries are stored.
const MAX_AGE_MS: u64 = 7 * 86_400_000;

/// The lower maximum age for the entries of a pool that is full, or in which a coordinator lacked
/// one. Other signers may have lost their halves, and such entries only take up room.
const SUSPECT_AGE_MS: u64 = 900_000;

/// Minimum time in milliseconds for which entries outlive a coordinator's request for more. It may
/// have chosen them for the signatures that wait.
const REQUEST_GRACE_MS: u64 = 30_000;

/// An entry, with the times of its creation and expiry.
pub(super) struct PooledEntry {
    entry: PoolEntry,
    at_ms: u64,
    expires_ms: u64,
}

/// The pool of one set of signers.
#[derive(Default)]
pub(super) struct Pool {
    pub(super) entries: BTreeMap<SessionId, PooledEntry>,
    /// The size that a coordinator has temporarily requested.
    pub(super) wanted: usize,
    /// The number of the last run that this node has started for the set.
    pub(super) turn: u64,
    /// Whether an entry was taken since the last periodic maintenance.
    pub(super) is_in_use: bool,
    /// Whether none was taken between the last two.
    pub(super) is_idle: bool,
    /// The amount by which failures have lowered the size of this node's runs below the maximum.
    pub(super) reduction: u8,
}

impl Pool {
    /// Limits the present entries to [`SUSPECT_AGE_MS`], but expires none before `earliest_ms`.
    fn shorten_lifetimes(&mut self, earliest_ms: u64) {
        for kept in self.entries.values_mut() {
            let limit_ms = kept.at_ms.saturating_add(SUSPECT_AGE_MS).max(earliest_ms);
            kept.expires_ms = kept.expires_ms.min(limit_ms);
        }
    }
}

impl PoolTable {
    pub(super) fn pool(&mut self, signers: &BTreeSet<NodeId>) -> &mut Pool {
        self.pools.entry(signers.clone()).or_default()
    }

    /// Adds new entries to the pool of a set.
    pub(super) fn add_entries(
        &mut self,
        signers: BTreeSet<NodeId>,
        entries: Vec<PoolEntry>,
        at_ms: u64,
    ) {
        let pool = self.pool(&signers);
        let expires_ms = at_ms.saturating_add(MAX_AGE_MS);
        for entry in entries {
            pool.entries.insert(entry.name(), PooledEntry { entry, at_ms, expires_ms });
        }
        self.changed.insert(signers);
        self.moved.notify_one();
    }

    /// Returns an entry without taking it, to read its signers and pair setups.
    pub(crate) fn entry(&self, name: &SessionId) -> Option<&PoolEntry> {
        let mut pools = self.pools.values();
        pools.find_map(|pool| pool.entries.get(name).map(|kept| &kept.entry))
    }

    /// Removes and returns an entry. It is never put back.
    pub(crate) fn take(&mut self, name: &SessionId) -> Option<PoolEntry> {
        let mut pools = self.pools.iter_mut();
        let (set, kept) =
            pools.find_map(|(set, pool)| Some((set.clone(), pool.entries.remove(name)?)))?;
        self.pool(&set).is_in_use = true;
        self.changed.insert(set);
        self.moved.notify_one();
        Some(kept.entry)
    }

    /// Drops expired entries, and notes which pools are idle. A pool with `most` entries is full.
    pub(super) fn age_entries(&mut self, boot_ms: u64, most: usize) {
        for (set, pool) in &mut self.pools {
            pool.is_idle = !core::mem::take(&mut pool.is_in_use);
            let before = pool.entries.len();
            if before >= most {
                pool.shorten_lifetimes(boot_ms);
            }
            pool.entries.retain(|_, kept| boot_ms < kept.expires_ms);
            if pool.entries.len() != before {
                self.changed.insert(set.clone());
            }
        }
    }

    pub(crate) fn list(&self, local: &NodeIdentity, signers: &BTreeSet<NodeId>) -> PoolEntries {
        let entries = self.pools.get(signers).into_iter().flat_map(|pool| pool.entries.keys());
        PoolEntries {
            signers: indices(local, signers),
            boot_id: local.boot.to_vec().into(),
            entries: entries.map(|name| name.as_bytes().to_vec().into()).collect(),
        }
    }

    pub(crate) fn states(&self, local: &NodeIdentity, target: u64) -> Vec<PoolState> {
        let count = |value: usize| u32::try_from(value).unwrap_or(u32::MAX);
        let state = |(signers, pool): (&BTreeSet<NodeId>, &Pool)| PoolState {
            signers: indices(local, signers),
            entries: count(pool.entries.len()),
            target: u32::try_from(target).unwrap_or(u32::MAX),
        };
        self.pools.iter().map(state).collect()
    }

    /// Asks for `count` more entries for a set, up to `most` in all. Returns its present entries.
    pub(crate) fn request(
        &mut self,
        local: &NodeIdentity,
        signers: &BTreeSet<NodeId>,
        count: usize,
        most: usize,
        boot_ms: u64,
    ) -> PoolEntries {
        let pool = self.pool(signers);
        pool.shorten_lifetimes(boot_ms.saturating_add(REQUEST_GRACE_MS));
        pool.wanted = pool.entries.len().saturating_add(count).min(most);
        self.list(local, signers)
    }
}

fn indices(local: &NodeIdentity, signers: &BTreeSet<NodeId>) -> Vec<u32> {
    let mut list: Vec<u32> = signers
        .iter()
        .filter_map(|node| local.roster.index(node))
        .map(|index| index.get().into())
        .collect();
    list.sort_unstable();
    list
}
