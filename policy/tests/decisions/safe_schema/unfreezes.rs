//! An unfreeze leaves those who froze time to react.

use quorate_policy::governance::Phase;
use quorate_policy::records::{GovernanceRecord, RecordId, RecordSet};
use quorate_policy::statement::{NamedUnfreeze, Statement, Suspend};

use super::{PAY, with_schema};
use crate::decisions::restrictions::{at, book, guardian};
use crate::decisions::support::*;

type Names = &'static [&'static str];

const LATER: u64 = NOW + MINUTE;
/// A quorum of `unfreeze`.
const QUORUM: [&str; 2] = ["alice", "bob"];

fn policy(schema: u8, delay: &str) -> RecordSet {
    let governance = format!(
        "[governance]
tighten = {{ quorum = [{{ group = 'security', min = 1 }}] }}
loosen = {{ quorum = [{{ group = 'security', min = 2 }}], delay = '48h' }}
freeze = {{ any_of = ['treasury', 'risk', 'siem'] }}
unfreeze = {{ quorum = [{{ group = 'treasury', min = 2 }}], delay = '{delay}' }}
"
    );
    let parts = [&governance, &people(), &wallet(), PAY, &guardian("svc:watcher")];
    book(&with_schema(schema, &document_of(1, None, &parts)))
}

fn stop(name: &str) -> GovernanceRecord {
    let is_service = name.contains([':', '-']);
    GovernanceRecord::Action(vec![freeze(name, if is_service { "key" } else { "laptop" }, NOW)])
}

fn frozen(book: RecordSet, freezers: &[&str]) -> RecordSet {
    freezers.iter().fold(book, |book, name| book.with(stop(name), at(NOW)).unwrap())
}

fn lift(freezers: &[&str], signers: &[&str]) -> GovernanceRecord {
    let mut freezes: Vec<RecordId> = freezers.iter().map(|name| stop(name).id()).collect();
    freezes.sort_unstable();
    let statement = |name: &&str| {
        let common = common(name, "laptop", LATER);
        sign(&Statement::Lift(NamedUnfreeze { common, freezes: freezes.clone() }))
    };
    GovernanceRecord::Action(signers.iter().map(statement).collect())
}

/// Returns the time for which signing stays frozen after `LATER`.
fn wait(book: &RecordSet) -> u64 {
    match book.phase(&at(LATER)) {
        Phase::Running => 0,
        Phase::Thawing { resumes_ms, .. } => resumes_ms - LATER,
        Phase::Frozen { .. } => panic!("a freeze is not lifted"),
    }
}

#[test]
fn an_unfreeze_waits_an_hour_unless_those_who_froze_have_signed() {
    let cases: [(u8, &str, Names, Names, u64); 10] = [
        (3, "0s", &["carol"], &QUORUM, 0),
        (4, "0s", &["carol"], &QUORUM, HOUR),
        (4, "4h", &["carol"], &QUORUM, 4 * HOUR),
        (4, "0s", &["alice"], &QUORUM, 0),
        (4, "5m", &["alice"], &QUORUM, 5 * MINUTE),
        (4, "0s", &["alice", "carol"], &QUORUM, HOUR),
        // Dave may freeze, but is not in the quorum's group.
        (4, "0s", &["dave"], &["alice", "bob", "dave"], 0),
        (4, "0s", &["svc:watcher"], &QUORUM, 0),
        (4, "0s", &["svc:watcher", "carol"], &QUORUM, HOUR),
        (4, "0s", &["siem-1"], &QUORUM, HOUR),
    ];
    for (schema, delay, freezers, signers, expected) in cases {
        let book = frozen(policy(schema, delay), freezers);
        let unnamed = signers.iter().map(|name| unfreeze(name, LATER)).collect();
        for record in [lift(freezers, signers), GovernanceRecord::Action(unnamed)] {
            let after = book.with(record, at(LATER)).unwrap();
            assert_eq!(wait(&after), expected, "schema {schema}: {freezers:?}, {signers:?}");
        }
    }
}

#[test]
fn whoever_froze_can_end_the_wait_or_freeze_again() {
    let book = frozen(policy(4, "0s"), &["carol"]);
    let waiting = book.with(lift(&["carol"], &QUORUM), at(LATER)).unwrap();
    assert_eq!(waiting.phase(&at(LATER + HOUR)), Phase::Running);

    let agreed = waiting.with(lift(&["carol"], &["alice", "carol"]), at(LATER)).unwrap();
    assert_eq!(wait(&agreed), 0);

    let again = GovernanceRecord::Action(vec![freeze("carol", "laptop", LATER)]);
    let again = waiting.with(again, at(LATER)).unwrap();
    assert_eq!(again.phase(&at(LATER + HOUR)), Phase::Frozen { since_ms: LATER });
}

#[test]
fn an_unfreeze_that_arrives_before_its_freeze_waits_the_hour() {
    let record = lift(&["carol"], &QUORUM);
    let early = policy(4, "0s").with(record.clone(), at(LATER)).unwrap();
    assert_eq!(wait(&early.with(stop("carol"), at(LATER)).unwrap()), HOUR);

    // The nodes that attest it have waited already.
    let attested = replicated(&policy(4, "0s"), &[(record, LATER)], 2, LATER).book;
    assert_eq!(wait(&replicated(&attested, &[(stop("carol"), NOW)], 2, LATER).book), 0);
}

#[test]
fn a_suspended_credential_does_not_end_the_wait() {
    let suspension = sign(&Statement::Suspend(Suspend {
        common: common("dave", "laptop", NOW),
        holder: "carol".to_owned(),
        suspended: "laptop".to_owned(),
    }));
    let book = frozen(policy(4, "0s"), &["carol"]);
    let book = book.with(GovernanceRecord::Action(vec![suspension]), at(NOW)).unwrap();
    let after = book.with(lift(&["carol"], &["alice", "bob", "carol"]), at(LATER)).unwrap();
    assert_eq!(wait(&after), HOUR);
}

#[test]
fn a_late_node_and_a_restarted_one_wait_as_long() {
    let records = [(stop("carol"), NOW), (lift(&["carol"], &QUORUM), LATER)];
    let late = replicated(&policy(4, "0s"), &records, 2, LATER + MINUTE).book;
    assert_eq!(wait(&late), HOUR);

    let mut rows: Vec<_> = late
        .records()
        .map(|(id, record, at)| (record.clone(), *at, late.accepted(id).map(|it| it.1.clone())))
        .collect();
    rows.sort_by_key(|(_, at, _)| *at);
    assert_eq!(wait(&RecordSet::restore(cluster(), rows)), HOUR);
}
