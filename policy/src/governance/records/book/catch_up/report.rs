//! The history that a node reports to a peer that is catching up.
//!
//! Unlike an attestation, a report is not signed and counts only in the session in which it is
//! received, so it cannot be replayed. It also says which records are stops in force.
//!
//! A restored or joining node *catches up* by learning the cluster's governance *records*, such as
//! policy versions and freezes. Its *base* is the records that it had before, and a `book` is any
//! set of records. An *attestation* is a node's signed list of records. A *stop* is a record that
//! can only block signing. A node *holds* a version that still lacks the votes of a quorum of
//! nodes.

use core::ops::Bound;
use std::collections::{BTreeMap, BTreeSet};

use super::Obstacle;
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::records::GovernanceRecord;
use crate::governance::records::book::RecordSet;
use crate::governance::records::chain::id_of;
use crate::rules::document::address_book::record::RecordKind;
use crate::rules::installed::Change;
use crate::rules::statement::StatementKind;

/// The policy of a reporting node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolicyReport {
    /// Set unless the node is catching up itself.
    pub is_current: bool,
    /// Set if it is catching up after a restore. It may then have lost a policy.
    pub is_restored: bool,
    /// The number and hash of the version in force.
    pub in_force: Option<(u64, RecordId)>,
    /// The hash of the version that is waiting.
    pub pending: Option<RecordId>,
    /// Set if the node has voted for that version.
    pub has_voted: bool,
}

/// The meaning of a listed record for the receiver, in the order in which records are fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordClass {
    /// A policy version.
    Version,
    /// A freeze, suspension, restriction, removal or key retirement that is in force, or a
    /// tightening that the node holds.
    Stop,
    /// Any record that reached the node while it was catching up. It confirms nothing.
    Provisional,
    /// Any other applied record.
    Other,
}

/// An applied record in a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedRecord {
    /// The time at which the node accepted it, in Unix milliseconds.
    pub at_ms: u64,
    /// Its meaning.
    pub class: RecordClass,
}

/// A node's policy and all its applied records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryReport {
    /// The policy.
    pub policy: PolicyReport,
    /// The records that are neither waiting nor vetoed, and a held tightening.
    pub records: BTreeMap<RecordId, ListedRecord>,
}

/// Returns whether a record can only block, and a quorum can end its effect. A key retirement is
/// final.
#[must_use]
pub fn is_reversible_stop(record: &GovernanceRecord) -> bool {
    record.only_stops() || record.restriction().is_some()
}

impl RecordSet {
    /// Reports this node's policy, and at most `most` records with ids above `after`. `base` is set
    /// while the node is catching up. A book does not know whether it was restored.
    #[must_use]
    pub fn report(
        &self,
        base: Option<&Self>,
        (after, most): (Option<RecordId>, usize),
        now: &Moment,
    ) -> HistoryReport {
        let mut waiting = self.waiting(now);
        let vetoed = self.vetoed();
        let held = self.held(now);
        let tightening = held.filter(|held| held.change == Change::Tighten).map(|held| held.id);
        waiting.retain(|id| Some(*id) != tightening);

        let mut in_force: BTreeSet<RecordId> =
            self.freezes.standing(now).map(|freeze| freeze.record).collect();
        in_force.extend(self.suspended(now).map(|suspension| suspension.record));
        in_force.extend(self.restrictions(now).map(|accepted| accepted.restriction.record));
        let class = |id: &RecordId, record: &GovernanceRecord| {
            if base.is_some_and(|base| !base.has_accepted(id)) && self.attested_stop(id).is_none() {
                RecordClass::Provisional
            } else if tightening == Some(*id) {
                RecordClass::Stop
            } else if record.version().is_some() {
                RecordClass::Version
            } else if in_force.contains(id)
                || record.address_kind() == Some(RecordKind::Removal)
                || record.kind() == StatementKind::Retire
            {
                RecordClass::Stop
            } else {
                RecordClass::Other
            }
        };

        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let applied = self.entries.range((from, Bound::Unbounded)).filter(|(id, entry)| {
            entry.outcome.is_ok() && !waiting.contains(id) && !vetoed.contains(id)
        });
        let records = applied.take(most).map(|(id, entry)| {
            (*id, ListedRecord { at_ms: entry.at.wall_ms, class: class(id, &entry.record) })
        });

        let policy = PolicyReport {
            is_current: base.is_none(),
            is_restored: false,
            in_force: self
                .in_force(now)
                .map(|policy| (policy.document().version(), id_of(policy.hash()))),
            pending: self.pending(now).map(|policy| id_of(policy.hash())),
            has_voted: held.is_some_and(|held| held.has_voted),
        };
        HistoryReport { policy, records: records.collect() }
    }

    /// Returns the attested time of a reversible stop that was accepted on a threshold of
    /// attestations. Any other acceptance dates from its own decision.
    pub(super) fn attested_stop(&self, id: &RecordId) -> Option<u64> {
        let (record, acceptance) = self.accepted(id)?;
        let is_attested = is_reversible_stop(record) && acceptance.at != acceptance.decided;
        is_attested.then_some(acceptance.at.wall_ms)
    }
}

impl HistoryReport {
    /// Returns the tightening that the peer holds as the successor of `policy`.
    pub(super) fn held_tightening(&self, policy: RecordId) -> Option<RecordId> {
        if !self.has_in_force(Some(policy)) {
            return None;
        }
        // A report lists a pending version only if it is a held tightening.
        self.policy.pending.filter(|id| self.records.contains_key(id))
    }

    /// Returns the obstacle if the peer has voted for a successor of the policy in `book`.
    pub(super) fn open_vote(&self, node: u16, book: &RecordSet, now: &Moment) -> Option<Obstacle> {
        let is_open = self.policy.has_voted && self.has_in_force(book.in_force_id(now));
        is_open.then_some(Obstacle::OpenVote(node))
    }

    fn has_in_force(&self, policy: Option<RecordId>) -> bool {
        self.policy.in_force.map(|(_, id)| id) == policy
    }

    /// Returns the obstacle if the peer has stops that `book` neither has nor has ended.
    pub(super) fn lacking_stops(
        &self,
        node: u16,
        book: &RecordSet,
        now: &Moment,
    ) -> Option<Obstacle> {
        let policy = book.in_force(now);
        // A tightening of an earlier policy can no longer take effect.
        let outdated =
            if self.has_in_force(book.in_force_id(now)) { None } else { self.policy.pending };
        let is_known = |id: &RecordId| {
            book.has_accepted(id)
                || outdated == Some(*id)
                || policy.is_some_and(|policy| policy.has_reinstated(id) || policy.has_lifted(id))
        };

        let stops = self.records.iter().filter(|(_, listed)| listed.class == RecordClass::Stop);
        let mut lacking = stops.map(|(id, _)| *id).filter(|id| !is_known(id));
        let first = lacking.next()?;
        let count = lacking.count().saturating_add(1);
        if count == 1 && self.policy.pending == Some(first) {
            return Some(Obstacle::HeldTightening(node));
        }
        Some(Obstacle::LackingStops { node, count, first })
    }

    /// Returns the obstacle if the peer shows that the named version is not the last one in force.
    pub(super) fn contradiction(
        &self,
        node: u16,
        named_version: u64,
        named_policy: RecordId,
    ) -> Option<Obstacle> {
        match self.policy.in_force {
            Some((version, policy)) if version >= named_version && policy != named_policy => {
                Some(Obstacle::OtherPolicy { node, version })
            }
            _ => (self.policy.pending == Some(named_policy)).then_some(Obstacle::WaitingAt(node)),
        }
    }
}
