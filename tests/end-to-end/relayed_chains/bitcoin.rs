//! Bitcoin's consensus and mempool rules, as litecoind or Bitcoin Knots enforces them.

use std::time::Duration;

use bitcoin::{
    Address, Amount, Block, Network, OutPoint, Script, ScriptBuf, Transaction, TxIn, TxOut,
    Witness,
    address::NetworkUnchecked,
    consensus::encode::{deserialize_hex, serialize_hex},
    opcodes::all::OP_PUSHNUM_1,
};
use quorate_client::{TransferState, TransferStatus};
use quorate_demo::local::relayer::LocalRelayer;
use quorate_testkit::wait::Deadline;
use quorate_testkit::wait::eventually;
use serde_json::{Value, json};

use super::{Backend, TestWallet, server::Server, transfer};

pub(crate) const CHAIN: &str = "bitcoin:regtest";
/// A new node has no fee estimate.
pub(super) const SETTINGS: &str = "confirmations = 2\nreplace_after = \"1s\"\nbatch_wait = \"3s\"\nmax_batch = 3\nmin_fee_rate = 2";
const SUBSIDY: u64 = 50 * 100_000_000;
/// The payee whose coins anybody can spend, and its witness script.
pub(super) const OPEN_PAYEE: u8 = 3;
pub(super) const OPEN_SCRIPT: [u8; 1] = [OP_PUSHNUM_1.to_u8()];

pub(super) fn wallets() -> [TestWallet<'static>; 2] {
    [("p2wpkh", "ecdsa"), ("taproot", "bip340")].map(|(id, scheme)| TestWallet {
        id,
        scheme,
        chain: CHAIN,
        max_fee: "10000",
        tokens: None,
    })
}

pub(super) fn payee(number: u8) -> String {
    let script = match number {
        OPEN_PAYEE => Script::from_bytes(&OPEN_SCRIPT).to_p2wsh(),
        _ => ScriptBuf::from_bytes([&[0, 20][..], &[number; 20]].concat()),
    };
    Address::from_script(&script, Network::Regtest).expect("an address").to_string()
}

pub(crate) fn script(address: &str) -> ScriptBuf {
    address
        .parse::<Address<NetworkUnchecked>>()
        .expect("an address")
        .assume_checked()
        .script_pubkey()
}

/// litecoind knows no Bitcoin addresses.
pub(crate) fn descriptor(address: &str) -> String {
    format!("raw({})", script(address).to_hex_string())
}

/// Returns the result of `scantxoutset`. A node runs one scan at a time, and a service may have
/// started one.
pub(super) fn scan(node: &Server, address: &str) -> Value {
    let params = json!(["start", [descriptor(address)]]);
    let request = json!({"id": 1, "method": "scantxoutset", "params": params});
    let deadline = Deadline::start();
    loop {
        let mut response = node.post("", &request);
        if response["result"]["success"] == true {
            return response["result"].take();
        }
        deadline.pause_blocking(&format!("scantxoutset: {response}"));
    }
}

pub(crate) fn balance(node: &Server, address: &str) -> u64 {
    let total = scan(node, address)["total_amount"].as_f64().expect("an amount");
    Amount::from_btc(total).expect("satoshi").to_sat()
}

pub(crate) fn mine(node: &Server, blocks: u32) {
    node.call("generatetodescriptor", &json!([blocks, descriptor(&payee(0))]));
}

pub(crate) fn mine_empty(node: &Server, blocks: u32) {
    for _ in 0..blocks {
        node.call("generateblock", &json!([descriptor(&payee(255)), []]));
    }
}

pub(crate) fn mempool(node: &Server) -> Vec<String> {
    serde_json::from_value(node.call("getrawmempool", &json!([]))).expect("txids")
}

/// Returns the confirmed transactions other than coinbases.
fn confirmed(node: &Server) -> Vec<Transaction> {
    let height = node.call("getblockcount", &json!([])).as_u64().expect("a height");
    let block = |height: u64| {
        let text = node.call("getblock", &json!([node.call("getblockhash", &json!([height])), 0]));
        deserialize_hex::<Block>(text.as_str().expect("hex")).expect("a block")
    };
    (100..=height).flat_map(|height| block(height).txdata.into_iter().skip(1)).collect()
}

