//! The preprocessing entries that nodes report, per signer set.
//!
//! An entry is usable while every node of its set lists it under its current boot id. It is handed
//! out once; the nodes also enforce that an entry is opened only once.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use quorate_core::id::SessionId;
use quorate_proto::v1;
use tokio::sync::{Notify, futures::Notified};

use crate::links::Link;

/// Maximum signer sets that one node may report.
const SETS_PER_NODE: usize = 256;

/// The number of taken entries remembered, so that a list in transit does not bring one back.
const REMEMBERED: usize = 4_096;

/// Party indices of the signers, ascending.
pub(super) type SignerSet = Vec<u16>;

/// One node's reported entries for one set.
#[derive(Debug)]
struct ReportedEntries {
    boot_id: [u8; 16],
    entries: BTreeSet<[u8; 32]>,
}

#[derive(Debug, Default)]
struct Table {
    told: BTreeMap<SignerSet, BTreeMap<u16, ReportedEntries>>,
    taken: BTreeSet<[u8; 32]>,
    order: VecDeque<[u8; 32]>,
}

/// The entries reported by all nodes.
#[derive(Debug, Default)]
pub(super) struct Entries {
    table: Mutex<Table>,
    changed: Notify,
}

impl Table {
    /// Returns the unused entries that all nodes of a set list under their current boot ids.
    fn shared(&self, set: &[u16], links: &BTreeMap<u16, Arc<Link>>) -> BTreeSet<[u8; 32]> {
        let Some(told) = self.told.get(set) else {
            return BTreeSet::new();
        };
        let mut lists = set.iter().map(|index| {
            let (told, link) = (told.get(index)?, links.get(index)?);
            (told.boot_id == *link.boot_id()).then_some(&told.entries)
        });
        let Some(Some(first)) = lists.next() else {
            return BTreeSet::new();
        };
        let mut shared: BTreeSet<_> = first.difference(&self.taken).copied().collect();
        for list in lists {
            match list {
                Some(list) => shared.retain(|entry| list.contains(entry)),
                None => return BTreeSet::new(),
            }
        }
        shared
    }
}

impl Entries {
    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces a node's list for one set. Returns false if the list is invalid for this node.
    pub(super) fn note(&self, link: &Link, parties: usize, list: &v1::PoolEntries) -> bool {
        let set: Option<SignerSet> =
            list.signers.iter().map(|index| u16::try_from(*index).ok()).collect();
        let entries: Option<BTreeSet<[u8; 32]>> =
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
        let mut table = self.lock();
        let known = table.told.values().filter(|told| told.contains_key(&link.index()));
        let is_new = !table.told.get(&set).is_some_and(|told| told.contains_key(&link.index()));
        if is_new && known.count() >= SETS_PER_NODE {
            return false;
        }
        let boot_id = *link.boot_id();
        let told = ReportedEntries { boot_id, entries };
        table.told.entry(set).or_default().insert(link.index(), told);
        drop(table);
        self.changed.notify_waiters();
        true
    }

    /// Resolves when the next list arrives.
    pub(super) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Takes an entry of exactly this set; it is never handed out again. Nodes report the same
    /// entries to every coordinator, so the first coordinator takes from the front and the others
    /// from the back, which makes collisions rare.
    pub(super) fn take(
        &self,
        set: &[u16],
        links: &BTreeMap<u16, Arc<Link>>,
        leads: bool,
    ) -> Option<SessionId> {
        let mut table = self.lock();
        let mut shared = table.shared(set, links);
        let entry = if leads { shared.pop_first()? } else { shared.pop_last()? };
        table.taken.insert(entry);
        table.order.push_back(entry);
        if table.order.len() > REMEMBERED
            && let Some(oldest) = table.order.pop_front()
        {
            table.taken.remove(&oldest);
        }
        Some(SessionId::from_bytes(entry))
    }

    /// Makes an entry available again after all its signers refused to open it.
    pub(super) fn restore(&self, entry: &SessionId) {
        self.lock().taken.remove(entry.as_bytes());
    }

    /// Returns the number of usable entries of a set.
    pub(super) fn depth(&self, set: &[u16], links: &BTreeMap<u16, Arc<Link>>) -> usize {
        self.lock().shared(set, links).len()
    }

    /// Returns the sets that nodes have reported.
    pub(super) fn sets(&self) -> Vec<SignerSet> {
        self.lock().told.keys().cloned().collect()
    }
}
