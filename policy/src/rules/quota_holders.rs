//! The history of the quota holders for windowed limits.
//!
//! The *quota holders* are the nodes among which the policy divides its limits. Each may spend an
//! equal share of a limit. When the set changes, the spending of earlier holders still counts. A
//! limit is therefore divided by the largest number of holders within the window, and a newly added
//! node has no quota until a whole window has passed.

use std::collections::BTreeSet;

/// The quota holders after each change. Times are milliseconds on the caller's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuotaHolderHistory(Vec<(u64, BTreeSet<u16>)>);

impl QuotaHolderHistory {
    /// Sets the quota holders from `from_ms` on, discarding any changes recorded for later times.
    /// The first set applies from time zero.
    pub fn change(&mut self, from_ms: u64, nodes: BTreeSet<u16>) {
        while self.0.len() > 1 && self.0.last().is_some_and(|(at, _)| *at >= from_ms) {
            self.0.pop();
        }
        match self.0.last() {
            Some((_, before)) if *before == nodes => {}
            Some(_) => self.0.push((from_ms, nodes)),
            None => self.0.push((0, nodes)),
        }
    }

    /// Returns the changes that have taken effect by `now_ms`.
    fn until(&self, now_ms: u64) -> &[(u64, BTreeSet<u16>)] {
        let count = self.0.partition_point(|(from, _)| *from <= now_ms);
        self.0.get(..count).unwrap_or_default()
    }

    /// Returns the quota holders at `now_ms`.
    #[must_use]
    pub fn at(&self, now_ms: u64) -> Option<&BTreeSet<u16>> {
        self.until(now_ms).last().map(|(_, nodes)| nodes)
    }

    /// Returns the largest number of quota holders at any time since `since_ms`; at least one.
    #[must_use]
    pub fn most(&self, since_ms: u64, now_ms: u64) -> u16 {
        let most = self.sets(since_ms, now_ms).map(BTreeSet::len).max();
        most.and_then(|most| u16::try_from(most).ok()).unwrap_or(1).max(1)
    }

    /// Returns each set of quota holders that was in force since `since_ms`, oldest first.
    pub fn sets(&self, since_ms: u64, now_ms: u64) -> impl Iterator<Item = &BTreeSet<u16>> {
        let all = self.until(now_ms);
        let first = all.partition_point(|(from, _)| *from <= since_ms);

        // The last change up to `since_ms` gives the holders at that time.
        all.iter().skip(first.saturating_sub(1)).map(|(_, nodes)| nodes)
    }

    /// Returns the time since which a node has continuously been a quota holder; `None` if it is
    /// not one.
    #[must_use]
    pub fn since(&self, node: u16, now_ms: u64) -> Option<u64> {
        let all = self.until(now_ms).iter().rev();
        all.take_while(|(_, nodes)| nodes.contains(&node)).last().map(|(from, _)| *from)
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
}
