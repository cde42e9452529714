//! The *entries* that nodes report: what a signer set has precomputed for one ECDSA signature.
//!
//! An entry is usable while every node of its set lists it under its current boot id. It is handed
//! out once; the nodes also enforce that an entry is opened only once. Signatures that find no
//! entry are served in the order of their arrival.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use quorate_core::id::SessionId;
use quorate_proto::v1;
use tokio::sync::Notify;

use crate::links::{CallError, Link};

/// Maximum signer sets that one node may report.
const SETS_PER_NODE: usize = 256;

/// The number of taken entries remembered, so that a list in transit does not bring one back.
const REMEMBERED: usize = 4_096;

/// Interval between requests for entries while signatures wait for them. A list of entries may have
/// been lost in transit.
pub(super) const FILL_INTERVAL: Duration = Duration::from_millis(500);

/// Entries requested beyond those that signatures wait for.
const SPARE: usize = 4;

/// Party indices of the signers, ascending.
pub(super) type SignerSet = Vec<u16>;

/// A request for entries to all nodes of a set. It resolves to the calls that failed.
pub(super) type FillRequest = Shared<BoxFuture<'static, Vec<(u16, CallError)>>>;

/// The id of an entry.
type EntryId = [u8; 32];

/// One node's reported entries for one set.
#[derive(Debug, Default)]
struct ReportedEntries {
    boot_id: [u8; 16],
    entries: BTreeSet<EntryId>,
    lists_received: u64,
}

/// The latest [`FillRequest`] of a set.
#[derive(Debug)]
struct LastFill {
    request: FillRequest,
    at: Instant,
    /// The entries that it asked for, less those taken since.
    expected: usize,
}

impl LastFill {
    /// Returns whether it also serves signatures that wait for this many entries now.
    fn covers(&self, waiting: usize) -> bool {
        let Some(failures) = self.request.peek() else {
            return true;
        };
        let is_enough = self.expected > waiting / 2;
        failures.is_empty() && is_enough && self.at.elapsed() < FILL_INTERVAL
    }
}

/// The entries of one set, and the signatures that wait for them.
#[derive(Debug, Default)]
struct Pool {
    reported: BTreeMap<u16, ReportedEntries>,
    /// The entries that all nodes list and that were not taken.
    ready: BTreeSet<EntryId>,
    /// Only its holder takes entries. Tokio's mutex serves waiters in order.
    queue: Arc<tokio::sync::Mutex<()>>,
    /// The number of entries that the holder and the waiters still need.
    waiting: usize,
    fill: Option<LastFill>,
}

impl Pool {
    /// Derives the ready entries from the nodes' lists.
    fn update(&mut self, set: &[u16], taken: &BTreeSet<EntryId>) {
        let lists: Option<Vec<_>> = set.iter().map(|index| self.reported.get(index)).collect();
        self.ready = match lists.as_deref() {
            Some([first, others @ ..]) => {
                let is_shared =
                    |entry: &&EntryId| others.iter().all(|list| list.entries.contains(*entry));
                first.entries.difference(taken).filter(is_shared).copied().collect()
            }
            _ => BTreeSet::new(),
        };
    }

    /// Returns whether all lists are from the nodes' current starts.
    fn is_current(&self, links: &BTreeMap<u16, Arc<Link>>) -> bool {
        self.reported.iter().all(|(index, list)| {
            links.get(index).is_some_and(|link| list.boot_id == *link.boot_id())
        })
    }
}

#[derive(Debug, Default)]
struct Table {
    pools: BTreeMap<SignerSet, Pool>,
    /// The last [`REMEMBERED`] entries that were taken.
    taken: BTreeSet<EntryId>,
    /// The same entries, oldest first.
    taken_order: VecDeque<EntryId>,
}

impl Table {
    fn remember_taken(&mut self, entry: EntryId) {
        self.taken.insert(entry);
        self.taken_order.push_back(entry);
        if self.taken_order.len() > REMEMBERED
            && let Some(oldest) = self.taken_order.pop_front()
        {
            self.taken.remove(&oldest);
        }
    }
}

