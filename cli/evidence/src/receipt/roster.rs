//! The set of nodes whose signatures count in a receipt.

use std::{collections::BTreeSet, path::Path};

use quorate_audit::Trust;
use quorate_io::bounded::{CONFIG_FILE, POLICY_FILE};
use quorate_policy::{
    cluster::{ClusterFile, MAX_NODES, MIN_THRESHOLD},
    id::ClusterId,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{Hex, VerifyError};
use crate::{Error, files};

/// A cluster's ID, threshold and node identities. Anyone can invent nodes and sign a receipt with
/// them, so the verifier compares the roster with its own cluster file or fingerprint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Roster {
    /// The cluster's ID.
    pub id: String,
    /// The number of nodes that a signature needs.
    pub threshold: u16,
    /// Identity keys, starting with node 1.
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
    /// Reads the roster from a cluster file.
    ///
    /// # Errors
    /// The file is not a cluster file.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let cluster = ClusterFile::parse(&files::read(path, CONFIG_FILE)?)
            .map_err(|e| Error::invalid_file(path, e))?;
        Ok(Self::from(&cluster))
    }

    /// Each node's number and identity key.
    pub fn nodes(&self) -> impl Iterator<Item = (u16, [u8; 32])> {
        (1..=u16::MAX).zip(self.nodes.iter().map(|identity| identity.0))
    }

    /// The keys that verify the cluster's audit logs.
    #[must_use]
    pub fn trust(&self) -> Trust {
        Trust::new(&self.id, self.nodes())
    }

    /// Returns the SHA-256 fingerprint of the roster.
    #[must_use]
    pub fn fingerprint(&self) -> [u8; 32] {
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

    /// Returns whether this is the verifier's `own` roster, apart from nodes enrolled later.
    #[must_use]
    pub fn is_within(&self, own: &Self) -> bool {
        self.id == own.id && self.threshold == own.threshold && own.nodes.starts_with(&self.nodes)
    }

    /// Applies the validity rules of a cluster file.
    pub(super) fn check(&self) -> Result<(), VerifyError> {
        ClusterId::parse(&self.id).map_err(|e| VerifyError::new("cluster", e))?;
        let count = self.nodes.len();
        let distinct = BTreeSet::from_iter(self.nodes.iter().map(|identity| identity.0));
        if count > MAX_NODES || distinct.len() != count {
            return Err(VerifyError::new(
                "cluster",
                format_args!("it must have at most {MAX_NODES} nodes, with distinct keys"),
            ));
        }
        if self.threshold < MIN_THRESHOLD || usize::from(self.threshold) > count {
            return Err(VerifyError::new(
                "cluster",
                format_args!(
                    "the threshold must be between {MIN_THRESHOLD} and the number of nodes"
                ),
            ));
        }
        Ok(())
    }

    /// Returns whether this many distinct nodes reach the threshold, so that one is honest.
    pub(super) fn is_quorum(&self, nodes: usize) -> bool {
        nodes >= usize::from(self.threshold)
    }

    /// Checks that the nodes are distinct, sorted and reach the threshold.
    pub(super) fn check_quorum(
        &self,
        part: &'static str,
        nodes: &[u16],
    ) -> Result<(), VerifyError> {
        if !nodes.is_sorted_by(|one, next| one < next) {
            return Err(VerifyError::new(part, "each node must appear once, in ascending order"));
        }
        if !self.is_quorum(nodes.len()) {
            return Err(VerifyError::new(
                part,
                format_args!(
                    "signed by {} nodes, but {} are required",
                    nodes.len(),
                    self.threshold
                ),
            ));
        }
        Ok(())
    }
}

/// Returns the nodes that a verifier does not count: the `distrusted` ones, and those that its own
/// copy of the policy has retired.
///
/// # Errors
/// The file is not a policy of the roster's cluster.
pub fn excluded_nodes(
    distrusted: &[u16],
    policy: Option<&Path>,
    roster: &Roster,
) -> Result<Vec<u16>, Error> {
    let Some(path) = policy else {
        return Ok(distrusted.to_vec());
    };
    let document = files::read_policy(path, POLICY_FILE)?;
    if document.cluster_id().as_str() != roster.id {
        return Err(Error::invalid(format_args!(
            "{} is a policy of another cluster, {}",
            path.display(),
            document.cluster_id()
        ))
        .hint("pass the current policy of the cluster that signed the receipt"));
    }
    Ok(distrusted.iter().chain(document.retired_nodes()).copied().collect())
}
