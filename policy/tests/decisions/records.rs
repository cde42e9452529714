//! Replication of governance records: a late party reaches the same state in any delivery order
//! (attack A94).

use std::assert_matches;

use ed25519_dalek::{Signer as _, SigningKey};
use quorate_policy::cluster::{ClusterFile, NodeEntry};
use quorate_policy::document::PolicyHash;
use quorate_policy::governance::{FreezeError, GovernanceError, Phase};
use quorate_policy::records::book::suspended_in_policy;
use quorate_policy::records::{
    GovernanceAttestation, GovernanceRecord, Moment, RecordError, RecordId, RecordSet,
};
use quorate_policy::statement::{NamedUnfreeze, SignedStatement, Statement, Suspend};
use quorate_testkit::edit::EditText as _;

use crate::decisions::support::*;

const DAY: u64 = 24 * HOUR;
const RULE: &str = "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = { wallet = \"hot-sol\" }\nlimits = [{ scope = \"tx\", asset = \"native\", max = \"2000000000\" }]\nrequire = [{ group = \"treasury\", min = 1 }]\n";

fn first() -> GovernanceRecord {
    GovernanceRecord::Policy(signed_document(&document(RULE), &["erin", "frank"], NOW))
}

fn version(number: u64, before: &GovernanceRecord, parts: &[&str]) -> String {
    let GovernanceRecord::Policy(before) = before else { panic!("no policy") };
    let hash = PolicyHash::of(&before.document);
    document_of(number, Some(&hash), parts)
}

/// Version 2, with a lower limit.
fn second(max: u64, names: &[&str], at_ms: u64) -> GovernanceRecord {
    let rule = RULE.edit("2000000000", &max.to_string());
    let text = version(2, &first(), &[GOVERNANCE, &people(), &wallet(), &rule]);
    GovernanceRecord::Policy(signed_document(&text, names, at_ms))
}

fn order(statements: Vec<SignedStatement>) -> GovernanceRecord {
    GovernanceRecord::action(statements).unwrap()
}

fn resume(at_ms: u64) -> GovernanceRecord {
    let names = ["erin", "frank", "grace"];
    order(names.iter().map(|name| unfreeze(name, at_ms)).collect())
}

fn lift(freezes: &[RecordId], at_ms: u64) -> GovernanceRecord {
    let mut freezes = freezes.to_vec();
    freezes.sort_unstable();
    let statement = |name: &&str| {
        sign(&Statement::Lift(NamedUnfreeze {
            common: common(name, "laptop", at_ms),
            freezes: freezes.clone(),
        }))
    };
    order(["erin", "frank", "grace"].iter().map(statement).collect())
}

fn suspend(holder: &str, credential: &str, by: &str, at_ms: u64) -> GovernanceRecord {
    order(vec![sign(&Statement::Suspend(Suspend {
        common: common(by, "laptop", at_ms),
        holder: holder.to_owned(),
        suspended: credential.to_owned(),
    }))])
}

fn at(ms: u64) -> Moment {
    Moment::of_wall(ms)
}

/// Builds a party that receives each record directly at its given time.
fn book_with(records: &[(GovernanceRecord, u64)]) -> RecordSet {
    records.iter().fold(RecordSet::new(cluster()), |book, (record, at_ms)| {
        let id = record.id();
        let next = book.with(record.clone(), at(*at_ms));
        let next = next.unwrap_or_else(|error| panic!("{error}"));
        assert!(next.contains(&id));
        next
    })
}

