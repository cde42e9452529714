//! Tests of proposals and statements that await their quorum.

use std::assert_matches;

use coordinator::store::{
    StoreError,
    proposals::{Consent, Ending, KEPT_MS, PER_AUTHOR, Proposal, Step},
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
    assert_matches!(propose(proposal(99, 1, "ann")).await, Err(StoreError::Full { .. }));
    for byte in [1, 2] {
        store.gather_consent(Step::Consent(consent(byte)), 0).await.expect("kept");
    }
    assert_eq!(store.proposals(99).await, Ok((all.clone(), vec![consent(2)])));
    assert_eq!(store.proposals(100).await, Ok((all.clone(), vec![])));
    store.gather_consent(Step::Drop([0; 32]), 0).await.expect("dropped");
    assert_eq!(store.proposals(0).await, Ok((all[1..].to_vec(), vec![])));
    assert_eq!(store.ended_proposals(0).await, Ok(vec![]));

    let ending = |proposal: &Proposal| Ending {
        proposal: proposal.clone(),
        ended_ms: 1 + u64::from(proposal.id[0]),
        summary: proposal.id[0].to_string(),
    };
    let discard =
        |signer: &str| store.gather_consent(Step::Discard(ending(&all[0]), vec![signer.into()]), 0);
    propose(all[0].clone()).await.expect("kept");
    store.gather_consent(Step::Consent(consent(1)), 0).await.expect("kept");
    discard("ben").await.expect("ann's signature keeps it");
    assert_eq!(store.proposals(0).await, Ok((all.clone(), vec![consent(1)])));
    discard("ann").await.expect("only she has signed");
    assert_eq!(store.proposals(0).await, Ok((all[1..].to_vec(), vec![])));
    assert_eq!(store.proposed([0; 32]).await, Err(StoreError::NotFound));
    assert_eq!(store.ended_proposal_text([0; 32]).await, Ok("text".into()));

    // A late end of the first attempt leaves the second open.
    let again = Proposal { expires_ms: 300, ..all[0].clone() };
    propose(again.clone()).await.expect("kept");
    store.gather_consent(Step::End(ending(&all[0])), 0).await.expect("ignored");
    assert_eq!(store.proposed([0; 32]).await, Ok("text".into()));
    assert_eq!(store.ended_proposals(0).await, Ok(vec![]));

    for one in all[1..].iter().chain([&again]) {
        store.gather_consent(Step::End(ending(one)), 0).await.expect("ended");
    }
    let newest = proposal(99, 2, "ann");
    propose(newest.clone()).await.expect("her slots are free");
    store.gather_consent(Step::End(ending(&newest)), 0).await.expect("ended");
    let kept = Vec::from_iter((1..PER_AUTHOR).chain([99]).map(|id| id.to_string()));
    assert_eq!(store.ended_proposals(0).await, Ok(kept));

    store.gather_consent(Step::Drop([0; 32]), KEPT_MS + 99).await.expect("cleans up");
    assert_eq!(store.ended_proposals(0).await, Ok(vec!["99".to_owned()]));
}
