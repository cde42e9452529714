//! A watcher uses only a policy that the nodes confirm. To it, absent nodes look like a coordinator
//! that has forged the policy.

use std::fs;

use quorate_demo::local::free_address;
use serde_json::Value;

use crate::{
    verbs::run_json,
    watched::Watched,
    world::{TestCluster, WALLET, poll, until_confirmed},
};

const UNCONFIRMED: &str = "only 1 of the 2 required nodes confirm the policy";
const STARTED: &str = "watcher started";

#[tokio::test(flavor = "multi_thread")]
async fn a_watcher_takes_no_wallet_from_the_coordinator_alone() {
    let mut world = TestCluster::new(1_000, 1_000).await;
    let mut watcher = Watched::create(&world.cluster).await.process;
    let closed_port = free_address().expect("a port");
    let tables = format!(
        "[watch]\n[chain.sol]\nid = \"solana:localnet\"\n\
         [endpoint.closed]\nchain = \"sol\"\nurl = \"http://{closed_port}\"\n"
    );
    watcher.configure(&tables).expect("a configuration");
    let dir = watcher.dir().to_owned();
    let checks = || {
        let output = run_json(&dir, "watcher check --config relayer.toml");
        serde_json::from_slice::<Value>(&output.stdout).expect("JSON")["checks"].to_string()
    };
    until_confirmed(&world.cluster, WALLET, 3).await;
    poll(async || checks(), |checks| checks.contains("watches")).await;

    for node in [2, 3] {
        world.cluster.crash_node(node).expect("the process was running");
    }
    let said = checks();
    assert!(said.contains(UNCONFIRMED) && !said.contains("watches"), "{said}");

    watcher.start().expect("a process");
    let log = async || fs::read_to_string(watcher.log()).unwrap_or_default();
    poll(log, |log| log.contains(UNCONFIRMED)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watcher_opens_books_on_a_main_network_only_at_a_stated_block() {
    let world = TestCluster::new(1_000, 1_000).await;
    until_confirmed(&world.cluster, WALLET, 3).await;
    let mut watcher = Watched::create(&world.cluster).await.process;
    let closed_port = free_address().expect("a port");

    for (setting, expected) in [("", "set its start_block"), ("start_block = 7", STARTED)] {
        let tables = format!(
            "[watch]\n[chain.eth]\nid = \"ethereum:1\"\n{setting}\n\
             [endpoint.closed]\nchain = \"eth\"\nurl = \"http://{closed_port}\"\n"
        );
        watcher.configure(&tables).expect("a configuration");
        watcher.start().expect("a process");
        let log = async || fs::read_to_string(watcher.log()).unwrap_or_default();
        let log = poll(log, |log| log.contains(expected) || log.contains(STARTED)).await;
        assert!(log.contains(expected), "{log}");
    }
}
