//! The pins file and the Rust client give only what a threshold of nodes confirm.

use std::assert_matches;
use std::fs;

use quorate_client::{Client, Error, Options};
use quorate_proto::v1::PolicyInfo;
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use super::{LyingCoordinator, long_lived_cluster, start_with_wallet, until_verdict};
use crate::{
    verbs::{run_ok, text_of},
    world::WALLET,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pins_and_wallets_need_the_confirmation_of_the_nodes() {
    let (mut cluster, _dir) = long_lived_cluster();
    let root = &cluster.layout().root().to_owned();
    start_with_wallet(&mut cluster).await;
    until_verdict(root, Some(false), &["backup_off"]).await;
    let backend = cluster.client("client").await.expect("a client");
    let wallet = backend.wallet(WALLET).await.expect("a confirmed wallet");

    let reply = run_ok(root, "wallet pins --out pins.json");
    let file = fs::read(root.join("pins.json")).expect("the pins");
    let pins: Value = serde_json::from_slice(&file).expect("JSON");
    assert_eq!(reply["pins"], pins);
    let nodes = backend.cluster().nodes.iter().map(|node| hex::encode(node.identity));
    assert_eq!(pins["nodes"], json!(Vec::from_iter(nodes)));
    assert_eq!(pins["threshold"], 2);
    assert_eq!(pins["wallets"][WALLET]["address"], wallet.address);
    assert!(text_of(root, "wallet pins --out pins.json --watcher nobody", 3).contains("guardian"));

    let real = backend.policy(0).await.expect("a policy");
    let document = String::from_utf8(real.document.to_vec()).expect("text");
    let forged = document.edit("path = \"m\"", "path = \"m/765\"");
    let coordinator = LyingCoordinator::start(&cluster).await;
    let options = Options::beside(&root.join("lying.toml"), "client");
    for (served, statements) in [(forged, 3), (document, 1)] {
        let policy = PolicyInfo { document: served.into(), ..real.clone() };
        *coordinator.policy.lock() = Some(policy);
        *coordinator.lie.lock() = Box::new(move |_, all| all.truncate(statements));

        text_of(root, "wallet pins --out pins.json --cluster lying.toml", 6);
        assert_eq!(fs::read(root.join("pins.json")).expect("the pins"), file);

        let client = Client::connect(&options).await.expect("a client");
        assert_matches!(client.wallet(WALLET).await, Err(Error::Retry(_)));
        assert_matches!(client.wallets().await, Err(Error::Retry(_)));
        assert_matches!(client.deposit_addresses(WALLET).await, Err(Error::Retry(_)));
    }
}
