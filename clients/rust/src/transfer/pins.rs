//! The nodes whose closing commitments a client trusts.

use std::collections::BTreeSet;

use ed25519_dalek::{Signature, VerifyingKey};
use quorate_policy::{
    cluster::{ClusterFile, MAX_NODES},
    transfers::closing::verify_closing,
};
use quorate_proto::{link::NonSigningCommitment, v1::TransferClosing};

use crate::{error::Error, order::malformed};

/// Pinned node identities, for [`Options::node_pins`](crate::Options::node_pins).
///
/// A client reports a transfer as void or failed only if enough pinned nodes have
/// committed never to sign it. Each commitment also names the quorums that its node requires, and
/// counts only if those are reached.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodePins {
    /// `None` for the nodes of the cluster file.
    identities: Option<BTreeSet<[u8; 32]>>,
    /// The lowest number of commitments that the caller accepts.
    needed: usize,
}

impl NodePins {
    /// Pins the nodes of the client's cluster file, which may include retired nodes and nodes
    /// without quota.
    ///
    /// A closing needs the cluster's threshold of them.
    #[must_use]
    pub const fn cluster_file() -> Self {
        Self { identities: None, needed: 1 }
    }

    /// Pins the quota holders' Ed25519 identity keys. A closing needs a majority of them, and at
    /// least the cluster's threshold.
    ///
    /// # Errors
    /// [`Fix::Malformed`](crate::Fix::Malformed) unless there are 1 to 32 distinct keys.
    pub fn new(identities: &[[u8; 32]]) -> Result<Self, Error> {
        let distinct = BTreeSet::from_iter(identities.iter().copied());
        if distinct.len() != identities.len() || !(1..=MAX_NODES).contains(&distinct.len()) {
            return Err(malformed(format_args!(
                "node pins must be 1 to {MAX_NODES} distinct identity keys"
            )));
        }
        Ok(Self { needed: majority(distinct.len()), identities: Some(distinct) })
    }

    /// Raises the number of pinned nodes that must have committed.
    ///
    /// # Errors
    /// [`Fix::Malformed`](crate::Fix::Malformed) for a lower number, or one above that of the keys.
    pub fn with_needed(self, needed: usize) -> Result<Self, Error> {
        let most = self.identities.as_ref().map_or(MAX_NODES, BTreeSet::len);
        if !(self.needed..=most).contains(&needed) {
            return Err(malformed(format_args!(
                "node pins must need between {} and {most} commitments",
                self.needed
            )));
        }
        Ok(Self { needed, ..self })
    }

    /// Returns whether the nodes' statements prove that nothing pays under a transfer's key.
    pub(super) fn verify(
        &self,
        cluster: &ClusterFile,
        id: &[u8; 32],
        closing: &TransferClosing,
    ) -> bool {
        // A threshold of nodes includes an honest one, which names the true quorums.
        let needed = self.needed.max(cluster.threshold.into());
        let nodes = self.identities.clone().unwrap_or_else(|| identities(cluster));
        verify_closing(id, &closing.commitments, &nodes, needed)
            || self.has_all_commitments(cluster, id, closing)
    }

    /// Returns whether every known node has given a non-signing commitment, as older nodes do. Such
    /// a commitment covers only its own node's share, so a quorum of them proves nothing.
    fn has_all_commitments(
        &self,
        cluster: &ClusterFile,
        id: &[u8; 32],
        closing: &TransferClosing,
    ) -> bool {
        let commitments = closing
            .waivers
            .iter()
            .take(MAX_NODES)
            .filter_map(|it| NonSigningCommitment::decode(it));
        let commitments = Vec::from_iter(commitments.filter(|commitment| commitment.intent == *id));
        let has_committed = |key: VerifyingKey| {
            commitments.iter().any(|commitment| {
                let digest = commitment.digest(cluster.cluster_id.as_str());
                key.verify_strict(&digest, &Signature::from_bytes(&commitment.signature)).is_ok()
            })
        };
        let mut nodes = identities(cluster);
        nodes.extend(self.identities.iter().flatten());
        nodes.len() >= self.needed
            && nodes.iter().all(|node| VerifyingKey::from_bytes(node).is_ok_and(has_committed))
    }
}

fn identities(cluster: &ClusterFile) -> BTreeSet<[u8; 32]> {
    cluster.nodes.iter().map(|node| node.identity).collect()
}

const fn majority(count: usize) -> usize {
    (count / 2).saturating_add(1)
}
