//! Replication with nodes of earlier releases, and at a coordinator. `search` covers nodes of this
//! release.

use std::collections::BTreeMap;

use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::governance::Phase;
use quorate_policy::records::{
    GovernanceAttestation, GovernanceRecord, Origin, RecordId, RecordSet, Role,
};
use quorate_policy::statement::{Statement, Suspend};
use quorate_testkit::edit::EditText as _;

use crate::decisions::restrictions::at;
use crate::decisions::support::*;

const MONTH: u64 = NOW + 30 * 24 * HOUR;
/// The quorum for a loosening.
const ALL: &[&str] = &["erin", "frank", "grace"];

fn first() -> GovernanceRecord {
    GovernanceRecord::Policy(signed_document(&document(""), &["erin", "frank"], NOW))
}

/// The version after `parent`, with another fee than the 100000 of version 1.
fn child(parent: &GovernanceRecord, max_fee: &str, names: &[&str], at_ms: u64) -> GovernanceRecord {
    let GovernanceRecord::Policy(signed) = parent else { panic!("not a policy version") };
    let number = Document::parse(&signed.document).unwrap().version() + 1;
    let parent = PolicyHash::of(&signed.document);
    let wallet = wallet().edit("100000", max_fee);
    let text = document_of(number, Some(&parent), &[GOVERNANCE, &people(), &wallet]);
    GovernanceRecord::Policy(signed_document(&text, names, at_ms))
}

fn second(max_fee: &str, names: &[&str], at_ms: u64) -> GovernanceRecord {
    child(&first(), max_fee, names, at_ms)
}

/// Copies a record with invalid signatures, as a malicious peer can: the id does not cover them.
fn with_bad_signatures(version: &GovernanceRecord) -> GovernanceRecord {
    let GovernanceRecord::Policy(signed) = version else { panic!("not a policy version") };
    let text = str::from_utf8(&signed.document).unwrap();
    GovernanceRecord::Policy(signed_document(text, &["nobody"], NOW))
}

fn loosening() -> GovernanceRecord {
    second("900000", ALL, NOW)
}

fn veto() -> GovernanceRecord {
    second("50000", &["erin"], NOW + HOUR)
}

fn accepted(records: &[GovernanceRecord]) -> RecordSet {
    let accept =
        |book: RecordSet, it: &GovernanceRecord| book.with(it.clone(), at(it.signed_ms())).unwrap();
    records.iter().fold(RecordSet::new(cluster()), accept)
}

fn by_two_nodes(entries: &BTreeMap<RecordId, u64>, said_ms: u64) -> [GovernanceAttestation; 2] {
    [1, 2].map(|node| GovernanceAttestation {
        node,
        said_ms,
        entries: entries.clone(),
        signature: [0; 64],
    })
}

/// As 69b2c29 attests: every record, from its acceptance on.
fn legacy_attestations(records: &[GovernanceRecord], said_ms: u64) -> [GovernanceAttestation; 2] {
    let entries = records.iter().map(|it| (it.id(), it.signed_ms()));
    by_two_nodes(&entries.collect(), said_ms)
}

fn in_force(book: &RecordSet) -> RecordId {
    RecordId::from_bytes(*book.in_force(&at(MONTH)).unwrap().hash().as_bytes())
}

#[test]
fn attestations_of_an_earlier_release_bring_no_vetoed_version_back() {
    let late = accepted(&[first()]);
    let learn = |shown: &[GovernanceRecord], attestations: &[GovernanceAttestation]| {
        in_force(&late.replicate(shown.to_vec(), attestations, Role::Node, at(MONTH)).book)
    };
    let during_wait = legacy_attestations(&[first(), loosening()], NOW + MINUTE);
    assert_eq!(learn(&[loosening()], &during_wait), first().id());
    let vetoed = legacy_attestations(&[first(), loosening(), veto()], MONTH);
    assert_eq!(learn(&[loosening()], &vetoed), first().id());
    assert_eq!(learn(&[loosening(), veto()], &vetoed), veto().id());
    // That release dropped a version for a rival of an earlier date, and listed both.
    let dropped = second("900000", ALL, NOW + 2 * HOUR);
    let both = legacy_attestations(&[first(), veto(), dropped.clone()], MONTH);
    assert_eq!(learn(&[dropped], &both), first().id());
    let applied = legacy_attestations(&[first(), loosening()], MONTH);
    assert_eq!(learn(&[loosening()], &applied), loosening().id());
}

#[test]
fn attestations_of_an_earlier_release_bring_no_dropped_tightening_back() {
    let late = accepted(&[first()]);
    // The rival was a tightening, or a loosening whose wait had ended.
    for (rival, dropped_ms) in [(veto(), NOW + 2 * HOUR), (loosening(), NOW + 49 * HOUR)] {
        let dropped = second("60000", &["erin"], dropped_ms);
        let attestations = legacy_attestations(&[first(), rival.clone(), dropped.clone()], MONTH);
        for (shown, expected) in [
            (None, first()),
            (Some(with_bad_signatures(&rival)), first()),
            (Some(rival.clone()), rival.clone()),
        ] {
            let shown = shown.into_iter().chain([dropped.clone()]);
            let after = late.replicate(shown, &attestations, Role::Node, at(MONTH)).book;
            assert_eq!(in_force(&after), expected.id());
        }
    }
}

