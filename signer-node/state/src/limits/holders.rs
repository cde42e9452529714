//! The history of the *quota holders*, the nodes among which each rolling limit is divided.
//!
//! The policy names the quota holders, or else the cluster file does. Both can change, and spending
//! under earlier holders still counts, so each list is kept with the time at which it took effect
//! here. From schema 5 on, a replaced list stays *open* until this node *closes* it: once it holds an
//! attestation of the new version from every member that is not retired. No honest member signs or
//! reserves under that list afterwards (specification, 9.4).
//!
//! Those times are *witnessed* times, from this node's clock that cannot be set.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clock::Now;
use quorate_policy::cluster::ClusterFile;
use quorate_policy::document::PolicyHash;
use quorate_policy::quota_holders::{QuotaHolderHistory, Replacement, STILL_OPEN};
use quorate_policy::records::{GovernanceAttestation, RecordId};
use quorate_proto::v1::HolderListEnd;

use super::LimitState;
use crate::effects::Effects;
use crate::governance::Governance;
use crate::keyring::record::{SharingRecord, append_sharing_record};
use crate::rows::{Change, RowError, StoredRows, Table, damaged_row};
use crate::time::{MAX_SKEW, NowExt as _, TimeSpan, WallTime, WitnessedTime};

/// The most ends of lists that a coordinator is told.
const MAX_REPORTED_ENDS: usize = 32;

/// The stored facts about quota holders that the policy does not give.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeHistory {
    /// The time of each change of the file, with the node numbers after it. Oldest first.
    seen: Vec<(WitnessedTime, BTreeSet<u16>)>,
    /// The time before which other nodes' spending is unknown, if a stored row gives one.
    missed_before: Option<WitnessedTime>,
    /// The time at which each list was closed, by the version that replaced it.
    closed: BTreeMap<PolicyHash, WitnessedTime>,
}

impl NodeHistory {
    /// Loads the history, and appends the current nodes if they differ. A new store records its
    /// creation time; a store of an earlier build counts as being as old as its cluster.
    pub(crate) fn read(
        contents: &dyn StoredRows,
        cluster: &ClusterFile,
        now: WitnessedTime,
    ) -> Result<(Self, Vec<Change>), RowError> {
        let mut seen = Vec::new();
        let mut missed_before = None;
        let mut closed = BTreeMap::new();
        for row in contents.rows(Table::Sharings) {
            let damaged = damaged_row(Table::Sharings, row);
            match SharingRecord::decode(&row.body).map_err(damaged)? {
                SharingRecord::Nodes { from_ms, nodes } => {
                    seen.push((WitnessedTime::from_ms(from_ms), nodes.into_iter().collect()));
                }
                SharingRecord::Late { before_ms } => {
                    missed_before = Some(WitnessedTime::from_ms(before_ms));
                }
                SharingRecord::HolderListClosed { replaced_by, at_ms } => {
                    closed
                        .insert(PolicyHash::from_bytes(replaced_by), WitnessedTime::from_ms(at_ms));
                }
                _ => {}
            }
        }

        let current: BTreeSet<u16> = cluster.nodes.iter().map(|node| node.index).collect();
        let mut changes = Vec::new();
        if seen.last().is_none_or(|(_, last)| *last != current) {
            let has_run_before = contents.mark().is_some();
            let from = match seen.last() {
                // Rows are keyed by their time, so it must increase.
                Some((last, _)) => now.max(*last + TimeSpan::from_ms(1)),
                None if has_run_before => WitnessedTime::ZERO,
                None => now,
            };
            changes.push(append_sharing_record(&SharingRecord::Nodes {
                from_ms: from.as_ms(),
                nodes: current.iter().copied().collect(),
            }));
            seen.push((from, current));
        }

        // A row that was written before the node's first start has this placeholder for that start.
        if missed_before == Some(WitnessedTime::MAX) {
            missed_before = Some(seen.first().map_or(now, |(from, _)| *from));
        }
        Ok((Self { seen, missed_before, closed }, changes))
    }

    /// Returns whether the only entry is dated to the start of the cluster.
    pub(crate) fn is_as_old_as_cluster(&self) -> bool {
        matches!(self.seen.as_slice(), [(WitnessedTime::ZERO, _)])
    }
}

impl LimitState {
    /// Returns the node numbers of the quota holders at a time.
    pub(crate) fn holders_at(&self, time: WitnessedTime) -> Option<&BTreeSet<u16>> {
        self.holders.at(time.as_ms())
    }

    /// Returns every list of quota holders that was in force or open between two witnessed times.
    pub(crate) fn holder_sets(
        &self,
        since: WitnessedTime,
        now: WitnessedTime,
    ) -> BTreeSet<&BTreeSet<u16>> {
        self.holders.sets(since.min(now).as_ms(), now.as_ms()).collect()
    }

