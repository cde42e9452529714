//! Refuses a document that names an optional chain family until the nodes report that family. A
//! node without it cannot read the document, and would ignore everything else in it too.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{document::Document, optional_families::OptionalFamilies};
use quorate_proto::v1::{Failure, FailureCode};

use super::Governance;

impl Governance {
    /// Checks the families in `needed` that the policy in force does not name yet. The others are
    /// exempt, so that a node cannot block every change by hiding a family.
    ///
    /// The nodes in `required` must be connected. Other disconnected nodes may have been replaced.
    pub(super) fn check_chain_support(
        &self,
        needed: &OptionalFamilies,
        in_force: Option<&Document>,
        required: &BTreeSet<u16>,
    ) -> Result<(), Failure> {
        let in_use = in_force.map(OptionalFamilies::of_policy).unwrap_or_default();
        let links = self.links.all();
        let reports = links.iter().map(|link| (link.index(), link.families().clone()));
        check_reports(needed, &in_use, &reports.collect(), required)
    }
}

fn check_reports(
    needed: &OptionalFamilies,
    in_use: &OptionalFamilies,
    reports: &BTreeMap<u16, OptionalFamilies>,
    required: &BTreeSet<u16>,
) -> Result<(), Failure> {
    for family in needed.missing_from(in_use) {
        if let Some((node, _)) = reports.iter().find(|(_, built)| !built.contains(family)) {
            let message = format!("the build of node {node} does not support {family} chains");
            let hint = format!(
                "upgrade that node to a build with the feature `quorate-policy/{family}`, or resubmit without the {family} entries"
            );
            return Err(Failure::new(FailureCode::Version, message).hint(hint));
        }
        if let Some(node) = required.iter().find(|node| !reports.contains_key(node)) {
            let message =
                format!("node {node} is offline, so its support for {family} chains is unknown");
            let hint = "start the node, or remove it from the policy's [ledger] nodes";
            return Err(Failure::new(FailureCode::NotYet, message).hint(hint));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: &[&str] = &[];
    const ACME: &[&str] = &["acme"];
    const BOTH: &[&str] = &["acme", "acme2"];
    const OTHER: &[&str] = &["acme2"];

    /// Checks a document that needs `acme`, where nodes 1 and 2 are required.
    fn check(in_use: &[&str], connected: &[(u16, &[&str])]) -> Result<(), (FailureCode, String)> {
        let set = |prefixes: &[&str]| prefixes.iter().copied().collect::<OptionalFamilies>();
        let reports = connected.iter().map(|(node, built)| (*node, set(built))).collect();
        check_reports(&set(ACME), &set(in_use), &reports, &[1, 2].into())
            .map_err(|failure| (failure.code(), failure.message))
    }

    #[test]
    fn a_new_family_needs_every_connected_node() {
        assert_eq!(check(DEFAULT, &[(1, ACME), (2, BOTH)]), Ok(()));
        for lacking in [DEFAULT, OTHER] {
            let message = "the build of node 3 does not support acme chains".to_owned();
            let result = check(DEFAULT, &[(1, ACME), (2, ACME), (3, lacking)]);
            assert_eq!(result, Err((FailureCode::Version, message)));
        }
    }

    #[test]
    fn a_new_family_needs_the_required_nodes_online() {
        let message = "node 2 is offline, so its support for acme chains is unknown".to_owned();
        assert_eq!(check(OTHER, &[(1, ACME), (3, ACME)]), Err((FailureCode::NotYet, message)));
    }

    #[test]
    fn no_node_can_block_changes_once_the_family_is_in_use() {
        assert_eq!(check(ACME, &[(1, DEFAULT)]), Ok(()));
    }
}
