//! The `schema` of a policy never goes down in a new version.

use quorate_policy::compare::compare;
use quorate_policy::draft::successor;
use quorate_policy::records::{GovernanceAttestation, GovernanceRecord, Origin, RecordSet, Role};
use quorate_testkit::edit::EditText as _;

use crate::decisions::restrictions::at;
use crate::decisions::support::*;

/// A first version with schema 2, and a successor that differs only in its schema.
fn lowered() -> [String; 2] {
    let one = document("").edit("schema = 1", "schema = 2");
    let two = successor(one.as_bytes()).unwrap().edit("schema = 2", "schema = 1");
    [one, two]
}

#[test]
fn a_change_of_schema_is_shown_in_both_directions() {
    let [high, low] = lowered().map(|text| parse(&text));
    let shown =
        |old, new| Vec::from_iter(compare(old, new).differences.iter().map(ToString::to_string));
    assert_eq!(shown(&high, &low), ["document, schema: was 2; now 1"]);
    assert_eq!(shown(&low, &high), ["document, schema: was 1; now 2"]);
}

#[test]
fn a_lower_schema_is_refused_unless_it_was_accepted_before() {
    let all = ["erin", "frank", "grace"];
    let [one, two] = lowered();
    let looser = two.edit("100000", "900000");
    let [one, two, looser] = [one, two, looser].map(|text| signed_document(&text, &all, NOW));
    let book =
        RecordSet::new(cluster()).with(GovernanceRecord::Policy(one.clone()), at(NOW)).unwrap();
    for (next, origin) in
        [(&two, Origin::Coordinator), (&two, Origin::Host), (&looser, Origin::Coordinator)]
    {
        let error =
            book.submit(GovernanceRecord::Policy(next.clone()), origin, at(NOW)).unwrap_err();
        assert!(error.to_string().contains("keep schema = 2"), "{error}");
    }

    let stored = [(one, NOW), (two, NOW)];
    let records = stored.map(|(signed, _)| GovernanceRecord::Policy(signed));
    let restored = RecordSet::restore(cluster(), records.clone().map(|it| (it, at(NOW), None)));
    let entries = restored.attestation(&at(NOW));
    let said = [1, 2].map(|node| GovernanceAttestation {
        node,
        said_ms: NOW,
        entries: entries.clone(),
        signature: [0; 64],
    });
    let replica = book.replicate(records, &said, Role::Node, at(NOW)).book;
    for book in [restored, replica] {
        assert_eq!(book.in_force(&at(NOW)).unwrap().document().version(), 2);
    }
}
