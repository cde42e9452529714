//! The history of the quota holders for windowed limits.
//!
//! The *quota holders* are the nodes among which the policy divides its limits. Each may spend an
//! equal share of a limit. When the list changes, the spending of earlier holders still counts. A
//! limit is therefore divided by the largest number of holders within the window, and a newly added
//! node has no quota until a whole window has passed.
//!
//! A coordinator can hide a version from some nodes, which then go on under the earlier list. So a
//! list that a version of schema 5 replaces stays *open*, and in force beside its successor, until
//! it is *closed*: all its members are known to have applied that version, or are retired.

use std::collections::BTreeSet;

use crate::base::record_id::PolicyHash;

/// The closing time of a list that is still open.
pub const STILL_OPEN: u64 = u64::MAX;

/// The quota holders of one policy version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedHolders {
    /// The version.
    pub version: PolicyHash,
    /// Its `[ledger] nodes`; `None` stands for all nodes of the cluster file.
    pub nodes: Option<BTreeSet<u16>>,
    /// Whether the list that it replaces stays open.
    pub keeps_predecessor_open: bool,
}

/// The replacement of a list that must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replacement<'a> {
    /// The version that replaced the list.
    pub version: PolicyHash,
    /// The members of the replaced list.
    pub members: &'a BTreeSet<u16>,
    /// The time at which the replaced list was closed, or [`STILL_OPEN`].
    pub closed_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct HolderList {
    nodes: BTreeSet<u16>,
    from_ms: u64,
    /// The version that named this list, if the one before must be closed.
    version: Option<PolicyHash>,
    /// The time at which the list before this one ended, or [`STILL_OPEN`].
    predecessor_end_ms: u64,
}

/// The lists of quota holders, oldest first. Times are milliseconds on the caller's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuotaHolderHistory(Vec<HolderList>);

impl QuotaHolderHistory {
    /// Combines the node lists of the cluster file and the policy versions, each oldest first and
    /// with the time from which it applies. Every list that must be closed is still open.
    #[must_use]
    pub fn new(cluster_files: &[(u64, BTreeSet<u16>)], versions: &[(u64, NamedHolders)]) -> Self {
        let mut history = Self::default();
        let mut from_ms = 0;
        let mut was_named = false;
        let mut versions = versions.iter().peekable();
        if versions.peek().is_none() {
            history.follow_cluster_files(cluster_files, 0, u64::MAX);
        }

        // The first policy applies from the beginning, because nothing was signed before it.
        while let Some((_, named)) = versions.next() {
            let until_ms = versions.peek().map_or(u64::MAX, |(next_ms, _)| from_ms.max(*next_ms));
            match &named.nodes {
                // Hosts may disagree on the cluster file, so only a named list can be closed.
                Some(nodes) if named.keeps_predecessor_open && was_named => {
                    history.replace(from_ms, nodes.clone(), named.version);
                }
                Some(nodes) => history.change(from_ms, nodes.clone()),
                None => history.follow_cluster_files(cluster_files, from_ms, until_ms),
            }
            was_named = named.nodes.is_some();
            from_ms = until_ms;
        }
        history
    }

    /// Makes all nodes of the cluster file the quota holders between two times.
    fn follow_cluster_files(
        &mut self,
        files: &[(u64, BTreeSet<u16>)],
        from_ms: u64,
        until_ms: u64,
    ) {
        let first = files.partition_point(|(at_ms, _)| *at_ms <= from_ms).saturating_sub(1);
        let mut files = files.iter().skip(first);
        if let Some((_, nodes)) = files.next() {
            self.change(from_ms, nodes.clone());
        }
        for (at_ms, nodes) in files.take_while(|(at_ms, _)| *at_ms < until_ms) {
            self.change(*at_ms, nodes.clone());
        }
    }

    /// Sets the quota holders from `from_ms` on, which ends the list before and discards those for
    /// later times. The first list applies from time zero.
    pub fn change(&mut self, from_ms: u64, nodes: BTreeSet<u16>) {
        let is_discarded = |list: &HolderList| list.from_ms >= from_ms && list.version.is_none();
        while self.0.len() > 1 && self.0.last().is_some_and(is_discarded) {
            self.0.pop();
        }
        let from_ms = if self.0.is_empty() { 0 } else { from_ms };
        self.push(HolderList { nodes, from_ms, version: None, predecessor_end_ms: from_ms });
    }

    /// Sets the quota holders from `from_ms` on, and leaves the list before open.
    pub fn replace(&mut self, from_ms: u64, nodes: BTreeSet<u16>, version: PolicyHash) {
        let version = Some(version);
        self.push(HolderList { nodes, from_ms, version, predecessor_end_ms: STILL_OPEN });
    }

