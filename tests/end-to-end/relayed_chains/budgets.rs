//! Bitcoin batches against a budget.

use std::collections::BTreeSet;

use serde_json::json;

use super::{Backend, bitcoin, server::Server, transfer};
use crate::{
    budgets::{budget, bursts},
    chain_services::PATIENT_COORDINATOR,
    world::ClusterBuilder,
};

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_bitcoin_transfers_fill_a_budget_in_batches_and_the_rest_wait_for_approval() {
    let Some(node) = Server::bitcoin().await else { return };
    let (cluster, _dir) = ClusterBuilder::new().coordinator(PATIENT_COORDINATOR).start().await;
    let [_, wallet] = bitcoin::wallets();
    let policy =
        wallet.policy(&cluster).await + &budget(&format!("{} BTC", bursts::fitting()), "24h");
    let relayer_keys = format!("wallets = {:?}", [wallet.id]);
    let (backend, mut relayer) = Backend::with_relayer(&cluster, &relayer_keys, &policy).await;

    // Each block pays 50 BTC. Several coins let several batches be unconfirmed at once.
    let address = backend.address(wallet.id).await;
    node.call("generatetodescriptor", &json!([20, bitcoin::descriptor(&address)]));
    bitcoin::mine(&node, 100);

    let tables = node.tables("batch_wait = \"3s\"\nmin_fee_rate = 2");
    relayer.configure(&tables).expect("a configuration");
    relayer.start().expect("a process");

    let payment =
        |number| transfer(wallet.id, "1 BTC", &bitcoin::payee(number), &format!("btc-{number}"));
    let transfers = (1..=4 * bursts::fitting()).map(payment).collect();
    let (sent, _) = bursts::send_all(&backend.client, &backend.key, transfers).await;

    let batches: BTreeSet<_> = sent.iter().map(|it| it.transaction_hash.clone()).collect();
    eprintln!("{} batches", batches.len());
    assert!(batches.len() < sent.len());
    assert_eq!(BTreeSet::from_iter(bitcoin::mempool(&node)), batches);
}
