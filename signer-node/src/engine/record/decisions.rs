//! Entries about what people have decided.

use audit::{Entry, Kind};
use policy::document::restriction::Restriction;
use policy::document::{Document, PolicyHash};
use policy::records::Record;
use policy::statement::{SignedStatement, StatementKind};

use crate::engine::Engine;

pub(super) fn people(statements: &[SignedStatement]) -> Vec<&str> {
    statements.iter().map(SignedStatement::person).collect()
}

impl Engine {
    /// Notes a policy or an order that holds here from now on. `learnt`: by the word of other nodes or of the host's operator.
    pub(in crate::engine) fn note_decision(&self, record: &Record, learnt: bool) {
        let entry = match record {
            Record::Policy(signed) if Restriction::is_one(&signed.document) => {
                let read = Restriction::parse(&signed.document).ok();
                let kind = match read.as_ref().and_then(Restriction::block_list) {
                    Some(_) => Kind::BLOCK_LIST,
                    None => Kind::POLICY,
                };
                self.recorder()
                    .entry(kind, "restriction")
                    .with("record", record.id().to_string())
                    .with("measure", read.as_ref().map(|it| it.measure.to_string()))
                    .with("reason", read.and_then(|it| it.reason))
                    .with("people", people(&signed.signatures))
            }
            Record::Policy(signed) => {
                let document = Document::parse(&signed.document).ok();
                self.recorder()
                    .entry(Kind::POLICY, "policy")
                    .with("hash", PolicyHash::of(&signed.document).to_string())
                    .with("version", document.map(|document| document.version()))
                    .with("people", people(&signed.signatures))
            }
            Record::Order(statements) => self
                .order_entry(record.kind(), statements)
                .with("record", record.id().to_string()),
        };
        self.recorder()
            .note(entry.with("learnt", learnt.then_some(true)));
    }

    pub(in crate::engine) fn note_retired(&self, key: &[u8; 32], statements: &[SignedStatement]) {
        let entry = self.order_entry(StatementKind::Retire, statements);
        self.recorder().note(entry.with("key", hex::encode(key)));
    }

    fn order_entry(&self, kind: StatementKind, statements: &[SignedStatement]) -> Entry {
        let (kind, event) = match kind {
            StatementKind::Freeze => (Kind::FREEZE, "freeze"),
            StatementKind::Suspend => (Kind::FREEZE, "suspend"),
            StatementKind::Unfreeze | StatementKind::Lift => (Kind::FREEZE, "unfreeze"),
            _ => (Kind::ORDER, "retire"),
        };
        let mut entry = self.recorder().entry(kind, event);
        entry.actor = statements.first().map(|first| first.person().to_owned());
        entry.with("people", people(statements))
    }
}
