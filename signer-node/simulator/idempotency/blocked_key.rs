//! Tests a node that copies a key which it has already bound to another request.

use std::collections::BTreeSet;

use quorate_node_state::requests::sync::wire::{KeyPage, KeyQuery};
use quorate_node_state::requests::sync::{KeyBindings, decode_bindings, merge_keys};
use quorate_proto::v1::FailureCode;

use super::setting::Fixture;
use super::{HOUR_MS, START_MS, calls};
use crate::clock::Now;
use crate::simulator::state_node::{StateNode, UNLIMITED, correct_reading};

const FROM_START: KeyQuery = KeyQuery { bucket: 0, cutoff_ms: 0 };

#[test]
fn a_conflicting_copy_blocks_a_request_that_was_announced_earlier() {
    let fixture = Fixture::of(0);
    let [mut node, mut peer] = [0, 1].map(|index| fixture.start(&fixture.identities[index]));
    let signers = [node.local.node, peer.local.node];
    let reading = correct_reading(START_MS + HOUR_MS);
    let now = node.now(reading).unwrap();
    let [first, second] = [1, 2].map(|number| fixture.payment(number, 0, now.wall_ms, HOUR_MS));
    peer.announce(&first, now).unwrap();
    node.announce(&second, now).unwrap();
    let page = calls::key_page(&peer, FROM_START, now);
    let names = KeyPage::decode(&page).unwrap().entries;
    node.commit(merge_keys(&decode_bindings(&names).unwrap(), &*node.store).unwrap());
    for attempt in [1, 2] {
        let signed =
            calls::sign(&mut node, (&second, &fixture.public), &[], &signers, attempt, now);
        assert_eq!(signed.unwrap_err().code(), FailureCode::Conflict);
        assert_eq!(node.announce(&second, now).unwrap_err().code(), FailureCode::Conflict);
        node.restart(reading);
    }
}

#[test]
fn a_key_that_is_being_copied_is_refused_to_other_requests() {
    let fixture = Fixture::of(0);
    let [mut early, mut late, mut peer] =
        [0, 1, 2].map(|index| fixture.start(&fixture.identities[index]));
    let now = peer.trusted_now(START_MS + HOUR_MS);
    let [first, second] = [1, 2].map(|number| fixture.payment(number, 0, now.wall_ms, HOUR_MS));
    peer.announce(&first, now).unwrap();
    early.announce(&second, now).unwrap();
    let page = calls::key_page(&peer, FROM_START, now);
    let bindings = decode_bindings(&KeyPage::decode(&page).unwrap().entries).unwrap();
    for node in [&mut early, &mut late] {
        node.state.requests.set_incoming(bindings.clone());
        assert_eq!(node.announce(&second, now).unwrap_err().code(), FailureCode::Conflict);
    }
    late.announce(&first, now).unwrap();

    // A copy that fails leaves nothing behind.
    early.state.requests.set_incoming(KeyBindings::new());
    early.announce(&second, now).unwrap();
}

#[test]
fn a_copy_also_blocks_a_request_whose_own_row_was_never_written() {
    let fixture = Fixture::of(0);
    let [mut node, mut peer] = [0, 1].map(|index| fixture.start(&fixture.identities[index]));
    let now = node.trusted_now(START_MS + HOUR_MS);
    let [first, second] = [1, 2].map(|number| fixture.payment(number, 0, now.wall_ms, HOUR_MS));
    peer.announce(&first, now).unwrap();
    let (seen, _unwritten) = node.state.admit(&second, now, &UNLIMITED).unwrap();
    assert!(!node.state.is_key_unique(&second, &seen, now));
    let page = calls::key_page(&peer, FROM_START, now);
    let bindings = decode_bindings(&KeyPage::decode(&page).unwrap().entries).unwrap();
    node.commit(merge_keys(&bindings, &*node.store).unwrap());
    assert_eq!(node.announce(&second, now).unwrap_err().code(), FailureCode::Conflict);
}