/// The entries reported by all nodes.
#[derive(Debug, Default)]
pub(super) struct Entries {
    table: Mutex<Table>,
    /// Signals that entries may have become available.
    changed: Notify,
}

/// A place in the queue for the entries of a set. Dropping it leaves the queue.
pub(super) struct Waiter<'e> {
    entries: &'e Entries,
    set: &'e [u16],
    queue: Arc<tokio::sync::Mutex<()>>,
    /// The number of entries that it still needs.
    missing: usize,
}

impl Waiter<'_> {
    /// Waits until all earlier waiters have left, then takes entries into `taken` as they arrive,
    /// until it has all.
    pub(super) async fn take(
        &mut self,
        links: &BTreeMap<u16, Arc<Link>>,
        is_leader: bool,
        taken: &mut Vec<SessionId>,
    ) {
        let _first_in_queue = self.queue.lock().await;
        loop {
            let changed = self.entries.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();

            while self.missing > 0
                && let Some(entry) = self.entries.take(self.set, links, is_leader)
            {
                taken.push(entry);
                self.missing = self.missing.saturating_sub(1);
            }
            if self.missing == 0 {
                return;
            }
            changed.await;
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if let Some(pool) = self.entries.table.lock().pools.get_mut(self.set) {
            pool.waiting = pool.waiting.saturating_sub(self.missing);
        }
    }
}

impl Entries {
    /// Returns the number of lists that a node has sent for a set.
    pub(super) fn lists_received(&self, set: &[u16], node: u16) -> u64 {
        let table = self.table.lock();
        let reported = table.pools.get(set).and_then(|pool| pool.reported.get(&node));
        reported.map_or(0, |reported| reported.lists_received)
    }

    /// Replaces a node's list for one set. Returns false if the list is invalid for this node.
    pub(super) fn record(&self, link: &Link, parties: usize, list: &v1::PoolEntries) -> bool {
        let set: Option<SignerSet> =
            list.signers.iter().map(|index| u16::try_from(*index).ok()).collect();
        let entries: Option<BTreeSet<EntryId>> =
            list.entries.iter().map(|entry| entry.as_ref().try_into().ok()).collect();
        let (Some(set), Some(entries)) = (set, entries) else {
            return false;
        };

        let ascending = set.is_sorted_by(|left, right| left < right);
        let members = set.iter().all(|index| (1..=parties).contains(&usize::from(*index)));
        let own = set.contains(&link.index()) && list.boot_id.as_ref() == link.boot_id().as_slice();
        if !ascending || !members || !own || set.len() < 2 {
            return false;
        }

        let mut table = self.table.lock();
        let Table { pools, taken, .. } = &mut *table;
        let has_reported = |pool: &&Pool| pool.reported.contains_key(&link.index());
        let is_new = pools.get(&set).filter(has_reported).is_none();
        if is_new && pools.values().filter(has_reported).count() >= SETS_PER_NODE {
            return false;
        }

        let pool = pools.entry(set.clone()).or_default();
        let reported = pool.reported.entry(link.index()).or_default();
        *reported = ReportedEntries {
            boot_id: *link.boot_id(),
            entries,
            lists_received: reported.lists_received.wrapping_add(1),
        };
        pool.update(&set, taken);

        drop(table);
        self.changed.notify_waiters();
        true
    }

    /// Joins the queue for `count` entries of a set.
    pub(super) fn wait_for<'e>(&'e self, set: &'e [u16], count: usize) -> Waiter<'e> {
        let mut table = self.table.lock();
        let pool = table.pools.entry(set.to_vec()).or_default();
        pool.waiting = pool.waiting.saturating_add(count);
        Waiter { entries: self, set, queue: Arc::clone(&pool.queue), missing: count }
    }

