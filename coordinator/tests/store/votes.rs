//! Tests of the limits on stored votes.

use std::assert_matches;
use std::sync::Arc;

use coordinator::store::{Decision, Judge, NewApproval, Reach, StoreError};
use quorate_proto::v1;

use super::{Backend, id, judgement, new};

pub(super) async fn one_approver_cannot_crowd_out_a_rejection(backend: &dyn Backend) {
    let store = backend.open();
    let waits: Judge = Arc::new(|_| judgement(Decision::Wait(Vec::new(), v1::Needs::default())));
    let submitted = store.submit(new(0), Arc::clone(&waits), Reach::Reserve, 1);
    submitted.await.expect("stored");
    let vote = |person: &str, decision: &str, nonce: u8| {
        let info = v1::ApprovalInfo {
            person: person.into(),
            decision: decision.into(),
            credential: format!("key-{}", nonce % 4),
            ..Default::default()
        };
        let statement = vec![nonce].into();
        store.decide(
            id(0),
            Some(NewApproval { info, statement }),
            Arc::clone(&waits),
            Reach::Reserve,
            2,
        )
    };
    for nonce in 0..64 {
        let added = vote("mallory", "approve", nonce).await;
        assert_matches!(added, Ok(_) | Err(StoreError::Full { .. }));
    }
    assert!(vote("alice", "reject", 64).await.expect("stored").changed);
}
