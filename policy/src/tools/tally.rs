//! Compares all nodes' signed transaction summaries with the local one. The coordinator and the
//! client share this rule.

use std::collections::BTreeSet;

use crate::base::cluster::{ClusterFile, NodeEntry};
use crate::base::record_id::PolicyHash;
use crate::rules::document::address_book::labels::EntryLabel;
use crate::rules::reading::{SignedNodeSummary, TransactionSummary};

/// The result of comparing a node's summary with the local one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// The node signed the same lines.
    Agrees,
    /// The node has a different active policy version, so its lines cannot be compared, or lacks an
    /// address book entry that a threshold of nodes name.
    Behind,
    /// The node signed different lines for the same request and policy. Approval is blocked unless
    /// it is outvoted.
    Differs,
    /// The node differs, but operators have drained it and a threshold of nodes agree.
    SetAside,
    /// There is no valid summary: the node is offline or slow.
    Silent,
}

impl Verdict {
    /// `agrees`, `behind`, `differs`, `set_aside` or `silent`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Agrees => "agrees",
            Self::Behind => "behind",
            Self::Differs => "differs",
            Self::SetAside => "set_aside",
            Self::Silent => "silent",
        }
    }
}

/// One node's summary and its verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckedNodeSummary {
    /// The node's index in the cluster file.
    pub node: u16,
    /// The node's Ed25519 identity key.
    pub identity: [u8; 32],
    /// The result of the comparison.
    pub verdict: Verdict,
    /// The signed summary; `None` exactly if the verdict is [`Verdict::Silent`].
    pub signed: Option<SignedNodeSummary>,
}

/// The comparison of all nodes' summaries of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SummaryComparison {
    lines: TransactionSummary,
    policy: PolicyHash,
    nodes: Vec<CheckedNodeSummary>,
    labels: Vec<EntryLabel>,
    threshold: u16,
}

impl SummaryComparison {
    /// Compares signed summaries with the `lines` rendered locally under `policy`. Only each node's
    /// first summary is used.
    #[must_use]
    pub fn compare(
        cluster: &ClusterFile,
        policy: PolicyHash,
        lines: TransactionSummary,
        signed: &[SignedNodeSummary],
        is_drained: impl Fn(u16) -> bool,
    ) -> Self {
        let compare_node = |node: &NodeEntry| {
            let signed = signed.iter().find(|summary| summary.reading().node() == node.index);
            CheckedNodeSummary {
                node: node.index,
                identity: node.identity,
                verdict: match signed.map(SignedNodeSummary::reading) {
                    None => Verdict::Silent,
                    Some(reading) if *reading.policy() != policy => Verdict::Behind,
                    Some(reading) if lines.confirm(reading.lines()) => Verdict::Agrees,
                    Some(_) => Verdict::Differs,
                },
                signed: signed.cloned(),
            }
        };

        let mut readings = Self {
            nodes: cluster.nodes.iter().map(compare_node).collect(),
            lines,
            policy,
            labels: Vec::new(),
            threshold: cluster.threshold,
        };

        if readings.has_quorum() {
            for node in &mut readings.nodes {
                if node.verdict == Verdict::Differs && is_drained(node.node) {
                    node.verdict = Verdict::SetAside;
                }
            }
        }
        readings.confirm_labels();
        readings
    }

    /// Keeps the labels that a threshold of the agreeing nodes name, and so at least one honest
    /// node.
    fn confirm_labels(&mut self) {
        fn labels(node: &CheckedNodeSummary) -> Option<&BTreeSet<EntryLabel>> {
            let signed = if node.verdict == Verdict::Agrees { node.signed.as_ref() } else { None };
            signed.map(|signed| signed.reading().labels())
        }
        let lists: Vec<_> = self.nodes.iter().filter_map(labels).collect();
        let is_confirmed = |label: &&EntryLabel| {
            lists.iter().filter(|list| list.contains(*label)).count() >= usize::from(self.threshold)
        };
        let confirmed = lists.iter().copied().flatten().filter(is_confirmed);
        let confirmed: BTreeSet<EntryLabel> = confirmed.cloned().collect();
        for node in &mut self.nodes {
            if labels(node).is_some_and(|own| !confirmed.is_subset(own)) {
                node.verdict = Verdict::Behind;
            }
        }
        self.labels = confirmed.into_iter().collect();
    }

