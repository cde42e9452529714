//! The history of the *quota holders*, the nodes among which each rolling limit is divided.
//!
//! The policy names the quota holders, or else the cluster file does. Both can change, and spending
//! under earlier holders still counts, so each set is kept with the time at which it took effect
//! here.
//!
//! Those times are *witnessed* times, from this node's clock that cannot be set.

use std::collections::BTreeSet;

use quorate_policy::cluster::ClusterFile;
use quorate_policy::quota_holders::QuotaHolderHistory;

use super::LimitState;
use crate::governance::Governance;
use crate::keyring::record::{SharingRecord, append_sharing_record};
use crate::rows::{Change, RowError, StoredRows, Table, damaged_row};
use crate::time::{MAX_SKEW, TimeSpan, WallTime, WitnessedTime};

/// The history of the cluster file's nodes, and the time from which this node knows all spending.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeHistory {
    /// The time of each change of the file, with the node numbers after it. Oldest first.
    seen: Vec<(WitnessedTime, BTreeSet<u16>)>,
    /// The time before which other nodes' spending is unknown, if a stored row gives one.
    missed_before: Option<WitnessedTime>,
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
        for row in contents.rows(Table::Sharings) {
            let damaged = damaged_row(Table::Sharings, row);
            match SharingRecord::decode(&row.body).map_err(damaged)? {
                SharingRecord::Nodes { from_ms, nodes } => {
                    seen.push((WitnessedTime::from_ms(from_ms), nodes.into_iter().collect()));
                }
                SharingRecord::Late { before_ms } => {
                    missed_before = Some(WitnessedTime::from_ms(before_ms));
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
        Ok((Self { seen, missed_before }, changes))
    }

    /// Returns whether the only entry is dated to the start of the cluster.
    pub(crate) fn is_as_old_as_cluster(&self) -> bool {
        matches!(self.seen.as_slice(), [(WitnessedTime::ZERO, _)])
    }

    fn at(&self, now: WitnessedTime) -> Option<&BTreeSet<u16>> {
        let seen = self.seen.iter().take_while(|(from, _)| *from <= now);
        seen.last().or_else(|| self.seen.first()).map(|(_, nodes)| nodes)
    }
}

impl LimitState {
    /// Returns the node numbers of the quota holders at a time.
    pub(crate) fn holders_at(&self, time: WitnessedTime) -> Option<&BTreeSet<u16>> {
        self.holders.at(time.as_ms())
    }

    /// Returns every set of quota holders that was in force between two witnessed times.
    pub(crate) fn holder_sets(
        &self,
        since: WitnessedTime,
        now: WitnessedTime,
    ) -> BTreeSet<&BTreeSet<u16>> {
        let since = since.min(now);
        let times = self.holder_changes.range(since..=now).copied().chain([since]);
        times.filter_map(|time| self.holders_at(time)).collect()
    }

    /// Rebuilds the history of quota holders, at startup and after a policy is accepted.
    pub(crate) fn update_holders(&mut self, governance: &Governance) {
        let named = governance.named_holders();
        let times: BTreeSet<WitnessedTime> = named
            .iter()
            .map(|(from, _)| *from)
            .chain(self.nodes.seen.iter().map(|(from, _)| *from))
            .collect();

        let mut holders = QuotaHolderHistory::default();
        for &time in &times {
            // The first policy's quota holders apply from the beginning: nothing was signed before
            // it.
            let document = named.iter().take_while(|(from, _)| *from <= time).last();
            let document = document.or_else(|| named.first());
            let listed = document.and_then(|(_, listed)| listed.as_ref());
            if let Some(nodes) = listed.or_else(|| self.nodes.at(time)) {
                holders.change(time.as_ms(), nodes.clone());
            }
        }
        self.holders = holders;
        self.holder_changes = times;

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