#[test]
fn a94_signatures_are_evaluated_as_of_the_records_time() {
    let tighter = second(500, &["erin"], NOW + HOUR);
    let all = [(first(), NOW), (tighter.clone(), NOW + HOUR)];
    let month = NOW + 30 * DAY;
    let there = book_with(&all);
    // A month later the signatures have expired, so direct submission fails.
    let fresh = RecordSet::new(cluster()).with(first(), at(month));
    assert_matches!(fresh, Err(RecordError::Policy(GovernanceError::Quorum { .. })));
    let behind = book_with(&all[..1]).with(tighter, at(month));
    assert_matches!(behind, Err(RecordError::Policy(GovernanceError::Unsigned { .. })));
    // As of their attested time they are valid, in any delivery order.
    for order in [[0, 1], [1, 0]] {
        let book = delivered(&all, &order, month);
        let now = at(month);
        assert_eq!(book.in_force(&now), there.in_force(&now));
        assert_eq!(book.in_force(&now).unwrap().document().version(), 2);
        assert_eq!(book.summary(), there.summary());
        assert_eq!(book.left_out().count(), 0);
    }
}

#[test]
fn a90_setting_the_clock_back_reverts_no_version() {
    let moment = |wall_ms, witnessed_ms| Moment { wall_ms, witnessed_ms };
    // The second document came a minute after the first, while the clock was half an hour ahead.
    let two = second(500, &["erin"], NOW + MINUTE);
    let wrong = moment(NOW + 31 * MINUTE, NOW + MINUTE);
    let book = book_with(&[(first(), NOW)]).with(two.clone(), wrong).unwrap();
    let right = moment(NOW + 2 * MINUTE, NOW + 2 * MINUTE);
    let version = |book: &RecordSet, now| book.in_force(&now).unwrap().document().version();
    assert_eq!(version(&book, right), 2);
    let rule = RULE.edit("2000000000", "400");
    let text = self::version(3, &two, &[GOVERNANCE, &people(), &wallet(), &rule]);
    let three = GovernanceRecord::Policy(signed_document(&text, &["erin"], NOW + 2 * MINUTE));
    let book = book.with(three, right).unwrap();
    // Replaying the stored records gives the same state.
    let stored = book.records().map(|(_, record, at)| (record.clone(), *at, None));
    let again = RecordSet::restore(cluster(), stored);
    for book in [&book, &again] {
        assert_eq!(version(book, right), 2);
        let later = NOW + 31 * MINUTE;
        assert_eq!(version(book, moment(later, later)), 3);
        assert_eq!(book.left_out().count(), 0);
    }
}

#[test]
fn forked_parties_converge_at_the_next_version() {
    let (one, other) = (second(500, &["erin"], NOW), second(400, &["frank"], NOW));
    let third = |before: &GovernanceRecord, names: &[&str]| {
        let text = version(3, before, &[GOVERNANCE, &people(), &wallet(), RULE]);
        (GovernanceRecord::Policy(signed_document(&text, names, NOW + HOUR)), NOW + HOUR)
    };
    // Switching branches needs the `loosen` quorum and its delay; the `tighten` quorum is not
    // enough.
    for (names, reached) in [(&["erin"][..], 2), (&["erin", "frank", "grace"], 3)] {
        let next = third(&one, names);
        let strict =
            book_with(&[(first(), NOW), (other.clone(), NOW)]).with(next.0.clone(), at(next.1));
        assert_matches!(strict, Err(RecordError::Policy(GovernanceError::PrevHash { .. })));
        let forked = book_with(&[(first(), NOW), (other.clone(), NOW)]);
        let book = replicated(&forked, &[(one.clone(), NOW + MINUTE), next], 2, NOW + HOUR).book;
        let version = |ms| book.in_force(&at(ms)).unwrap().document().version();
        assert_eq!(version(NOW + 49 * HOUR - 1), 2);
        assert_eq!(version(NOW + 49 * HOUR), reached);
    }
}

