//! A policy version takes effect only with the votes of a quorum, so a veto that succeeds holds.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use quorate_founding::sample::SampleWallet;
use quorate_policy::document::PolicyHash;
use quorate_proto::v1::NodeInfo;

use crate::{
    offline::by,
    verbs::{json_of, run, run_ok},
    world::{PAYEE, TestCluster, WALLET, poll, start_cluster, until_nodes},
};

/// Only one run of the CLI must fit into it. The coordinator has shorter timeouts of its own.
const DELAY: Duration = Duration::from_secs(8);
const DAILY: u64 = 7_000_001;

/// Starts a cluster whose loosenings wait for this time.
async fn cluster_with_delay(delay: Duration) -> TestCluster {
    let (cluster, dir) = start_cluster().await;
    let key = cluster.create_key(WALLET).await.expect("a key");
    let mut sample = cluster.made().sample.clone();
    sample.loosen_delay = format!("{}s", delay.as_secs());
    sample.wallets.push(SampleWallet::solana(
        WALLET,
        key.id,
        ("payee", PAYEE),
        (DAILY, 1_000),
        "1s",
    ));
    cluster.install(&sample).await.expect("the policy");
    TestCluster::around(cluster, dir, key).await
}

/// Drafts and signs the next version with this daily limit. Returns its hash, and the command that
/// submits it.
fn draft(root: &Path, file: &str, daily: u64, people: &[&str]) -> (PolicyHash, String) {
    run_ok(root, &format!("policy edit {file} --no-editor"));
    let text = fs::read_to_string(root.join(file)).expect("a draft");
    let text = text.replace(&DAILY.to_string(), &daily.to_string());
    fs::write(root.join(file), &text).expect("written");

    let mut line = format!("policy activate {file}");
    for person in people {
        run_ok(root, &format!("policy sign {file} {} --yes --out {file}.{person}", by(person)));
        line += &format!(" --statement {file}.{person}");
    }
    (PolicyHash::of(text.as_bytes()), line)
}

/// Waits until this many nodes have a policy in force.
async fn followed_by(world: &TestCluster, count: usize, policy: PolicyHash) {
    let follow = |nodes: &[NodeInfo]| {
        let states = nodes.iter().filter_map(|node| node.status.as_ref()?.policy.as_ref());
        states.filter(|state| state.hash == policy.as_bytes()[..]).count() == count
    };
    until_nodes(&world.client, follow).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_are_down_across_a_delay_do_not_undo_its_veto() {
    let mut world = cluster_with_delay(DELAY).await;
    let root = &world.cluster.layout().root().to_owned();
    let (_, loosen) = draft(root, "loose.toml", DAILY * 10, &["alice", "bob"]);
    let (tightening, veto) = draft(root, "veto.toml", DAILY - 1, &["carol"]);
    run_ok(root, &loosen);
    let accepted = Instant::now();
    for node in [2, 3] {
        world.cluster.crash_node(node).expect("the process was running");
    }

    assert!(json_of(root, &veto, 6).to_string().contains("node 2 lacks it"));
    assert!(json_of(root, &loosen, 8).to_string().contains("was vetoed"));
    tokio::time::sleep(DELAY.saturating_sub(accepted.elapsed())).await;
    world.cluster.start_node(2).expect("it starts");
    followed_by(&world, 2, tightening).await;
    // Node 3 is still down, so it does not confirm the veto.
    assert_eq!(json_of(root, &veto, 11)["active"], true);
    assert!(json_of(root, &loosen, 8).to_string().contains("has taken effect"));

    // The coordinator plays no part in keeping it.
    let cluster = &mut world.cluster;
    cluster.crash_coordinator().expect("the process was running");
    cluster.lose_coordinator_store().expect("deleted");
    cluster.crash_node(1).expect("the process was running");
    cluster.start_node(3).expect("it starts");
    cluster.start_coordinator().expect("it starts");
    cluster.connected(2).await.expect("two nodes connect");
    followed_by(&world, 2, tightening).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loosening_waits_for_a_quorum_and_then_takes_effect_by_itself() {
    let mut world = cluster_with_delay(DELAY).await;
    let root = &world.cluster.layout().root().to_owned();
    let (loosening, loosen) = draft(root, "loose.toml", DAILY * 10, &["alice", "bob"]);
    run_ok(root, &loosen);
    for node in [2, 3] {
        world.cluster.crash_node(node).expect("the process was running");
    }

    tokio::time::sleep(DELAY + Duration::from_secs(2)).await;
    assert_eq!(world.client.policy(0).await.expect("a policy").version, 1);
    followed_by(&world, 0, loosening).await;
    let shown = run_ok(root, "policy show");
    assert_eq!(shown["waiting"][0]["missing"][0], "the votes of 2 quota holders");

    world.cluster.start_node(3).expect("it starts");
    followed_by(&world, 2, loosening).await;
    assert_eq!(world.client.policy(0).await.expect("a policy").version, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proposal_without_a_certificate_is_not_reported_as_in_force() {
    let mut world = cluster_with_delay(Duration::ZERO).await;
    let root = &world.cluster.layout().root().to_owned();
    let (loosening, _) = draft(root, "loose.toml", DAILY * 10, &[]);
    run_ok(root, &format!("proposal open loose.toml {} --yes", by("alice")));
    for node in [2, 3] {
        world.cluster.crash_node(node).expect("the process was running");
    }

    let line = format!("proposal sign {loosening} {} --yes", by("bob"));
    let output = run(root, &line);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("is installed") && text.contains("with the votes of 2"), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_shows_each_document_of_a_split_vote() {
    let mut world = cluster_with_delay(Duration::ZERO).await;
    let root = &world.cluster.layout().root().to_owned();
    let (first, on_host) = draft(root, "first.toml", DAILY * 10, &["alice", "bob"]);
    let (second, activate) = draft(root, "second.toml", DAILY * 20, &["alice", "bob"]);

    let cluster = &mut world.cluster;
    cluster.crash_node(3).expect("the process was running");
    cluster.crash_node(1).expect("the process was running");
    run_ok(root, &activate);
    cluster.crash_coordinator().expect("the process was running");
    cluster.start_node(1).expect("it starts");
    let order = on_host.replace("policy activate", "node order");
    run_ok(root, &format!("{order} --config node-1/node.toml --yes"));
    cluster.start_coordinator().expect("it starts");
    cluster.connected(2).await.expect("two nodes connect");

    let shows_both = |status: &String| {
        [first, second].iter().all(|hash| status.contains(&format!("{hash}; another node")))
    };
    poll(async || run_ok(root, "cluster status").to_string(), shows_both).await;
}
