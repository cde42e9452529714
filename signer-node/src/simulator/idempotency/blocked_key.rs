//! Tests a node that copies a key which it has already bound to another request.

use quorate_proto::v1::FailureCode;

use super::setting::Fixture;
use super::{HOUR_MS, START_MS, calls};
use crate::engine::state::requests::sync::{KeyBindings, KeyPage, decode_bindings, merge_keys};
use crate::simulator::state_node::correct_reading;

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
    let page = calls::key_page(&peer, 0, now);
    let names = KeyPage::decode(&page[2..]).unwrap().names;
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
    let now = peer.now(correct_reading(START_MS + HOUR_MS)).unwrap();
    let [first, second] = [1, 2].map(|number| fixture.payment(number, 0, now.wall_ms, HOUR_MS));
    peer.announce(&first, now).unwrap();
    early.announce(&second, now).unwrap();
    let page = calls::key_page(&peer, 0, now);
    let bindings = decode_bindings(&KeyPage::decode(&page[2..]).unwrap().names).unwrap();
    for node in [&mut early, &mut late] {
        node.state.requests.set_incoming(bindings.clone());
        assert_eq!(node.announce(&second, now).unwrap_err().code(), FailureCode::Conflict);
    }
    late.announce(&first, now).unwrap();

    // A copy that fails leaves nothing behind.
    early.state.requests.set_incoming(KeyBindings::new());
    early.announce(&second, now).unwrap();
}
