//! Coins from before the books, a coinbase deposit, payments within the wallet, and the time of
//! the next scan.

use std::time::{Duration, UNIX_EPOCH};

use bitcoin::{
    Amount, Block, OutPoint, Transaction, TxIn, TxOut, Witness,
    consensus::encode::{deserialize_hex, serialize_hex},
};
use quorate_client::{TransferState, books::RowKind};
use serde_json::{Value, json};

use super::create_services;
use crate::{
    books::expected::{COIN, ExpectedBooks, ExpectedRow},
    relayed_chains::{
        bitcoin::{OPEN_PAYEE, OPEN_SCRIPT, balance, descriptor, mine, payee, script, wallets},
        server::Server,
        transfer,
    },
    world::start_cluster,
};

const BTC: u64 = 100_000_000;
const HOUR_SECONDS: u64 = 3_600;
const SETTINGS: &str = "confirmations = 2\nbatch_wait = \"1s\"\nmin_fee_rate = 2";

fn height(node: &Server) -> u64 {
    node.call("getblockcount", &json!([])).as_u64().expect("a height")
}

/// Mines a block that pays an address, and returns its coinbase transaction.
fn mine_to(node: &Server, address: &str) -> Transaction {
    let hashes = node.call("generatetodescriptor", &json!([1, descriptor(address)]));
    let text = node.call("getblock", &json!([hashes[0], 0]));
    deserialize_hex::<Block>(text.as_str().expect("hex")).expect("a block").txdata.remove(0)
}

fn reward(coinbase: &Transaction) -> u64 {
    coinbase.output[0].value.to_sat()
}

