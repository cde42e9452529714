//! `quorate node share`, and a coordinator whose stored certificates do not form a chain.

use std::path::Path;

use serde_json::Value;

use crate::{
    orders::run_documented,
    world::{poll, start_cluster},
};

fn refresh(dir: &Path) {
    let line =
        "key refresh hot --person alice --credential key --signing-key people/alice.key --yes";
    let (_, mut reply, _) = run_documented(dir, line);
    if reply["state"] == "waiting" {
        let id = reply["order"].as_str().expect("the order's id");
        let line = format!(
            "proposal sign --key-operation {id} --person bob --credential key --signing-key people/bob.key --yes"
        );
        reply = run_documented(dir, &line).1;
    }
    assert_eq!(reply["state"], "done", "{reply}");
}

/// The key as node 1 lists it.
fn listed(dir: &Path) -> Value {
    run_documented(dir, "node share list --config node-1/node.toml").1["keys"][0].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refresh_has_proofs_and_the_active_share_cannot_be_erased() {
    let (mut cluster, _dir) = start_cluster().await;
    let dir = cluster.layout().root().to_owned();
    cluster.create_key("hot").await.expect("a key");
    assert_eq!(listed(&dir)["requires_proofs"], false);
    refresh(&dir);
    let key = listed(&dir);
    assert_eq!(key["requires_proofs"], true);
    assert_eq!(key["sharings"][0]["proofs"], true);

    let id = key["sharings"][0]["id"].as_str().expect("hex");
    let code = |rest: &str| {
        run_documented(&dir, &format!("node share {rest} --config node-1/node.toml")).0
    };
    assert_eq!(code(&format!("resume {id} --yes")), 8, "the node runs");
    cluster.crash_node(1).expect("it stops");
    assert_eq!(code(&format!("resume {id}")), 2, "nobody confirms");
    assert_eq!(code("resume abc --yes"), 2, "too short");
    assert_eq!(code("resume 0000000000000000 --yes"), 3, "unknown");
    assert_eq!(code(&format!("erase {id} --yes")), 3, "not retained");
    assert_eq!(code(&format!("resume {} --yes", &id[..8])), 0);
    assert_eq!(listed(&dir), key);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_skips_a_refused_row_and_learns_the_chain_from_the_nodes() {
    let (mut cluster, _dir) = start_cluster().await;
    let dir = cluster.layout().root().to_owned();
    cluster.create_key("hot").await.expect("a key");
    refresh(&dir);
    refresh(&dir);
    cluster.crash_coordinator().expect("it stops");
    let store = rusqlite::Connection::open(cluster.layout().coordinator().join("coordinator.db"));
    let deleted = store.expect("the store").execute("DELETE FROM sharing WHERE epoch = 1", []);
    assert_eq!(deleted.expect("deleted"), 1);

    cluster.start_coordinator().expect("it starts");
    cluster.connected(3).await.expect("the nodes connect");
    let operator = cluster.client("operator").await.expect("a client");
    poll(async || operator.key("hot").await.expect("the key").epoch, |epoch| *epoch == 2).await;
    refresh(&dir);
    assert_eq!(listed(&dir)["sharings"][0]["epoch"], 3);
}
