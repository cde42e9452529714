//! Whose word counts in a receipt.

use std::{collections::BTreeSet, path::Path};

use quorate_audit::Trust;
use quorate_policy::{
    cluster::{ClusterFile, MAX_NODES, MIN_THRESHOLD},
    id::ClusterId,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{Flaw, Hex};
use crate::{disk, fail::Fail};

/// The nodes of a cluster. Anybody can make up nodes and a receipt that they have signed, so the verifier holds these against a cluster
/// file or a fingerprint of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Roster {
    pub(crate) id: String,
    pub(crate) threshold: u16,
    /// The identity keys, of node 1 first.
    nodes: Vec<Hex<[u8; 32]>>,
}

impl From<&ClusterFile> for Roster {
    fn from(cluster: &ClusterFile) -> Self {
        Self {
            id: cluster.cluster_id.to_string(),
            threshold: cluster.threshold,
            nodes: Vec::from_iter(cluster.nodes.iter().map(|node| Hex(node.identity))),
        }
    }
}

impl Roster {
    /// That of a cluster file.
    pub(crate) fn read(path: &Path) -> Result<Self, Fail> {
        let cluster = ClusterFile::parse(&disk::read(path)?)
            .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))?;
        Ok(Self::from(&cluster))
    }

    /// Each node's number and identity key.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = (u16, [u8; 32])> {
        (1..=u16::MAX).zip(self.nodes.iter().map(|identity| identity.0))
    }

    pub(crate) fn trust(&self) -> Trust {
        Trust::new(&self.id, self.nodes())
    }

    /// All of it in 32 bytes.
    pub(crate) fn fingerprint(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        hash.update(format!(
            "quorate/roster/v1\ncluster: {}\nthreshold: {}\n",
            self.id, self.threshold
        ));
        for (number, identity) in self.nodes() {
            hash.update(format!("node: {number} {}\n", hex::encode(identity)));
        }
        hash.finalize().into()
    }

    /// Whether this is the verifier's own roster, before any nodes that were enrolled since.
    pub(crate) fn is_within(&self, own: &Self) -> bool {
        self.id == own.id && self.threshold == own.threshold && own.nodes.starts_with(&self.nodes)
    }

    /// The rules of a cluster file.
    pub(super) fn check(&self) -> Result<(), Flaw> {
        ClusterId::parse(&self.id).map_err(|e| Flaw::new("cluster", e))?;
        let count = self.nodes.len();
        let distinct = BTreeSet::from_iter(self.nodes.iter().map(|identity| identity.0));
        Flaw::unless(
            count <= MAX_NODES && distinct.len() == count,
            "cluster",
            format_args!("it must have at most {MAX_NODES} nodes, each with a key of its own"),
        )?;
        Flaw::unless(
            self.threshold >= MIN_THRESHOLD && usize::from(self.threshold) <= count,
            "cluster",
            format_args!("the threshold must be {MIN_THRESHOLD} to the number of nodes"),
        )
    }

    /// Whether these distinct nodes are so many that an honest one is among them.
    pub(super) fn is_quorum(&self, nodes: impl Iterator) -> bool {
        nodes.count() >= usize::from(self.threshold)
    }

    /// Whether these nodes are distinct, in order, and so many that an honest one is among them.
    pub(super) fn check_quorum(&self, part: &'static str, nodes: &[u16]) -> Result<(), Flaw> {
        Flaw::unless(
            nodes.is_sorted_by(|one, next| one < next),
            part,
            "each node must stand once, in the order of their numbers",
        )?;
        Flaw::unless(
            self.is_quorum(nodes.iter()),
            part,
            format_args!(
                "it has the word of {} nodes, and {} must sign",
                nodes.len(),
                self.threshold
            ),
        )
    }
}