#[test]
fn freezes_and_unfreezes_give_the_same_state_in_any_order() {
    let (stop, again) = (
        order(vec![freeze("siem-1", "key", NOW + HOUR)]),
        order(vec![freeze("erin", "laptop", NOW + 3 * HOUR)]),
    );
    let named = (lift(&[stop.id()], NOW + 4 * HOUR), NOW + 4 * HOUR);
    let unnamed = (resume(NOW + 2 * HOUR), NOW + 2 * HOUR);
    for resumed in [named, unnamed] {
        let all =
            [(first(), NOW), (stop.clone(), NOW + HOUR), resumed, (again.clone(), NOW + 3 * HOUR)];
        for order in [[0, 1, 2, 3], [3, 2, 1, 0], [2, 0, 3, 1], [1, 3, 0, 2]] {
            let book = delivered(&all, &order, NOW + 4 * HOUR);
            // The signers of the unfreeze did not know of the second freeze, so it stays active.
            let much_later = at(NOW + 100 * DAY);
            let since_ms = NOW + 3 * HOUR;
            assert_eq!(book.phase(&much_later), Phase::Frozen { since_ms });
            let standing = book.standing(&much_later);
            assert_eq!(standing.len(), 1);
            assert_eq!((standing[0].record, standing[0].by.as_str()), (again.id(), "erin"));
            // An unfreeze that names it lifts it after the policy's delay, whatever else the party
            // knows.
            let end = lift(&[again.id()], much_later.wall_ms);
            let lifted = book.with(end, much_later).unwrap();
            let resumes_ms = much_later.wall_ms + 4 * HOUR;
            let thawing = Phase::Thawing { since_ms, resumes_ms };
            assert_eq!(lifted.phase(&much_later), thawing);
            assert_eq!(lifted.phase(&at(resumes_ms)), Phase::Running);
        }
    }
}

#[test]
fn a_freeze_that_arrives_after_its_unfreeze_is_still_lifted() {
    let stop = order(vec![freeze("erin", "laptop", NOW)]);
    let lifted = book_with(&[(first(), NOW), (lift(&[stop.id()], NOW), NOW)]);
    let book = replicated(&lifted, &[(stop, NOW)], 2, NOW).book;
    assert_matches!(book.phase(&at(NOW)), Phase::Thawing { .. });
    assert_eq!(book.phase(&at(NOW + 4 * HOUR)), Phase::Running);
    // A party that knows of no freeze refuses an unfreeze that names none.
    let refused = book_with(&[(first(), NOW)]).with(resume(NOW), at(NOW));
    assert_matches!(refused, Err(RecordError::Freeze(FreezeError::NotFrozen)));
}

#[test]
fn a_wall_clock_set_ahead_ends_no_delay() {
    let book = book_with(&[
        (first(), NOW),
        (order(vec![freeze("erin", "laptop", NOW)]), NOW),
        (resume(NOW + 1), NOW + 1),
    ]);
    let ahead = Moment { wall_ms: NOW + 5 * HOUR, witnessed_ms: NOW + HOUR };
    assert_matches!(book.phase(&ahead), Phase::Thawing { .. });
    assert_eq!(book.phase(&at(NOW + 5 * HOUR)), Phase::Running);
}

#[test]
fn a_suspension_also_invalidates_earlier_signatures() {
    let book = book_with(&[(first(), NOW)]);
    let intent = pay(place(1), SOL);
    let now = at(NOW);
    let decide = |book: &RecordSet, name: &str| {
        let policy = book.in_force(&now).unwrap();
        let vote = approve(&intent, policy, name);
        let verdict = Case::new(policy).decide(&intent, &[vote]);
        (is_approved(&verdict), sentences(&verdict))
    };
    assert!(decide(&book, "alice").0);
    let stopped = book.with(suspend("alice", "laptop", "erin", NOW), now).unwrap();
    let (approved, why) = decide(&stopped, "alice");
    assert!(
        !approved && why.iter().any(|line| line.contains("the credential laptop is suspended")),
        "{why:?}"
    );
    assert!(decide(&stopped, "bob").0);
    assert_eq!(
        stopped.suspended(&now).map(|one| one.holder.as_str()).collect::<Vec<_>>(),
        ["alice"]
    );
    // A suspended machine can no longer initiate payments.
    let silent = book.with(suspend("svc:payout", "key", "erin", NOW), now).unwrap();
    assert!(!decide(&silent, "bob").0);
    // Only someone who may freeze can suspend, and only an existing credential.
    for record in [suspend("alice", "laptop", "bob", NOW), suspend("alice", "watch", "erin", NOW)] {
        assert!(book.with(record, now).is_err());
    }
}