    /// The address book entries for the request's destinations that a threshold of nodes name.
    #[must_use]
    pub fn labels(&self) -> &[EntryLabel] {
        &self.labels
    }

    /// The locally rendered lines.
    #[must_use]
    pub const fn lines(&self) -> &TransactionSummary {
        &self.lines
    }

    /// The policy under which the lines were rendered.
    #[must_use]
    pub const fn policy(&self) -> &PolicyHash {
        &self.policy
    }

    /// Returns whether a vote should cover the headlines. Disputed headlines are left out, so that
    /// a rejection is accepted whichever party is right.
    #[must_use]
    pub fn sign_headlines(&self) -> bool {
        self.allow_approval()
    }

    /// The lines that a vote should cover.
    #[must_use]
    pub fn to_sign(&self) -> &[String] {
        if self.sign_headlines() { self.lines.all() } else { self.lines.details() }
    }

    /// Every node of the cluster file, in its order.
    #[must_use]
    pub fn nodes(&self) -> &[CheckedNodeSummary] {
        &self.nodes
    }

    /// The numbers of the nodes with this verdict.
    pub fn having(&self, verdict: Verdict) -> impl Iterator<Item = u16> {
        let nodes = self.nodes.iter().filter(move |node| node.verdict == verdict);
        nodes.map(|node| node.node)
    }

    /// Returns the number of nodes that signed the local lines.
    #[must_use]
    pub fn agreeing(&self) -> usize {
        self.having(Verdict::Agrees).count()
    }

    /// Returns whether enough nodes agree to outvote the others. A threshold includes an honest
    /// node; with fewer, the local summary may be the wrong one.
    fn has_quorum(&self) -> bool {
        // A confirmed label has a threshold of agreeing nodes, even if some lack another label.
        self.agreeing() >= usize::from(self.threshold) || !self.labels.is_empty()
    }

    /// The nodes that have signed other lines and are not drained, outvoted or not.
    #[must_use]
    pub fn differing(&self) -> Vec<u16> {
        self.having(Verdict::Differs).collect()
    }

    /// Returns whether approval is allowed: no node differs, or a threshold of nodes agree. Silent
    /// nodes do not block it, because every signing node checks each approval against its own
    /// lines.
    #[must_use]
    pub fn allow_approval(&self) -> bool {
        self.has_quorum() || self.differing().is_empty()
    }

    /// Returns the reason why approval is blocked, naming the nodes; `None` if it is allowed.
    #[must_use]
    pub fn objection(&self) -> Option<String> {
        if self.allow_approval() {
            return None;
        }
        let nodes: Vec<String> = self.differing().iter().map(u16::to_string).collect();
        let who = match nodes.as_slice() {
            [one] => format!("node {one} reads"),
            several => format!("nodes {} read", several.join(", ")),
        };
        Some(format!(
            "{who} something else in this request and fewer than {} nodes agree, so it cannot be approved",
            self.threshold
        ))
    }

    /// `3 of 3 nodes read: 25,000 USDC to exchange-eth (0x…)`.
    #[must_use]
    pub fn summary(&self) -> String {
        let headline = self.lines.headlines().first();
        let what = headline.map_or("the same details", String::as_str);
        let agreeing = self.agreeing();
        let all = self.nodes.len();
        match self.labels.as_slice() {
            [label] => format!("{agreeing} of {all} nodes read: {what}; {label}"),
            _ => format!("{agreeing} of {all} nodes read: {what}"),
        }
    }
}
