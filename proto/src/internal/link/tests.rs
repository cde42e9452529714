//! An older peer is modelled by the frames of `v1` and by the texts of its build.

use prost::Message;
use quorate_policy::intent::{Intent, SignedIntent};
use tonic::Status;

use super::*;
use crate::internal::{key_holder, non_signing::NonSigningSubject};
use crate::v1::{Failure, FailureCode};

const KEY_TAKEN: &str = "check that request: it may have been signed whatever its state, so a payment that is submitted again may be paid twice";
const RELEASED: &str = "a share for this request may have been released";

fn received<M: Message + Default>(sent: &impl Message) -> M {
    M::decode(sent.encode_to_vec().as_slice()).unwrap()
}

fn conflict(message: &str) -> Failure {
    Failure::new(FailureCode::Conflict, message)
}

fn signed(raw_tx: &[u8]) -> SignedIntent {
    let intent = Intent {
        cluster_id: "c".into(),
        key_id: [1; 32],
        wallet: "hot".into(),
        chain: "ethereum:1".into(),
        raw_tx: raw_tx.to_vec(),
        initiator: "backend".into(),
        idempotency_key: "k".into(),
        created_ms: 1,
        expires_ms: 2,
        note: String::new(),
    };
    SignedIntent::decode(&[intent.encode(), vec![1; 64]].concat()).unwrap()
}

#[test]
fn a_typed_cause_wins_over_the_text_and_an_older_coordinator_gets_the_failure() {
    for cause in [
        Cause::Unspecified,
        Cause::ApprovalsMissing,
        Cause::KeyTaken { holder: None },
        Cause::KeyTaken { holder: Some([0; 32]) },
        Cause::MayBeSigned,
        Cause::MembersChanged,
        Cause::RoundOpen { round: 15 },
        Cause::HistoryLost,
        Cause::PredatesUpgrade,
        Cause::KeysUnknown,
        Cause::TransferStopped,
    ] {
        let answer = Answer::Refusal(conflict(RELEASED).into(), cause);
        let frame = NodeFrame::new(12, 7, answer.clone());
        assert_eq!(received::<NodeFrame>(&frame).into_answer(), Some(answer));
        let body = received::<v1::NodeFrame>(&frame).body;
        assert_eq!(body, Some(node_frame::Body::Failure(conflict(RELEASED))));
    }
}

#[test]
fn an_unknown_or_invalid_cause_loses_its_details() {
    let read = |kind, round| Cause::from(&RefusalCause { kind, key_holder: vec![1].into(), round });
    assert_eq!(read(99, 0), Cause::Unspecified);
    assert_eq!(read(CauseKind::RoundOpen.into(), 256), Cause::Unspecified);
    assert_eq!(read(CauseKind::KeyTaken.into(), 0), Cause::KeyTaken { holder: None });
}

#[test]
fn the_cause_of_an_older_nodes_refusal_comes_from_its_text() {
    let taken = |id: &str| {
        let message = format!(
            "this idempotency key was used for another intent: request {id}; no share of this node has left for it"
        );
        conflict(&message).hint(KEY_TAKEN)
    };
    let changed = "the key's members have changed since the transfer was made, so earlier ones may have signed it";
    for (failure, cause) in [
        (conflict(RELEASED), Cause::MayBeSigned),
        (conflict(changed), Cause::MembersChanged),
        (taken(&"a7".repeat(32)), Cause::KeyTaken { holder: Some([0xa7; 32]) }),
        (taken(&"\u{e9}".repeat(64)), Cause::KeyTaken { holder: None }),
        (conflict(&format!("the note says: {RELEASED}")), Cause::Unspecified),
        (Failure::new(FailureCode::Denied, RELEASED), Cause::Unspecified),
    ] {
        let body = Some(node_frame::Body::Failure(failure.clone()));
        let frame: NodeFrame = received(&v1::NodeFrame { version: 11, call_id: 1, body });
        assert_eq!(frame.into_answer(), Some(Answer::Refusal(failure.into(), cause)));
    }
}

#[test]
fn a_keys_holder_comes_from_the_metadata_or_an_older_coordinators_text() {
    let sentence = format!("idempotency key already names request {}", "a7".repeat(32));
    for (message, in_text) in [(sentence.as_str(), Some([0xa7; 32])), ("reworded", None)] {
        let mut status = Status::from(conflict(message));
        assert_eq!(key_holder::get(&status), in_text);
        key_holder::set(&mut status, &[2; 32]);
        assert_eq!(key_holder::get(&status), Some([2; 32]));
    }
    assert_eq!(key_holder::get(&Failure::new(FailureCode::Malformed, sentence).into()), None);
}

