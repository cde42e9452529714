//! `cluster status` reports a node that signs after its VM snapshot check has timed out.

use std::time::Duration;

use serde_json::Value;

use super::{Checks, LIMITS};
use crate::{
    verbs::quorate,
    world::{TestCluster, poll, stopped_cluster},
};

/// Pays after a pause, which makes the signers ask their peers.
async fn pay_after_pause(world: &mut TestCluster, name: &str) {
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    world.pay(name, 1_000).await;
}

/// Waits until exactly these nodes have a warning that names the setting.
async fn until_warned(checks: &Checks, expected: [bool; 3]) {
    let is_warned = |node: &Value| {
        node["snapshot_warning"].as_str().is_some_and(|text| text.contains("snapshots.patience"))
    };
    let is_expected = |status: &Value| {
        status["nodes"].as_array().expect("a list").iter().map(is_warned).eq(expected)
    };
    poll(async || checks.run("cluster status"), is_expected).await;

    let text = quorate(&checks.root, &["cluster", "status"]).stdout;
    let lines = String::from_utf8_lossy(&text).matches("snapshots.patience").count();
    assert_eq!(lines, expected.into_iter().map(usize::from).sum::<usize>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_check_that_timed_out_is_reported_until_one_succeeds() {
    let (mut cluster, dir) = stopped_cluster();
    let checks = Checks::enable(&cluster);
    cluster.configure_nodes("[snapshots]\npatience = \"3s\"\n").expect("written");
    cluster.configure_coordinator("[signing]\nanswer_timeout = \"30s\"\n").expect("written");
    cluster.start().await.expect("all services come up");
    let mut world = TestCluster::of(cluster, dir, LIMITS).await;
    world.pay("all-answer", 1_000).await;
    until_warned(&checks, [false; 3]).await;

    world.cluster.crash_node(3).expect("the process was running");
    pay_after_pause(&mut world, "one-is-silent").await;
    until_warned(&checks, [true, true, false]).await;

    pay_after_pause(&mut world, "it-is-not-awaited").await;
    until_warned(&checks, [false; 3]).await;
}
