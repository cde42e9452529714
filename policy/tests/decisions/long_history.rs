//! Replication of more records than one attestation can list.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use quorate_policy::document::PolicyHash;
use quorate_policy::records::pages::AttestationSet;
use quorate_policy::records::{
    GovernanceAttestation, GovernanceRecord, MAX_ENTRIES, RecordId, RecordSet, Role,
};
use quorate_testkit::edit::EditText as _;

use crate::decisions::restrictions::at;
use crate::decisions::support::*;

/// The number of policy versions: one more than a page lists, and two further ones.
const VERSIONS: u64 = 1_027;
const LATER: u64 = NOW + HOUR;

fn action(statement: quorate_policy::statement::SignedStatement) -> GovernanceRecord {
    GovernanceRecord::action(vec![statement]).unwrap()
}

/// The versions in order, and a book that also has 9,000 unfreezes. Those are copies of one accepted
/// record, and nothing checks their signatures.
static SOURCE: LazyLock<(Vec<GovernanceRecord>, RecordSet)> = LazyLock::new(|| {
    let governance = GOVERNANCE.edit(", { group = \"board\", min = 1 }", "");
    let governance = governance.edit(", \"siem\"", "").edit("4h", "0s");
    let people = ["erin", "frank"].map(|name| person(name, "\"security\"", &["laptop"])).concat();
    let (mut book, mut versions, mut parent) = (RecordSet::new(cluster()), Vec::new(), None);
    for number in 1..=VERSIONS {
        let text = document_of(number, parent.as_ref(), &[&governance, &people]);
        let signers = if number == 1 { &["erin", "frank"][..] } else { &["erin"] };
        let version = GovernanceRecord::Policy(signed_document(&text, signers, NOW));
        book = book.with(version.clone(), at(NOW)).unwrap();
        parent = Some(PolicyHash::of(text.as_bytes()));
        versions.push(version);
    }
    let lift =
        GovernanceRecord::action(["erin", "frank"].map(|it| unfreeze(it, NOW + 2_000)).into())
            .unwrap();
    let lifted = book.with(action(freeze("erin", "laptop", NOW)), at(NOW)).unwrap();
    let lifted = lifted.with(lift.clone(), at(NOW + 2_000)).unwrap();
    let row = |record: GovernanceRecord, like: &GovernanceRecord| {
        let acceptance = lifted.accepted(&like.id()).unwrap().1.clone();
        (record, acceptance.at(), Some(acceptance))
    };
    let filler = (0..9_000).map(|n| row(action(unfreeze("erin", NOW + n * 1_000)), &lift));
    let rows = versions.iter().map(|it| row(it.clone(), it)).chain(filler);
    let book = RecordSet::restore(cluster(), rows);
    (versions, book)
});

/// Returns the source without these records.
fn without(missing: &[GovernanceRecord]) -> RecordSet {
    let (missing, book) =
        (BTreeSet::from_iter(missing.iter().map(GovernanceRecord::id)), &SOURCE.1);
    let ids = book.replication_order().into_iter().filter(|id| !missing.contains(id));
    let rows = ids.map(|id| book.accepted(&id).unwrap());
    RecordSet::restore(
        cluster(),
        rows.map(|(record, it)| (record.clone(), it.at(), Some(it.clone()))),
    )
}

/// Returns a node's attestations as they arrive over the wire.
fn attested_by(node: u16, book: &RecordSet) -> Vec<GovernanceAttestation> {
    let all = book.attestations(&at(LATER)).into_iter();
    let all = all.map(|entries| GovernanceAttestation {
        node,
        said_ms: LATER,
        entries,
        signature: [0; 64],
    });
    all.map(|it| GovernanceAttestation::decode(&it.encode()).unwrap()).collect()
}

fn by_two_nodes(book: &RecordSet) -> Vec<GovernanceAttestation> {
    [attested_by(1, book), attested_by(2, book)].concat()
}

fn version_of(book: &RecordSet) -> u64 {
    book.in_force(&at(LATER)).unwrap().document().version()
}