    /// Returns the time at which this node was removed from the quota holders; `None` unless it is a
    /// former holder.
    pub(crate) fn removed_at(&self, now: Now) -> Option<WitnessedTime> {
        self.holders
            .removed_at(self.local.index.get(), now.witnessed_ms)
            .map(WitnessedTime::from_ms)
    }

    fn open_lists(&self, now: Now) -> impl Iterator<Item = Replacement<'_>> {
        let replacements = self.holders.replacements(now.witnessed_ms);
        replacements.filter(|replacement| replacement.closed_ms == STILL_OPEN)
    }

    /// Returns the nodes that keep a replaced list open.
    pub fn awaited_holders(&self, governance: &Governance, now: Now) -> BTreeSet<u16> {
        let open_lists = self.open_lists(now);
        open_lists.flat_map(|list| self.awaited_members(governance, &list, now)).collect()
    }

    /// Returns the members of a replaced list that may still follow it.
    fn awaited_members(
        &self,
        governance: &Governance,
        list: &Replacement<'_>,
        now: Now,
    ) -> BTreeSet<u16> {
        // A node that has skipped the version attests only its descendants.
        let versions = governance.named_holders().into_iter().map(|(_, named)| named.version);
        let successors = versions.skip_while(|version| *version != list.version);
        let successors =
            Vec::from_iter(successors.map(|version| RecordId::from_bytes(*version.as_bytes())));
        let attests_successor = |attestation: &GovernanceAttestation| {
            attestation.is_applied_only()
                && successors.iter().any(|version| attestation.entries.contains_key(version))
        };

        let retired = governance.book().retired_nodes(&now.into());
        let mut awaited: BTreeSet<u16> = list.members.difference(&retired).copied().collect();
        awaited.remove(&self.local.index.get());
        for attestation in governance.peer_attestations().iter() {
            if attests_successor(attestation) {
                awaited.remove(&attestation.node);
            }
        }
        awaited
    }

    /// Closes each open list that no member follows any more. If the rows are lost, the list is
    /// closed again later, which only prolongs the stricter state.
    pub(crate) fn close_holder_lists(&mut self, governance: &Governance, now: Now) -> Effects {
        // Provisional records could retire any node.
        if governance.base().is_some() {
            return Effects::default();
        }
        let is_abandoned =
            |list: &Replacement<'_>| self.awaited_members(governance, list, now).is_empty();
        let versions =
            Vec::from_iter(self.open_lists(now).filter(is_abandoned).map(|list| list.version));

        let mut rows = Vec::new();
        for version in versions {
            self.nodes.closed.insert(version, now.witnessed_time());
            self.holders.close(&version, now.witnessed_ms);
            rows.push(append_sharing_record(&SharingRecord::HolderListClosed {
                replaced_by: *version.as_bytes(),
                at_ms: now.witnessed_ms,
            }));
        }
        rows.into()
    }

    /// Returns the ends of the latest replaced lists, so that a coordinator divides as this node does.
    pub(crate) fn holder_list_ends(&self, now: Now) -> Vec<HolderListEnd> {
        let latest = self.holders.replacements(now.witnessed_ms).rev().take(MAX_REPORTED_ENDS);
        let ends = latest.map(|list| HolderListEnd {
            replaced_by: list.version.as_bytes().to_vec().into(),
            closed_ms: match list.closed_ms {
                STILL_OPEN => STILL_OPEN,
                closed_ms => now.to_wall(WitnessedTime::from_ms(closed_ms)).as_ms(),
            },
        });
        ends.collect()
    }

    /// Rebuilds the history of quota holders, at startup and after a policy is accepted.
    pub(crate) fn update_holders(&mut self, governance: &Governance) {
        let files = self.nodes.seen.iter().map(|(from, nodes)| (from.as_ms(), nodes.clone()));
        self.holders = QuotaHolderHistory::new(&Vec::from_iter(files), &governance.named_holders());
        for (version, closed_at) in &self.nodes.closed {
            self.holders.close(version, closed_at.as_ms());
        }

        if let Some(until) = missed_history_until(&self.nodes, governance) {
            self.ledger.mark_unknown_before(until);
        }
    }
}

/// Returns the time before which this node does not know the spending, either because a row says so
/// or because its store was created after the first policy was signed.
fn missed_history_until(nodes: &NodeHistory, governance: &Governance) -> Option<WitnessedTime> {
    if nodes.missed_before.is_some() {
        return nodes.missed_before;
    }

    let (created_at, _) = nodes.seen.first()?;
    let signed_at = governance.first_signed_at()?;
    // A new store's witnessed clock starts at the wall time, so the scales agree at its creation.
    let created_on_wall = WallTime::from_ms(created_at.as_ms());
    if created_on_wall > signed_at + MAX_SKEW { Some(*created_at) } else { None }
}
