//! The result of evaluating governance records, and the rows that store it.
//!
//! A *record* is a signed policy version or an action, such as a freeze. Evaluation changes
//! nothing: it returns a [`Decision`] with a new set of records, which the methods here compare
//! with the set `before`. A *veto* cancels a record that is still waiting for its delay. A node
//! *holds* a policy version until the nodes have voted for it, and a *tightening* is a version that
//! only permits less.

use quorate_policy::digest::{self, Tag};
use quorate_policy::governance::Change as PolicyChange;
use quorate_policy::records::{GovernanceRecord, Moment, Origin, RecordId, RecordSet};

use super::freezes::encode_action_row;
use super::policies::encode_policy_row;
use crate::rows::{Change, Table};

/// The source of accepted records, for the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordSource {
    /// A direct submission.
    FirstHand(Origin),
    /// Attestations of other nodes, or a submission that the node's operator vouches for.
    Replicated,
}

/// The result of an evaluation.
pub struct Decision {
    /// All governance records after the decision.
    pub book: RecordSet,
    /// The records to store, in this order.
    pub accepted: Vec<RecordId>,
}

impl Decision {
    /// The decision on one directly submitted record. Nothing is stored if it was already accepted.
    pub fn of(before: &RecordSet, after: RecordSet, record: RecordId) -> Self {
        // `follows` holds for an accepted record, even one that is pending or was vetoed since.
        let accepted = if before.follows(&record) { Vec::new() } else { vec![record] };
        Self { book: after, accepted }
    }

    /// The accepted records.
    pub fn records(&self) -> impl Iterator<Item = &GovernanceRecord> {
        let accepted = self.accepted.iter().filter_map(|id| self.book.accepted(id));
        accepted.map(|(record, _)| record)
    }

    /// Returns whether the decision applies before it is durable, even if the write fails. That
    /// holds for a freeze, a suspension, a removal, and a veto, whose target could take effect
    /// during the write.
    pub fn is_urgent(&self, before: &RecordSet) -> bool {
        self.records().any(GovernanceRecord::only_stops) || self.book.vetoed() != before.vetoed()
    }

    /// Returns the tightening that this node held, if another version has taken effect instead.
    pub fn displaced_tightening(&self, before: &RecordSet, now: &Moment) -> Option<RecordId> {
        let held = before.held(now).filter(|held| held.change == PolicyChange::Tighten)?;
        let has_moved = self.book.in_force(now)?.hash().as_bytes() != held.base.as_bytes();
        (has_moved && self.book.vetoed().contains(&held.id)).then_some(held.id)
    }

    /// The additions to address lists that this decision vetoes.
    pub fn vetoed_additions(&self, before: &RecordSet) -> Vec<RecordId> {
        let vetoed = self.book.vetoed();
        let earlier = before.vetoed();
        let new = vetoed.difference(&earlier).copied();
        new.filter(|id| before.accepted_addition(id).is_some()).collect()
    }

    /// Returns whether a vetoed addition's wait ended between `decided` and `later`.
    pub fn vetoes_applied_addition(
        &self,
        before: &RecordSet,
        decided: &Moment,
        later: &Moment,
    ) -> bool {
        let vetoed = self.vetoed_additions(before);
        !vetoed.is_empty()
            && before
                .waiting(decided)
                .difference(&before.waiting(later))
                .any(|id| vetoed.contains(id))
    }

    /// Returns the rows that store the accepted records.
    pub fn rows(&self, before: &RecordSet) -> Vec<Change> {
        let row = |id: &RecordId| {
            let (record, acceptance) = self.book.accepted(id)?;
            let at = acceptance.at();
            let decision = acceptance.encode();

            // Keys are unique, and a record is stored again whenever its decision changes.
            let key = if before.contains(id) {
                digest::hash(Tag::RECORD, &[id.as_bytes(), &decision]).to_vec()
            } else {
                id.as_bytes().to_vec()
            };

            let (table, body) = match record {
                GovernanceRecord::Policy(signed) => {
                    (Table::Policies, encode_policy_row(signed, at, &decision))
                }
                GovernanceRecord::Action(action) => {
                    (Table::Freezes, encode_action_row(action, at, &decision))
                }
            };
            Some(Change::Append { table, key, body })
        };
        self.accepted.iter().filter_map(row).collect()
    }
}