#[test]
fn a_suspension_ends_by_reinstatement_and_not_by_renaming() {
    let stop = suspend("alice", "laptop", "erin", NOW);
    let names = ["erin", "frank", "grace"];
    let next = |change: &dyn Fn(String) -> String| {
        let text = version(2, &first(), &[GOVERNANCE, &people(), &wallet(), RULE]);
        (GovernanceRecord::Policy(signed_document(&change(text), &names, NOW)), NOW)
    };
    let renamed = next(&|text| text.edit_first("id = \"laptop\"", "id = \"desk\""));
    let line = format!("reinstate = [\"{}\"]\n[governance]", stop.id());
    let reinstated = next(&|text| text.edit_first("[governance]", &line));
    let after = at(NOW + 48 * HOUR);
    for (policy, count) in [(renamed, 1), (reinstated, 0)] {
        let book = book_with(&[(first(), NOW), (stop.clone(), NOW), policy]);
        assert_eq!(book.suspended(&at(NOW)).count(), 1);
        assert_eq!(book.suspended(&after).count(), count);
        assert_eq!(suspended_in_policy(&book, &after).len(), count);
        let policy = book.in_force(&after).unwrap();
        let credential = if count == 1 { "desk" } else { "laptop" };
        assert_eq!(policy.document().credential("alice", credential).is_none(), count == 1);
    }
}

#[test]
fn a_suspension_is_reported_only_while_a_policy_has_its_key() {
    let names = ["erin", "frank", "grace"];
    let others = people().edit(&person("carol", "\"treasury\"", &["laptop"]), "");
    let text = version(2, &first(), &[GOVERNANCE, &others, &wallet(), RULE]);
    let removal = GovernanceRecord::Policy(signed_document(&text, &names, NOW));
    let stop = suspend("carol", "laptop", "erin", NOW);
    let book = book_with(&[(first(), NOW), (stop, NOW), (removal.clone(), NOW)]);
    let later_ms = NOW + 2 * DAY;
    assert_eq!(suspended_in_policy(&book, &at(NOW)).len(), 1);
    assert_eq!(suspended_in_policy(&book, &at(later_ms)).len(), 0);

    let text = version(3, &removal, &[GOVERNANCE, &people(), &wallet(), RULE]);
    let pending = GovernanceRecord::Policy(signed_document(&text, &names, later_ms));
    let book = book.with(pending, at(later_ms)).unwrap();
    assert_eq!(suspended_in_policy(&book, &at(later_ms)).len(), 1);
}

#[test]
fn suspensions_cannot_make_a_quorum_unreachable() {
    let all = book_with(&[(first(), NOW), (suspend("grace", "laptop", "erin", NOW), NOW)]);
    let text =
        version(2, &first(), &[GOVERNANCE, &people(), &wallet(), &RULE.edit("\"2000", "\"3000")]);
    let loosening = |names: &[&str]| GovernanceRecord::Policy(signed_document(&text, names, NOW));
    // Grace is the whole board: without her signature no policy could ever reinstate her.
    assert!(all.with(loosening(&["erin", "frank", "grace"]), at(NOW)).is_ok());
    // The security group has two other members, so the suspended third one does not count.
    let more = people()
        .edit("id = \"dave\"\ngroups = [\"risk\"]", "id = \"dave\"\ngroups = [\"security\"]");
    let text = document_of(1, None, &[GOVERNANCE, &more, &wallet(), RULE]);
    let begun = GovernanceRecord::Policy(signed_document(&text, &["erin", "frank"], NOW));
    let book = book_with(&[(begun.clone(), NOW), (suspend("dave", "laptop", "erin", NOW), NOW)]);
    let text = version(2, &begun, &[GOVERNANCE, &more, &wallet(), &RULE.edit("\"2000", "\"3000")]);
    let signed = |names: &[&str]| GovernanceRecord::Policy(signed_document(&text, names, NOW));
    let refused = book.with(signed(&["dave", "frank", "grace"]), at(NOW));
    assert_matches!(refused, Err(RecordError::Policy(GovernanceError::Quorum { .. })));
    assert!(book.with(signed(&["erin", "frank", "grace"]), at(NOW)).is_ok());
}

