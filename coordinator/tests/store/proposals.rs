//! Tests of proposals and statements that await their quorum.

use coordinator::store::{
    StoreError,
    proposals::{Consent, PER_AUTHOR, Proposal, Step},
};

use super::Backend;

fn proposal(id: u8, base: u8, author: &str) -> Proposal {
    let loosens = id.is_multiple_of(2);
    Proposal {
        id: [id; 32],
        base: [base; 32],
        author: author.into(),
        invitee: loosens.then(|| "cid".into()),
        loosens,
        expires_ms: 200,
    }
}

pub(super) async fn proposals_are_bounded_and_expire(backend: &dyn Backend) {
    let store = backend.open();
    let propose = |proposal| store.gather_consent(Step::Propose(proposal, "text".into()), 0);
    let consent = |byte| Consent {
        subject: [0; 32],
        person: "ann".into(),
        statement: vec![byte],
        expires_ms: 100,
    };
    let all: Vec<_> = (0..).take(PER_AUTHOR).map(|id| proposal(id, 1, "ann")).collect();
    for one in all.iter().chain(all.first()) {
        propose(one.clone()).await.expect("kept");
    }
    assert!(matches!(propose(proposal(99, 1, "ann")).await, Err(StoreError::Full { .. })));
    for byte in [1, 2] {
        store.gather_consent(Step::Consent(consent(byte)), 0).await.expect("kept");
    }
    let discard = |person: &str| store.gather_consent(Step::Discard([0; 32], person.into()), 0);
    discard("ben").await.expect("ann's signature keeps it");
    assert_eq!(store.proposals([1; 32], 99).await, Ok((all.clone(), vec![consent(2)])));
    assert_eq!(store.proposals([1; 32], 100).await, Ok((all.clone(), vec![])));
    assert_eq!(store.proposals([1; 32], 200).await, Ok((vec![], vec![])));
    store.gather_consent(Step::Drop([0; 32]), 0).await.expect("dropped");
    assert_eq!(store.proposals([1; 32], 0).await, Ok((all[1..].to_vec(), vec![])));

    propose(all[0].clone()).await.expect("kept");
    store.gather_consent(Step::Consent(consent(1)), 0).await.expect("kept");
    discard("ann").await.expect("only she has signed");
    assert_eq!(store.proposals([1; 32], 0).await, Ok((all[1..].to_vec(), vec![])));

    assert_eq!(store.proposed([1; 32]).await, Ok("text".into()));
    propose(proposal(99, 2, "ben")).await.expect("kept");
    assert_eq!(store.proposed([1; 32]).await, Err(StoreError::NotFound));
}
