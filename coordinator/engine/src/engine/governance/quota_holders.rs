//! The history of quota holders: the nodes that a policy names, or else all nodes of the cluster
//! file.

use std::collections::BTreeSet;

use quorate_policy::{quota_holders::QuotaHolderHistory, records::Version};

type Nodes = BTreeSet<u16>;

/// The node sets of past policies and cluster files, oldest first, each with the time from which it
/// applies, in Unix milliseconds.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// The nodes of the cluster file.
    nodes: Vec<(u64, Nodes)>,
    /// The quota holders that each policy names, if any.
    named: Vec<(u64, Option<Nodes>)>,
}

/// Returns the value that applies at `at_ms`. The first value also applies to all earlier times.
fn at<T>(all: &[(u64, T)], at_ms: u64) -> Option<&T> {
    let count = all.partition_point(|(from, _)| *from <= at_ms);
    let latest = all.get(count.saturating_sub(1));
    latest.map(|(_, value)| value)
}

impl History {
    /// Creates a history without policies.
    pub(super) const fn new(nodes: Vec<(u64, Nodes)>) -> Self {
        Self { nodes, named: Vec::new() }
    }

    /// Returns a copy without the policies.
    pub(super) fn of_nodes(&self) -> Self {
        Self::new(self.nodes.clone())
    }

    /// Replaces the policies with `versions`, given in order of acceptance. A version supersedes
    /// earlier ones that would have taken effect later. One that lacks its certificate has no time.
    pub(super) fn follow(&mut self, versions: &[Version]) {
        self.named.clear();
        for version in versions.iter().filter(|version| version.effective_ms < u64::MAX) {
            let from_ms = version.effective_ms;
            self.named.retain(|(from, _)| *from < from_ms);
            self.named.push((from_ms, version.quota_holders.clone()));
        }
    }

    /// Combines policies and cluster files into the quota holders over time.
    pub(super) fn quota_holders(&self) -> QuotaHolderHistory {
        let of_nodes = self.nodes.iter().map(|(from, _)| *from);
        let of_policies = self.named.iter().map(|(from, _)| *from);
        let times: BTreeSet<u64> = of_nodes.chain(of_policies).collect();
        let mut quota_holders = QuotaHolderHistory::default();
        for time in times {
            let named = at(&self.named, time).and_then(Option::as_ref);
            if let Some(nodes) = named.or_else(|| at(&self.nodes, time)) {
                quota_holders.change(time, nodes.clone());
            }
        }
        quota_holders
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(all: &[u16]) -> Nodes {
        all.iter().copied().collect()
    }

    #[test]
    fn quota_holders_come_from_policies_or_else_the_cluster_file() {
        let mut history = History::new(vec![(0, nodes(&[1, 2, 3])), (500, nodes(&[1, 2, 3, 4]))]);
        assert_eq!(history.quota_holders().at(100), Some(&nodes(&[1, 2, 3])));
        assert_eq!(history.quota_holders().most(100, 600), 4);
        // Nodes 1 and 2 hold quota throughout, and alone from the first policy on; later all nodes
        // do.
        history.named = vec![(200, Some(nodes(&[1, 2]))), (400, None)];
        let quota_holders = history.quota_holders();
        assert_eq!(quota_holders.since(1, 450), Some(0));
        assert_eq!(quota_holders.most(100, 300), 2);
        assert_eq!(quota_holders.since(3, 450), Some(400));
        assert_eq!(quota_holders.since(4, 600), Some(500));
    }
}