/// Returns the first of four nodes, which has lost its store and started a sync, and its peers.
fn syncing(fixture: &Fixture) -> (StateNode, [StateNode; 3], Now) {
    let mut peers = [1, 2, 3].map(|index| fixture.start(&fixture.identities[index]));
    let reading = correct_reading(START_MS + HOUR_MS);
    let mut node = StateNode::empty(&fixture.identities[0], reading.wall_ms);
    let now = node.now(reading).unwrap();
    for peer in &mut peers {
        let peer_now = peer.now(reading).unwrap();
        node.accept_records(&peer.records_for(&BTreeSet::new(), peer_now), now).unwrap();
    }
    assert_eq!(node.state.plan_key_sync(now).unwrap().len(), 3);
    (node, peers, now)
}

#[test]
fn a_peer_counts_only_if_it_knew_all_keys_from_its_first_page_on() {
    for knew in [true, false] {
        let (mut node, _, now) = syncing(Fixture::of(1));
        for (peer, next, knows) in [(2, None, true), (3, Some(9), knew), (3, None, true)] {
            answer_open_query(&mut node, peer, next, knows, now);
        }
        assert_eq!(node.state.knows_all_keys(now), knew);
    }
}

/// Answers the node's open query to a peer with a page without keys.
fn answer_open_query(node: &mut StateNode, peer: u16, next: Option<u16>, knows: bool, now: Now) {
    let query = node.state.requests.next_query(peer).expect("an open query");
    calls::receive_key_page(node, peer, &query.answer((Vec::new(), next), knows), now);
}

#[test]
fn a_peer_that_completes_its_own_sync_between_pages_is_asked_again() {
    let (mut node, _, now) = syncing(Fixture::of(1));
    for (peer, next, knows) in [(2, None, true), (3, Some(9), false), (3, None, true)] {
        answer_open_query(&mut node, peer, next, knows, now);
    }
    assert_eq!(node.state.requests.next_query(3).map(|query| query.bucket), Some(0));
    answer_open_query(&mut node, 3, None, true, now);
    assert!(node.state.knows_all_keys(now), "node 4 is offline, and not needed");
}

#[test]
fn a_duplicate_last_page_does_not_count_for_all_keys_of_its_peer() {
    let (mut node, _, now) = syncing(Fixture::of(1));
    answer_open_query(&mut node, 2, None, true, now);
    answer_open_query(&mut node, 3, Some(9), false, now);
    let last = node.state.requests.next_query(3).unwrap().answer((Vec::new(), None), true);
    for _ in 0..2 {
        calls::receive_key_page(&mut node, 3, &last, now);
    }
    assert!(!node.state.knows_all_keys(now));
}

#[test]
fn a_peer_is_asked_again_only_once() {
    let (mut node, _, now) = syncing(Fixture::of(1));
    for (next, knows) in [(Some(9), false), (None, true), (Some(9), false), (None, true)] {
        answer_open_query(&mut node, 3, next, knows, now);
    }
    assert_eq!(node.state.requests.next_query(3), None);
}

#[test]
fn a_delayed_page_of_another_query_is_ignored() {
    let (mut node, _, now) = syncing(Fixture::of(1));
    answer_open_query(&mut node, 2, None, true, now);
    let open = node.state.requests.next_query(3).unwrap();
    let earlier_sync = KeyQuery { cutoff_ms: open.cutoff_ms - 1, ..open };
    for delayed in [KeyQuery { bucket: 9, ..open }, earlier_sync] {
        calls::receive_key_page(&mut node, 3, &delayed.answer((Vec::new(), None), true), now);
        assert_eq!(node.state.requests.next_query(3), Some(open));
        assert!(!node.state.knows_all_keys(now));
    }
}

#[test]
fn a_page_that_arrives_after_the_sync_blocks_nothing() {
    let fixture = Fixture::of(1);
    let (mut node, mut peers, now) = syncing(fixture);
    let [first, second, late] = &mut peers;
    let query = node.state.requests.next_query(late.number()).unwrap();
    for peer in [first, second] {
        calls::receive_key_page(&mut node, peer.number(), &calls::key_page(peer, query, now), now);
    }
    assert!(node.state.knows_all_keys(now));

    let [wanted, other] = [1, 2].map(|number| fixture.payment(number, 0, now.wall_ms, HOUR_MS));
    node.announce(&wanted, now).unwrap();
    late.announce(&other, now).unwrap();
    calls::receive_key_page(&mut node, late.number(), &calls::key_page(late, query, now), now);
    node.announce(&wanted, now).unwrap();
}