    fn push(&mut self, list: HolderList) {
        if self.0.last().is_none_or(|last| last.nodes != list.nodes) {
            self.0.push(list);
        }
    }

    /// Closes the list that a version has replaced. It stays in force as long as an older one does.
    pub fn close(&mut self, version: &PolicyHash, at_ms: u64) {
        for list in self.0.iter_mut().filter(|list| list.version == Some(*version)) {
            list.predecessor_end_ms = at_ms.max(list.from_ms);
        }
    }

    /// Returns the lists that have taken effect by `now_ms`.
    fn until(&self, now_ms: u64) -> &[HolderList] {
        let count = self.0.partition_point(|list| list.from_ms <= now_ms);
        self.0.get(..count).unwrap_or_default()
    }

    /// Returns the replacements up to `now_ms` of lists that must be closed, oldest first.
    pub fn replacements(&self, now_ms: u64) -> impl DoubleEndedIterator<Item = Replacement<'_>> {
        self.until(now_ms).array_windows().filter_map(|[replaced, list]| {
            let closed_ms = list.predecessor_end_ms;
            Some(Replacement { version: list.version?, members: &replaced.nodes, closed_ms })
        })
    }

    /// Returns the newest list at `now_ms`.
    #[must_use]
    pub fn at(&self, now_ms: u64) -> Option<&BTreeSet<u16>> {
        self.until(now_ms).last().map(|list| &list.nodes)
    }

    /// Returns the largest number of quota holders at any time since `since_ms`; at least one.
    #[must_use]
    pub fn most(&self, since_ms: u64, now_ms: u64) -> u16 {
        let most = self.sets(since_ms, now_ms).map(BTreeSet::len).max();
        most.and_then(|most| u16::try_from(most).ok()).unwrap_or(1).max(1)
    }

    /// Returns each list that was in force, or open, at some time since `since_ms`, oldest first.
    pub fn sets(&self, since_ms: u64, now_ms: u64) -> impl Iterator<Item = &BTreeSet<u16>> {
        let lists = self.until(now_ms);
        let successors = lists.iter().skip(1);
        let ended = successors.take_while(|list| list.predecessor_end_ms <= since_ms).count();
        lists.iter().skip(ended).map(|list| &list.nodes)
    }

    /// Returns the time since which a node has been in every list that was in force. `None` if it
    /// is not a quota holder, or if a list without it is still open.
    #[must_use]
    pub fn since(&self, node: u16, now_ms: u64) -> Option<u64> {
        let lists = self.until_addition(node, now_ms)?;
        let since_ms = lists.iter().map(|list| list.predecessor_end_ms).max();
        since_ms.filter(|since_ms| *since_ms != STILL_OPEN)
    }

    /// Returns the time since which a node has been in the newest list; `None` if it is not.
    #[must_use]
    pub fn listed_since(&self, node: u16, now_ms: u64) -> Option<u64> {
        self.until_addition(node, now_ms)?.last().map(|list| list.from_ms)
    }

    /// Returns the lists up to the one that has last added a node; `None` if it is not a quota
    /// holder.
    fn until_addition(&self, node: u16, now_ms: u64) -> Option<&[HolderList]> {
        let lists = self.until(now_ms);
        let last_without = lists.iter().rposition(|list| !list.nodes.contains(&node));
        lists.get(..=last_without.map_or(0, |position| position.saturating_add(1)))
    }

    /// Returns the time at which a former quota holder was removed; `None` for any other node.
    #[must_use]
    pub fn removed_at(&self, node: u16, now_ms: u64) -> Option<u64> {
        let lists = self.until(now_ms);
        let last_with = lists.iter().rposition(|list| list.nodes.contains(&node))?;
        lists.get(last_with.saturating_add(1)).map(|list| list.from_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(all: &[u16]) -> BTreeSet<u16> {
        all.iter().copied().collect()
    }

    #[test]
    fn a_window_uses_its_largest_number_of_holders() {
        let mut holders = QuotaHolderHistory::default();
        holders.change(50, nodes(&[1, 2, 3, 4]));
        holders.change(100, nodes(&[1, 2, 3]));
        holders.change(200, nodes(&[1, 2]));
        assert_eq!(holders.most(0, 99), 4);
        assert_eq!(holders.most(99, 250), 4);
        assert_eq!(holders.most(100, 250), 3);
        assert_eq!(holders.most(199, 250), 3);
        assert_eq!(holders.most(200, 250), 2);
        assert_eq!(QuotaHolderHistory::default().most(0, 0), 1);
    }

    #[test]
    fn a_new_holder_counts_from_its_addition() {
        let mut holders = QuotaHolderHistory::default();
        holders.change(50, nodes(&[1, 2]));
        holders.change(100, nodes(&[1, 3]));
        holders.change(200, nodes(&[1, 2, 3]));
        assert_eq!(holders.since(1, 250), Some(0));
        assert_eq!(holders.since(2, 250), Some(200));
        assert_eq!(holders.since(2, 150), None);
        assert_eq!(holders.since(3, 250), Some(100));
        assert_eq!(holders.since(4, 250), None);
    }

    #[test]
    fn a_vetoed_change_is_discarded() {
        let mut holders = QuotaHolderHistory::default();
        holders.change(0, nodes(&[1, 2]));
        holders.change(500, nodes(&[3, 4]));
        // A tightening replaced the pending version.
        holders.change(100, nodes(&[1, 2]));
        assert_eq!(holders.at(600), Some(&nodes(&[1, 2])));
        assert_eq!(holders.since(1, 600), Some(0));
    }

    fn hash(number: u8) -> PolicyHash {
        PolicyHash::from_bytes([number; 32])
    }

    /// Returns a version that applies from `100 * number` on. An empty list names no nodes.
    fn version(number: u8, listed: &[u16], keeps_predecessor_open: bool) -> (u64, NamedHolders) {
        let nodes = (!listed.is_empty()).then(|| nodes(listed));
        let named = NamedHolders { version: hash(number), nodes, keeps_predecessor_open };
        (u64::from(number).saturating_mul(100), named)
    }

    #[test]
    fn quota_holders_come_from_policies_or_else_the_cluster_file() {
        let files = [(0, nodes(&[1, 2, 3])), (500, nodes(&[1, 2, 3, 4]))];
        let holders = QuotaHolderHistory::new(&files, &[]);
        assert_eq!(holders.at(100), Some(&nodes(&[1, 2, 3])));
        assert_eq!(holders.most(100, 600), 4);

        let versions = [version(2, &[1, 2], false), version(4, &[], false)];
        let holders = QuotaHolderHistory::new(&files, &versions);
        assert_eq!(holders.since(1, 450), Some(0));
        assert_eq!(holders.most(100, 300), 2);
        assert_eq!(holders.since(3, 450), Some(400));
        assert_eq!(holders.since(4, 600), Some(500));
    }

    #[test]
    fn a_replaced_list_is_in_force_until_it_is_closed() {
        let versions = [version(1, &[1, 2, 3, 4], true), version(2, &[1, 2, 5], true)];
        let mut holders = QuotaHolderHistory::new(&[], &versions);
        assert_eq!(holders.at(900), Some(&nodes(&[1, 2, 5])));
        assert_eq!(holders.most(900, 900), 4);
        assert_eq!([1, 3, 5].map(|node| holders.since(node, 900)), [Some(0), None, None]);
        assert_eq!(holders.listed_since(5, 900), Some(200));
        assert_eq!([1, 3, 6].map(|node| holders.removed_at(node, 900)), [None, Some(200), None]);

        holders.close(&hash(2), 700);
        assert_eq!([699, 700].map(|since_ms| holders.most(since_ms, 900)), [4, 3]);
        assert_eq!(holders.since(5, 900), Some(700));
    }

    #[test]
    fn a_list_stays_in_force_while_an_older_one_is_open() {
        // A node that catches up applies several versions at one moment.
        let lists = [(1, [1, 2]), (2, [1, 3]), (3, [1, 4])];
        let versions = lists.map(|(number, listed)| (100, version(number, &listed, true).1));
        let mut holders = QuotaHolderHistory::new(&[], &versions);
        holders.close(&hash(3), 200);
        assert_eq!(holders.sets(900, 900).count(), 3);
        assert_eq!(holders.since(4, 900), None);

        holders.close(&hash(2), 300);
        assert_eq!([299, 300].map(|since_ms| holders.sets(since_ms, 900).count()), [3, 1]);
        assert_eq!(holders.since(4, 900), Some(300));
    }

    #[test]
    fn earlier_schemas_and_the_cluster_file_leave_no_list_open() {
        let files = [(0, nodes(&[1, 2, 3]))];
        let upgraded = [version(1, &[], false), version(2, &[1, 2], true)];
        let earlier = [version(1, &[1, 2, 3], false), version(2, &[1, 2], false)];
        for versions in [upgraded, earlier] {
            let holders = QuotaHolderHistory::new(&files, &versions);
            assert_eq!(holders.replacements(900).count(), 0);
            assert_eq!([199, 200].map(|since_ms| holders.most(since_ms, 900)), [3, 2]);
        }
    }
}
