//! The readings of all nodes, held against what this side reads. Coordinator and client judge by this one rule.

use super::{Lines, SignedReading};
use crate::cluster::{ClusterFile, NodeEntry};
use crate::document::PolicyHash;

/// How a node's reading stands to that of this side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// It has signed the same lines.
    Agrees,
    /// Another version of the policy is in force there, so its lines cannot be compared.
    Behind,
    /// It has signed other lines for the same request and policy. Nobody may approve unless it is outvoted.
    Differs,
    /// It differs, but operators have drained it and as many nodes agree as must sign.
    SetAside,
    /// There is no reading that verifies: it is away, slow, or of an older build.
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

/// One node and what it has said.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeReading {
    /// Its number in the cluster file.
    pub node: u16,
    /// Its Ed25519 identity key there.
    pub identity: [u8; 32],
    /// What follows from it.
    pub verdict: Verdict,
    /// Absent exactly if it is silent.
    pub signed: Option<SignedReading>,
}

/// Who reads what in one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readings {
    lines: Lines,
    policy: PolicyHash,
    nodes: Vec<NodeReading>,
    headlines_count: bool,
    threshold: u16,
}

impl Readings {
    /// Holds readings of a request against the `lines` that this side has rendered for it under `policy`. Of several by one node the first
    /// is taken. `headlines_count` says that no older build has to count the approvals: it would take them for approvals of other lines.
    #[must_use]
    pub fn compare(
        cluster: &ClusterFile,
        policy: PolicyHash,
        lines: Lines,
        signed: &[SignedReading],
        is_drained: impl Fn(u16) -> bool,
        headlines_count: bool,
    ) -> Self {
        let judge = |node: &NodeEntry| {
            let signed = signed.iter().find(|it| it.reading().node() == node.index);
            NodeReading {
                node: node.index,
                identity: node.identity,
                verdict: match signed.map(SignedReading::reading) {
                    None => Verdict::Silent,
                    Some(reading) if *reading.policy() != policy => Verdict::Behind,
                    Some(reading) if lines.confirm(reading.lines()) => Verdict::Agrees,
                    Some(_) => Verdict::Differs,
                },
                signed: signed.cloned(),
            }
        };
        let mut readings = Self {
            nodes: cluster.nodes.iter().map(judge).collect(),
            lines,
            policy,
            headlines_count,
            threshold: cluster.threshold,
        };
        if readings.has_quorum() {
            for node in &mut readings.nodes {
                if node.verdict == Verdict::Differs && is_drained(node.node) {
                    node.verdict = Verdict::SetAside;
                }
            }
        }
        readings
    }

    /// What this side reads.
    #[must_use]
    pub const fn lines(&self) -> &Lines {
        &self.lines
    }

    /// The policy under which it does.
    #[must_use]
    pub const fn policy(&self) -> &PolicyHash {
        &self.policy
    }

    /// Whether a vote is to carry the headlines. Where they are in dispute it is not, so that a rejection is taken whoever is right.
    #[must_use]
    pub fn sign_headlines(&self) -> bool {
        self.headlines_count && self.allow_approval()
    }

    /// The lines of a vote.
    #[must_use]
    pub fn to_sign(&self) -> &[String] {
        if self.sign_headlines() { self.lines.all() } else { self.lines.details() }
    }

    /// Every node of the cluster file, in its order.
    #[must_use]
    pub fn nodes(&self) -> &[NodeReading] {
        &self.nodes
    }

    /// The numbers of the nodes with this verdict.
    pub fn having(&self, verdict: Verdict) -> impl Iterator<Item = u16> {
        let nodes = self.nodes.iter().filter(move |it| it.verdict == verdict);
        nodes.map(|it| it.node)
    }

    /// How many nodes have signed what this side reads.
    #[must_use]
    pub fn agreeing(&self) -> usize {
        self.having(Verdict::Agrees).count()
    }

    /// Whether enough nodes agree to outvote the others. Among so many one is honest; with fewer, this side may be the one that is wrong.
    fn has_quorum(&self) -> bool {
        self.agreeing() >= usize::from(self.threshold)
    }

    /// The nodes that have signed other lines and are not drained, outvoted or not.
    #[must_use]
    pub fn differing(&self) -> Vec<u16> {
        self.having(Verdict::Differs).collect()
    }

    /// Whether people may approve: no node differs, or as many agree as the cluster's threshold. Silence is no obstacle: a node that signs holds each approval against its own lines in any case.
    #[must_use]
    pub fn allow_approval(&self) -> bool {
        self.has_quorum() || self.differing().is_empty()
    }

    /// Why people may not approve, with the numbers of the nodes; `None` if they may.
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
        let (agreeing, all) = (self.agreeing(), self.nodes.len());
        format!("{agreeing} of {all} nodes read: {what}")
    }
}
