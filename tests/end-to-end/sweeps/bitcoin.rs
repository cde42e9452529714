//! Consolidations, as litecoind or Bitcoin Knots and the signer nodes accept them.

use bitcoin::{
    Amount, Block, OutPoint, Script, Transaction, TxIn, TxOut, Witness,
    absolute::LockTime,
    consensus::encode::{deserialize_hex, serialize_hex},
    opcodes::all::OP_PUSHNUM_1,
    transaction::Version,
};
use quorate_client::TransferState;
use quorate_testkit::wait::eventually;
use serde_json::{Value, json};

use super::{Fixture, WalletSpec};
use crate::relayed_chains::{
    bitcoin::{CHAIN, balance, descriptor, mempool, mine, mine_empty, script},
    server::Server,
};

/// A witness script that anybody can satisfy.
const OPEN_SCRIPT: [u8; 1] = [OP_PUSHNUM_1.to_u8()];
const DEPOSIT: u64 = 1_000_000;
const OVER: [&str; 1] = ["0.001 BTC"];

/// A node with mature coins of a third party.
struct Customers {
    node: Server,
    coins: Vec<OutPoint>,
}

impl Customers {
    fn pay(&mut self, outputs: &[(String, u64)]) {
        let open = Script::from_bytes(&OPEN_SCRIPT).to_p2wsh();
        let spent: u64 = outputs.iter().map(|(_, satoshi)| satoshi).sum();
        let payments = outputs.iter().map(|(to, satoshi)| (script(to), *satoshi));
        let outputs = payments.chain([(open, 50 * 100_000_000 - spent - 100_000)]);
        let input = TxIn {
            previous_output: self.coins.pop().expect("a coin"),
            witness: Witness::from_slice(&[OPEN_SCRIPT]),
            ..TxIn::default()
        };
        let output =
            |(script_pubkey, satoshi)| TxOut { script_pubkey, value: Amount::from_sat(satoshi) };
        let payment = Transaction {
            version: Version::TWO,
            lock_time: LockTime::ZERO,
            input: vec![input],
            output: outputs.map(output).collect(),
        };
        self.node.call("sendrawtransaction", &json!([serialize_hex(&payment)]));
        mine(&self.node, 3);
    }

    fn unconfirmed(&self, txid: &str) -> Transaction {
        let text = self.node.call("getrawtransaction", &json!([txid]));
        deserialize_hex(text.as_str().expect("hex")).expect("a transaction")
    }
}

/// Returns `None` if the test has to be skipped.
async fn start(scheme: &str) -> Option<(Fixture, Customers)> {
    let node = Server::bitcoin().await?;
    let spec =
        WalletSpec { chain: CHAIN, scheme, max_fee: "500000", tokens: None, top_up_limit: 1 };
    let mut fixture = Fixture::create(&spec).await;
    let open = format!("raw({})", Script::from_bytes(&OPEN_SCRIPT).to_p2wsh().to_hex_string());
    let coinbase = |hash: &Value| {
        let text = node.call("getblock", &json!([hash, 0]));
        let block: Block = deserialize_hex(text.as_str().expect("hex")).expect("a block");
        OutPoint::new(block.txdata[0].compute_txid(), 0)
    };
    let hashes = node.call("generatetodescriptor", &json!([4, open]));
    let coins = hashes.as_array().expect("hashes").iter().map(coinbase).collect();
    mine(&node, 100);
    let settings =
        "confirmations = 2\nreplace_after = \"1s\"\nbatch_wait = \"1s\"\nmin_fee_rate = 2";
    let tables = node.tables(settings);
    fixture.start_relayer(&tables);
    fixture.start_watcher(&tables).await;
    Some((fixture, Customers { node, coins }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a node, a relayer and a watcher"]
async fn a_consolidation_takes_only_screened_mature_coins_and_survives_a_restart() {
    let Some((mut fixture, mut customers)) = start("ecdsa").await else { return };
    let mut children = Vec::new();
    for child in 0..6 {
        children.push(fixture.address(child).await);
    }
    // Two plain addresses; one that also gets a coinbase; one that gets a late coin; a block-listed
    // one; one below the threshold.
    let amounts = [DEPOSIT, DEPOSIT, DEPOSIT, DEPOSIT, DEPOSIT, 100_000];
    customers.node.call("generatetodescriptor", &json!([1, descriptor(&children[2])]));
    customers.pay(&Vec::from_iter(children.iter().cloned().zip(amounts)));
    fixture.books_show("native", |satoshi| satoshi % 100_000_000 == 5_100_000).await;
    fixture.block(&children[4]);
    fixture.watcher.process.crash().expect("a running watcher");
    customers.pay(&[(children[3].clone(), 2 * DEPOSIT)]);

    let pass = fixture.sweep(&OVER, &[]);
    let sweep = &pass["sweeps"][0];
    let first = fixture.until(sweep, |it| it.state == TransferState::Sent).await.transaction_hash;
    assert_eq!(customers.unconfirmed(&first).input.len(), 4);
    assert_eq!(fixture.sweep(&OVER, &[])["skipped"], json!({"open_transfer": 5}));

    fixture.relayer.start().expect("a restart");
    eventually("a replacement", || {
        mine_empty(&customers.node, 1);
        !mempool(&customers.node).contains(&first)
    })
    .await;
    mine(&customers.node, 2);
    let fee: u64 = fixture.is_paid(sweep).await.fee.expect("a fee").parse().expect("satoshi");
    assert_eq!(balance(&customers.node, &fixture.main), 4 * DEPOSIT - fee);
    let left = Vec::from_iter(children.iter().map(|it| balance(&customers.node, it)));
    assert_eq!(left, [0, 0, 50 * 100_000_000, 2 * DEPOSIT, DEPOSIT, 100_000]);
    assert_eq!(fixture.sweep(&OVER, &[])["skipped"], json!({"already_swept": 5}));

    let all = fixture.send(3, "all", "late");
    fixture.until(&all, |it| it.state == TransferState::Sent).await;
    mine(&customers.node, 2);
    fixture.is_paid(&all).await;
    assert_eq!(balance(&customers.node, &children[3]), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: 200 signatures"]
async fn one_transaction_sweeps_200_addresses() {
    let Some((fixture, mut customers)) = start("bip340").await else { return };
    let mut outputs = Vec::new();
    for child in 0..203 {
        outputs.push((fixture.address(child).await, DEPOSIT));
    }
    customers.pay(&outputs);
    fixture.books_show("native", |satoshi| satoshi == u128::from(203 * DEPOSIT)).await;
    for (inputs, left) in [(200, 3), (3, 0)] {
        let pass = fixture.sweep(&OVER, &[]);
        let sent = fixture.until(&pass["sweeps"][0], |it| it.state == TransferState::Sent).await;
        assert_eq!(customers.unconfirmed(&sent.transaction_hash).input.len(), inputs);
        mine(&customers.node, 2);
        assert!(fixture.is_paid(&pass["sweeps"][0]).await.is_transaction_verified);
        fixture.books_show("native", |satoshi| satoshi == u128::from(left * DEPOSIT)).await;
    }
    assert_eq!(fixture.watcher.events("outflow"), [Value::Null; 0]);
}
