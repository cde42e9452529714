//! Prefetched nonce commitments, per key and node, for keys that are in use.

use std::{
    collections::{BTreeMap, VecDeque},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use prost::bytes::Bytes;
use quorate_core::{
    frost::{Commitment, wire},
    id::KeyId,
    lineage::Sharing,
    roster::Roster,
};

use crate::{keys::Key, links::Link};

/// Time after its last request for which a key counts as in use. Commitments cost more than all the
/// rest of a refresh, and with a thousand keys most are idle for months.
const IN_USE: Duration = Duration::from_secs(3_600);

/// Maximum age of a pooled commitment. Nodes accept a nonce for 15 minutes after issuing its
/// commitment; the remainder is for the request that takes it.
const FRESH: Duration = Duration::from_secs(600);

/// Room in a pool beyond its configured size. Every share comes with a new commitment, so a pool
/// overflows when the load falls, and a dropped commitment occupies a nonce at its node.
const RETURNING: usize = 256;

/// A verified commitment and the envelope it came in.
#[derive(Clone, Debug)]
pub(super) struct PooledCommitment {
    pub(super) commitment: Commitment,
    pub(super) envelope: Bytes,
    /// The time at which it was received.
    received: Instant,
}

impl PooledCommitment {
    /// Verifies that an envelope is signed by this node, for this key, under the node's current
    /// boot id.
    pub(super) fn open(roster: &Roster, key: &Key, link: &Link, envelope: Bytes) -> Option<Self> {
        let published = wire::open_commitment(roster, &key.package, &envelope).ok()?;
        if published.node != link.node() || published.boot_id != *link.boot_id() {
            return None;
        }
        Some(Self { commitment: published.commitment, envelope, received: Instant::now() })
    }
}

/// One node's commitments for one key, oldest first.
#[derive(Debug, Default)]
struct Pool {
    boot_id: [u8; 16],
    sharing: Option<Sharing>,
    ready: VecDeque<PooledCommitment>,
    filling: bool,
}

impl Pool {
    /// Drops expired commitments. The oldest are in front.
    fn drop_old(&mut self, now: Instant) {
        let is_old =
            |ready: &PooledCommitment| now.saturating_duration_since(ready.received) >= FRESH;
        while self.ready.front().is_some_and(is_old) {
            self.ready.pop_front();
        }
    }
}

/// All pools. The nonces behind a commitment exist only in one process of one node and are for one
/// sharing, so a pool belongs to a boot id and a sharing.
#[derive(Debug, Default)]
pub(super) struct Pools {
    all: Mutex<BTreeMap<(KeyId, u16), Pool>>,
    /// The time at which each key was last needed.
    wanted: Mutex<BTreeMap<KeyId, Instant>>,
}

impl Pools {
    /// Marks a key as in use.
    pub(super) fn want(&self, key: &Key) {
        self.wanted.lock().insert(key.id(), Instant::now());
    }

    /// Returns whether a key was needed recently.
    fn is_wanted(&self, key: &Key) -> bool {
        self.wanted.lock().get(&key.id()).is_some_and(|last| last.elapsed() < IN_USE)
    }

    /// Applies `work` to a pool, after dropping the commitments that the node no longer accepts.
    fn with<T>(&self, key: &Key, link: &Link, work: impl FnOnce(&mut Pool) -> T) -> T {
        let mut pools = self.all.lock();
        let pool = pools.entry((key.id(), link.index())).or_default();
        let sharing = Some(key.sharing());
        if pool.boot_id != *link.boot_id() || pool.sharing != sharing {
            *pool = Pool { boot_id: *link.boot_id(), sharing, ..Pool::default() };
        }
        pool.drop_old(Instant::now());
        work(pool)
    }

    /// Takes the oldest commitment.
    pub(super) fn take(&self, key: &Key, link: &Link) -> Option<PooledCommitment> {
        self.want(key);
        self.with(key, link, |pool| pool.ready.pop_front())
    }

    /// Returns the number of a node's commitments for a key.
    pub(super) fn depth(&self, key: &Key, link: &Link) -> usize {
        self.with(key, link, |pool| pool.ready.len())
    }

    /// Returns a commitment that was never sent to a signer to the pool.
    pub(super) fn restore(&self, key: &Key, link: &Link, ready: PooledCommitment) {
        self.with(key, link, |pool| pool.ready.push_front(ready));
    }

    /// Drops the commitments of a node that reports them as stale.
    pub(super) fn clear(&self, key: &Key, link: &Link) {
        self.with(key, link, |pool| pool.ready.clear());
    }

    /// Returns the number of commitments to fetch, if the key is in use, the pool is low and no
    /// fetch is running. The caller must call [`Pools::end_fill`] afterwards.
    pub(super) fn begin_fill(
        &self,
        key: &Key,
        link: &Link,
        low: usize,
        high: usize,
    ) -> Option<usize> {
        if !self.is_wanted(key) {
            return None;
        }
        self.with(key, link, |pool| {
            if pool.filling || pool.ready.len() >= low {
                return None;
            }
            pool.filling = true;
            Some(high.saturating_sub(pool.ready.len()))
        })
    }

    /// Ends what [`Pools::begin_fill`] began.
    pub(super) fn end_fill(&self, key: &Key, link: &Link) {
        self.with(key, link, |pool| pool.filling = false);
    }

    /// Adds a commitment unless the pool is full.
    pub(super) fn add(&self, key: &Key, link: &Link, ready: PooledCommitment, high: usize) {
        self.with(key, link, |pool| {
            if pool.ready.len() < high.saturating_add(RETURNING) {
                pool.ready.push_back(ready);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::{frost::Pool as Nonces, id::Purpose, testing::Signers};
    use rand_core::UnwrapErr;

    use super::*;

    #[test]
    fn commitments_are_dropped_before_their_nonces_are_too_old() {
        let signers = Signers::deal(Purpose::Bip340, 2, 3, 7);
        let share = signers.share(&signers.committee.node(1));
        let rng = &mut UnwrapErr(getrandom::SysRng);
        let commitment = Nonces::new().generate(share, 1, rng).unwrap().remove(0);
        let (begin, minute) = (Instant::now(), Duration::from_secs(60));
        let ready = |minutes: u32| PooledCommitment {
            commitment,
            envelope: Bytes::new(),
            received: begin + minute * minutes,
        };
        let mut pool = Pool { ready: [ready(0), ready(5)].into(), ..Pool::default() };
        pool.drop_old(begin + minute * 9);
        assert_eq!(pool.ready.len(), 2);
        pool.drop_old(begin + minute * 10);
        assert_eq!(pool.ready.len(), 1);
        pool.drop_old(begin + minute * 60);
        assert!(pool.ready.is_empty());
    }
}
