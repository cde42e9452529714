//! A subcommand reports success for a stop only where it is in force.

use serde_json::json;

use crate::{
    offline::by,
    verbs::{json_of, run_ok},
    world::{TestCluster, poll},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_fails_once_it_has_ended_or_while_enough_nodes_lack_it() {
    let mut world = TestCluster::new(1_000_000_000, 1_000_000).await;
    let root = &world.cluster.layout().root().to_owned();
    world.cluster.create_key("spare").await.expect("a key without a wallet");
    let (send, on_host) = ("freeze --statement used", "node order --config node-1/node.toml");
    run_ok(root, &format!("freeze {} --out used", by("alice")));
    for _ in 0..2 {
        assert_eq!(run_ok(root, send)["lacking"], json!([]));
    }
    let on_host = format!("{on_host} --statement used");
    assert_eq!(run_ok(root, &on_host)["outcomes"], json!(["in_force"]));
    for name in ["alice", "bob"] {
        run_ok(root, &format!("unfreeze {} --freeze used --out {name}.lift", by(name)));
    }
    run_ok(root, "unfreeze --statement alice.lift --statement bob.lift");
    assert!(json_of(root, send, 8).to_string().contains("sign a new one"));
    assert_eq!(json_of(root, &on_host, 4)["outcomes"], json!(["ended"]));

    world.cluster.crash_node(3).expect("the process was running");
    let suspend = format!("suspend backend key {}", by("alice"));
    for _ in 0..2 {
        assert_eq!(run_ok(root, &suspend)["lacking"], json!([3]));
    }
    world.cluster.crash_node(2).expect("the process was running");
    let failure = json_of(root, &format!("freeze {}", by("alice")), 6).to_string();
    assert!(failure.contains("at node 1,") && failure.contains("node 2 lacks it"), "{failure}");

    let signer = |name| by(name) + " --yes";
    let order = json_of(root, &format!("key retire spare --reason unused {}", signer("alice")), 5);
    let order = order["order"].as_str().expect("an id");
    let failure =
        json_of(root, &format!("proposal sign --key-operation {order} {}", signer("bob")), 9)
            .to_string();
    assert!(failure.contains("nodes 2, 3 lack the retirement"), "{failure}");
    assert_eq!(run_ok(root, "key show spare")["state"], "retired");

    // A coordinator that has lost the operation learns the key's state from the nodes.
    let cluster = &mut world.cluster;
    for node in [2, 3] {
        cluster.start_node(node).expect("it starts");
    }
    cluster.connected(3).await.expect("all nodes reconnect");
    let order = json_of(root, &format!("key retire spare --reason unused {}", signer("alice")), 5);
    let order = order["order"].as_str().expect("an id");
    run_ok(root, &format!("proposal sign --key-operation {order} {}", signer("bob")));
    cluster.crash_coordinator().expect("the process was running");
    cluster.lose_coordinator_store().expect("deleted");
    cluster.start_coordinator().expect("it starts");
    cluster.connected(3).await.expect("all nodes reconnect");
    let operator = cluster.client("operator").await.expect("a client");
    let state = async || operator.key("spare").await.ok().map(|key| key.state);
    poll(state, |state| state.as_deref() == Some("retired")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_suspension_is_delivered_if_the_nodes_refuse_the_stored_one() {
    let mut world = TestCluster::new(1_000_000_000, 1_000_000).await;
    let (root, cluster) = (&world.cluster.layout().root().to_owned(), &mut world.cluster);
    for node in 1..=3 {
        cluster.crash_node(node).expect("the process was running");
    }
    json_of(root, &format!("suspend backend key {}", by("bob")), 6);
    run_ok(root, &format!("suspend bob key {} --out bob.stop", by("alice")));
    cluster.crash_coordinator().expect("the process was running");
    for node in 1..=3 {
        cluster.start_node(node).expect("it starts");
        run_ok(root, &format!("node order --config node-{node}/node.toml --statement bob.stop"));
    }
    cluster.start_coordinator().expect("it starts");
    cluster.connected(3).await.expect("all nodes reconnect");
    assert_eq!(run_ok(root, &format!("suspend backend key {}", by("alice")))["lacking"], json!([]));
}