/// Mines blocks until the future ends, because a scan counts only once its block is final.
async fn while_mining<T>(node: &Server, future: impl Future<Output = T>) -> T {
    let mut future = Box::pin(future);
    loop {
        mine(node, 1);
        if let Ok(output) = tokio::time::timeout(Duration::from_secs(1), &mut future).await {
            return output;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: starts a cluster and waits for scans"]
async fn add_up_and_hold_a_coinbase_output_until_it_matures() {
    let Some(node) = Server::bitcoin().await else { return };
    let (cluster, _dir) = start_cluster().await;
    let tables = node.tables(SETTINGS);
    let [_, wallet] = wallets();
    let (backend, mut relayer, mut watched) = create_services(&cluster, &wallet, &tables).await;
    let mut addresses = Vec::new();
    for wallet in ["taproot", "taproot/1", "taproot/2", "taproot/3"] {
        addresses.push(backend.address(wallet).await);
    }
    let [main, old, customer, miner] = [0, 1, 2, 3].map(|index| addresses[index].as_str());

    let mut expected = ExpectedBooks::default();
    for address in [main, old] {
        let coins = reward(&mine_to(&node, address)) + reward(&mine_to(&node, address));
        expected.add(ExpectedRow::new(RowKind::Opening, address, COIN, coins));
    }
    let funding = mine_to(&node, &payee(OPEN_PAYEE));
    mine(&node, 105);
    watched.start(&format!("{tables}[books]\nscan_interval = \"2s\"\n")).await;
    relayer.start().expect("a process");
    while_mining(&node, expected.are_reconciled(&watched, 0)).await;

    // One transaction pays a customer twice, with equal amounts.
    let output = |address: &str, sats| TxOut {
        value: Amount::from_sat(sats),
        script_pubkey: script(address),
    };
    let input = TxIn {
        previous_output: OutPoint::new(funding.compute_txid(), 0),
        witness: Witness::from_slice(&[OPEN_SCRIPT]),
        ..TxIn::default()
    };
    let change = output(&payee(OPEN_PAYEE), reward(&funding) - 2 * BTC - 1_000);
    let outputs = vec![output(customer, BTC), change, output(customer, BTC)];
    let deposit = Transaction { input: vec![input], output: outputs, ..funding };
    let hash = node.call("sendrawtransaction", &json!([serialize_hex(&deposit)]));
    mine(&node, 1);
    let row = ExpectedRow::new(RowKind::Deposit, customer, COIN, BTC);
    expected.add_mined(&hash, height(&node), [row.clone(), row]);

    let coinbase = mine_to(&node, miner);
    let (hash, mined) = (json!(coinbase.compute_txid().to_string()), height(&node));
    expected.add_mined(
        &hash,
        mined,
        [ExpectedRow::new(RowKind::Held, miner, COIN, reward(&coinbase))],
    );
    // A transaction in the hundredth block after it can spend it.
    mine(&node, 98);
    watched.event("deposit-held", &hash).await;
    watched.is_quiet_up_to(&height(&node).into()).await;
    expected.are_booked(&watched).await;
    let confirmations = || {
        let events = watched.events("deposit-confirmed").into_iter();
        Vec::from_iter(events.filter(|it| it["transaction_hash"] == hash))
    };
    assert_eq!(confirmations(), [Value::Null; 0]);
    expected.reverse(RowKind::Held);
    expected.add(ExpectedRow::new(RowKind::Deposit, miner, COIN, reward(&coinbase)));
    let books = while_mining(&node, expected.are_booked(&watched)).await;
    let credit = books.rows.iter().find(|it| it.address == miner && it.is_creditable());
    assert_eq!(
        watched.event("deposit-confirmed", &hash).await["movement"],
        credit.expect("a row").id
    );

    let stranger = payee(1);
    for (kind, wallet, sides) in [
        (RowKind::Deposit, "taproot", [main, customer]),
        (RowKind::Withdrawal, "taproot", [main, &stranger]),
    ] {
        let sent = backend.send(&transfer(wallet, "0.5 BTC", sides[1], kind.as_str())).await;
        backend.reaches(&sent, TransferState::Sent).await;
        let block = height(&node) + 1;
        mine(&node, 3);
        let paid = backend.reaches(&sent, TransferState::Final).await;
        let fee: i128 = paid.fee.expect("a fee").parse().expect("satoshi");
        let rows = ExpectedRow::pair(kind, sides, COIN, (BTC / 2).into()).into_iter();
        let rows = rows.take(if kind == RowKind::Withdrawal { 1 } else { 2 });
        let fee = ExpectedRow::new(RowKind::Fee, main, COIN, -fee);
        expected.add_mined(&paid.transaction_hash.into(), block, rows.chain([fee]));
    }
    let books = while_mining(&node, expected.are_reconciled(&watched, height(&node))).await;
    for address in &addresses {
        assert_eq!(books.balance(address, COIN), balance(&node, address).into(), "{address}");
    }
    assert_eq!(confirmations().len(), 1);
    watched.is_quiet_up_to(&height(&node).into()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: starts a cluster and waits for scans"]
async fn are_reconciled_again_after_12_hours_of_block_time() {
    let Some(node) = Server::bitcoin().await else { return };
    let (cluster, _dir) = start_cluster().await;
    let tables = node.tables(SETTINGS);
    let [_, wallet] = wallets();
    let (backend, _, mut watched) = create_services(&cluster, &wallet, &tables).await;

    let yesterday = UNIX_EPOCH.elapsed().expect("a time").as_secs() - 24 * HOUR_SECONDS;
    node.call("setmocktime", &json!([yesterday]));
    let (main, mut expected) = (backend.address("taproot").await, ExpectedBooks::default());
    expected.add(ExpectedRow::new(RowKind::Opening, &main, COIN, reward(&mine_to(&node, &main))));
    mine(&node, 105);
    watched.start(&tables).await;
    while_mining(&node, expected.are_reconciled(&watched, 0)).await;

    // The last blocks can precede the scan, which must then count without a further one.
    let first_new = height(&node) + 1;
    node.call("setmocktime", &json!([yesterday + 13 * HOUR_SECONDS]));
    mine(&node, 20);
    expected.are_reconciled(&watched, first_new).await;
}
