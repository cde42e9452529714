//! Nodes of other builds: the highest common version is used, and no node is blamed for a version
//! that this build does not know.

use coordinator::store::Store as _;
use quorate_proto::v1::{
    self, Failure, FailureCode, NodeFrame, RequestState, node_frame::Body as Answer,
};
use quorate_testkit::wait::Deadline;

use super::{
    cluster::{Cluster, Running, start, submission},
    node::{Script, connect_all, greet_with, hello},
};

const QUICK: &str = "[signing]\nretry_first = \"50ms\"\n[links]\nheartbeat = \"100ms\"\n";

async fn first_node(cluster: &Cluster, running: &Running) -> v1::NodeInfo {
    let mut client = cluster.client(running).await;
    let info = client.get_cluster(v1::ClusterQuery {}).await;
    info.expect("answers").into_inner().nodes.remove(0)
}

/// Waits until the coordinator knows whether the first node is connected.
pub(crate) async fn connected(
    cluster: &Cluster,
    running: &Running,
    expected: bool,
) -> v1::NodeInfo {
    let deadline = Deadline::start();
    loop {
        let node = first_node(cluster, running).await;
        if node.connected == expected {
            return node;
        }
        deadline.pause("node 1 is still connected, or not yet").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_uses_the_highest_common_version() {
    let (cluster, running) = start(QUICK);
    // The node's versions, the version chosen, and the message for the operator.
    for (said, chosen, shown) in [
        ((0, 0), 1, (1, 1)),
        ((1, 2), 2, (1, 2)),
        ((1, 3), 3, (1, 3)),
        ((1, 4), 4, (1, 4)),
        ((1, 5), 5, (1, 5)),
        ((1, 7), 7, (1, 7)),
        ((1, 8), 8, (1, 8)),
        ((1, 9), 9, (1, 9)),
        ((1, 10), 10, (1, 10)),
        ((1, 11), 11, (1, 11)),
        ((1, 12), 12, (1, 12)),
        ((1, 13), 13, (1, 13)),
        ((1, 14), 14, (1, 14)),
        ((2, 16), 15, (2, 16)),
    ] {
        let hello = v1::Hello {
            lowest_version: said.0,
            highest_version: said.1,
            ..hello(&cluster, 1, [7; 16])
        };
        let (challenge, out, mut stream) =
            greet_with(&cluster, &running, &cluster.identities[0], hello).await.expect("greets");
        assert_eq!(challenge.version, chosen);
        let asked = stream.message().await.expect("open").expect("a frame");
        assert_eq!(asked.version, chosen, "after the handshake");
        let node = connected(&cluster, &running, true).await;
        assert_eq!((node.lowest_version, node.highest_version), shown);
        assert_eq!(node.behind.is_empty(), chosen == 15, "{:?}", node.behind);
        // A frame of another version than the agreed one ends the link.
        let frame = NodeFrame {
            version: chosen % 15 + 1,
            call_id: 0,
            body: Some(Answer::Status(v1::NodeStatus::default())),
        };
        out.send(frame).await.expect("open");
        connected(&cluster, &running, false).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a62_builds_without_a_common_version_are_told_which_side_to_upgrade() {
    let (cluster, running) = start(QUICK);
    let handshake = |versions: (u32, u32)| {
        let hello = v1::Hello {
            lowest_version: versions.0,
            highest_version: versions.1,
            ..hello(&cluster, 1, [7; 16])
        };
        greet_with(&cluster, &running, &cluster.identities[0], hello)
    };
    let refused = handshake((16, 17)).await.expect_err("too new");
    let failure = Failure::from(&refused);
    assert_eq!(failure.code(), FailureCode::Version);
    assert_eq!(
        failure.message,
        "node 1 supports frame versions 16 to 17, this coordinator versions 1 to 15"
    );
    assert_eq!(failure.hint, "upgrade the coordinator");
    let node = first_node(&cluster, &running).await;
    assert!(!node.connected);
    assert_eq!((node.lowest_version, node.highest_version), (16, 17));
    assert_eq!(
        node.behind,
        [
            "it supports frame versions 16 to 17 and the coordinator versions 1 to 15",
            "upgrade the coordinator"
        ]
    );
    // The node comes back with a build that has a version in common.
    let _link = handshake((1, 15)).await.expect("greets");
    let node = connected(&cluster, &running, true).await;
    assert_eq!((node.highest_version, node.behind), (15, Vec::new()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a62_a_share_in_a_later_protocol_version_blames_nobody() {
    let (cluster, running) = start(QUICK);
    cluster.install_policy(&running).await;
    let scripts = [Script::Honest, Script::SpeaksLater, Script::Honest];
    let nodes = connect_all(&cluster, &running, scripts).await;
    let mut client = cluster.client(&running).await;
    for number in 1..=6 {
        let status = client
            .submit(submission(cluster.intent(number, 1_000)))
            .await
            .expect("answers")
            .into_inner();
        assert_eq!(status.state(), RequestState::Released, "{status:?}");
        assert_eq!(status.signers, [1, 3]);
    }
    assert!(nodes[1].times_asked() > 0);
    let info = client.get_cluster(v1::ClusterQuery {}).await;
    assert!(info.expect("answers").into_inner().convicted.is_empty());
    running.stop().await;
    let evidence = cluster.store().evidence().await.expect("read");
    assert!(evidence.is_empty(), "{evidence:?}");
}
