//! The events that hold an address's sweep on anvil, and those that must not.

use alloy_primitives::Address;
use quorate_client::books::RowKind;
use quorate_demo::transactions::erc20_transfer;
use serde_json::{Value, json};

use super::{
    Fixture,
    evm::{ETHER, TAXED, USDC, create},
};
use crate::{
    books::{
        contracts::frozen_token,
        expected::{COIN, VerifiedRows},
    },
    chain_services::chain_tables,
    providers::chain::{ERC20, EVM_PAYER, LOCAL, TestChain},
    relayer::proxy::{Profile, Proxy},
};

const TOP_UP_LIMIT: u64 = 10_u64.pow(16);
/// With it, the rotation reads every balance within seconds.
const FAST_ROTATION: &str = "[books]\ncalls_per_day = 432000\n";

async fn pay_one_coin(chain: &TestChain, to: &str) {
    let payment = json!({"from": EVM_PAYER, "to": to, "value": format!("{ETHER:#x}")});
    chain.call("eth_sendTransaction", json!([payment])).await;
}

/// Waits until the books are reconciled beyond everything that was sent.
async fn settle(fixture: &Fixture, chain: &TestChain) -> VerifiedRows {
    chain.call("evm_mine", json!([])).await;
    VerifiedRows::reconciled(&fixture.watcher, chain.height().await + 1).await
}

/// Returns the sender and the asset of each sweep of a pass, in the order of the senders.
fn sweeps(pass: &Value) -> Value {
    let mut sweeps = pass["sweeps"].as_array().expect("sweeps").clone();
    sweeps.sort_by_key(|it| it["wallet"].to_string());
    sweeps.iter().map(|it| json!([it["wallet"], it["asset"]])).collect()
}

fn watched_indices(books: &VerifiedRows) -> Value {
    json!(books.progress)["watched"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for reconciliations"]
async fn a_deposit_beyond_the_lookahead_is_unexplained_and_holds_its_sweep() {
    let Some((mut fixture, chain, tables)) = create(TOP_UP_LIMIT).await else { return };
    fixture.start_relayer(&tables);
    fixture.watcher.start(&format!("lookahead = 10\n{tables}{FAST_ROTATION}")).await;
    pay_one_coin(&chain, &fixture.address(150).await).await;
    assert_eq!(watched_indices(&settle(&fixture, &chain).await), json!({"deposits": 9}));

    // Another customer's deposit extends the watched range.
    pay_one_coin(&chain, &fixture.address(5).await).await;
    let watcher = &fixture.watcher;
    let has_both = |it: &VerifiedRows| {
        ["deposits/5", "deposits/150"].iter().all(|id| it.rows.iter().any(|row| row.wallet == *id))
    };
    let books = VerifiedRows::until(watcher, "a row of each address", has_both).await;
    assert_eq!(books.of_kind(RowKind::Unexplained), [("deposits/150", COIN, ETHER.cast_signed())]);
    assert_eq!(watched_indices(&books), json!({"deposits": 299}));
    watcher.until("the alert", async || !watcher.events("balance-unexplained").is_empty()).await;

    let pass = fixture.sweep(&["0.1 ETH"], &["--dry-run"]);
    assert_eq!(sweeps(&pass), json!([["deposits/5", COIN]]));
    assert_eq!(pass["skipped_addresses"], json!({"marked": ["deposits/150"]}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for reconciliations"]
async fn an_understated_fee_and_an_unexplained_loss_hold_no_sweep() {
    let Some((mut fixture, chain, tables)) = create(TOP_UP_LIMIT).await else { return };
    let proxy = Proxy::start(&chain.url()).await;
    proxy.set(Profile::UnderstatedFees);
    fixture.start_relayer(&tables);
    fixture.start_watcher(&(chain_tables(LOCAL, &proxy.url, "") + FAST_ROTATION)).await;
    let (swept, reduced) = (fixture.address(0).await, fixture.address(1).await);
    pay_one_coin(&chain, &swept).await;
    pay_one_coin(&chain, &reduced).await;
    settle(&fixture, &chain).await;

    let paid = fixture.is_paid(&fixture.send(0, "all", "first")).await;
    chain.anvil().set_coins(&reduced, ETHER / 2).await.expect("anvil");
    pay_one_coin(&chain, &swept).await;
    let books = settle(&fixture, &chain).await;

    let fees = Vec::from_iter(books.rows.iter().filter(|it| it.kind == RowKind::Fee));
    let marks = Vec::from_iter(fees.iter().map(|it| (Some(it.block), it.marks.join(" "))));
    assert_eq!(marks, [(paid.block, String::new()), (paid.block, "from_balance".to_owned())]);
    let booked: i128 = books.of_kind(RowKind::Fee).iter().map(|(.., amount)| -amount).sum();
    assert_eq!(Some(booked.to_string()), paid.fee);
    let loss = -(ETHER / 2).cast_signed();
    assert_eq!(books.of_kind(RowKind::Unexplained), [("deposits/1", COIN, loss)]);

    let pass = fixture.sweep(&["0.1 ETH"], &["--dry-run"]);
    assert_eq!(sweeps(&pass), json!([["deposits/0", COIN], ["deposits/1", COIN]]), "{pass}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for final blocks"]
async fn a_sweep_that_would_revert_holds_up_no_other_asset() {
    let Some((mut fixture, chain, tables)) = create(TOP_UP_LIMIT).await else { return };
    chain.anvil().install_token(TAXED).await.expect("anvil");
    chain.anvil().set_tokens(TAXED, EVM_PAYER, 20 * USDC).await.expect("anvil");
    fixture.start_relayer(&tables);
    fixture.start_watcher(&format!("{tables}{FAST_ROTATION}")).await;

    let to = fixture.address(0).await;
    let data = erc20_transfer(to.parse::<Address>().expect("an address").into_array(), 20 * USDC);
    let call = json!({"from": EVM_PAYER, "to": TAXED, "gas": "0x20000", "data": hex::encode(data)});
    chain.call("eth_sendTransaction", json!([call])).await;
    chain.pay(&to, 20 * USDC).await;
    pay_one_coin(&chain, &to).await;
    settle(&fixture, &chain).await;

    chain.call("anvil_setCode", json!([TAXED, frozen_token()])).await;
    let stuck = fixture.sweep(&["10 TAX"], &[]);
    fixture.until(&stuck["sweeps"][0], |it| it.problem.as_deref() == Some("would_revert")).await;

    // The coins follow the tokens that can move, and the stuck sweep is not repeated.
    for asset in [&format!("erc20:{ERC20}"), COIN] {
        let pass = fixture.sweep(&["0.1 ETH", "10 TAX", "10 USDC"], &[]);
        assert_eq!(sweeps(&pass), json!([["deposits/0", asset]]), "{pass}");
        fixture.are_paid(&pass).await;
        settle(&fixture, &chain).await;
    }
}
