//! Which nodes keep the limits over time: those that a policy names, or all of the cluster file.

use std::collections::BTreeSet;

use quorate_policy::{keepers::Keepers, records::Version};

type Nodes = BTreeSet<u16>;

/// What policies and cluster files have said, oldest first, each with the time from which it counts, Unix milliseconds.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// The nodes of the cluster file.
    nodes: Vec<(u64, Nodes)>,
    /// The keepers that each policy names, if it does.
    named: Vec<(u64, Option<Nodes>)>,
}

/// What counts at a moment; the first has always counted.
fn at<T>(all: &[(u64, T)], at_ms: u64) -> Option<&T> {
    let count = all.partition_point(|(from, _)| *from <= at_ms);
    let latest = all.get(count.saturating_sub(1));
    latest.map(|(_, value)| value)
}

impl History {
    /// No policies yet.
    pub(super) const fn new(nodes: Vec<(u64, Nodes)>) -> Self {
        Self { nodes, named: Vec::new() }
    }

    /// The same without the policies.
    pub(super) fn of_nodes(&self) -> Self {
        Self::new(self.nodes.clone())
    }

    /// These policies were taken in, in that order. Whatever was to come into force later has lost its place to the next one.
    pub(super) fn follow(&mut self, versions: &[Version]) {
        self.named.clear();
        for version in versions {
            let from_ms = version.effective_ms;
            self.named.retain(|(from, _)| *from < from_ms);
            self.named.push((from_ms, version.keepers.clone()));
        }
    }

    /// Both together.
    pub(super) fn keepers(&self) -> Keepers {
        let of_nodes = self.nodes.iter().map(|(from, _)| *from);
        let of_policies = self.named.iter().map(|(from, _)| *from);
        let times: BTreeSet<u64> = of_nodes.chain(of_policies).collect();
        let mut keepers = Keepers::default();
        for time in times {
            let named = at(&self.named, time).and_then(Option::as_ref);
            if let Some(nodes) = named.or_else(|| at(&self.nodes, time)) {
                keepers.change(time, nodes.clone());
            }
        }
        keepers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(all: &[u16]) -> Nodes {
        all.iter().copied().collect()
    }

    #[test]
    fn policies_name_keepers_and_the_cluster_file_has_the_rest() {
        let mut history = History::new(vec![(0, nodes(&[1, 2, 3])), (500, nodes(&[1, 2, 3, 4]))]);
        assert_eq!(history.keepers().at(100), Some(&nodes(&[1, 2, 3])));
        assert_eq!(history.keepers().most(100, 600), 4);
        // From the first policy on nodes 1 and 2 keep the limits, and always have; later all do.
        history.named = vec![(200, Some(nodes(&[1, 2]))), (400, None)];
        let keepers = history.keepers();
        assert_eq!(keepers.since(1, 450), Some(0));
        assert_eq!(keepers.most(100, 300), 2);
        assert_eq!(keepers.since(3, 450), Some(400));
        assert_eq!(keepers.since(4, 600), Some(500));
    }
}