#[test]
fn a_long_history_is_requested_in_pages_after_a_new_freeze() {
    let (versions, source) = &*SOURCE;
    let stop = action(freeze("frank", "laptop", LATER));
    let source = source.with(stop.clone(), at(LATER)).unwrap();
    let mut behind = without(&versions[1_020..]);
    let mut held = AttestationSet::default();
    let mut rounds = Vec::new();
    for node in [1, 2, 1, 2] {
        let query = behind.query(node, &held, &BTreeSet::new(), |_| true);
        assert!(query.len() < MAX_ENTRIES / 4, "{} ids", query.len());
        let answer = source.history_answer(node, &query.into_iter().collect(), &at(LATER));
        rounds.push((answer.freezes.len(), answer.pages.len(), answer.records.len()));
        let all = [source.attestation(&at(LATER))].into_iter().chain(answer.pages);
        held.extend(all.map(|entries| GovernanceAttestation {
            node,
            said_ms: LATER,
            entries,
            signature: [0; 64],
        }));
        let ids = answer.freezes.iter().chain(&answer.records);
        let shown = ids.map(|id| source.accepted(id).unwrap().0.clone());
        behind = behind.replicate(shown, held.iter().map(Arc::as_ref), Role::Node, at(LATER)).book;
        assert!(behind.follows(&stop.id()));
    }
    assert_eq!(rounds, [(1, 11, 0), (1, 11, 0), (0, 0, 7), (0, 0, 0)]);
    assert_eq!(behind.digest(&at(LATER)), source.digest(&at(LATER)));

    // An older build asks for no pages, and still gets the freeze.
    let answer = source.history_answer(1, &BTreeSet::new(), &at(LATER));
    assert_eq!((answer.freezes, answer.pages.len()), (vec![stop.id()], 0));

    // A node that has lost its store no longer counts as having the records of its old pages.
    let empty = attested_by(1, &RecordSet::new(cluster())).into_iter();
    held.merge(&empty.map(|it| GovernanceAttestation { said_ms: LATER + 1, ..it }).collect());
    assert_eq!(held.iter().filter(|it| it.node == 1).count(), 1);
}

#[test]
fn a_page_does_not_say_that_the_versions_before_it_were_skipped() {
    let (versions, source) = &*SOURCE;
    let (behind, said) = (without(&versions[1_020..]), by_two_nodes(source));
    // The first page ends with version 1,024. The second repeats it as a parent.
    for shown in [1_023..1_024, 1_023..1_027, 1_024..1_027] {
        let result = behind.replicate(versions[shown].to_vec(), &said, Role::Node, at(LATER));
        assert_eq!((result.accepted, result.refused.len()), (Vec::new(), 0));
        assert!(!result.deferred.is_empty());
    }
    // A page is enough for its first version, whose parent is in the page before.
    let first: RecordId = versions[0].id();
    let second_pages = said.iter().filter(|it| it.is_page() && !it.mentions(&first));
    let (behind, shown) = (without(&versions[1_024..]), versions[1_024..].to_vec());
    let result = behind.replicate(shown, second_pages, Role::Node, at(LATER));
    assert_eq!(version_of(&result.book), VERSIONS);
}

#[test]
fn no_page_attests_a_pending_or_vetoed_version() {
    let (versions, source) = &*SOURCE;
    let last = &versions[1_026].version().unwrap().document;
    let next = quorate_policy::draft::successor(last).unwrap();
    let looser = GovernanceRecord::Policy(signed_document(
        &(next.clone() + &wallet()),
        &["erin", "frank"],
        LATER,
    ));
    let pending = source.with(looser.clone(), at(LATER)).unwrap();
    let learns = |from: &RecordSet, role| {
        let result = source.replicate([looser.clone()], &by_two_nodes(from), role, at(LATER));
        result.book.follows(&looser.id())
    };
    assert!(!learns(&pending, Role::Node) && learns(&pending, Role::Coordinator));
    let veto = GovernanceRecord::Policy(signed_document(&next, &["erin"], LATER));
    let vetoed = pending.with(veto, at(LATER)).unwrap();
    assert!(!learns(&vetoed, Role::Node) && !learns(&vetoed, Role::Coordinator));
}