#[test]
fn no_version_is_skipped_that_could_continue_the_chain() {
    let third = child(&veto(), "40000", ALL, NOW + 2 * HOUR);
    let fourth = child(&third, "30000", ALL, NOW + 3 * HOUR);
    let history = [first(), veto(), third.clone(), fourth.clone()];
    let attestations = by_two_nodes(&accepted(&history).attestation(&at(MONTH)), MONTH);
    let late = accepted(&[first()]);
    let [bad_second, bad_third] = [&veto(), &third].map(with_bad_signatures);
    for role in [Role::Node, Role::Coordinator] {
        for shown in [
            vec![bad_second.clone(), third.clone()],
            vec![bad_second.clone(), bad_third.clone(), fourth.clone()],
            vec![bad_third.clone(), fourth.clone()],
            vec![third.clone(), fourth.clone()],
        ] {
            let result = late.replicate(shown, &attestations, role, at(MONTH));
            assert_eq!(result.accepted, [], "{role:?}");
            assert!(!result.disagreements.is_empty());
        }
        let after = late.replicate(history.clone(), &attestations, role, at(MONTH)).book;
        assert_eq!(in_force(&after), fourth.id());
        assert_eq!(after.versions().len(), history.len());
    }
}

#[test]
fn one_node_cannot_defer_a_version_with_an_ancestor_that_the_others_skipped() {
    let third = child(&veto(), "40000", ALL, NOW + 2 * HOUR);
    let late = accepted(&[first()]);
    let honest = late.submit(third.clone(), Origin::Host, at(NOW + 2 * HOUR));
    let [one, two] = by_two_nodes(&honest.unwrap().attestation(&at(MONTH)), MONTH);
    let whole_chain = accepted(&[first(), veto(), third.clone()]);
    let hostile =
        GovernanceAttestation { node: 3, entries: whole_chain.attestation(&at(MONTH)), ..one };
    let attestations = [one, two, hostile];
    let result = late.replicate([veto(), third.clone()], &attestations, Role::Node, at(MONTH));
    assert_eq!(result.accepted, [third.id()]);
}

#[test]
fn a_fork_ends_without_the_refused_versions_of_the_other_branch() {
    let other = second("60000", &["erin"], NOW + HOUR);
    let third = child(&other, "55000", ALL, NOW + 2 * HOUR);
    let peers = accepted(&[first(), other, third.clone()]);
    let attestations = by_two_nodes(&peers.attestation(&at(MONTH)), MONTH);
    let own = accepted(&[first(), veto()]);
    let result = own.replicate([third.clone()], &attestations, Role::Node, at(MONTH));
    assert_eq!(result.accepted, [third.id()]);
}

/// A fork that operators have ended at two nodes with a tightening of the first node's branch.
struct EndedFork {
    parent: GovernanceRecord,
    version: GovernanceRecord,
    /// By the node that has the parent, and by the one that took the version as a loosening.
    attestations: [GovernanceAttestation; 2],
}

impl EndedFork {
    const TIGHTENED_MS: u64 = NOW + 2 * HOUR;

    fn new() -> Self {
        let parent = second("60000", &["erin"], NOW + HOUR);
        let version = child(&parent, "55000", ALL, Self::TIGHTENED_MS);
        let one = accepted(&[first(), parent.clone(), version.clone()]);
        let other = accepted(&[first(), veto()])
            .submit(version.clone(), Origin::Host, at(Self::TIGHTENED_MS))
            .unwrap();
        let [one, _] = by_two_nodes(&one.attestation(&at(MONTH)), MONTH);
        let [_, other] = by_two_nodes(&other.attestation(&at(MONTH)), MONTH);
        Self { parent, version, attestations: [one, other] }
    }
}

#[test]
fn the_end_of_a_fork_is_followed_though_few_nodes_have_its_parent() {
    let fork = EndedFork::new();
    let own = accepted(&[first(), veto()]);
    for (role, from_ms) in [(Role::Node, MONTH), (Role::Coordinator, EndedFork::TIGHTENED_MS)] {
        let shown = [fork.parent.clone(), fork.version.clone()];
        let result = own.replicate(shown, &fork.attestations, role, at(MONTH));
        assert_eq!(result.accepted, [fork.version.id()], "{role:?}");
        let newest = result.book.newest().unwrap();
        assert_eq!(newest.effective_ms(), from_ms + 48 * HOUR);
    }
}