/// Spends the open payee's output of an unconfirmed transaction in a chain of 24 more.
fn add_descendants(node: &Server, txid: &str) {
    let text = node.call("getrawtransaction", &json!([txid]));
    let mut tx: Transaction = deserialize_hex(text.as_str().expect("hex")).expect("a transaction");
    let open = script(&payee(OPEN_PAYEE));
    for _ in 0..24 {
        let (vout, coin) =
            (0..).zip(&tx.output).find(|(_, it)| it.script_pubkey == open).expect("an output");
        let output = TxOut { value: coin.value - Amount::from_sat(100), ..coin.clone() };
        let input = TxIn {
            previous_output: OutPoint::new(tx.compute_txid(), vout),
            witness: Witness::from_slice(&[OPEN_SCRIPT]),
            ..TxIn::default()
        };
        (tx.input, tx.output) = (vec![input], vec![output]);
        node.call("sendrawtransaction", &json!([serialize_hex(&tx)]));
    }
}

fn fee(status: &TransferStatus) -> u64 {
    status.fee.as_ref().expect("a fee").parse().expect("satoshi")
}

pub(super) async fn fund(backend: &Backend, node: &Server) {
    for wallet in ["p2wpkh", "taproot", "taproot/7"] {
        node.call("generatetodescriptor", &json!([1, descriptor(&backend.address(wallet).await)]));
    }
    mine(node, 100);
}

pub(super) async fn pay(backend: &Backend, node: &Server, relayer: &mut LocalRelayer) {
    // Three transfers form one batch.
    let order =
        |number: u8| transfer("p2wpkh", "0.5 BTC", &payee(number), &format!("btc-{number}"));
    let orders = [1, 2, 3].map(order);
    let [one, two, three] = &orders;
    let batch: [_; 3] =
        tokio::join!(backend.send(one), backend.send(two), backend.send(three)).into();
    let first = backend.reaches(&batch[0], TransferState::Sent).await.transaction_hash;
    assert_eq!(mempool(node), [first.as_str()]);

    // A relayer that was killed replaces it after miners have passed it over. It also outbids the
    // transactions that a recipient has built on it.
    add_descendants(node, &first);
    relayer.crash().expect("a running relayer");
    relayer.start().expect("a process");
    eventually("a replacement", || {
        mine_empty(node, 1);
        !mempool(node).contains(&first)
    })
    .await;
    mine(node, 1);
    backend.reaches(&batch[0], TransferState::Included).await;

    // A reorg leads back to `sent`.
    node.call("invalidateblock", &json!([node.call("getbestblockhash", &json!([]))]));
    mine_empty(node, 2);
    backend.reaches(&batch[0], TransferState::Sent).await;
    mine(node, 2);
    let mut fees = 0;
    for transfer in &batch {
        let paid = backend.reaches(transfer, TransferState::Final).await;
        assert_eq!(paid.transaction_hash, confirmed(node)[0].compute_txid().to_string());
        assert_ne!(paid.transaction_hash, first);
        fees += fee(&paid);
    }
    backend.has_balance("p2wpkh", "native", SUBSIDY - 150_000_000 - fees).await;

    // A sweep from a deposit address, beside a transfer that expires unconfirmed and two that wait.
    let main = backend.address("taproot").await;
    let sweep = backend.send(&transfer("taproot/7", "49 BTC", &main, "btc-sweep")).await;
    let mut short_lived = transfer("taproot", "1 BTC", &payee(4), "btc-short-lived");
    short_lived.lifetime = Duration::from_secs(12);
    let short_lived = backend.send(&short_lived).await;
    let too_large = backend.send(&transfer("p2wpkh", "60 BTC", &payee(5), "btc-too-large")).await;
    let mut low_cap = order(6);
    "0.000001 BTC".clone_into(&mut low_cap.fee_cap);
    backend.is_blocked(&backend.send(&low_cap).await, "fee_above_cap").await;
    backend.is_blocked(&too_large, "no_funds").await;
    backend.reaches(&sweep, TransferState::Sent).await;
    let stuck = backend.reaches(&short_lived, TransferState::Sent).await.transaction_hash;
    eventually("a cancellation", || !mempool(node).contains(&stuck)).await;
    mine(node, 2);
    backend.reaches(&sweep, TransferState::Final).await;
    let failed = backend.reaches(&short_lived, TransferState::Failed).await;
    assert_eq!(failed.vouched_by, "observers");

    let outputs: Vec<_> = confirmed(node).into_iter().flat_map(|it| it.output).collect();
    let payments = [1, 2, 3, 4, 5, 6].map(|number| {
        outputs.iter().filter(|it| it.script_pubkey == script(&payee(number))).count()
    });
    assert_eq!(payments, [1, 1, 1, 0, 0, 0]);
}
