//! A stop succeeds only if fewer than a threshold of nodes lack it.

use quorate_proto::v1::{self, Failure, FailureCode};

use super::{
    cluster::{freeze, start},
    node::{Script, connect_all},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_freeze_fails_without_nodes_and_succeeds_when_it_is_repeated() {
    let (cluster, running) = start("");
    cluster.install_policy(&running).await;
    let mut client = cluster.client(&running).await;
    let order = v1::OrderRequest { statements: vec![freeze("erin")] };
    let failure = Failure::from(&client.freeze(order.clone()).await.expect_err("no node has it"));
    assert_eq!((failure.code(), failure.reasons.len()), (FailureCode::Unavailable, 3));
    let info = client.get_cluster(v1::ClusterQuery {}).await.expect("answers").into_inner();
    assert!(info.freeze.is_some_and(|state| state.frozen), "a failure undoes nothing");

    let _nodes =
        connect_all(&cluster, &running, [Script::Honest, Script::Thawed, Script::Honest]).await;
    let answer = client.freeze(order).await.expect("one node cannot sign");
    assert_eq!(answer.into_inner().by, "erin");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_freeze_that_a_threshold_of_nodes_has_lifted_has_ended() {
    let (cluster, running) = start("");
    cluster.install_policy(&running).await;
    let _nodes =
        connect_all(&cluster, &running, [Script::Honest, Script::Thawed, Script::Thawed]).await;
    let order = v1::OrderRequest { statements: vec![freeze("erin")] };
    let refused = cluster.client(&running).await.freeze(order).await.expect_err("two can sign");
    let failure = Failure::from(&refused);
    assert_eq!(failure.code(), FailureCode::Conflict);
    assert!(failure.message.contains("at node 1, but 2 nodes lack it"), "{failure:?}");
}
