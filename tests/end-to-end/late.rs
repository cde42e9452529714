//! Solana payments that are approved before they have a blockhash.

use std::{assert_matches, os::unix::fs::PermissionsExt as _, path::PathBuf};

use cli::people;
use quorate_client::{Error, Fix, Order, Prepared, State, late::Completion};
use quorate_demo::transactions::solana::transfer;
use quorate_founding::sample;
use quorate_policy::{approval::Decision, solana};

use crate::{
    verbs::quorate,
    world::{PAYEE, TestCluster, WAIT_TIMEOUT, WALLET},
};

/// An amount that needs two approvals and a one-second time lock.
const LARGE: u64 = 5_000;

async fn ask(world: &TestCluster, name: &str) -> Prepared {
    let from = world.key.solana().expect("a solana key");
    let raw = transfer(from, PAYEE, LARGE, solana::OPEN).expect("a transfer");
    let order = Order::new(WALLET, raw, name, sample::INITIATOR);
    let prepared = world.client.prepare(&order, &world.initiator).await;
    let prepared = prepared.expect("a valid request");
    world.client.submit(&prepared).await.expect("accepted");
    prepared
}

async fn approve(world: &TestCluster, prepared: &Prepared) {
    let review = world.client.review(prepared.id()).await.expect("a review");
    for person in ["alice", "bob"] {
        let common =
            people::common(world.cluster.id(), person, sample::CREDENTIAL).expect("a nonce");
        let statement = review.statement(common, Decision::Approve);
        let signed = world.cluster.sign(person, &statement).expect("signed");
        let decided = world.client.decide(prepared.id(), &signed).await;
        decided.expect("counted");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backend_supplies_the_blockhash_after_approval() {
    let world = TestCluster::new(1_000_000, 1_000).await;
    let prepared = ask(&world, "late").await;
    let (id, key) = (prepared.id(), &world.initiator);

    // A blockhash supplied before approval would be wasted.
    let early = world.client.put_blockhash(id, [5; 32], sample::INITIATOR, key).await;
    assert_matches!(early, Err(Error::Ask(_)));

    let waiting = {
        let (client, key) = (world.client.clone(), key.clone());
        tokio::spawn(async move {
            let completion = Completion {
                initiator: sample::INITIATOR,
                key: &key,
                recent: || std::future::ready(Ok([6; 32])),
            };
            client.wait_completing(id, WAIT_TIMEOUT, |_| (), completion).await
        })
    };
    approve(&world, &prepared).await;
    let end = waiting.await.expect("no panic").expect("released");
    world.assert_signed(&end);
    assert_eq!(solana::blockhash_of(end.signed_tx()), Some([6; 32]));

    let second = world.client.put_blockhash(id, [7; 32], sample::INITIATOR, key).await;
    assert_matches!(second, Err(Error::Fix(Fix::Conflict { .. })));
}

fn program(world: &TestCluster, name: &str, body: &str) -> PathBuf {
    let path = world.cluster.layout().initiator_key().with_file_name(name);
    std::fs::write(&path, format!("#!/bin/sh\n{body}\n")).expect("written");
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).expect("chmod");
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_gets_the_blockhash_from_a_program() {
    let world = TestCluster::new(1_000_000, 1_000).await;
    let hash = bs58::encode([8; 32]).into_string();
    let source = program(&world, "blockhash.sh", &format!("echo {hash}"));
    let key = world.cluster.layout().initiator_key();
    let (source, key) = (source.display().to_string(), key.display().to_string());

    let prepared = ask(&world, "by command").await;
    approve(&world, &prepared).await;
    let id = prepared.id().to_string();
    let who = ["--initiator", sample::INITIATOR, "--initiator-key", &key];
    let mut args = vec!["--json", "request", "status", &id, "--wait", "60"];
    args.extend(["--blockhash-from", &source]);
    args.extend(who);
    let output = quorate(world.root(), &args);
    let told = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{told}{}", String::from_utf8_lossy(&output.stderr));
    assert!(told.contains("\"released\""), "{told}");
    let end = world.client.fetch(prepared.id()).await.expect("released");
    assert_eq!(solana::blockhash_of(end.signed_tx()), Some([8; 32]));

    // Supplying the blockhash manually, and the request's status until then.
    let prepared = ask(&world, "by hand").await;
    approve(&world, &prepared).await;
    let id = prepared.id().to_string();
    let wanted = loop {
        let status = world.client.status(prepared.id()).await.expect("there");
        if status.wants_blockhash() {
            break status;
        }
        assert_eq!(status.state, State::Announced, "{}", status.why());
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    };
    assert!(wanted.why().contains("recent blockhash"), "{}", wanted.why());
    let mut args = vec!["request", "blockhash", &id, &hash];
    args.extend(who);
    let output = quorate(world.root(), &args);
    // The bytes equal those of the first payment, so the chain would accept only one of them.
    let told = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(4), "{told}");
    assert!(told.contains("the same transaction"), "{told}");
}
