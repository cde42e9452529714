//! The watcher on Bitcoin, Solana and Tron: payments of the cluster raise nothing, and a leaked key
//! freezes it.

use std::assert_matches;

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use bitcoin::{
    Amount, OutPoint, Transaction, TxIn, TxOut, Witness,
    absolute::LockTime,
    consensus::encode::serialize_hex,
    secp256k1::{Message, Secp256k1, SecretKey},
    sighash::{EcdsaSighashType, SighashCache},
    transaction::Version,
};
use ed25519_dalek::{Signer as _, SigningKey};
use quorate_client::{Ask, Error, Order, TransferState};
use quorate_demo::local::{LocalCluster, relayer::LocalRelayer};
use quorate_founding::sample;
use quorate_policy::{chain::Address, solana};
use serde_json::{Value, json};

use super::{
    Backend,
    bitcoin::{descriptor, mine, payee, scan, script},
    server::Server,
    transfer, tron,
};
use crate::{
    verbs::run_json,
    watched::{LEAKED, Watched, import_leaked_key},
    world::{WAIT_TIMEOUT, start_cluster},
};

/// Imports the leaked key as the wallet `old`, and creates its relayer and watcher.
async fn import(
    cluster: &mut LocalCluster,
    scheme: &str,
    chain: &str,
    tables: &str,
) -> (Backend, LocalRelayer, Watched) {
    let key = import_leaked_key(cluster, scheme).await;
    let (more, wallets) = match chain {
        tron::CHAIN => (tron::wallet().policy(cluster).await, ["tron"].as_slice()),
        super::solana::CHAIN => {
            (super::solana::wallet().policy(cluster).await, ["old", "sol"].as_slice())
        }
        _ => (String::new(), ["old"].as_slice()),
    };
    let watched = Watched::create(cluster).await;
    let policy = format!(
        "{}{more}[[wallet]]\nid = \"old\"\nkey_id = \"{key}\"\nchain = \"{chain}\"\nkinds = [\"transfer\"]\n\
         max_fee = \"100000\"\n[[rule]]\nid = \"old\"\neffect = \"allow\"\n\
         match = {{ wallet = \"old\", to = \"any\", initiator = \"{}\" }}\n",
        watched.guardian(),
        sample::INITIATOR
    );
    let relayer_keys = format!("wallets = {wallets:?}");
    let (backend, relayer) = Backend::with_relayer(cluster, &relayer_keys, &policy).await;
    relayer.configure(tables).expect("a configuration");
    (backend, relayer, watched)
}

/// Asserts that the endpoints with which these services work also pass their checks.
fn endpoints_pass_the_check(services: [&LocalRelayer; 2]) {
    for service in services {
        let output = run_json(service.dir(), "relayer check --config relayer.toml");
        let report: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        let endpoint = &report["checks"][0];
        assert!(endpoint["ok"] == true && endpoint["capabilities"].is_array(), "{report:#}");
    }
}

async fn refuses_the_next_payment(backend: &Backend, amount: &str, recipient: &str) {
    let next = transfer("old", amount, recipient, "after-theft");
    let result = backend.client.send_transfer(&next, &backend.key).await;
    assert_matches!(result, Err(Error::Ask(Ask::Frozen { .. })));
}

