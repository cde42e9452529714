//! The quota holders as the nodes see them, and the checks that every key keeps enough signers.
//!
//! A replaced list of quota holders stays in force at each node until that node has closed it. The
//! nodes report those times, and the coordinator plans with them. From schema 5 on only quota holders
//! sign, so a key needs a threshold of them among its members.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_policy::{
    document::Document,
    governance::Installed,
    quota_holders::{NamedHolders, QuotaHolderHistory, Replacement},
    records::Version,
};
use quorate_proto::v1::{Failure, FailureCode, SigningCapacity};

use super::{Governance, now};
use crate::keys::Key;

/// The node lists of past cluster files, oldest first, each with the time from which it applies, in
/// Unix milliseconds.
pub(super) type ClusterFiles = Vec<(u64, BTreeSet<u16>)>;

/// Returns the history for these versions, given in order of acceptance. A version supersedes
/// earlier ones that would have taken effect later. One that lacks its certificate has no time.
pub(super) fn history(cluster_files: &ClusterFiles, versions: &[Version]) -> QuotaHolderHistory {
    let mut named: Vec<(u64, NamedHolders)> = Vec::new();
    for version in versions.iter().filter(|version| version.effective_ms < u64::MAX) {
        named.retain(|(from_ms, _)| *from_ms <= version.effective_ms);
        named.push((version.effective_ms, version.quota_holders.clone()));
    }
    QuotaHolderHistory::new(cluster_files, &named)
}

/// Returns the end of the list that a version has replaced; time zero if no node reports it.
///
/// Only its members' reports count, if there are any, because a node that joins or is restored closes
/// every list again. The latest are left out, one fewer than the threshold, because a dishonest node
/// can report any time.
fn reported_end(
    reports: &BTreeMap<u16, SigningCapacity>,
    replaced: &Replacement<'_>,
    threshold: u16,
) -> u64 {
    let has_members = reports.keys().any(|node| replaced.members.contains(node));
    let counted =
        reports.iter().filter(|(node, _)| !has_members || replaced.members.contains(node));
    let ends = counted.filter_map(|(_, report)| {
        let mut ends = report.holder_list_ends.iter();
        Some(ends.find(|end| end.replaced_by == replaced.version.as_bytes()[..])?.closed_ms)
    });
    let mut ends = Vec::from_iter(ends);
    ends.sort_unstable();
    ends.get(ends.len().saturating_sub(threshold.into())).copied().unwrap_or(0)
}

fn count_signers(document: &Document, members: &[u16]) -> usize {
    members.iter().filter(|node| document.may_sign(**node)).count()
}

impl Governance {
    /// Returns the current and past quota holders.
    pub(in crate::engine) fn quota_holders(&self) -> Arc<QuotaHolderHistory> {
        let history = self.policies.quota_holders();
        if history.replacements(u64::MAX).next().is_none() {
            return history;
        }

        let links = self.links.all();
        let reports = links.iter().filter_map(|link| Some((link.index(), link.capacity()?)));
        let reports = BTreeMap::from_iter(reports);
        let mut closed = QuotaHolderHistory::clone(&history);
        for replaced in history.replacements(u64::MAX) {
            let end_ms = reported_end(&reports, &replaced, self.cluster.threshold);
            closed.close(&replaced.version, end_ms);
        }
        Arc::new(closed)
    }

    /// Refuses a version under which a key that can sign today would have too few signers.
    pub(super) fn check_keys_keep_signers(
        &self,
        before: Option<&Document>,
        after: &Document,
    ) -> Result<(), Failure> {
        if !after.has_attested_holders() {
            return Ok(());
        }
        for key in self.keys.all().iter().filter(|key| !key.ended) {
            let members = self.member_numbers(key);
            let can_sign =
                |document: &Document| count_signers(document, &members) >= key.threshold();
            if before.is_none_or(can_sign) && !can_sign(after) {
                let message = format!(
                    "key {} could no longer sign: only quota holders do, and fewer than {} of its members {members:?} are in [ledger] nodes",
                    key.row.name,
                    key.threshold()
                );
                return Err(Failure::new(FailureCode::Conflict, message)
                    .hint("list more of its members there, or first reshare or retire the key"));
            }
        }
        Ok(())
    }

    fn member_numbers(&self, key: &Key) -> Vec<u16> {
        let members = key.package.nodes().values();
        members.filter_map(|node| Some(self.links.roster().index(node)?.get())).collect()
    }

    /// Refuses a committee that could not sign under the policy in force, or under the pending one.
    pub(in crate::engine) fn check_committee_can_sign(
        &self,
        members: &[u16],
        threshold: u16,
    ) -> Result<(), Failure> {
        let records = self.records();
        let now = now();
        let policies = records.in_force(&now).into_iter().chain(records.pending(&now));
        for document in policies.map(Installed::document) {
            if document.has_attested_holders()
                && count_signers(document, members) < threshold.into()
            {
                let message = format!(
                    "the key could not sign under policy version {}: only quota holders do, and fewer than {threshold} of the nodes {members:?} are in its [ledger] nodes",
                    document.version()
                );
                return Err(Failure::new(FailureCode::Conflict, message)
                    .hint("choose other nodes, or first add these to [ledger] nodes"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_policy::{document::PolicyHash, quota_holders::STILL_OPEN};
    use quorate_proto::v1::HolderListEnd;

    use super::*;

    #[test]
    fn one_node_can_neither_close_a_list_nor_keep_it_open() {
        let version = PolicyHash::from_bytes([7; 32]);
        let replaced = Replacement { version, members: &BTreeSet::from([1, 2, 3]), closed_ms: 0 };
        let end_by = |times: &[u64]| {
            let report = |closed_ms: &u64| {
                let end = HolderListEnd { replaced_by: vec![7; 32].into(), closed_ms: *closed_ms };
                SigningCapacity { holder_list_ends: vec![end; 2], ..SigningCapacity::default() }
            };
            reported_end(&(1..).zip(times.iter().map(report)).collect(), &replaced, 2)
        };
        assert_eq!(end_by(&[STILL_OPEN, 5, STILL_OPEN]), STILL_OPEN);
        assert_eq!(end_by(&[5, STILL_OPEN, 6]), 6);
        assert_eq!(end_by(&[STILL_OPEN]), STILL_OPEN);
        assert_eq!(end_by(&[]), 0);
        // Nodes 4 and 5 have joined since.
        assert_eq!(end_by(&[5, 6, 7, 90, 91]), 6);
    }
}
