//! Sweeps while the books lack a final transfer.

use cli::people::read_key;
use quorate_client::{Transfer, TransferState};
use quorate_founding::sample::INITIATOR;
use serde_json::json;

use super::{
    Fixture, TIMEOUT,
    evm::{ETHER, USDC, create},
};
use crate::providers::chain::{ERC20, EVM_PAYER};

/// The most transfers on one page of the coordinator's list.
const PAGE_SIZE: usize = 500;

/// Adds a page of final transfers from another address. Signing and mining them would take minutes,
/// so they are only approved, and then made final in the coordinator's store.
async fn add_page_of_final_transfers(fixture: &Fixture) {
    let layout = fixture.cluster.layout();
    let key = read_key(&layout.initiator_key()).expect("a key");
    let mut ids = Vec::new();
    for number in 0..PAGE_SIZE {
        let name = format!("newer-{number}");
        let mut transfer = Transfer::new("deposits/1", "1 ETH", &fixture.main, name, INITIATOR);
        transfer.fee_cap = (ETHER / 100).to_string();
        ids.push(fixture.client.send_transfer(&transfer, &key).await.expect("a transfer").id);
    }
    for id in ids {
        let approved =
            fixture.client.watch_transfer(id, TIMEOUT, |it| it.state == TransferState::Approved);
        approved.await.expect("a status");
    }

    let store = rusqlite::Connection::open(layout.coordinator().join("coordinator.db"));
    let sql = "UPDATE transfer SET state = 'final' WHERE state = 'approved'";
    assert_eq!(store.expect("the store").execute(sql, []).expect("updated"), PAGE_SIZE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: submits a page of transfers"]
async fn an_unbooked_transfer_behind_a_page_of_newer_ones_holds_the_sweep() {
    let Some((mut fixture, chain, tables)) = create(10_u64.pow(16)).await else { return };
    fixture.start_relayer(&tables);
    fixture.start_watcher(&tables).await;
    let to = fixture.address(0).await;
    let deposit = json!([{"from": EVM_PAYER, "to": to, "value": format!("{ETHER:#x}")}]);
    chain.call("eth_sendTransaction", deposit.clone()).await;
    fixture.books_show("native", |wei| wei == ETHER).await;
    fixture.watcher.process.crash().expect("a running watcher");

    // The books show neither the transfer nor the second deposit, which nobody has screened.
    fixture.is_paid(&fixture.send(0, "all", "manual")).await;
    chain.call("eth_sendTransaction", deposit).await;

    fixture.relayer.crash().expect("a running relayer");
    add_page_of_final_transfers(&fixture).await;
    fixture.relayer.start().expect("a restart");

    let pass = fixture.sweep(&["0.1 ETH"], &["--dry-run"]);
    assert_eq!(pass["skipped"], json!({"already_swept": 1}), "{pass}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gas_of_an_unbooked_token_transfer_holds_the_sweep_of_coins() {
    let Some((mut fixture, chain, tables)) = create(10_u64.pow(16)).await else { return };
    fixture.start_relayer(&tables);
    fixture.start_watcher(&tables).await;
    let to = fixture.address(0).await;
    let deposit = json!([{"from": EVM_PAYER, "to": to, "value": format!("{ETHER:#x}")}]);
    chain.call("eth_sendTransaction", deposit.clone()).await;
    fixture.books_show("native", |wei| wei == ETHER).await;
    fixture.watcher.process.crash().expect("a running watcher");

    // The books still count the gas, which a sweep would take from the unscreened deposit.
    chain.anvil().set_tokens(ERC20, &to, 70 * USDC).await.expect("anvil");
    fixture.is_paid(&fixture.send(0, "all usdc", "manual")).await;
    chain.call("eth_sendTransaction", deposit).await;

    let pass = fixture.sweep(&["0.1 ETH"], &["--dry-run"]);
    assert_eq!(pass["skipped"], json!({"already_swept": 1}), "{pass}");
}
