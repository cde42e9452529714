//! Attestation and replication of additions and removals.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_policy::document::address_book::record::RecordKind;
use quorate_policy::records::pages::{AttestationSet, AttestedBatch};
use quorate_policy::records::{GovernanceAttestation, MAX_ENTRIES, Role};
use quorate_testkit::edit::EditText as _;

use super::*;

const KINDS: [RecordKind; 2] = [RecordKind::Removal, RecordKind::Addition];

fn attestation(node: u16, entries: BTreeMap<RecordId, u64>, said_ms: u64) -> GovernanceAttestation {
    let encoded = GovernanceAttestation { node, said_ms, entries, signature: [0; 64] }.encode();
    GovernanceAttestation::decode(&encoded).unwrap()
}

fn all_attestations(node: u16, book: &RecordSet, now_ms: u64) -> Vec<GovernanceAttestation> {
    let pages = KINDS.into_iter().flat_map(|kind| book.attestation_pages(kind, &at(now_ms)));
    let all = [book.attestation(&at(now_ms))].into_iter().chain(pages);
    all.map(|entries| attestation(node, entries, now_ms)).collect()
}

/// Returns the book after two nodes have attested a record as of `at_ms`.
pub(super) fn attested(
    book: &RecordSet,
    record: GovernanceRecord,
    at_ms: u64,
    now_ms: u64,
) -> RecordSet {
    let mut entries = book.attestation(&at(now_ms));
    entries.insert(record.id(), at_ms);
    let said = [1, 2].map(|node| attestation(node, entries.clone(), now_ms));
    book.replicate([record], &said, Role::Node, at(now_ms)).book
}

fn records(book: &RecordSet) -> Vec<GovernanceRecord> {
    book.records().map(|(_, record, _)| record.clone()).collect()
}

#[test]
fn a_new_node_needs_a_threshold_for_an_addition_and_one_node_for_a_removal() {
    let one = text(RULE);
    let source = remove(&add(&book(&one), vec![numbered(1), numbered(2)], NOW), &numbered(1), NOW);
    let learn = |source: &RecordSet, nodes: &[u16], now_ms| {
        let said =
            Vec::from_iter(nodes.iter().flat_map(|it| all_attestations(*it, source, now_ms)));
        book(&one).replicate(records(source), &said, Role::Node, at(now_ms))
    };
    assert_eq!(learn(&source, &[1], DUE).accepted.len(), 1);
    assert_eq!(learn(&source, &[1, 2], DUE - 1).accepted.len(), 1, "a waiting one is not attested");
    // The addition is evaluated under the policy that it names, not under a later one.
    let source = with_version(
        &source,
        &edited(&one, ("\"treasury\", min = 2", "\"treasury\", min = 3")),
        DUE,
    );
    let later = NOW + 1_000 * HOUR;
    let learnt = learn(&source, &[1, 2], later).book;
    assert_eq!(states(&learnt, at(later)), [EntryState::Removed, EntryState::Active]);
    assert_eq!(learnt.digest(&at(later)), source.digest(&at(later)));
}

#[test]
fn a_node_that_was_down_vetoes_only_what_still_waited_at_the_attested_time() {
    let one = text(RULE);
    let waiting = add(&book(&one), vec![numbered(1)], NOW);
    let two = edited(&one, ("\"2h\"", "\"3h\""));
    let back = Moment { wall_ms: NOW + 100 * HOUR, witnessed_ms: NOW + MINUTE };
    for (at_ms, expected) in [(DUE - 1, EntryState::Vetoed), (DUE, EntryState::Active)] {
        let version = GovernanceRecord::Policy(signed_document(&two, LOOSEN, at_ms));
        let peer = waiting.with(version.clone(), at(at_ms)).unwrap();
        let said = [1, 2].map(|node| all_attestations(node, &peer, back.wall_ms));
        // The main attestations arrive before the pages.
        let first = waiting.replicate([version], said.iter().map(|it| &it[0]), Role::Node, back);
        let second = first.book.replicate([], said.iter().flatten(), Role::Node, back);
        assert_eq!(states(&second.book, back), [expected]);
    }
}

#[test]
fn an_addition_that_only_one_node_has_applied_raises_a_disagreement() {
    let (behind, now) = (book(&text(RULE)), at(DUE));
    let source = add(&behind, vec![numbered(1)], NOW);
    let said = all_attestations(1, &source, DUE);
    let held = AttestationSet::from_iter(said.clone());
    let sent = |book: &RecordSet, is_disputed: bool| {
        let query = book.address_query(&held, &BTreeSet::new(), |_| is_disputed);
        source.address_answer((1, RecordKind::Addition), &query.into_iter().collect(), &now).1
    };
    let ids = sent(&behind, false);
    let shown = ids.iter().map(|id| source.accepted(id).unwrap().0.clone());
    let result = behind.replicate(shown, &said, Role::Node, now);
    assert_eq!((result.accepted.len(), result.disagreements.len()), (0, 1));
    // It is not requested again while it is disputed, or after a removal has settled the dispute.
    assert_eq!(sent(&behind, true), []);
    let removed = offer(&behind, &removal(&behind, &[], &ids, DUE), &["erin"], DUE).unwrap();
    assert_eq!(sent(&removed, false), []);
}

