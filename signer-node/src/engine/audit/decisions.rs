//! Audit entries for governance decisions.
//!
//! Entries keep their released field names: `people` lists the signers of a record, and `learnt`
//! marks a record that came by replication. A field whose value is `None` is left out. A restored
//! or joining node is *catching up* until its peers or its operator vouch for its governance
//! records.

use std::collections::BTreeSet;

use quorate_audit::{AuditEntry, Kind};
use quorate_core::id::KeyId;
use quorate_node_state::governance::decision::RecordSource;
use quorate_policy::document::restriction::Restriction;
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::records::addresses::AddressRecord;
use quorate_policy::records::book::catch_up::CaughtUp;
use quorate_policy::records::{GovernanceRecord, Moment, Origin, RecordId};
use quorate_policy::statement::{SignedStatement, StatementKind};

use super::AuditLog;

pub(super) fn approver_names(statements: &[SignedStatement]) -> Vec<&str> {
    statements.iter().map(SignedStatement::person).collect()
}

fn numbers(nodes: &BTreeSet<u16>) -> Vec<u64> {
    nodes.iter().map(|node| (*node).into()).collect()
}

impl AuditLog {
    /// Logs a governance record that this node has accepted.
    pub(crate) fn note_decision(&self, record: &GovernanceRecord, source: RecordSource) {
        let entry = match record {
            GovernanceRecord::Policy(signed) if Restriction::is_one(&signed.document) => {
                let parsed = Restriction::parse(&signed.document).ok();
                let kind = match parsed.as_ref().and_then(Restriction::block_list) {
                    Some(_) => Kind::BLOCK_LIST,
                    None => Kind::POLICY,
                };
                self.recorder()
                    .entry(kind, "restriction")
                    .with("record", record.id().to_string())
                    .with(
                        "measure",
                        parsed.as_ref().map(|restriction| restriction.measure.to_string()),
                    )
                    .with("reason", parsed.and_then(|restriction| restriction.reason))
                    .with("people", approver_names(&signed.signatures))
            }
            GovernanceRecord::Policy(signed) if record.address_kind().is_some() => {
                let parsed = AddressRecord::parse(&signed.document).ok();
                self.recorder()
                    .entry(Kind::POLICY, "address-book")
                    .with("record", record.id().to_string())
                    .with("list", parsed.as_ref().map(|change| change.header().list.to_string()))
                    .with("change", parsed.as_ref().map(AddressRecord::summary))
                    .with("people", approver_names(&signed.signatures))
            }
            GovernanceRecord::Policy(signed) => {
                let document = Document::parse(&signed.document).ok();
                self.recorder()
                    .entry(Kind::POLICY, "policy")
                    .with("hash", PolicyHash::of(&signed.document).to_string())
                    .with("version", document.map(|document| document.version()))
                    .with("people", approver_names(&signed.signatures))
            }
            GovernanceRecord::Action(statements) => {
                self.order_entry(record.kind(), statements).with("record", record.id().to_string())
            }
        };

        let is_override = source == RecordSource::FirstHand(Origin::HostDespiteSuspension);
        let entry = entry
            .with("learnt", (source == RecordSource::Replicated).then_some(true))
            .with("despite_suspension", is_override.then_some(true));
        self.recorder().note(entry);
    }

    /// Logs that a policy version has vetoed a waiting addition to an address list.
    pub(crate) fn note_vetoed_addition(&self, addition: &RecordId) {
        let entry = self.recorder().entry(Kind::POLICY, "address-book-veto");
        self.recorder().note(entry.with("record", addition.to_string()));
    }

    /// Logs that this node has caught up. If the operator has vouched, `without` has the nodes that
    /// the operator declared lost or untrusted.
    pub(crate) fn note_caught_up(
        &self,
        caught_up: &CaughtUp,
        without: Option<&BTreeSet<u16>>,
        now: &Moment,
    ) {
        let policy = caught_up.book.in_force(now);
        let entry = self
            .recorder()
            .entry(Kind::BACKUP, "caught-up")
            .with("by", if without.is_some() { "operator" } else { "peers" })
            .with("hash", policy.map(|policy| policy.hash().to_string()))
            .with("version", policy.map(|policy| policy.document().version()))
            .with("nodes", numbers(&caught_up.peers))
            .with("without", without.map(numbers))
            .with("replaced", caught_up.replaces_base.then_some(true));
        self.recorder().note(entry);
    }

    /// Logs the nodes that the operator tells this node not to wait for in the rest of its
    /// recovery.
    pub(crate) fn note_discounted(&self, nodes: &BTreeSet<u16>) {
        let entry = self.recorder().entry(Kind::BACKUP, "discounted");
        self.recorder().note(entry.with("without", numbers(nodes)));
    }

    pub(crate) fn note_retired(&self, key: &KeyId, statements: &[SignedStatement]) {
        let entry = self.order_entry(StatementKind::Retire, statements);
        self.recorder().note(entry.with("key", hex::encode(key)));
    }

    fn order_entry(&self, kind: StatementKind, statements: &[SignedStatement]) -> AuditEntry {
        let (kind, event) = match kind {
            StatementKind::Freeze => (Kind::FREEZE, "freeze"),
            StatementKind::Suspend => (Kind::FREEZE, "suspend"),
            StatementKind::Unfreeze | StatementKind::Lift => (Kind::FREEZE, "unfreeze"),
            _ => (Kind::ORDER, "retire"),
        };
        let mut entry = self.recorder().entry(kind, event);
        entry.actor = statements.first().map(|first| first.person().to_owned());
        entry.with("people", approver_names(statements))
    }
}