    /// Takes an entry of exactly this set; it is never handed out again. Nodes report the same
    /// entries to every coordinator, so the leader takes from the front and the others from the
    /// back, which makes collisions rare.
    fn take(
        &self,
        set: &[u16],
        links: &BTreeMap<u16, Arc<Link>>,
        is_leader: bool,
    ) -> Option<SessionId> {
        let mut table = self.table.lock();
        let pool = table.pools.get_mut(set).filter(|pool| pool.is_current(links))?;
        let entry = if is_leader { pool.ready.pop_first()? } else { pool.ready.pop_last()? };
        pool.waiting = pool.waiting.saturating_sub(1);
        if let Some(fill) = &mut pool.fill {
            fill.expected = fill.expected.saturating_sub(1);
        }
        table.remember_taken(entry);
        Some(SessionId::from_bytes(entry))
    }

    /// Makes an entry available again after all its signers refused to open it.
    pub(super) fn restore(&self, set: &[u16], entry: &SessionId) {
        let mut table = self.table.lock();
        let Table { pools, taken, .. } = &mut *table;
        taken.remove(entry.as_bytes());
        if let Some(pool) = pools.get_mut(set) {
            pool.update(set, taken);
        }
        drop(table);
        self.changed.notify_waiters();
    }

    /// Returns the number of usable entries of a set that nobody waits for.
    pub(super) fn depth(&self, set: &[u16], links: &BTreeMap<u16, Arc<Link>>) -> usize {
        let table = self.table.lock();
        let pool = table.pools.get(set).filter(|pool| pool.is_current(links));
        pool.map_or(0, |pool| pool.ready.len().saturating_sub(pool.waiting))
    }

    /// Returns the sets that nodes have reported, or that were asked for.
    pub(super) fn sets(&self) -> Vec<SignerSet> {
        self.table.lock().pools.keys().cloned().collect()
    }

    /// Returns the request for entries that serves a set's waiters. If there is none, `start` makes
    /// one for the given number of entries.
    pub(super) fn fill(
        &self,
        set: &[u16],
        start: impl FnOnce(usize) -> FillRequest,
    ) -> FillRequest {
        let mut table = self.table.lock();
        let pool = table.pools.entry(set.to_vec()).or_default();
        if let Some(last) = &pool.fill
            && last.covers(pool.waiting)
        {
            return last.request.clone();
        }

        // Nodes put off a last, small run while their pool is in use, so ask for more than is needed.
        let expected = pool.waiting.saturating_add(pool.waiting / 4).saturating_add(SPARE);
        let request = start(expected);
        pool.fill = Some(LastFill { request: request.clone(), at: Instant::now(), expected });
        request
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn waiters_get_entries_in_the_order_of_their_arrival() {
        let (entries, set, links) = (Entries::default(), [1, 2], BTreeMap::new());
        let wait = |count| {
            let (mut waiter, links) = (entries.wait_for(&set, count), &links);
            Box::pin(async move {
                let mut taken = Vec::new();
                waiter.take(links, true, &mut taken).await;
                Vec::from_iter(taken.iter().map(|entry| entry.as_bytes()[0]))
            })
        };
        let arrive = |name: u8| {
            entries.table.lock().pools.get_mut(&set[..]).unwrap().ready.insert([name; 32]);
            entries.changed.notify_waiters();
        };
        let [mut first, mut abandoned, mut last] = [2, 1, 1].map(wait);
        for waiter in [&mut first, &mut abandoned, &mut last] {
            assert_eq!(waiter.now_or_never(), None);
        }
        arrive(1);
        assert_eq!(entries.depth(&set, &links), 0, "a newcomer is not offered it");
        assert_eq!((&mut last).now_or_never(), None, "it is woken first, but came later");
        drop(abandoned);
        assert_eq!((&mut first).now_or_never(), None);
        let mut requested = 0;
        drop(entries.fill(&set, |count| {
            requested = count;
            async { Vec::new() }.boxed().shared()
        }));
        assert_eq!(requested, 2 + SPARE, "the entry that was taken is not requested again");
        arrive(2);
        arrive(3);
        assert_eq!((&mut last).now_or_never(), None);
        assert_eq!(first.now_or_never(), Some(vec![1, 2]));
        assert_eq!(last.now_or_never(), Some(vec![3]));
    }
}