/// Spends a coin of an address with the leaked key.
fn steal_coin(node: &Server, address: &str) -> Value {
    let found = scan(node, address);
    let coin = &found["unspents"][0];
    let value = Amount::from_btc(coin["amount"].as_f64().expect("an amount")).expect("satoshi");
    let outpoint = format!("{}:{}", coin["txid"].as_str().expect("a txid"), coin["vout"]);
    let mut tx = Transaction {
        version: Version::TWO,
        lock_time: LockTime::ZERO,
        input: vec![TxIn {
            previous_output: outpoint.parse::<OutPoint>().expect("a coin"),
            ..TxIn::default()
        }],
        output: vec![TxOut {
            value: value / 1_000_000 * 999_999,
            script_pubkey: script(&payee(66)),
        }],
    };
    let hash = SighashCache::new(&tx).p2wpkh_signature_hash(
        0,
        &script(address),
        value,
        EcdsaSighashType::All,
    );
    let (curve, key) = (Secp256k1::new(), SecretKey::from_slice(&LEAKED).expect("a key"));
    let signature = curve.sign_ecdsa(&Message::from(hash.expect("a hash")), &key);
    tx.input[0].witness = Witness::p2wpkh(
        &bitcoin::ecdsa::Signature::sighash_all(signature),
        &key.public_key(&curve),
    );
    node.call("sendrawtransaction", &json!([serialize_hex(&tx)]))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: starts a cluster and a chain node"]
async fn a_leaked_bitcoin_key_freezes() {
    let Some(node) = Server::bitcoin().await else { return };
    let (mut cluster, _dir) = start_cluster().await;
    let chain = super::bitcoin::CHAIN;
    let tables = node.tables("confirmations = 3\nmin_fee_rate = 2");
    let (backend, mut relayer, mut watched) = import(&mut cluster, "ecdsa", chain, &tables).await;
    // The coins are older than the watcher.
    let address = backend.address("old").await;
    node.call("generatetodescriptor", &json!([2, descriptor(&address)]));
    mine(&node, 100);
    watched.start(&tables).await;
    endpoints_pass_the_check([&relayer, &watched.process]);
    relayer.start().expect("a process");

    let payment = backend.send(&transfer("old", "0.5 BTC", &payee(1), "ordinary")).await;
    backend.reaches(&payment, TransferState::Sent).await;
    mine(&node, 1);
    watched.is_quiet_up_to(&node.call("getblockcount", &json!([]))).await;
    node.call("invalidateblock", &json!([node.call("getbestblockhash", &json!([]))]));
    node.call("generateblock", &json!([descriptor(&payee(255)), []]));
    mine(&node, 3);
    watched.is_quiet_up_to(&node.call("getblockcount", &json!([]))).await;
    assert_eq!(watched.events("deposit"), [Value::Null; 0], "change is no deposit");

    let theft = steal_coin(&node, &address);
    mine(&node, 1);
    assert_eq!(watched.freezes_for(&theft).await["recipient"], payee(66));
    refuses_the_next_payment(&backend, "0.1 BTC", &payee(1)).await;

    // A new endpoint's scan cannot find a coin that was stolen while the watcher was down.
    watched.process.crash().expect("a running watcher");
    let theft = steal_coin(&node, &address);
    mine(&node, 1);
    watched.start(&tables.replace("[endpoint.", "[endpoint.new-")).await;
    watched.event("outflow-unsigned", &theft).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: starts a cluster and a chain node"]
async fn a_leaked_solana_key_freezes() {
    let Some(node) = Server::solana() else { return };
    let (mut cluster, _dir) = start_cluster().await;
    let chain = super::solana::CHAIN;
    let tables = node.tables("");
    let (backend, mut relayer, mut watched) = import(&mut cluster, "ed25519", chain, &tables).await;
    watched.start(&tables).await;
    endpoints_pass_the_check([&relayer, &watched.process]);
    relayer.start().expect("a process");
    let address = backend.address("old").await;
    let airdrop = node.call("testAirdrop", &json!([address, 10_000_000_000_u64]));
    assert_eq!(watched.event("deposit-confirmed", &airdrop).await["amount_text"], "10 SOL");

    let confirmed = json!([{"commitment": "confirmed"}]);
    let (own, to) = (backend.address("sol").await, Address::from_bytes([1; 32]));
    node.call("testAirdrop", &json!([own, 10_000_000_000_u64]));
    // The mint withholds 1% of each transfer.
    let (_, mint, program) = super::solana::TOKENS[1];
    let mint = Address::from_bytes([mint; 32]).to_string();
    node.call("testSetTokens", &json!([own, mint, program, 9_000_000, false]));
    node.call("testSetTransferFee", &json!([own, mint, 100]));
    let blockhash = || {
        let latest = node.call("getLatestBlockhash", &confirmed);
        let latest = Address::parse(latest["value"]["blockhash"].as_str().expect("text"));
        *latest.expect("a hash").solana().expect("32 bytes")
    };
    let pay = |from: &str, blockhash| {
        let from = Address::parse(from).expect("an address");
        solana::build::transfer(from, to, 1_000_000_000, blockhash, solana::Version::Legacy)
            .expect("a message")
    };
    let broadcast =
        |signed: &[u8]| node.call("sendTransaction", &json!([BASE64.encode(signed), {}]));
    let client = &backend.client;
    let order = Order::new("sol", pay(&own, solana::OPEN), "open", sample::INITIATOR);
    let open = client.prepare(&order, &backend.key).await.expect("a request");
    client.submit(&open).await.expect("accepted");
    client
        .put_blockhash(open.id(), blockhash(), sample::INITIATOR, &backend.key)
        .await
        .expect("accepted");
    broadcast(client.wait(open.id(), WAIT_TIMEOUT).await.expect("signed").signed_tx());
    let payment = backend.send(&transfer("old", "1 SOL", &to.to_string(), "ordinary")).await;
    backend.reaches(&payment, TransferState::Final).await;
    let tokens = backend.send(&transfer("sol", "2 PYUSD", &address, "tokens")).await;
    let hash = backend.reaches(&tokens, TransferState::Final).await.transaction_hash;
    let deposit = watched.event("internal-confirmed", &hash.into()).await;
    assert_eq!(
        json!([deposit["amount_text"], deposit["sender"], deposit["marks"]]),
        json!(["1.98 PYUSD", own, ["internal"]])
    );
    assert_eq!(node.call("testTokens", &json!([own, mint, program])), 7_000_000);
    watched.is_quiet_up_to(&node.call("getSlot", &confirmed)).await;

    let message = pay(&address, blockhash());
    let signature = SigningKey::from_bytes(&LEAKED).sign(&message).to_bytes();
    let alert = watched.freezes_for(&broadcast(&solana::assemble(&message, &signature))).await;
    assert_eq!(alert["recipient"], to.to_string());
    refuses_the_next_payment(&backend, "1 SOL", &to.to_string()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: starts a cluster and imports a key"]
async fn a_leaked_tron_key_freezes() {
    let Some(node) = Server::tron() else { return };
    let (mut cluster, _dir) = start_cluster().await;
    let chain = tron::CHAIN;
    let tables = node.tables("");
    let (backend, mut relayer, mut watched) = import(&mut cluster, "ecdsa", chain, &tables).await;
    watched.start(&tables).await;
    endpoints_pass_the_check([&relayer, &watched.process]);
    relayer.start().expect("a process");
    let own = backend.address("tron").await;
    for token in ["", tron::TOKEN] {
        node.post("test/balance", &json!({"token": token, "address": own, "add": 100 * tron::TRX}));
    }
    for (amount, wallet, event) in
        [("9 TRX", "tron/7", "deposit-confirmed"), ("25 USDT", "old", "internal-confirmed")]
    {
        let address = backend.address(wallet).await;
        let payment = backend.send(&transfer("tron", amount, &address, &address)).await;
        let hash = backend.reaches(&payment, TransferState::Final).await.transaction_hash;
        let deposit = watched.event(event, &hash.into()).await;
        assert_eq!(json!([deposit["amount_text"], deposit["sender"]]), json!([amount, own]));
    }
    let head = node.post("wallet/getblock", &json!({}));
    watched.is_quiet_up_to(&head["block_header"]["raw_data"]["number"]).await;

    for (token, recipient) in [(tron::TOKEN, tron::PAYEE), ("", &own)] {
        let old = backend.address("old").await;
        node.post("test/balance", &json!({"token": "", "address": old, "add": 9 * tron::TRX}));
        let theft =
            json!({"secret": hex::encode(LEAKED), "token": token, "to": recipient, "amount": 5});
        let alert = watched.freezes_for(&node.post("test/send", &theft)).await;
        assert_eq!(alert["recipient"], recipient);
    }
}
