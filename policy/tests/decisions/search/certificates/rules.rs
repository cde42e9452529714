//! The rules of certificates, in cases outside the search.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_policy::cluster::ClusterFile;
use quorate_policy::codec::CodecError;
use quorate_policy::evaluate::Code;
use quorate_policy::governance::{GovernanceError, SignedDocument};
use quorate_policy::records::book::catch_up::{CatchUp, Obstacle, PeerTerms};
use quorate_policy::records::certificate::Certificate;
use quorate_policy::records::{GovernanceRecord, Origin, RecordError, RecordId, RecordSet, Role};

use super::{certificate, cluster, versions, with_votes};
use crate::decisions::search::BOTH;
use crate::decisions::search::catalogue::{Item, moment};
use crate::decisions::search::replica::{Delivery, Replica};
use crate::decisions::support::{Case, NOW, SOL, consent, denied, pay, place};

/// Returns a book that has the first policy and requires certificates.
fn founded(cluster: ClusterFile) -> RecordSet {
    Replica::founded_in(cluster, &Item::first()).upgraded().book().clone()
}

fn submitted(book: &RecordSet, version: &Item, tick: u8) -> Result<RecordSet, RecordError> {
    book.submit(version.record.clone(), Origin::Host, moment(tick))
}

/// Returns a book of 2 of 3 that has voted for a loosening at tick 1.
fn voted(loosening: &Item) -> RecordSet {
    let book = submitted(&founded(cluster(2, 3)), loosening, 0).unwrap();
    book.with_vote(loosening.id, &moment(1)).unwrap()
}

fn in_force(book: &RecordSet, tick: u8) -> RecordId {
    RecordId::from_bytes(*book.in_force(&moment(tick)).unwrap().hash().as_bytes())
}

/// Returns whether these votes put a version into force at tick 1.
fn activates(book: &RecordSet, version: &Item, votes: Certificate) -> bool {
    let shown = [version.record.clone()];
    let after = book.replicate_certified(shown, [], &[votes], Role::Node, moment(1)).book;
    in_force(&after, 1) == version.id
}

#[test]
fn a_certificate_has_exactly_one_encoding() {
    const VOTE_BYTES: usize = 2 + 64;
    let [_, loosening, _] = versions();
    let votes = certificate(&loosening, &[3, 1]);
    let bytes = votes.encode();
    assert!(Certificate::is_one(&bytes));
    assert_eq!(Certificate::decode(&bytes), Ok(votes));

    for len in 0..bytes.len() {
        assert!(Certificate::decode(&bytes[..len]).is_err(), "{len} bytes");
    }
    let longer = [bytes.as_slice(), &[0]].concat();
    assert_eq!(Certificate::decode(&longer), Err(CodecError::Trailing { count: 1 }));

    let (header, votes) = bytes.split_at(bytes.len() - 2 * VOTE_BYTES);
    let (one, three) = votes.split_at(VOTE_BYTES);
    for unordered in [[header, three, one].concat(), [header, one, one].concat()] {
        assert_eq!(Certificate::decode(&unordered), Err(CodecError::BadText { field: "voter" }));
    }
}

#[test]
fn only_quota_holders_that_are_not_retired_vote() {
    // Nodes 1 to 3 hold quotas, 4 and 5 are retired, 6 is neither, and 7 is unknown.
    let first = Item::first();
    let retirement = first.next(BOTH, NOW, |next| next.retires_nodes = true);
    let released = Replica::founded_in(cluster(2, 6), &first);
    let book = submitted(released.book(), &retirement, 0).unwrap().requiring_certificates();
    let tightening = retirement.next(&["grace"], moment(1).wall_ms, |next| next.max_fee = 1_000);

    assert!(activates(&book, &tightening, certificate(&tightening, &[1, 3])));
    for voters in [vec![], vec![1], vec![1, 4, 5], vec![1, 6], vec![1, 7]] {
        assert!(!activates(&book, &tightening, certificate(&tightening, &voters)), "{voters:?}");
    }
}

