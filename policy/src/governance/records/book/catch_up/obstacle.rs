//! The reasons why a node is still catching up.
//!
//! A restored or joining node *catches up* before it acts: a threshold of peers must vouch for its
//! governance history, or its operator must *name* the policy in force. A *stop* is a record that
//! can only block signing, such as a freeze. A node *holds* a policy version until the version has
//! its *certificate*, the votes of a quorum of nodes.

use crate::base::record_id::RecordId;
use crate::base::time::format_utc;
use crate::governance::records::RecordError;

/// A reason why a node cannot stop catching up.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Obstacle {
    /// Too few peers agree.
    #[error("fewer than {needed} current nodes that can vouch for this one report the same policy")]
    TooFewPeers {
        /// The cluster's threshold.
        needed: u16,
    },
    /// A peer has sent no complete report.
    #[error("node {0} has not reported its history")]
    Silent(u16),
    /// A peer cannot vouch, because nobody has vouched for it.
    #[error("node {0} is restored or new as well")]
    CatchingUp(u16),
    /// A peer has a later policy than the named one, or a rival of it.
    #[error("node {node} has another policy in force, version {version}")]
    OtherPolicy {
        /// The peer.
        node: u16,
        /// The number of its policy.
        version: u64,
    },
    /// The named policy has not taken effect at a peer.
    #[error("the named policy is still waiting at node {0}")]
    WaitingAt(u16),
    /// A peer has voted for a version that has no certificate there. This node may have voted too.
    #[error("node {0} has voted for a policy version that has no certificate yet")]
    OpenVote(u16),
    /// The voters that do not vouch, together with this node, could have certified a version.
    #[error("too few quota holders vouch to rule out a vote that this node has forgotten")]
    TooFewVoters,
    /// A peer has stops that this node lacks.
    #[error(
        "node {node} has stops that this node cannot accept on its word: {count}, such as record {first}"
    )]
    LackingStops {
        /// The peer.
        node: u16,
        /// The number of those stops.
        count: usize,
        /// One of them.
        first: RecordId,
    },
    /// The document of the named policy or of an ancestor is not available.
    #[error("no file and no other node has the policy version with hash {0}")]
    MissingVersion(RecordId),
    /// A version does not continue its predecessor.
    #[error("the policy version with hash {0} is refused: {1}")]
    InvalidVersion(RecordId, RecordError),
    /// A version cannot have taken effect yet.
    #[error("the policy version with hash {policy} waits until {}", format_utc(*until_ms))]
    StillWaiting {
        /// The version.
        policy: RecordId,
        /// The earliest end of its wait, in Unix milliseconds.
        until_ms: u64,
    },
    /// This node knows a successor of the named policy.
    #[error("this node's records continue that policy up to version {0}")]
    Superseded(u64),
    /// A file of the operator has a successor of the named policy.
    #[error("the records file of node {node} continues that policy with version {version}")]
    LaterInFile {
        /// The node that signed the file.
        node: u16,
        /// The number of the successor.
        version: u64,
    },
    /// This node has seen the veto of the named policy.
    #[error("that policy version was vetoed")]
    Vetoed,
    /// The peers' history does not continue this node's own.
    #[error("the policy of the other nodes does not continue this node's own records")]
    OtherBranch,
    /// The peers' history lacks the version that was named when this node was created.
    #[error("the history of the other nodes lacks the policy {0}, which this node must find in it")]
    MissingAnchor(RecordId),
    /// A peer holds a tightening that this node cannot accept, as when its signer is suspended.
    #[error("node {0} holds a tightening that this node can accept only once it is in force")]
    HeldTightening(u16),
}

impl Obstacle {
    /// The peer that it concerns, if any.
    #[must_use]
    pub const fn node(&self) -> Option<u16> {
        match self {
            Self::Silent(node)
            | Self::CatchingUp(node)
            | Self::WaitingAt(node)
            | Self::OpenVote(node)
            | Self::HeldTightening(node)
            | Self::OtherPolicy { node, .. }
            | Self::LackingStops { node, .. } => Some(*node),
            _ => None,
        }
    }

    /// The next step for an operator whose `node recover` it has refused.
    #[must_use]
    pub fn remedy(&self) -> String {
        let ask = "ask the governors for the hash of the policy that was last in force";
        match self {
            Self::Silent(node) => format!(
                "start node {node} and the coordinator, on a current build; if the node is lost, add --without {node}"
            ),
            Self::OtherPolicy { node, .. } => {
                format!("{ask}; add --without {node} only if they know that the node is wrong")
            }
            Self::OpenVote(node) => format!(
                "start the other nodes, so that the vote ends; if they are lost, run `quorate node accept` with that version on the host of node {node}, then name its hash here"
            ),
            Self::HeldTightening(node) => format!(
                "wait until its delay ends and the other nodes certify it; if too few can vote, run `quorate node accept` with that version on the host of node {node}, then give its hash to `quorate node recover`"
            ),
            Self::LaterInFile { .. } => {
                format!("{ask}; leave that file out only if they know that it is wrong")
            }
            Self::LackingStops { node, .. } => format!(
                "they are key retirements, or their signers no longer count: if they are genuine, pass the records file that `backup create` writes on node {node}; if the node lies, add --without {node}; if the file does not help, do both and retire those keys again"
            ),
            Self::MissingVersion(_) => {
                "check the hash, and pass a records file or a policy export that has this version"
                    .to_owned()
            }
            Self::InvalidVersion(..) => {
                "pass another records file, and check the first governors in the cluster file"
                    .to_owned()
            }
            _ => ask.to_owned(),
        }
    }
}