#[test]
fn a_round_has_its_own_call_from_version_12() {
    let subject = NonSigningSubject { signed: signed(b"\0quorate/transfer/v1\0"), round: Some(3) };
    let waive = |version| Call::waive(version, &subject, v1::Sharing::default());
    let Call::Body(coordinator_frame::Body::Waive(older)) = waive(11) else { panic!() };
    assert_eq!(older.signed_intent, [vec![0, 3], subject.signed.encode()].concat());
    assert_eq!(NonSigningSubject::decode(&older.signed_intent).as_ref(), Ok(&subject));

    let frame = CoordinatorFrame::new(12, 1, waive(12));
    assert_eq!(received::<v1::CoordinatorFrame>(&frame).body, None, "never the whole transfer");
    let call = received::<CoordinatorFrame>(&frame).into_call();
    let Some(Call::Transfer(transfer_call::Kind::WaiveRound(call))) = call else { panic!() };
    assert_eq!(NonSigningSubject::of_round(&call.signed_transfer, call.round), Ok(subject));
    for round in [16, 256] {
        NonSigningSubject::of_round(&call.signed_transfer, round).unwrap_err();
    }
    NonSigningSubject::of_round(&signed(b"a transaction").encode(), 0).unwrap_err();
}

#[test]
fn a_batch_continues_by_the_call_id_only_before_version_12() {
    for (version, expected) in [(11, (0x8000_0000_0000_0005, false)), (12, (5, true))] {
        let mut frame = CoordinatorFrame { version, call_id: 5, ..Default::default() };
        assert!(frame.ends_batch());
        frame.continue_batch();
        assert_eq!((frame.call_id, frame.continues_batch), expected);
        assert!(!frame.ends_batch());
    }
}

#[test]
fn chain_families_are_reported_in_both_forms_and_the_field_wins() {
    let hello = |software: &str| v1::Hello { software: software.into(), ..Default::default() };
    let families = OptionalFamilies::from_iter(["acme", "acme2"]);
    let frame = NodeFrame::hello(hello("quorate/0.1.0+frames.6"), &families);
    assert_eq!(received::<NodeFrame>(&frame).families(), families);

    let older: v1::NodeFrame = received(&frame);
    let named = hello("quorate/0.1.0+frames.6.chain-acme.chain-acme2");
    assert_eq!(older.body, Some(node_frame::Body::Hello(named.clone())));
    assert_eq!(received::<NodeFrame>(&older).families(), families);

    let none = OptionalFamilies::default();
    assert_eq!(received::<NodeFrame>(&NodeFrame::hello(named, &none)).families(), none);
}

#[test]
fn a_frame_has_one_bounded_message() {
    let close = |rounds: usize, bytes: usize| {
        let rounds = vec![RoundEvidence::default(); rounds];
        let close = Close { signed_transfer: vec![1; bytes].into(), rounds };
        CoordinatorFrame::new(12, 1, Call::Transfer(transfer_call::Kind::Close(close)))
    };
    assert_eq!(close(16, 1_000).check(), Ok(()));
    let body = Some(coordinator_frame::Body::StatusQuery(v1::StatusQuery {}));
    for frame in [
        close(17, 1),
        close(0, 2 << 20),
        CoordinatorFrame { body, ..close(0, 1) },
        CoordinatorFrame { transfer_call: Some(TransferCall::default()), ..close(0, 1) },
    ] {
        frame.check().unwrap_err();
    }

    let closing = |bytes: usize| {
        NodeFrame::new(12, 1, Answer::Closing(Closing { commitment: vec![1; bytes].into() }))
    };
    assert_eq!(closing(131 + 255 * (2 + 32 * 32)).check(), Ok(()));
    let cause = Some(RefusalCause { key_holder: vec![1; 4_096].into(), ..Default::default() });
    let chain_families = Some(ChainFamilies { prefixes: vec![String::new(); 4_096] });
    for frame in [
        closing(256 << 10),
        NodeFrame { body: Some(node_frame::Body::Failure(conflict(""))), ..closing(1) },
        NodeFrame { cause, ..closing(1) },
        NodeFrame { chain_families, ..closing(1) },
    ] {
        frame.check().unwrap_err();
    }
}

#[test]
fn a_status_digest_ignores_only_the_clock_the_free_space_and_the_order_of_keys() {
    let key = |id: u8| v1::KeyState { key_id: vec![id; 32].into(), ..v1::KeyState::default() };
    let status = v1::NodeStatus { keys: vec![key(1), key(2)], ..v1::NodeStatus::default() };
    let digest = status_digest(&status);

    let keys = vec![key(2), key(1)];
    let same = v1::NodeStatus { clock_ms: 1, free_bytes: 1, keys, ..status.clone() };
    assert_eq!(status_digest(&same), digest);

    let changed = v1::NodeStatus { ledger_entries: 1, ..status };
    assert_ne!(status_digest(&changed), digest);
}
