//! Audit sinks of running services.

use quorate_testkit::wait::eventually;
use serde_json::Value;
use tokio::net::TcpListener;

use crate::{
    verbs::quorate,
    world::{ClusterBuilder, TestCluster, WAIT_TIMEOUT},
};

#[tokio::test]
async fn a_webhook_that_hangs_stops_neither_a_payment_nor_another_sink() {
    let own = tempfile::tempdir().expect("a folder");
    let json = |words: &[&str]| -> Value {
        let output = quorate(own.path(), &[words, &["--json"]].concat());
        serde_json::from_slice(&output.stdout).expect("JSON")
    };
    let made = json(&["audit", "sink", "keygen", "--out", "hook.key"]);
    assert!(made["public_key"].as_str().is_some_and(|key| key.starts_with("whpk_")));
    // Connections succeed but are never read.
    let deaf = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (address, at) = (deaf.local_addr().expect("an address"), own.path().display());
    let tables = format!(
        "[sink.deaf]\nkind = 'webhook'\nurl = 'http://{address}'\nkey = '{at}/hook.key'\ntimeout = '5m'\n\
         [sink.paid]\nkind = 'file'\npath = '{at}/paid'\nkinds = ['signature']\n"
    );
    let (cluster, dir) = ClusterBuilder::new().coordinator(&tables).start().await;
    let mut world = TestCluster::of(cluster, dir, (1_000_000, 1_000_000)).await;
    let prepared = world.order("one", 1_000).await;
    world.client.submit(&prepared).await.expect("accepted");
    let end = world.client.wait(prepared.id(), WAIT_TIMEOUT).await.expect("signed");
    let signature = hex::encode(end.signature());
    let copies = || {
        let text = std::fs::read_to_string(own.path().join("paid")).unwrap_or_default();
        text.lines().filter(|line| line.contains(&signature)).count()
    };
    eventually("in the file", || copies() == 1).await;

    let config = world.cluster.layout().coordinator().join("coordinator.toml");
    let config = config.to_str().expect("a path");
    let list = json(&["audit", "sink", "list", "--config", config]);
    assert_eq!(
        (&list["sinks"][0]["name"], &list["sinks"][0]["lag"]),
        (&"deaf".into(), &list["size"])
    );
    let resume =
        |name, from| json(&["audit", "sink", "resume", name, "--config", config, "--from", from]);
    assert_eq!(resume("other", "0")["error"]["code"], "invalid");
    assert_eq!(resume("paid", "1000000")["error"]["code"], "invalid");
    assert_eq!(resume("paid", "0")["from"], 0);
    eventually("sent again", || copies() == 2).await;
}
