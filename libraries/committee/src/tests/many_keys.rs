//! Many keys share round trips and turns, and nothing else.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::cluster::{Cluster, advance, has_kind, is_reply, item, policy, settle};
use crate::message::{AttemptId, Body, ChannelRequest, ChannelStep, Message, Step};
use crate::node::Callback;
use crate::{Action, ErrorKind, Request, lock};

fn is_hello(body: &Body) -> bool {
    matches!(body, Body::Channel(ChannelRequest { step: ChannelStep::Open(_), .. }))
}

fn is_start(body: &Body) -> bool {
    *body == Body::Step(Step::Start)
}

fn epochs(cluster: &Cluster, index: u16, names: &[String]) -> Vec<u32> {
    names.iter().map(|name| cluster.host(index).key(name).unwrap().epoch().0).collect()
}

async fn sign_all(cluster: &Cluster, names: &[String]) {
    let attempts: JoinSet<_> = names.iter().map(|name| cluster.attempt(1, 2, name)).collect();
    assert!(attempts.join_all().await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn each_key_keeps_its_channel_and_all_share_a_round_trip() {
    let (cluster, names) = Cluster::with_keys(20).await;
    sign_all(&cluster, &names).await;
    sign_all(&cluster, &names).await;
    assert_eq!(cluster.sent(1, is_hello), 20);

    lock(&cluster.wire).log.clear();
    cluster.filter(|_, _, body| !is_reply(body));
    let _attempts: JoinSet<_> = names.iter().map(|name| cluster.attempt(1, 2, name)).collect();
    sleep(Duration::from_millis(100)).await;
    assert_eq!(cluster.sent(2, is_reply), 20, "no round waits for another's reply");
}

#[tokio::test(start_paused = true)]
async fn a_batch_takes_one_turn_and_gives_each_key_its_own_sharing() {
    let (cluster, names) = Cluster::with_keys(12).await;
    cluster.host(2).refresh_all().await.unwrap();
    assert_eq!(cluster.sent(2, is_start), 2, "one for each peer");

    let keys = names.iter().map(|name| cluster.host(3).key(name).unwrap());
    assert_eq!(keys.map(|key| key.public_key()).collect::<BTreeSet<_>>().len(), 12);
    assert_eq!(epochs(&cluster, 3, &names), [1; 12]);
    sign_all(&cluster, &names).await;
}

#[tokio::test(start_paused = true)]
async fn each_key_of_a_batch_needs_every_callback() {
    let (mut cluster, names) = Cluster::with_keys(4).await;
    for index in 1..=3 {
        let declined = names[usize::from(index)].clone();
        cluster
            .restart_with(index, policy(move |request| request.key() != declined))
            .await
            .unwrap();
    }

    let error = cluster.host(1).refresh_all().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Declined);
    assert!(error.to_string().starts_with("cannot refresh key key-001 and 2 more"), "{error}");
    for index in 1..=3 {
        assert_eq!(epochs(&cluster, index, &names), [1, 0, 0, 0]);
        assert!(lock(&cluster.node(index).failed_ceremonies).is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_proposer_that_ignores_a_decline_gets_no_frame_for_that_key() {
    let (mut cluster, names) = Cluster::with_keys(2).await;
    cluster.restart_with(2, policy(|request| request.key() != "key-001")).await.unwrap();
    cluster.filter(|_, _, body| !matches!(body, Body::CancelKey { .. }));

    let hostile = cluster.host(1);
    let _call = tokio::spawn(async move { hostile.refresh_all().await });
    while cluster.sent(2, |body| *body == Body::Step(Step::Done)) == 0 {
        tokio::task::yield_now().await;
    }
    assert_eq!(cluster.sent(2, |body| matches!(body, Body::KeyFrame(..))), 0);
    assert_eq!(epochs(&cluster, 2, &names), [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn each_key_of_a_batch_keeps_its_refresh_limit() {
    let (mut cluster, names) = Cluster::with_keys(3).await;
    cluster.refresh_limit = Some(1);
    let cluster = cluster.start_all().await;
    cluster.host(1).refresh(&names[1]).await.unwrap();

    let error = cluster.host(1).refresh_all().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::LimitReached, "{error}");
    settle().await;
    for index in 1..=3 {
        assert_eq!(epochs(&cluster, index, &names), [1, 1, 1]);
        assert!(lock(&cluster.node(index).failed_ceremonies).is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_times_out_is_repeated_in_smaller_ones() {
    let (cluster, names) = Cluster::with_keys(8).await;
    let mut starts = 0;
    cluster.filter(move |_, to, body| {
        starts += usize::from(to == 3 && is_start(body));
        starts > 1 || !has_kind(body, "RESHARE/R1")
    });

    let host = cluster.host(1);
    let call = tokio::spawn(async move { host.refresh_all().await });
    while cluster.sent(3, |body| has_kind(body, "RESHARE/R1")) < 16 {
        tokio::task::yield_now().await;
    }
    advance(5).await;
    call.await.unwrap().unwrap();
    assert_eq!(epochs(&cluster, 2, &names), [1; 8]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_has_only_ceremonies_of_different_keys() {
    let cluster = Cluster::empty().start_all().await;
    let proposal = |name, action| cluster.node(3).proposal(Request::new(3, name, action).unwrap());
    let decodes = |second| {
        let body = Body::ProposeAll(vec![proposal("one", Action::Refresh), second]);
        let id = AttemptId { proposer: 3, nonce: [0; 16] };
        Message::decode(&Message { id, body }.encode()).is_ok()
    };
    assert!(decodes(proposal("two", Action::Replace)));
    assert!(!decodes(proposal("one", Action::Replace)));
    assert!(!decodes(proposal("two", Action::Sign(item("two")))));
}

#[tokio::test(start_paused = true)]
async fn a_missing_last_answer_refreshes_no_key_twice() {
    let (cluster, names) = Cluster::with_keys(4).await;
    cluster.filter(|from, _, body| from != 3 || *body != Body::Step(Step::Done));
    assert_eq!(cluster.host(1).refresh_all().await.unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!(epochs(&cluster, 2, &names), [1; 4]);
}

#[tokio::test(start_paused = true)]
async fn slow_callbacks_do_not_shrink_the_batches() {
    let (mut cluster, _) = Cluster::with_keys(30).await;
    let slow: Callback = Arc::new(|_| Box::pin(sleep(Duration::from_secs(3)).map(Ok)));
    cluster.restart_with(2, slow).await.unwrap();
    cluster.host(1).replace_all().await.unwrap();
    assert_eq!(cluster.sent(1, is_start), 4, "two batches for each peer");
}
