//! Bitcoin batches against a budget.

use std::{collections::BTreeSet, path::Path};

use cli::{
    internal::{LocalRelayer, install_policy},
    people,
};
use quorate_testkit::{files::write_private, skip};
use serde_json::json;

use super::{
    LITECOIND, bitcoin, chain_tables,
    server::{CREDENTIALS, Server},
    transfer,
};
use crate::end_to_end::{
    budgets::{budget, bursts},
    world::{QUORATE, start_cluster},
};

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_bitcoin_transfers_fill_a_budget_in_batches_and_the_rest_wait_for_approval() {
    if !Path::new(LITECOIND).exists() {
        return skip::report("litecoind", "install Debian's package litecoind");
    }
    let (cluster, dir) = start_cluster().await;
    let node = Server::bitcoin(&dir.path().join("bitcoin")).await;
    let mut relayer =
        LocalRelayer::create(Path::new(QUORATE), &cluster, "relayer-1").expect("a relayer");

    let [_, wallet] = bitcoin::wallets();
    let mut policy = cluster.made().sample.render() + &wallet.policy(&cluster).await;
    policy += &format!(
        "[[relayer]]\nid = \"relayer-1\"\nkey = \"{}\"\nwallets = [\"{}\"]\n",
        relayer.public_key(),
        wallet.id
    );
    policy += &budget(&format!("{} BTC", bursts::fitting()), "24h");
    install_policy(&cluster, &policy).await.expect("the policy");

    // Each block pays 50 BTC. Several coins let several batches be unconfirmed at once.
    let client = cluster.client("client").await.expect("a client");
    let address = client.wallet(wallet.id).await.expect("a wallet").address;
    node.call("generatetodescriptor", &json!([20, bitcoin::descriptor(&address)]));
    bitcoin::mine(&node, 100);

    let password = dir.path().join("rpc-password");
    write_private(&password, CREDENTIALS);
    let settings = "batch_wait = \"3s\"\nmin_fee_rate = 2";
    let tables = chain_tables("bitcoin", bitcoin::CHAIN, &node, settings)
        + &format!("basic_auth_file = \"{}\"\n", password.display());
    relayer.configure(&tables).expect("a configuration");
    relayer.start().expect("a process");

    let key = people::read_key(&cluster.layout().initiator_key()).expect("the initiator");
    let payment =
        |number| transfer(wallet.id, "1 BTC", &bitcoin::payee(number), &format!("btc-{number}"));
    let transfers = (1..=4 * bursts::fitting()).map(payment).collect();
    let (sent, _) = bursts::send_all(&client, &key, transfers).await;

    let batches: BTreeSet<_> = sent.iter().map(|it| it.transaction_hash.clone()).collect();
    eprintln!("{} batches", batches.len());
    assert!(batches.len() < sent.len());
    assert_eq!(BTreeSet::from_iter(bitcoin::mempool(&node)), batches);
}
