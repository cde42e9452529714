//! A payment that is requested again: much later, after a timeout, or after the coordinator lost
//! data.

use std::assert_matches;
use std::fs;

use quorate_client::{Error, Fix, Signer, error::NOT_PROOF};
use quorate_demo::local::LocalCluster;
use quorate_founding::sample::INITIATOR;
use quorate_policy::chain::Address;
use serde_json::Value;
use tokio::task::JoinSet;

use crate::{
    verbs::{printed, run},
    world::{ClusterBuilder, PAYEE, TestCluster, WAIT_TIMEOUT, WALLET},
};

/// Runs the CLI in the cluster's directory. Returns the exit code, and standard output followed by
/// standard error.
fn quorate(cluster: &LocalCluster, line: &str) -> (Option<i32>, String) {
    let output = run(cluster.layout().root(), line);
    (output.status.code(), printed(&output))
}

fn submit(world: &TestCluster, key: &str, lamports: u64, flags: &str) -> (Option<i32>, String) {
    let to = Address::from_bytes(PAYEE);
    let line = format!(
        "request submit --wallet {WALLET} --to {to} --lamports {lamports} --blockhash {to} --idempotency-key {key} \
         --initiator {INITIATOR} --initiator-key client/initiator.key {flags}"
    );
    quorate(&world.cluster, &line)
}

fn json(said: &str) -> Value {
    serde_json::from_str(said.lines().next().expect("a line")).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn repeating_a_submit_that_timed_out_finds_the_first_request() {
    let (cluster, dir) =
        ClusterBuilder::new().coordinator("[limits]\nsubmit_wait = \"1s\"\n").start().await;
    let mut world = TestCluster::of(cluster, dir, (1_000_000, 1_000_000)).await;
    let payments = [("plain", 1_000, ""), ("saved", 2_000, "--save saved.intent")];
    for node in [2, 3] {
        world.cluster.crash_node(node).expect("it runs");
    }
    let timeouts = payments.map(|(key, lamports, flags)| {
        let (code, said) = submit(&world, key, lamports, &format!("{flags} --wait 1"));
        assert_eq!(code, Some(6), "{said}");
        said
    });
    for node in [2, 3] {
        world.cluster.start_node(node).expect("it starts");
    }
    for ((key, lamports, flags), timeout) in payments.into_iter().zip(timeouts) {
        let (code, said) = submit(&world, key, lamports, &format!("{flags} --wait 60 --json"));
        assert_eq!(code, Some(0), "{said}");
        let id = json(&said)["request_id"].clone();
        assert!(timeout.contains(id.as_str().expect("an id")), "{timeout}");

        let (code, said) = submit(&world, key, lamports, "--json");
        assert_eq!((code, &json(&said)["request_id"]), (Some(0), &id));
        let (code, said) = submit(&world, key, lamports + 1, "--wait 60");
        assert_eq!(code, Some(8), "another transaction: {said}");
    }
    let (code, said) = submit(&world, "other", 3_000, "--save saved.intent");
    assert_eq!(code, Some(3), "the file holds another payment: {said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coordinator_that_lost_a_signed_payment_does_not_invite_a_second_one() {
    let mut world = TestCluster::new(1_000_000, 1_000_000).await;
    let dir = world.cluster.layout().coordinator();
    let files = ["coordinator.db", "coordinator.db-wal"].map(|name| dir.join(name));
    world.cluster.crash_coordinator().expect("it runs");
    let copy = files.clone().map(|file| fs::read(file).unwrap_or_default());
    restart(&mut world).await;

    let paid = world.order("payout-7", 1_000).await;
    world.client.submit(&paid).await.expect("a status");
    let first = world.client.wait(paid.id(), WAIT_TIMEOUT).await;
    first.expect("released");

    world.cluster.crash_coordinator().expect("it runs");
    world.cluster.lose_coordinator_store().expect("deleted");
    for (file, bytes) in files.iter().zip(copy) {
        fs::write(file, bytes).expect("the earlier copy");
    }
    restart(&mut world).await;

    let paid_id = paid.id().to_string();
    let warns = |(code, said): &(Option<i32>, String), expected: i32| {
        assert_eq!(*code, Some(expected), "{said}");
        assert!(said.contains(NOT_PROOF), "{said}");
        assert!(!said.contains("new idempotency key") && !said.contains("new request"), "{said}");
    };
    for wait in ["", "--wait 60"] {
        let line = format!("request status {paid_id} {wait}");
        warns(&quorate(&world.cluster, &line), 3);
    }

    // The nodes remember the idempotency key and name the request that used it.
    let refused = submit(&world, "payout-7", 1_000, "--wait 60");
    let failed = world.client.list("failed", WALLET, 1).await.expect("a list");
    let failed = failed.first().expect(&refused.1);
    let status =
        |flags: &str| quorate(&world.cluster, &format!("request status {} {flags}", failed.id));
    let object = status("--json");
    for answer in [&refused, &object, &status(""), &status("--wait 60 --json")] {
        warns(answer, 9);
        for detail in ["conflict", &paid_id, "may have left", "may have been paid"] {
            assert!(answer.1.contains(detail), "{detail}: {}", answer.1);
        }
    }
    assert_eq!(json(&object.1)["failure_details"]["code"], "conflict");
    let error = failed.obstacle().expect("not released");
    assert!(error.to_string().contains(&paid_id), "{error}");
    assert_eq!(error.next_step(), NOT_PROOF);
}

async fn restart(world: &mut TestCluster) {
    world.cluster.start_coordinator().expect("it starts");
    world.cluster.connected(3).await.expect("the nodes return");
    world.client = world.cluster.client("client").await.expect("a client");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: many requests"]
async fn a_payment_is_found_behind_a_thousand_newer_requests() {
    let mut world = TestCluster::new(1_000_000, 1_000_000).await;
    let (client, key) = (world.client.clone(), world.initiator.clone());
    let signer = Signer::new(client, WALLET, INITIATOR, key).await;
    let (signer, raw) = (signer.expect("a wallet"), world.raw(1_000));
    let first = signer.sign(raw.clone()).await.expect("released");

    // These exceed the limit, so they cause no work for the nodes.
    for batch in 0..50 {
        let mut calls = JoinSet::new();
        for number in 0..20 {
            let order = world.order(&format!("{batch}-{number}"), 2_000_000).await;
            let client = world.client.clone();
            calls.spawn(async move { client.submit(&order).await.expect("a status") });
        }
        calls.join_all().await;
    }
    let again = signer.sign(raw).await.expect("the earlier request");
    assert_eq!(again.signed_tx(), first.signed_tx());

    let other = world.order("0-0", 1_000).await;
    let refused = world.client.submit(&other).await;
    assert_matches!(
        &refused,
        Err(Error::Fix(Fix::Conflict { message })) if message.contains("paid twice")
    );
}
