//! Limits on the resources that one caller can use.

use std::assert_matches;

use quorate_proto::v1::{self, Failure, FailureCode, RequestState};
use quorate_testkit::wait::Deadline;
use tonic::{
    Code,
    body::Body,
    codegen::{Service as _, http},
};

use super::{
    cluster::{LOOKS, start, submission},
    node::{Script, connect_all},
};
use quorate_tls::identity::Role;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a75_a_flood_is_shed_per_certificate_and_others_are_served() {
    let (cluster, running) = start("[limits]\nrequests_per_second = 1\nburst = 10\n");
    let mut flood = cluster.client(&running).await;
    let mut refused = None;
    for _ in 0..20 {
        if let Err(status) = flood.get_cluster(v1::ClusterQuery {}).await {
            refused = Some(status);
        }
    }
    let status = refused.expect("the eleventh call is refused");
    assert_eq!(status.code(), Code::ResourceExhausted);
    let failure = Failure::from(&status);
    assert_eq!(failure.code(), FailureCode::Limit);
    assert!(failure.hint.starts_with("call again in "), "{}", failure.hint);
    let mut other =
        v1::quorate_client::QuorateClient::new(cluster.channel(Role::Operator, &running).await);
    assert!(other.get_cluster(v1::ClusterQuery {}).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a75_a_huge_message_is_refused_and_the_next_call_is_answered() {
    let (cluster, running) = start("");
    cluster.install_policy(&running).await;
    let mut client = cluster.client(&running).await;
    let huge = v1::SubmitRequest { signed_intent: vec![0; 8 << 20].into() };
    let status = client.submit(huge).await.expect_err("too large");
    assert_matches!(status.code(), Code::OutOfRange | Code::ResourceExhausted, "{status:?}");
    let large = v1::SubmitRequest { signed_intent: vec![0; 200 << 10].into() };
    let status = client.submit(large).await.expect_err("no intent is so large");
    assert_eq!(Failure::from(&status).code(), FailureCode::Malformed);
    let garbage = v1::SubmitRequest { signed_intent: vec![0xFF; 300].into() };
    let status = client.submit(garbage).await.expect_err("garbage");
    assert_eq!(Failure::from(&status).code(), FailureCode::Malformed);
    assert!(client.get_cluster(v1::ClusterQuery {}).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a75_live_requests_and_watchers_are_bounded() {
    let (cluster, running) = start("[limits]\nlive_requests = 2\nwatchers = 1\n");
    cluster.install_policy(&running).await;
    let mut client = cluster.client(&running).await;
    let mut ids = Vec::new();
    for number in 1..=2 {
        let request = submission(cluster.intent(number, 5_000_000));
        ids.push(client.submit(request).await.expect("answers").into_inner().request_id);
    }
    let third = client.submit(submission(cluster.intent(3, 5_000_000))).await.expect_err("full");
    assert_eq!(Failure::from(&third).code(), FailureCode::Limit);
    let watch = |id: &prost::bytes::Bytes| v1::RequestQuery { request_id: id.clone() };
    let first = client.watch_request(watch(&ids[0])).await.expect("follows");
    let second = client.watch_request(watch(&ids[1])).await.expect_err("one at a time");
    assert_eq!(Failure::from(&second).code(), FailureCode::Limit);
    drop(first);
    for attempt in 0..LOOKS {
        if client.watch_request(watch(&ids[1])).await.is_ok() {
            return;
        }
        assert!(attempt < LOOKS - 1, "the place of a watcher that left is not given back");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a96_the_same_key_with_another_body_is_refused_and_changes_nothing() {
    let (cluster, running) = start("");
    cluster.install_policy(&running).await;
    let _nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let mut client = cluster.client(&running).await;
    let first = cluster.intent(1, 1_000);
    let mut other = cluster.intent(2, 2_000);
    other.idempotency_key.clone_from(&first.idempotency_key);
    let released = client.submit(submission(first.clone())).await.expect("answers").into_inner();
    assert_eq!(released.state(), RequestState::Released);
    let refused = client.submit(submission(other)).await.expect_err("conflict");
    assert_eq!(
        (refused.code(), Failure::from(&refused).code()),
        (Code::AlreadyExists, FailureCode::Conflict)
    );
    let holder = refused.metadata().get_bin("quorate-key-holder-bin").expect("names the holder");
    assert_eq!(holder.to_bytes().expect("decodes"), released.request_id);
    let mut same_transaction = first;
    same_transaction.idempotency_key = "another".into();
    let twin = client.submit(submission(same_transaction)).await.expect("answers").into_inner();
    assert_eq!(twin.state(), RequestState::Denied);
    assert_eq!(twin.reasons[0].code, "conflict");
}

/// Requests the default list without reading the answer. Five zero bytes are an empty gRPC message.
fn list() -> http::Request<Body> {
    http::Request::post("/quorate.v1.Quorate/ListRequests")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Body::new("\0\0\0\0\0".to_owned()))
        .expect("a request")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a75_a_caller_that_does_not_read_its_responses_gets_no_more() {
    let (cluster, running) = start("[limits]\nunread = \"4MiB\"\n");
    cluster.install_policy(&running).await;
    let mut reader = cluster.client(&running).await;
    for number in 0..100 {
        // This transaction does not decode, so the request is denied at once, and stored.
        let mut intent = cluster.intent(number, 1);
        intent.raw_tx = vec![number; 25_000];
        let answer = reader.submit(submission(intent)).await.expect("answers");
        assert_eq!(answer.into_inner().state(), RequestState::Denied);
    }
    let query = v1::ListRequestsQuery::default;
    let whole = reader.list_requests(query()).await.expect("answers");
    assert_eq!(whole.into_inner().requests.len(), 100);

    let mut idle = cluster.channel(Role::Client, &running).await;
    std::future::poll_fn(|cx| idle.poll_ready(cx)).await.expect("connected");
    let (mut unread, mut refused) = (Vec::new(), None);
    while refused.is_none() && unread.len() < 20 {
        unread.push(idle.call(list()).await.expect("an answer begins"));
        refused = reader.list_requests(query()).await.err();
    }
    let refused = Failure::from(&refused.expect("no room is left"));
    assert_eq!(refused.code(), FailureCode::Limit);
    assert!(refused.hint.starts_with("read the pending responses"), "{refused:?}");
    let mut other =
        v1::quorate_client::QuorateClient::new(cluster.channel(Role::Operator, &running).await);
    assert!(other.list_requests(query()).await.is_ok());

    drop(unread);
    for look in 0..LOOKS {
        if reader.list_requests(query()).await.is_ok() {
            return;
        }
        assert!(look < LOOKS - 1, "what is not wanted any more still counts");
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beyond_its_capacity_the_coordinator_says_busy_and_stores_nothing() {
    let (cluster, running) = start("[limits]\nsigning_requests = 2\nsubmit_wait = \"10ms\"\n");
    cluster.install_policy(&running).await;
    let stalling = connect_all(&cluster, &running, [Script::Stalls; 3]).await;
    let mut client = cluster.client(&running).await;
    let requests = [1, 2, 3].map(|number| submission(cluster.intent(number, 1_000)));
    for request in &requests[..2] {
        client.submit(request.clone()).await.expect("accepted");
    }
    let busy = Failure::from(&client.submit(requests[2].clone()).await.expect_err("busy"));
    assert_eq!(busy.code(), FailureCode::Unavailable);
    assert!(busy.message.contains("busy") && busy.hint.contains("same bytes"), "{busy:?}");
    let again = client.submit(requests[0].clone()).await.expect("an accepted request is reported");
    assert_eq!(again.into_inner().state(), RequestState::Signing);
    let stored = client.list_requests(v1::ListRequestsQuery::default()).await.expect("the list");
    assert_eq!(stored.into_inner().requests.len(), 2);

    drop(stalling);
    let _nodes = connect_all(&cluster, &running, [Script::Honest; 3]).await;
    let deadline = Deadline::start();
    loop {
        if client.submit(requests[2].clone()).await.is_ok() {
            return;
        }
        deadline.pause("finished requests still count against the capacity").await;
    }
}
