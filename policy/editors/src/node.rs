//! Retires nodes and changes the quota holders.

use std::collections::BTreeSet;

use quorate_policy::{cluster::ClusterFile, document::Document};

use crate::{Draft, EditError, render::array};

/// Returns the quota holders, without retired nodes.
#[must_use]
pub fn quota_holders(document: &Document, cluster: &ClusterFile) -> BTreeSet<u16> {
    let mut holders = match document.quota_holders() {
        Some(named) => named.clone(),
        None => cluster.nodes.iter().map(|node| node.index).collect(),
    };
    holders.retain(|index| !document.retired_nodes().contains(index));
    holders
}

/// Returns the draft with these quota holders.
///
/// # Errors
/// The policy has an older schema.
pub fn set_quota_holders(draft: &Draft, holders: &BTreeSet<u16>) -> Result<Draft, EditError> {
    draft.require_current_schema()?;
    draft.edit(|editor| editor.set_in("ledger", "nodes", &array(holders)))
}

/// The retirement of a node, checked against the draft and the cluster that it is for.
#[derive(Clone, Debug)]
pub struct Retirement {
    /// All nodes that are retired afterwards.
    pub retired: BTreeSet<u16>,
    quota_holders: BTreeSet<u16>,
}

impl Retirement {
    /// Returns the retirement of a node, or `None` if the node is already retired.
    ///
    /// # Errors
    /// Too few quota holders would remain.
    pub fn new(
        draft: &Draft,
        cluster: &ClusterFile,
        index: u16,
    ) -> Result<Option<Self>, EditError> {
        let mut retired = draft.document.retired_nodes().clone();
        if !retired.insert(index) {
            return Ok(None);
        }

        let mut quota_holders = quota_holders(&draft.document, cluster);
        quota_holders.remove(&index);
        if quota_holders.len() < usize::from(cluster.threshold) {
            let message = format!(
                "without node {index}, fewer quota holders remain than the threshold of {}",
                cluster.threshold
            );
            return Err(EditError::conflict(message).hint(
                "first enroll a node, and make it a quota holder with `quorate node replace`",
            ));
        }
        Ok(Some(Self { retired, quota_holders }))
    }

    /// Adds the node to `retired_nodes` and removes it from the quota holders.
    ///
    /// # Errors
    /// The policy would be invalid.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        draft
            .edit(|editor| editor.set_in("ledger", "nodes", &array(&self.quota_holders)))?
            .edit(|editor| editor.set(editor.root(), "retired_nodes", &array(&self.retired)))
    }
}