#[test]
fn pages_that_one_node_makes_up_are_not_read() {
    let open = book(&text(RULE));
    let source = add(&open, vec![numbered(1)], NOW);
    let page = source.attestation_pages(RecordKind::Addition, &at(DUE)).remove(0);
    let made_up = |node, pages: u64| {
        let page = &page;
        (0..pages).map(move |number| {
            let entries = page.keys().map(|id| (*id, number));
            let own = (RecordId::of_text(&number.to_be_bytes()), 0);
            attestation(node, entries.chain([own]).collect(), DUE)
        })
    };
    let mut held = AttestationSet::from_iter(made_up(1, 512));
    assert_eq!((held.iter().count(), held.plausible(&open).iter().count()), (512, 2));
    // The marker, the held pages, and the three records of the first two pages.
    assert_eq!(open.address_query(&held, &BTreeSet::new(), |_| false).len(), 1 + 512 + 3);
    assert_eq!(held.plausible(&source).iter().count(), 3);
    held.extend(made_up(2, 10));
    assert_eq!(held.plausible(&open).iter().count(), 12 + 10);
}

/// Returns a book with this many additions and one removal, without checking their signatures.
fn large_book(additions: u32) -> RecordSet {
    let open = book(&text(RULE));
    let template = addition(&open, vec![numbered(0)], NOW);
    let source = remove(&offer(&open, &template, ADDERS, NOW).unwrap(), &numbered(0), NOW);
    let row = |id: &RecordId| {
        let (record, acceptance) = source.accepted(id).unwrap();
        (record.clone(), acceptance.at(), Some(acceptance.clone()))
    };
    let (text, (_, at, acceptance)) =
        (String::from_utf8(template.render()).unwrap(), row(&template.id()));
    let copies = (1..additions).map(|number| {
        let document = text.edit("vendor 0", &format!("vendor {number}")).into_bytes();
        (
            GovernanceRecord::Policy(SignedDocument { document, signatures: Vec::new() }),
            at,
            acceptance.clone(),
        )
    });
    RecordSet::restore(cluster(), source.replication_order().iter().map(row).chain(copies))
}

#[test]
fn more_records_than_one_attestation_holds_are_attested_and_requested_in_pages() {
    let source = large_book(MAX_ENTRIES as u32 + 100);
    let (behind, now) = (book(&text(RULE)), at(DUE));
    let query = |book: &RecordSet, held: &AttestationSet| {
        BTreeSet::from_iter(book.address_query(held, &BTreeSet::new(), |_| true))
    };
    let answer = |query: &BTreeSet<RecordId>| {
        let answers = KINDS.map(|kind| source.address_answer((1, kind), query, &now));
        answers.map(|(pages, records)| (pages.len(), records.len()))
    };
    assert_eq!(answer(&BTreeSet::new()), [(0, 0); 2], "an older build gets nothing");
    let mut held = AttestationSet::default();
    assert_eq!(answer(&query(&behind, &held)), [(1, 0), (9, 0)]);
    held.extend(all_attestations(1, &source, DUE));
    assert_eq!(answer(&query(&behind, &held)), [(0, 1), (0, 0)]);
    held.extend(all_attestations(2, &source, DUE));
    assert_eq!(answer(&query(&behind, &held)), [(0, 1), (0, 4_096)]);
    assert_eq!(query(&source, &held).len(), 21, "twenty pages and a marker");

    // A message carries only the pages of its own records.
    let order = source.replication_order();
    assert_eq!(source.accepted(&order[1]).unwrap().0.address_kind(), Some(RecordKind::Removal));
    let mut batch = AttestedBatch::new(&held, 3 << 20);
    assert_eq!(order.iter().skip(5_000).take_while(|id| batch.add(id, 900)).count(), 1_024);
    assert_eq!(batch.pages().count(), 4);

    // A node that has lost its store no longer counts as having the records of its old pages.
    held.merge(&all_attestations(1, &behind, DUE + 1).into_iter().collect());
    let of_node = |node| held.iter().map(Arc::as_ref).filter(|it| it.node == node).count();
    assert_eq!((of_node(1), of_node(2)), (1, 11));
}
