//! A cluster whose nodes are `quorate-node` processes.
//!
//! The coordinator runs inside the test: Cargo builds only this package's binary for it.

use std::{
    future,
    process::{Child, Command, Stdio},
    time::Duration,
};

use cli::people;
use ed25519_dalek::{Signature, VerifyingKey};
use quorate_client::Order;
use quorate_core::identity::ExchangeKey;
use quorate_demo::{local::LocalCluster, transactions::solana::transfer};
use quorate_founding::sample::{self, SampleWallet};
use rand_core::UnwrapErr;

use crate::support::{QUORATE_NODE, expect_exit, new_cluster};

const PAYEE: [u8; 32] = [0xee; 32];

/// Starts a node that stops when its standard input closes, so that a failed test leaves none.
fn start_node(cluster: &LocalCluster, index: u16) -> Child {
    let mut command = Command::new(QUORATE_NODE);
    command.args(["run", "--stop-on-eof", "--config"]).arg(cluster.layout().node_config(index));
    command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("the node starts")
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_sign_a_payment_and_a_share_is_backed_up_and_restored() {
    let (mut cluster, dir) = new_cluster();
    let config = quorate_coordinator::Config::load(&cluster.layout().coordinator_config());
    let coordinator =
        tokio::spawn(quorate_coordinator::run(config.expect("a configuration"), future::pending()));
    let nodes = [1, 2, 3].map(|index| start_node(&cluster, index));
    cluster.connected(3).await.expect("all nodes connect");

    let key = cluster.create_key("hot").await.expect("a key");
    let mut policy = cluster.made().sample.clone();
    let limits = (1_000_000, 1_000_000);
    policy.wallets.push(SampleWallet::solana("hot", key.id, ("payee", PAYEE), limits, "1s"));
    cluster.install(&policy).await.expect("the policy is installed");

    let address = key.solana().expect("a Solana key");
    let message = transfer(address, PAYEE, 7, [9; 32]).expect("a transfer");
    let order = Order::new("hot", message.clone(), "payment-1", sample::INITIATOR);
    let initiator = people::read_key(&cluster.layout().initiator_key()).expect("the initiator key");
    let client = cluster.client("client").await.expect("a client");
    let prepared = client.prepare(&order, &initiator).await.expect("a valid request");
    client.submit(&prepared).await.expect("the request is accepted");
    let released = client.wait(prepared.id(), Duration::from_secs(60)).await.expect("a signature");
    let signature = Signature::from_slice(released.signature()).expect("64 bytes");
    let public = VerifyingKey::from_bytes(&address).expect("a public key");
    public.verify_strict(&message, &signature).expect("the wallet's signature");

    for mut node in nodes {
        // `wait` closes standard input first.
        assert!(node.wait().expect("the node stops").success());
    }
    coordinator.abort();

    let (dir, config) = (dir.path(), "--config node-1/node.toml");
    let shares = format!("share list {config}");
    let before = expect_exit(dir, &shares, 0);
    assert_eq!(before["keys"][0]["name"], "hot");
    let recovery = ExchangeKey::generate(&mut UnwrapErr(getrandom::SysRng));
    quorate_node_cli::backup::recovery::write(&dir.join("recovery.key"), &recovery, None)
        .expect("a key file");
    let recipient = hex::encode(recovery.public());
    expect_exit(dir, &format!("backup create {config} --recipient {recipient} --out backups"), 0);
    expect_exit(dir, "backup verify backups --offline", 0);

    cluster.lose_store(1).expect("the store is deleted");
    let restore = format!("backup restore backups {config} --recovery-key recovery.key");
    let refused = expect_exit(dir, &restore, 2);
    assert!(refused["error"]["hint"].to_string().contains("--offline"), "{refused}");
    expect_exit(dir, &format!("{restore} --offline"), 0);
    let after = expect_exit(dir, &shares, 0);
    assert_eq!(after["keys"][0]["sharings"][0]["id"], before["keys"][0]["sharings"][0]["id"]);
}
