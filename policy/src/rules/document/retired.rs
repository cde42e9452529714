//! The key `retired_nodes`: nodes whose identity keys are no longer trusted.
//!
//! Retiring a node is a loosening, because it discards that node's attestations and so gives the
//! others more weight. It cannot be undone: whoever has the lost key would be trusted again.
//!
//! The *quota holders* are the nodes among which each rolling limit is divided.

use std::collections::BTreeSet;

use super::Document;
use super::ledger::{Ledger, read_nodes};
use crate::base::cluster::ClusterFile;
use crate::base::problem::{DocumentError, Problem, Problems};
use crate::base::toml_reader::Value;

const KEY: &str = "retired_nodes";

/// Reads the list. The quota holders must be listed and exclude these nodes. They number at least
/// the cluster's threshold, so that many nodes always remain. `ledger` is `None` if that table is
/// invalid, and `Some(None)` if it is absent.
pub(super) fn read(
    value: &Value<'_, '_>,
    ledger: Option<&Option<Ledger>>,
    problems: &mut Problems<'_>,
) -> Option<BTreeSet<u16>> {
    let retired = read_nodes(value, problems)?;
    let holders = ledger?.as_ref().and_then(|ledger| ledger.quota_holders.as_ref());
    match retired.iter().find(|node| holders.is_none_or(|holders| holders.contains(node))) {
        Some(node) => value.fault(
            format!(
                "node {node} is retired but still a quota holder; list only other nodes in `[ledger] nodes`"
            ),
            problems,
        ),
        None => Some(retired),
    }
}

impl Document {
    /// The indices of the retired nodes.
    #[must_use]
    pub const fn retired_nodes(&self) -> &BTreeSet<u16> {
        &self.retired_nodes
    }

    /// Returns a cluster file without the retired nodes, for counting nodes and their signatures.
    /// Its indices may have gaps, so it must not be rendered.
    #[must_use]
    pub fn without_retired_nodes(&self, cluster: &ClusterFile) -> ClusterFile {
        let mut cluster = cluster.clone();
        cluster.nodes.retain(|node| !self.retired_nodes.contains(&node.index));
        cluster
    }

    /// Checks that every node that `before` retires stays retired.
    ///
    /// # Errors
    /// The first node that is missing.
    pub fn check_retirements_kept(&self, before: &Self) -> Result<(), DocumentError> {
        before.retired_nodes.difference(&self.retired_nodes).next().map_or(Ok(()), |node| {
            Err(error(format!(
                "node {node} is retired, which cannot be undone; keep it in the list and enroll a new node"
            )))
        })
    }

    /// Checks that the cluster has every retired node.
    pub(crate) fn check_retired_exist(&self, cluster: &ClusterFile) -> Result<(), DocumentError> {
        let unknown = self.retired_nodes.iter().find(|node| cluster.node(**node).is_none());
        unknown.map_or(Ok(()), |node| Err(error(format!("the cluster has no node {node}"))))
    }
}

fn error(message: String) -> DocumentError {
    DocumentError { problems: vec![Problem { line: 1, column: 1, path: KEY.to_owned(), message }] }
}