#[test]
fn the_time_of_another_branch_is_neither_used_nor_attested() {
    let fork = EndedFork::new();
    let (attestations, id) = (&fork.attestations, fork.version.id());
    let own = accepted(&[first(), fork.parent.clone()]);
    let result = own.replicate([fork.version.clone()], attestations, Role::Node, at(MONTH));
    assert_eq!(result.accepted, []);

    let shown = [first(), fork.parent.clone(), fork.version.clone()];
    let result =
        RecordSet::new(cluster()).replicate(shown, attestations, Role::Operator, at(MONTH));
    assert!(result.book.attestation(&at(MONTH)).get(&id).is_none_or(|at_ms| *at_ms == MONTH));
}

#[test]
fn a_coordinator_follows_a_veto_that_it_missed_and_a_node_alerts() {
    let nodes = accepted(&[first(), loosening(), veto()]);
    let attestations = by_two_nodes(&nodes.attestation(&at(MONTH)), MONTH);
    let missed = accepted(&[first(), loosening()]);
    let coordinator = missed.replicate([veto()], &attestations, Role::Coordinator, at(MONTH));
    assert_eq!(in_force(&coordinator.book), veto().id());
    let node = missed.replicate([veto()], &attestations, Role::Node, at(MONTH));
    assert_eq!(in_force(&node.book), loosening().id());
    assert_eq!(node.disagreements[0].record, veto().id());
}

#[test]
fn a_tightening_of_another_branch_waits_in_full_here() {
    let other = second("60000", &["erin"], NOW + HOUR);
    let third = |names: &[&str], at_ms| child(&other, "55000", names, at_ms);
    let peers = accepted(&[first(), other.clone(), third(&["erin"], NOW + HOUR)]);
    let attestations = by_two_nodes(&peers.attestation(&at(MONTH)), MONTH);
    let shown = [other.clone(), third(ALL, MONTH)];
    let own = accepted(&[first(), veto()]);
    let after = own.replicate(shown, &attestations, Role::Node, at(MONTH)).book;
    let after = after.replicate([], &attestations, Role::Node, at(MONTH)).book;
    assert_eq!(after.pending(&at(MONTH)).unwrap().effective_ms(), MONTH + 48 * HOUR);
}

#[test]
fn one_attestation_shortens_no_wait_even_if_the_operator_submits_it() {
    let [one, other] =
        by_two_nodes(&accepted(&[first(), loosening()]).attestation(&at(MONTH)), MONTH);
    let empty = RecordSet::new(cluster());
    let after = empty.replicate([first(), loosening()], [&one], Role::Operator, at(MONTH)).book;
    assert_eq!(in_force(&after), first().id());
    assert_eq!(after.pending(&at(MONTH)).unwrap().effective_ms(), MONTH + 48 * HOUR);
    let mut early = other;
    early.entries.values_mut().for_each(|at_ms| *at_ms = 0);
    let after = empty.replicate([first(), loosening()], [&one, &early], Role::Operator, at(MONTH));
    assert_eq!(after.book.attestation(&at(MONTH))[&loosening().id()], NOW);
}

#[test]
fn only_a_coordinator_learns_a_waiting_version() {
    let now = at(NOW + HOUR);
    let attestations =
        by_two_nodes(&accepted(&[first(), loosening()]).attestation(&now), now.wall_ms);
    for (role, waits) in [(Role::Node, false), (Role::Coordinator, true)] {
        let learnt =
            RecordSet::new(cluster()).replicate([first(), loosening()], &attestations, role, now);
        assert_eq!(learnt.book.pending(&now).is_some(), waits, "{role:?}");
    }
}

#[test]
fn rows_of_an_earlier_release_open_with_the_state_that_it_had() {
    let stop = GovernanceRecord::action(vec![freeze("erin", "laptop", NOW + 3 * HOUR)]).unwrap();
    let back_dated = sign(&Statement::Suspend(Suspend {
        common: common("siem-1", "key", NOW + MINUTE),
        holder: "erin".to_owned(),
        suspended: "laptop".to_owned(),
    }));
    let back_dated = GovernanceRecord::action(vec![back_dated]).unwrap();
    let rows = [(first(), NOW), (stop.clone(), NOW + 3 * HOUR), (back_dated, NOW + 4 * HOUR)];
    let book = RecordSet::restore(cluster(), rows.map(|(record, ms)| (record, at(ms), None)));
    // That release let a machine suspend a person, and dropped her freeze for it.
    assert_eq!(book.suspended(&at(MONTH)).count(), 1);
    assert_eq!(book.phase(&at(MONTH)), Phase::Running);
    assert!(!book.attestation(&at(MONTH)).contains_key(&stop.id()));
}

#[test]
fn an_earlier_history_does_not_displace_one_that_was_started_anew() {
    let old = accepted(&[first(), loosening()]);
    let attestations = by_two_nodes(&old.attestation(&at(NOW + 72 * HOUR)), NOW + 72 * HOUR);
    let text = document("# after all records were lost\n");
    let anew =
        accepted(&[GovernanceRecord::Policy(signed_document(&text, &["erin", "frank"], MONTH))]);
    let result = anew.replicate([first(), loosening()], &attestations, Role::Node, at(MONTH));
    assert_eq!(result.accepted, []);
}