#[test]
fn votes_for_another_version_base_or_cluster_do_not_count() {
    let ([first, loosening, veto], own) = (versions(), cluster(2, 3));
    let other = ClusterFile { cluster_id: "c-02".parse().unwrap(), ..own.clone() };
    let (book, empty) = (founded(own.clone()), Certificate::new(loosening.id, first.id));
    let other_base = Certificate::new(loosening.id, veto.id);

    for (case, claim, digest, counts) in [
        ("valid", &empty, empty.digest(&own), true),
        ("signed for another version", &empty, certificate(&veto, &[]).digest(&own), false),
        ("signed for another base", &empty, other_base.digest(&own), false),
        ("names another base", &other_base, other_base.digest(&own), false),
        ("signed for another cluster", &empty, empty.digest(&other), false),
    ] {
        let votes = with_votes(claim.clone(), &digest, &[1, 2, 3]);
        assert_eq!(activates(&book, &loosening, votes), counts, "{case}");
    }
}

#[test]
fn a_quorum_is_the_larger_of_a_majority_and_the_threshold() {
    let ([_, loosening, _], voters) = (versions(), [1, 2, 3]);
    for (threshold, nodes, quorum) in [(2, 3, 2), (3, 3, 3), (2, 5, 3)] {
        let book = founded(cluster(threshold, nodes));
        assert_eq!(book.voters(&moment(0)).quorum, quorum, "{threshold} of {nodes}");
        assert!(activates(&book, &loosening, certificate(&loosening, &voters[..quorum])));
        assert!(!activates(&book, &loosening, certificate(&loosening, &voters[..quorum - 1])));
    }
}

#[test]
fn a_node_that_has_voted_refuses_a_veto_but_follows_its_certificate() {
    let [_, loosening, veto] = versions();
    let book = voted(&loosening);
    let refusal = submitted(&book, &veto, 1).unwrap_err();
    assert_matches!(refusal, RecordError::Policy(GovernanceError::Pending { .. }));
    assert!(activates(&book, &veto, certificate(&veto, &[2, 3])));
}

#[test]
fn an_expired_tightening_is_held_and_an_expired_loosening_is_refused() {
    let ([first, loosening, veto], book) = (versions(), founded(cluster(2, 3)));
    assert!(submitted(&book, &loosening, 2).is_err());

    let waiting = submitted(&book, &loosening, 0).unwrap();
    let vetoed = submitted(&waiting, &veto, 2).unwrap();
    assert_eq!(vetoed.held(&moment(2)).map(|it| (it.id, it.is_due)), Some((veto.id, true)));
    assert_eq!(in_force(&vetoed, 9), first.id);
}

#[test]
fn a_due_tightening_gives_way_to_a_tighter_one_or_once_its_signer_is_suspended() {
    let first = Item::first();
    let tightening =
        |by, tick, max_fee| first.next(by, moment(tick).wall_ms, |next| next.max_fee = max_fee);
    let held = submitted(&founded(cluster(2, 3)), &tightening(&["grace"], 0, 1_000), 0).unwrap();
    let [weaker, tighter] = [2_000, 500].map(|max_fee| tightening(&["erin"], 2, max_fee));
    assert!(submitted(&held, &tighter, 2).is_ok());
    assert!(submitted(&held, &weaker, 2).is_err());

    let suspended = submitted(&held, &Item::suspend("grace", &["erin"]), 0).unwrap();
    assert!(submitted(&suspended, &weaker, 2).is_ok());
}

#[test]
fn the_override_activates_nothing_before_the_wait_ends_and_revives_no_vetoed_loosening() {
    let [first, loosening, veto] = versions();
    let accept = |book: &RecordSet, tick: u8| {
        book.replicate([loosening.record.clone()], [], Role::Operator, moment(tick))
    };

    // The wait starts with the first override, however old the signatures are.
    let waiting = accept(&founded(cluster(2, 3)), 2).book;
    assert_eq!(in_force(&accept(&waiting, 2).book, 9), first.id);
    assert_eq!(in_force(&accept(&waiting, 3).book, 3), loosening.id);

    let replayed = accept(&submitted(&waiting, &veto, 2).unwrap(), 3);
    assert_eq!((in_force(&replayed.book, 9), replayed.refused.len()), (first.id, 1));
}