#[test]
fn a_record_holds_exactly_one_governance_action() {
    let pair = vec![freeze("erin", "laptop", NOW), freeze("frank", "laptop", NOW)];
    assert_eq!(GovernanceRecord::action(pair), None);
    assert_eq!(GovernanceRecord::action(Vec::new()), None);
    assert_eq!(
        GovernanceRecord::action(vec![unfreeze("erin", NOW), freeze("frank", "laptop", NOW)]),
        None
    );
    assert_eq!(GovernanceRecord::action(vec![consent(&document(RULE), "erin", NOW)]), None);
    // The same statements in another order are the same record.
    let (one, two) = (unfreeze("erin", NOW), unfreeze("frank", NOW));
    assert_eq!(order(vec![one.clone(), two.clone()]).id(), order(vec![two, one]).id());
}

fn node_key(node: u16) -> SigningKey {
    SigningKey::from_bytes(&[node.try_into().unwrap(); 32])
}

fn cluster_of_nodes() -> ClusterFile {
    let entry = |index| NodeEntry {
        index,
        identity: node_key(index).verifying_key().to_bytes(),
        exchange: [0; 32],
    };
    ClusterFile { nodes: (1..=4).map(entry).collect(), ..cluster() }
}

fn attestation(node: u16, entries: &[(RecordId, u64)]) -> GovernanceAttestation {
    let mut attestation = GovernanceAttestation {
        node,
        said_ms: NOW,
        entries: entries.iter().copied().collect(),
        signature: [0; 64],
    };
    attestation.signature = node_key(node).sign(&attestation.digest("c-01")).to_bytes();
    attestation
}

#[test]
fn an_attestation_is_bound_to_its_node_and_cluster() {
    let (one, two) = (first().id(), second(500, &["erin"], NOW).id());
    let said = attestation(2, &[(one, NOW), (two, NOW + 1)]);
    let cluster = cluster_of_nodes();
    assert!(said.is_by_node_of(&cluster));
    let bytes = said.encode();
    assert_eq!(GovernanceAttestation::decode(&bytes).unwrap(), said);
    for length in 0..bytes.len() {
        assert!(GovernanceAttestation::decode(&bytes[..length]).is_err());
    }
    // Swapping two records gives a non-canonical encoding, which is rejected.
    let mut swapped = bytes.clone();
    let (end, size) = (bytes.len() - 64, 40);
    swapped[end - 2 * size..end].rotate_left(size);
    assert!(GovernanceAttestation::decode(&swapped).is_err());
    let changes: [fn(&mut GovernanceAttestation); 4] = [
        |said| said.node = 1,
        |said| said.node = 9,
        |said| said.said_ms += 1,
        |said| said.entries.values_mut().for_each(|at_ms| *at_ms -= 1),
    ];
    for change in changes {
        let mut other = said.clone();
        change(&mut other);
        assert!(!other.is_by_node_of(&cluster));
    }
    let elsewhere = ClusterFile {
        cluster_id: quorate_policy::id::ClusterId::parse("c-02").unwrap(),
        ..cluster
    };
    assert!(!said.is_by_node_of(&elsewhere));
}

