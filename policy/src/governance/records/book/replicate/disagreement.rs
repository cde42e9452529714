//! Governance records that another node has applied and this party has not.
//!
//! A *record* is a signed decision, such as a policy version or a freeze, and a *party* is a node
//! or the coordinator. Replication reports a disagreement when a node *attests* (signs that it has
//! applied) a record that this party could not accept.

use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::records::{GovernanceRecord, RecordSet};
use crate::rules::document::address_book::record::RecordKind;
use crate::rules::statement::{SignedStatement, Statement, StatementKind};

/// A record that another node attests and this party has not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Disagreement {
    /// The record.
    pub record: RecordId,
    /// The kind of its statements.
    pub kind: StatementKind,
    /// A node that attests it.
    pub node: u16,
    subject: Subject,
}

/// The part of a record that determines until when a disagreement about it matters.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Subject {
    /// Until a higher version is in force.
    Version(u64),
    /// Until none of the freezes that it names is active. If it names none, until no freeze is
    /// active.
    Unfreeze(Option<Vec<RecordId>>),
    /// Until a removal names the whole addition.
    Addition,
    /// Until an unfreeze or a loosening names it.
    Other,
}

impl Disagreement {
    pub(super) fn new(
        id: RecordId,
        record: &GovernanceRecord,
        version: Option<u64>,
        node: u16,
    ) -> Self {
        let first = record.statements().first().map(SignedStatement::statement);
        let subject = match (record, first) {
            _ if record.address_kind() == Some(RecordKind::Addition) => Subject::Addition,
            (GovernanceRecord::Policy(_), _) => version.map_or(Subject::Other, Subject::Version),
            (_, Some(Statement::Lift(lift))) => Subject::Unfreeze(Some(lift.freezes.clone())),
            (_, Some(Statement::Unfreeze(_))) => Subject::Unfreeze(None),
            _ => Subject::Other,
        };
        Self { record: id, kind: record.kind(), node, subject }
    }
}

impl RecordSet {
    /// Returns whether a disagreement has ended: this party has accepted the record, or a later
    /// record has made it irrelevant.
    #[must_use]
    pub fn has_settled(&self, disagreement: &Disagreement, now: &Moment) -> bool {
        let id = &disagreement.record;
        let policy = self.in_force(now);
        match &disagreement.subject {
            Subject::Version(number) => {
                self.chain.ids().any(|own| own == *id)
                    || policy.is_some_and(|policy| policy.document().version() > *number)
            }
            Subject::Addition => {
                self.has_accepted(id) && !self.addresses.vetoed().contains(id)
                    || self.addresses.is_named_by_removal(id)
            }
            _ if self.has_accepted(id) => true,
            Subject::Unfreeze(named) => !self
                .freezes
                .standing(now)
                .any(|freeze| named.as_ref().is_none_or(|named| named.contains(&freeze.record))),
            Subject::Other => {
                self.freezes.is_named(id)
                    || policy
                        .is_some_and(|policy| policy.has_reinstated(id) || policy.has_lifted(id))
            }
        }
    }
}
