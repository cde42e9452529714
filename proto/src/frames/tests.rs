use prost::Message;
use quorate_policy::intent::{Intent, SignedIntent};
use tonic::Status;

use super::*;
use crate::metadata::key_holder;
use crate::non_signing::NonSigningSubject;
use crate::v1::{
    CauseKind, Close, Failure, FailureCode, RefusalCause, RoundEvidence, TransferCall,
};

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
fn a_refusal_keeps_its_cause() {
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
        let answer = Answer::Refusal(conflict("refused").into(), cause);
        let frame = NodeFrame::new(15, 7, answer.clone());
        assert_eq!(received::<NodeFrame>(&frame).into_answer(), Some(answer));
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
fn only_a_conflict_names_the_holder_of_a_key() {
    for (code, holder) in [(FailureCode::Conflict, Some([2; 32])), (FailureCode::Malformed, None)] {
        let mut status = Status::from(Failure::new(code, "refused"));
        assert_eq!(key_holder::get(&status), None);
        key_holder::set(&mut status, &[2; 32]);
        assert_eq!(key_holder::get(&status), holder);
    }
}

#[test]
fn a_round_has_its_own_call() {
    let subject = NonSigningSubject { signed: signed(b"\0quorate/transfer/v1\0"), round: Some(3) };
    let frame = CoordinatorFrame::new(15, 1, Call::non_signing(&subject, v1::Sharing::default()));
    assert_eq!(received::<CoordinatorFrame>(&frame).body, None, "never the whole transfer");
    let call = received::<CoordinatorFrame>(&frame).into_call();
    let Some(Call::Transfer(transfer_call::Kind::NonSigningRound(call))) = call else { panic!() };
    assert_eq!(NonSigningSubject::of_round(&call.signed_transfer, call.round), Ok(subject));
    for round in [16, 256] {
        NonSigningSubject::of_round(&call.signed_transfer, round).unwrap_err();
    }
    NonSigningSubject::of_round(&signed(b"a transaction").encode(), 0).unwrap_err();
}

#[test]
fn a_greeting_reports_the_chain_families() {
    let families = OptionalFamilies::from_iter(["acme", "acme2"]);
    let frame = NodeFrame::hello(v1::Hello::default(), &families);
    assert_eq!(received::<NodeFrame>(&frame).families(), families);
}

#[test]
fn a_frame_has_one_bounded_message() {
    let close = |rounds: usize, bytes: usize| {
        let rounds = vec![RoundEvidence::default(); rounds];
        let close = Close { signed_transfer: vec![1; bytes].into(), rounds, ..Close::default() };
        CoordinatorFrame::new(15, 1, Call::Transfer(transfer_call::Kind::Close(close)))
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
        NodeFrame::new(15, 1, Answer::Closing(Closing { commitment: vec![1; bytes].into() }))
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
