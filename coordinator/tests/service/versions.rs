//! Nodes of other builds: the highest common version is used, and no node is blamed for a version
//! that this build does not know.

use quorate_proto::{
    v1::{self, Failure, FailureCode, NodeFrame, RequestState, node_frame},
    versions::Versions,
};
use quorate_testkit::wait::Deadline;

use super::{
    cluster::{Cluster, Running, start, submission},
    node::{Script, VERSION, connect_all, greet_with, hello, unsolicited},
};

const QUICK: &str = "[signing]\nretry_first = \"50ms\"\n[links]\nheartbeat = \"100ms\"\n";

async fn first_node(cluster: &Cluster, running: &Running) -> v1::NodeInfo {
    let mut client = cluster.client(running).await;
    let info = client.get_cluster(v1::ClusterQuery {}).await;
    info.expect("answers").into_inner().nodes.remove(0)
}

/// Waits until the coordinator knows whether the first node is connected.
async fn connected(cluster: &Cluster, running: &Running, expected: bool) -> v1::NodeInfo {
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
    // The node's versions, and the version chosen. A node of 0.2.0 announces the first range.
    for (said, chosen) in [((15, 17), 17), ((17, VERSION), VERSION), ((17, VERSION + 1), VERSION)] {
        let hello = hello_with(&cluster, said);
        let (challenge, out, mut stream) =
            greet_with(&cluster, &running, &cluster.identities[0], hello).await.expect("greets");
        assert_eq!(challenge.version, chosen);
        let asked = stream.message().await.expect("open").expect("a frame");
        assert_eq!(asked.version, chosen, "after the handshake");
        let node = connected(&cluster, &running, true).await;
        assert_eq!((node.lowest_version, node.highest_version), said);
        assert!(node.behind.is_empty(), "{:?}", node.behind);

        // A frame of another version than the agreed one ends the link.
        let status = unsolicited(node_frame::Body::Status(v1::NodeStatus::default()));
        out.send(NodeFrame { version: chosen + 1, ..status }).await.expect("open");
        connected(&cluster, &running, false).await;
    }
}

fn hello_with(cluster: &Cluster, (lowest_version, highest_version): (u32, u32)) -> v1::Hello {
    v1::Hello { lowest_version, highest_version, ..hello(cluster, 1, [7; 16]) }
}

/// Checks that a node with these versions is refused with `hint`, which the status shows until the
/// node returns with a common version.
async fn assert_refused((lowest, highest): (u32, u32), hint: &str) {
    let (cluster, running) = start(QUICK);
    let handshake = |versions| {
        greet_with(&cluster, &running, &cluster.identities[0], hello_with(&cluster, versions))
    };
    let message = format!(
        "node 1 supports protocol versions {lowest} to {highest}, and the coordinator {}",
        Versions::OURS
    );

    let refused = handshake((lowest, highest)).await.expect_err("no common version");
    let failure = Failure::from(&refused);
    assert_eq!(failure.code(), FailureCode::Version);
    assert_eq!(failure.message, message);
    assert_eq!(failure.hint, hint);

    let node = first_node(&cluster, &running).await;
    assert!(!node.connected);
    assert_eq!((node.lowest_version, node.highest_version), (lowest, highest));
    assert_eq!(node.behind, [message.as_str(), hint]);

    let _link = handshake((15, 17)).await.expect("greets");
    let node = connected(&cluster, &running, true).await;
    assert_eq!((node.highest_version, node.behind), (17, Vec::new()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a62_builds_without_a_common_version_are_told_which_side_to_upgrade() {
    assert_refused((VERSION + 1, VERSION + 2), "upgrade the coordinator").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_0_1_7_is_refused_with_both_upgrade_paths() {
    let hint = "upgrade node 1; a cluster older than 0.2.0 upgrades through 0.2.0, or with all hosts stopped";
    assert_refused((1, 15), hint).await;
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