#[test]
fn a_restored_node_waits_for_an_open_vote_and_takes_a_held_tightening() {
    let ([first, loosening, veto], base) = (versions(), founded(cluster(2, 3)));
    let report = |book: &RecordSet| Arc::new(book.report(None, (None, usize::MAX), &moment(1)));
    let reports = |second: &RecordSet| BTreeMap::from([(2, report(second)), (3, report(&base))]);
    let terms = PeerTerms { committees: Some(vec![[1, 2, 3].into()]), anchor: None };
    let open_vote = CatchUp {
        node: 1,
        base: &base,
        provisional: &base,
        reports: &reports(&voted(&loosening)),
        attestations: &[],
        files: &[],
        records: &[Arc::new(veto.record.clone())],
        lost: &BTreeSet::new(),
        now: moment(1),
    };
    for outcome in [open_vote.by_peers(&terms), open_vote.by_operator(first.id)] {
        assert_eq!(outcome.unwrap_err(), [Obstacle::OpenVote(2)]);
    }

    let vetoed = CatchUp { reports: &reports(&submitted(&base, &veto, 0).unwrap()), ..open_vote };
    for outcome in [vetoed.by_peers(&terms), vetoed.by_operator(first.id)] {
        assert_eq!(outcome.unwrap().book.held(&moment(1)).map(|it| it.id), Some(veto.id));
    }
    let without_document = CatchUp { records: &[], ..vetoed };
    assert_eq!(without_document.by_peers(&terms).unwrap_err(), [Obstacle::HeldTightening(2)]);
}

#[test]
fn a_restored_node_names_the_reason_for_refusing_a_held_tightening() {
    let [first, _, veto] = versions();
    let GovernanceRecord::Policy(signed) = veto.record else {
        panic!("a version is a policy record")
    };
    let text = String::from_utf8(signed.document).unwrap() + "\n[ledger]\nnodes = [1, 2]\n";
    let signatures = vec![consent(&text, "grace", NOW)];
    let tightening =
        GovernanceRecord::Policy(SignedDocument { document: text.into_bytes(), signatures });
    let base = founded(cluster(2, 3));
    let peer = base.submit(tightening.clone(), Origin::Host, moment(0)).unwrap();

    let report = |book: &RecordSet| Arc::new(book.report(None, (None, usize::MAX), &moment(1)));
    let known = CatchUp {
        node: 1,
        base: &base,
        provisional: &base,
        reports: &BTreeMap::from([(2, report(&peer)), (3, report(&base))]),
        attestations: &[],
        files: &[],
        records: &[Arc::new(tightening)],
        // Otherwise the refused tightening is an obstacle, and there is no result.
        lost: &BTreeSet::from([2]),
        now: moment(1),
    };

    let refused = known.by_operator(first.id).unwrap().refused;
    let message = refused.first().unwrap().1.to_string();
    assert!(message.contains("it changes the quota holders"), "{message}");
}

#[test]
fn a_certified_version_stays_in_force_when_the_clock_is_set_back() {
    let [first, _, tightening] = versions();
    let node = Replica::founded_in(cluster(2, 3), &first).upgraded();
    let node = node.deliver(&tightening, Delivery::Certified, moment(1)).0.unwrap();

    for book in [node.book(), node.restarted().book()] {
        assert_eq!(in_force(book, 0), tightening.id);
        let verdict =
            Case::new(book.in_force(&moment(0)).unwrap()).decide(&pay(place(1), SOL), &[]);
        assert!(!denied(&verdict).contains(&Code::PolicyNotInForce));
    }
}

#[test]
fn a_version_that_was_pending_before_the_upgrade_keeps_its_timer() {
    let [first, loosening, veto] = versions();
    let released = Replica::founded_in(cluster(2, 3), &first);
    let (waiting, _) = released.deliver(&loosening, Delivery::Coordinator, moment(0));
    let upgraded = waiting.unwrap().upgraded();

    let book = upgraded.book();
    assert_eq!(book.held(&moment(0)), None);
    assert_eq!([in_force(book, 0), in_force(book, 1)], [first.id, loosening.id]);
    assert_eq!(in_force(&submitted(book, &veto, 0).unwrap(), 1), first.id);
}
