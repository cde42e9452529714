//! No share is used without local approval of those bytes, and "not sent" is true.

use std::future::pending;
use std::sync::Arc;

use super::cluster::{
    Cluster, ECDSA, ED25519, advance, has_kind, is_frame, is_reply, item, policy, settle,
};
use crate::message::{Body, Step};
use crate::node::Callback;
use crate::{Action, ErrorKind, Purpose, Request, lock};

#[tokio::test(start_paused = true)]
async fn start_without_approval_uses_no_share() {
    let mut cluster = Cluster::new().await;
    let hangs: Callback = Arc::new(|_| Box::pin(pending()));
    for callback in [policy(|_| false), policy(|_| panic!("a bug in the callback")), hangs] {
        cluster.restart_with(1, callback).await.unwrap();
        cluster.occupy(3, 1).await;
        cluster.inject(3, 1, 3, Body::Step(Step::Start));
        settle().await;

        let error = cluster.attempt(3, 1, ED25519).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Declined);
        let error = cluster.host(3).refresh(ED25519).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Declined);
        assert_eq!(cluster.sent(1, |body| !matches!(body, Body::Cancel { .. })), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_proposer_starts_and_only_once() {
    let cluster = Cluster::new().await;
    cluster.inject(3, 1, 2, cluster.proposal(2));
    settle().await;
    assert_eq!(cluster.sent(1, |body| *body == Body::Step(Step::Approved)), 0);

    cluster.occupy(2, 1).await;
    cluster.inject(3, 1, 2, Body::Step(Step::Start));
    cluster.inject(3, 1, 2, Body::cancel(None));
    settle().await;
    assert_eq!(cluster.sent(1, is_frame), 0);

    for _ in 0..2 {
        cluster.inject(2, 1, 2, Body::Step(Step::Start));
        cluster.inject(2, 1, 2, Body::Step(Step::Start));
        cluster.inject(2, 1, 2, Body::cancel(None));
        settle().await;
        assert_eq!(cluster.sent(1, is_frame), 1, "one handshake");
    }
}

#[tokio::test(start_paused = true)]
async fn a_turn_runs_only_the_approved_action() {
    let cluster = Cluster::new().await;
    cluster.filter(|_, _, body| {
        if let Body::Propose(proposal) = body {
            proposal.request = Request::new(3, ED25519, Action::Replace).unwrap();
        }
        true
    });
    let proposer = cluster.host(3);
    let refresh = tokio::spawn(async move { proposer.refresh(ED25519).await });
    while cluster.sent(1, |body| *body == Body::Step(Step::Done)) == 0 {
        tokio::task::yield_now().await;
    }
    advance(6).await;
    refresh.await.unwrap().unwrap_err();
    assert_eq!(cluster.sent(1, |body| has_kind(body, "RESHARE/")), 0);
}

#[tokio::test(start_paused = true)]
async fn a_declined_item_may_be_signed() {
    let mut cluster = Cluster::new().await;
    cluster.restart_with(2, policy(|request| request.proposer() != 1)).await.unwrap();
    cluster.sign(1, ED25519).await.expect("a decline is no veto");

    cluster.stop(3).await;
    let error = cluster.sign(1, ED25519).await.unwrap_err();
    assert_eq!((error.kind(), error.may_be_signed()), (ErrorKind::Declined, true));
    assert!(error.to_string().contains(r#"not\nallowed" (a signature may exist"#), "{error}");

    cluster.stop(1).await;
    cluster.restart(3).await;
    cluster.sign(2, ED25519).await.expect("the member that declined proposes the same bytes");
}

#[tokio::test(start_paused = true)]
async fn a_withheld_last_share_may_be_signed() {
    // The handshake, the preprocessing and the share.
    const REPLIES: usize = 3;

    let mut cluster = Cluster::new().await;
    cluster.stop(3).await;
    let mut replies = 0;
    cluster.filter(move |from, _, body| {
        if from == 2 && is_reply(body) {
            replies += 1;
            if replies == REPLIES {
                *body = Body::cancel(None);
            }
        }
        true
    });
    assert!(cluster.sign(1, ECDSA).await.unwrap_err().may_be_signed());
    assert_eq!(cluster.sent(2, is_reply), REPLIES, "member 2 has made its share");
}

#[tokio::test(start_paused = true)]
async fn not_sent_means_that_nothing_left() {
    let mut cluster = Cluster::new().await;
    cluster.restart_with(1, policy(|request| request.key() != ED25519)).await.unwrap();
    let host = cluster.host(1);
    let refuses = async |key, item, kind| {
        let error = host.sign(key, item).await.unwrap_err();
        assert_eq!((error.kind(), error.may_be_signed()), (kind, false), "{error}");
        assert!(error.to_string().contains("not sent"));
    };

    refuses(ED25519, item(ED25519), ErrorKind::Declined).await;
    refuses("other", item(ECDSA), ErrorKind::UnknownKey).await;
    refuses("../key", item(ECDSA), ErrorKind::InvalidInput).await;
    refuses(ECDSA, item(ED25519), ErrorKind::InvalidInput).await;
    for length in [32, (256 << 10) + 1] {
        let mut invalid = item(ECDSA);
        invalid.preimage = vec![0; length];
        refuses(ECDSA, invalid, ErrorKind::InvalidInput).await;
    }
    let error = host.generate(ECDSA, Purpose::Bip340).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);

    cluster.stop(2).await;
    cluster.stop(3).await;
    refuses(ECDSA, item(ECDSA), ErrorKind::Unavailable).await;
    for host in vec![host.clone(); 256] {
        tokio::spawn(async move { host.sign(ECDSA, item(ECDSA)).await });
    }
    settle().await;
    refuses(ECDSA, item(ECDSA), ErrorKind::Busy).await;
    cluster.stop(1).await;
    refuses(ECDSA, item(ECDSA), ErrorKind::Stopped).await;
    assert!(lock(&cluster.wire).log.is_empty());
}
