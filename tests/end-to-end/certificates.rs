//! Rotates every certificate while payments continue, and checks that revoked ones are refused.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use cli::people;
use quorate_client::{Client, Error, Options, Order};
use quorate_demo::transactions::solana::transfer;
use quorate_founding::sample;
use quorate_testkit::wait::eventually;

use crate::{
    verbs::{quorate, run_ok},
    world::{PAYEE, TestCluster, WAIT_TIMEOUT, WALLET},
};

/// The pause before each submission. Without it, the payments would keep a processor busy.
const PAUSE: Duration = Duration::from_millis(100);
/// The interval at which services reload their TLS files, plus a margin.
const RELOAD_WAIT: Duration = Duration::from_millis(2500);

#[tokio::test(flavor = "multi_thread")]
async fn certificates_rotate_while_the_cluster_signs() {
    let mut world = TestCluster::new(1_000_000_000_000, 1_000_000_000).await;
    let dir = world.cluster.layout().root().to_owned();
    assert_eq!(run_ok(&dir, "cert status --warn-days 3")["good"], true);
    let soon = quorate(&dir, &["cert", "status", "--json", "--warn-days", "30"]);
    assert_eq!(soon.status.code(), Some(11), "seven days are left: a warning");
    let old_client = std::fs::read(dir.join("client/tls.pem")).expect("a certificate");
    let old_client_key = std::fs::read(dir.join("client/tls.key")).expect("a key");

    // A backend that pays continuously over one connection and counts its payments.
    let from = world.key.solana().expect("a solana key");
    let (paid, stop) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
    let payer = {
        let (client, paid, stop) = (world.client.clone(), paid.clone(), stop.clone());
        let initiator = people::read_key(&world.cluster.layout().initiator_key()).expect("a key");
        tokio::spawn(async move {
            for number in 0..u32::MAX {
                if stop.load(Ordering::Relaxed) {
                    return Ok(());
                }
                let mut blockhash = [9; 32];
                blockhash[..4].copy_from_slice(&number.to_be_bytes());
                let raw = transfer(from, PAYEE, 1, blockhash).expect("a transfer");
                let order = Order::new(WALLET, raw, format!("pay-{number}"), sample::INITIATOR);
                let prepared = client.prepare(&order, &initiator).await?;
                // The connection may be replaced during a call. Resubmitting the same bytes is
                // idempotent.
                loop {
                    let end = match client.submit(&prepared).await {
                        Ok(_) => client.wait(prepared.id(), WAIT_TIMEOUT).await.map(|_| ()),
                        Err(error) => Err(error),
                    };
                    match end {
                        Err(Error::Retry(_)) => tokio::time::sleep(PAUSE).await,
                        Err(error) => return Err(error),
                        Ok(()) => break,
                    }
                }
                paid.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(PAUSE).await;
            }
            Ok::<(), Error>(())
        })
    };
    let payments_continue = async |what: &str| {
        let before = paid.load(Ordering::Relaxed);
        eventually(what, || paid.load(Ordering::Relaxed) > before + 2).await;
    };
    payments_continue("the start").await;

    // Rotate each node and revoke its old certificate, which forces it to reconnect with the new
    // one.
    for node in ["node-1", "node-2", "node-3"] {
        let told = run_ok(&dir, &format!("cert rotate {node} --revoke-old"));
        assert_ne!(told["issued"][0]["serial"], told["issued"][0]["replaces"]);
        tokio::time::sleep(RELOAD_WAIT).await;
        payments_continue(node).await;
    }
    run_ok(&dir, "cert rotate client operator --revoke-old");
    tokio::time::sleep(RELOAD_WAIT).await;
    payments_continue("client and operator").await;
    // Renew the coordinator's certificate with the same key, then rotate the key.
    run_ok(&dir, "cert rotate coordinator --days 60");
    tokio::time::sleep(RELOAD_WAIT).await;
    payments_continue("the coordinator's certificate").await;
    for step in ["prepare", "activate"] {
        let told = run_ok(&dir, &format!("cert rotate coordinator --new-key {step}"));
        assert_eq!(told["pins"].as_array().map(Vec::len), Some(2), "an overlap");
        tokio::time::sleep(RELOAD_WAIT).await;
        payments_continue(step).await;
    }
    // A restarted node accepts the coordinator's new key, like the nodes that kept running.
    world.cluster.crash_node(1).expect("the process was running");
    world.cluster.start_node(1).expect("it starts");
    world.cluster.connected(3).await.expect("it knows the new key");
    let told = run_ok(&dir, "cert rotate coordinator --new-key finish");
    assert_eq!(told["pins"].as_array().map(Vec::len), Some(1));
    let again = world.cluster.client("client").await.expect("the new key alone is enough");
    again.cluster_info().await.expect("an answer");
    for (who, events) in [
        ("coordinator", &["reloaded", "trust-reloaded", "closed"][..]),
        ("node-2", &["loaded", "reloaded"]),
    ] {
        crate::record::until_recorded(&dir.join(who), quorate_audit::Kind::CERTIFICATE, events)
            .await;
    }

    stop.store(true, Ordering::Relaxed);
    payer.await.expect("the process was running").expect("no payment failed");
    assert_eq!(run_ok(&dir, "cert status --warn-days 50")["good"], true);
    run_ok(&dir, "cert crl --days 120");

    // A replaced and revoked certificate is refused.
    let old = dir.join("old");
    std::fs::create_dir(&old).expect("a directory");
    std::fs::write(old.join("tls.pem"), old_client).expect("a file");
    people::write_secret(&old.join("tls.key"), &old_client_key).expect("a file");
    let mut options = Options::beside(&world.cluster.layout().cluster(), "old");
    options.timeout = Duration::from_secs(5);
    let refused = match Client::connect(&options).await {
        Ok(client) => client.cluster_info().await.map(|_| ()),
        Err(error) => Err(error),
    };
    assert!(refused.is_err(), "a revoked certificate must be refused");
}
