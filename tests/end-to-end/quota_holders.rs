//! Changes of the quota holders: `quorate node replace`, and the lists that stay open.

use std::{collections::BTreeSet, time::Duration};

use quorate_founding::sample::SampleWallet;
use quorate_policy::{document::Document, draft::successor};
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use crate::{
    verbs::{assert_output, expect_exit, ok, run, run_json},
    world::{ClusterBuilder, PAYEE, TestCluster, WALLET, poll},
};

/// The number that stands for the policy version in force.
const IN_FORCE: u64 = 0;

/// Starts four nodes. Those in `holders` have a key and are the quota holders of its limit, whose
/// window is two seconds.
async fn start(holders: &[u16], loosen_delay: &str) -> TestCluster {
    let four_nodes = ClusterBuilder::new().init(|args| {
        args.nodes = 4;
        args.minority_threshold = true;
    });
    let (cluster, dir) = four_nodes.start().await;
    let members = Vec::from_iter(holders.iter().copied().map(u32::from));
    let key = cluster.create_key_on(&members, WALLET, "ed25519", 2).await.expect("a key");

    let mut sample = cluster.made().sample.clone();
    sample.quota_holders = holders.to_vec();
    loosen_delay.clone_into(&mut sample.loosen_delay);
    let limits = (1_000_000_000, 1_000_000);
    let mut wallet = SampleWallet::solana(WALLET, key.id, ("payee", PAYEE), limits, "0s");
    "2s".clone_into(&mut wallet.window);
    sample.wallets.push(wallet);
    cluster.install(&sample).await.expect("the policy");
    TestCluster::around(cluster, dir, key).await
}

fn run_as(world: &TestCluster, person: &str, line: &str) -> std::process::Output {
    let signer = format!("--person {person} --credential key --signing-key people/{person}.key");
    run(world.root(), &format!("{line} {signer} --yes --json"))
}

/// Returns the successor of the policy in force, with one edit.
async fn next_version(world: &TestCluster, from: &str, to: &str) -> String {
    let active = world.client.policy(IN_FORCE).await.expect("a policy");
    successor(&active.document).expect("a successor").edit(from, to)
}

/// Waits until these nodes keep a list open at node 1.
async fn until_awaited(world: &TestCluster, expected: Value) {
    let awaited = async || {
        let output = run_json(world.root(), "node status");
        let status: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        status["nodes"][0]["waits_for"][0]["nodes"].clone()
    };
    poll(awaited, |awaited| *awaited == expected).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_that_is_away_keeps_its_list_open_while_payments_go_on() {
    let mut world = start(&[1, 2, 3, 4], "0s").await;
    let sample = world.cluster.made().sample.clone();
    world.cluster.crash_node(4).expect("it was running");
    let text = next_version(&world, "nodes = [1, 2, 3, 4]", "nodes = [1, 2, 3]").await;
    world.cluster.install_text(&sample, &text).await.expect("version 2");
    until_awaited(&world, json!([4])).await;

    // The nodes still divide the limit by four, although the change has left the window.
    tokio::time::sleep(Duration::from_secs(3)).await;
    world.pay_eventually().await;

    world.cluster.start_node(4).expect("it starts");
    until_awaited(&world, Value::Null).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_is_replaced_and_retired_in_one_version() {
    let mut world = start(&[1, 2, 3], "0s").await;
    let replace = "node replace 3 --with 4 --lost";
    assert_output(&run_as(&world, "alice", replace), 8, "node 3 is connected");

    world.cluster.crash_node(3).expect("it was running");
    let output = poll(async || run_as(&world, "alice", replace), |it| it.status.code() == Some(5));
    let reply: Value = serde_json::from_slice(&output.await.stdout).expect("JSON");
    let order = reply["order"].as_str().expect("an id");
    let proposal = reply["quota_holders"]["proposals"][0]["id"].as_str().expect("an id");
    ok(&run_as(&world, "bob", &format!("proposal sign {order} --key-operation")));
    ok(&run_as(&world, "bob", &format!("proposal sign {proposal}")));

    let policy = Document::parse(&world.client.policy(2).await.expect("version 2").document);
    let policy = policy.expect("a policy");
    assert_eq!(policy.quota_holders(), Some(&BTreeSet::from([1, 2, 4])));
    assert_eq!(*policy.retired_nodes(), BTreeSet::from([3]));

    // Without node 1, a payment needs the share, the quota and the acknowledgement of node 4.
    let version = async || world.client.policy(IN_FORCE).await.expect("a policy").version;
    poll(version, |version| *version == 2).await;
    let has_spare = async || run_json(world.root(), "cluster status").stdout;
    let spare_nodes = |status: &Vec<u8>| {
        serde_json::from_slice::<Value>(status).is_ok_and(|status| status["spare"] == 1)
    };
    poll(has_spare, spare_nodes).await;
    world.cluster.crash_node(1).expect("it was running");
    world.pay_eventually().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_key_is_left_with_fewer_quota_holders_than_its_threshold() {
    let world = start(&[1, 2, 3], "0s").await;
    let sample = world.cluster.made().sample.clone();
    let text = next_version(&world, "nodes = [1, 2, 3]", "nodes = [1, 4]").await;
    let refusal = world.cluster.install_text(&sample, &text).await.expect_err("refused");
    assert!(refusal.to_string().contains("could no longer sign"), "{refusal}");

    let refusal = world.cluster.create_key_on(&[3, 4], "next", "ed25519", 2).await.err();
    assert!(refusal.expect("refused").to_string().contains("only quota holders do"));
    let reshare = format!("key reshare {WALLET} --nodes 3,4");
    assert_output(&run_as(&world, "alice", &reshare), 8, "only quota holders do");
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_a_node_proposes_it_as_a_quota_holder_once() {
    let world = start(&[1, 2, 3], "24h").await;
    let run = |person: &str, line: &str| run_as(&world, person, line);
    let replace = "node replace 3 --with 4";
    for flags in ["--dry-run", "--out signed"] {
        let output = run("alice", &format!("{replace} {flags}"));
        assert_output(&output, 0, "propose no policy version");
    }

    let output = run("alice", replace);
    expect_exit(&output, 5);
    let reply: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let order = reply["order"].as_str().expect("an id");
    let proposal = reply["quota_holders"]["proposals"][0]["id"].as_str().expect("an id");
    ok(&run("bob", &format!("proposal sign {order} --key-operation")));

    // After the reshare, a repeat still finds what is left to do.
    assert_eq!(ok(&run("alice", replace))["proposals"][0]["id"], proposal);
    ok(&run("bob", &format!("proposal sign {proposal}")));
    let pending = Document::parse(&world.client.policy(2).await.expect("version 2").document);
    assert_eq!(pending.expect("a policy").quota_holders(), Some(&BTreeSet::from([1, 2, 4])));

    assert_output(&run("alice", replace), 3, "node 3 holds none of the selected keys");
}