#[test]
fn an_expired_freeze_applies_from_its_arrival() {
    let late = NOW + 90 * DAY;
    let stop = order(vec![freeze("erin", "laptop", NOW + HOUR)]);
    // By then Erin is no member any more.
    let without = people().edit("id = \"erin\"", "id = \"heidi\"");
    let text = version(2, &first(), &[GOVERNANCE, &without, &wallet(), RULE]);
    let names = ["erin", "frank", "grace"];
    let next = GovernanceRecord::Policy(signed_document(&text, &names, NOW + 2 * HOUR));
    let book = book_with(&[(first(), NOW), (next, NOW + 2 * HOUR)]);
    let learnt = replicated(&book, &[(stop, late)], 2, late);
    assert_eq!(learnt.refused, []);
    assert_eq!(learnt.book.phase(&at(late)), Phase::Frozen { since_ms: late });
}

#[test]
fn replication_accepts_only_new_valid_records() {
    let book = book_with(&[(first(), NOW)]);
    let good = order(vec![freeze("erin", "laptop", NOW)]);
    // Bob may not freeze, whatever a node says.
    let bad = order(vec![freeze("bob", "laptop", NOW)]);
    let shown = [good.clone(), bad.clone(), good.clone(), first()];
    let learnt = replicated(&book, &shown.map(|record| (record, NOW)), 2, NOW);
    assert_eq!(learnt.accepted, [good.id()]);
    let refused: Vec<RecordId> = learnt.refused.iter().map(|(id, _)| *id).collect();
    assert_eq!(refused, [bad.id()]);
    // If an invalid record was stored anyway, resubmitting it reports why it is invalid.
    let kept =
        RecordSet::restore(cluster(), [first(), bad.clone()].map(|row| (row, at(NOW), None)));
    assert!(kept.contains(&bad.id()) && !kept.follows(&bad.id()));
    assert_matches!(
        kept.with(bad, at(NOW)),
        Err(RecordError::Freeze(FreezeError::NotEntitled { .. }))
    );
}

#[test]
fn a_redundant_governance_action_is_refused() {
    let stop = order(vec![freeze("erin", "laptop", NOW)]);
    let book = book_with(&[(first(), NOW), (stop, NOW), (resume(NOW + 1), NOW + 1)]);
    // Its signer's date does not lift a freeze; only an unfreeze that names it does.
    let old = order(vec![freeze("siem-1", "key", NOW)]);
    let frozen = book.with(old.clone(), at(NOW + 2)).unwrap();
    assert_matches!(frozen.phase(&at(NOW + DAY)), Phase::Frozen { .. });
    let named = book.with(lift(&[old.id()], NOW + 1), at(NOW + 1)).unwrap();
    let waiting = named.with(old.clone(), at(NOW + 2)).unwrap();
    assert!(waiting.standing(&at(NOW + 2)).iter().any(|freeze| freeze.record == old.id()));
    let refused = named.with(old, at(NOW + DAY));
    assert_eq!(refused.map(|_| ()), Err(RecordError::Lifted));
    let fresh = order(vec![freeze("siem-1", "key", NOW + 2)]);
    assert!(book.with(fresh, at(NOW + 2)).is_ok());
    let one = book.with(suspend("alice", "laptop", "erin", NOW), at(NOW));
    let twice = suspend("alice", "laptop", "frank", NOW);
    assert_matches!(one.unwrap().with(twice, at(NOW)), Err(RecordError::Suspended { .. }));
}

#[test]
fn a_legacy_row_of_freezes_splits_into_records() {
    let (one, two) = (freeze("erin", "laptop", NOW), freeze("frank", "laptop", NOW));
    let resumed = unfreeze("grace", NOW);
    let row = vec![one.clone(), resumed, two.clone()];
    assert_eq!(GovernanceRecord::stored(row), [order(vec![one]), order(vec![two])]);
    let quorum = vec![unfreeze("erin", NOW), unfreeze("frank", NOW)];
    assert_eq!(GovernanceRecord::stored(quorum.clone()), [order(quorum)]);
    assert!(GovernanceRecord::stored(Vec::new()).is_empty());
}
