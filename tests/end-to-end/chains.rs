//! Ethereum and Bitcoin payments through the whole system, validated by each chain's own software.

use std::assert_matches;
use std::time::Instant;

use bitcoin::{
    Amount, OutPoint, Psbt, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Witness, absolute,
    bip32::{ChildNumber, DerivationPath, Fingerprint},
    transaction::Version,
};
use cli::people;
use ed25519_dalek::SigningKey;
use quorate_client::{Client, Error, Fix, Order, Released, keys};
use quorate_demo::{
    local::{Key, LocalCluster, anvil::Anvil},
    transactions::{TOKEN_GAS, TRANSFER_GAS, erc20_transfer, ethereum, ethereum_at},
};
use quorate_founding::sample::{self, SampleAsset, SampleWallet};
use quorate_policy::chain::{Address, BitcoinAddress, BitcoinScript, Network};
use serde_json::{Value, json};

use crate::{
    chain_services::start_anvil,
    verdicts::{anvil_mines, bitcoin_accepts},
    world::{WAIT_TIMEOUT, start_cluster},
};

const ETHER: u64 = 1_000_000_000_000_000_000;
const PAYEE: [u8; 20] = [0xee; 20];
const TOKEN: [u8; 20] = [0x70; 20];
const VAULT: BitcoinScript = BitcoinScript::P2wsh([0xaa; 32]);

/// A cluster with one ECDSA key, from which an Ethereum and a Bitcoin wallet are derived.
struct Chains {
    cluster: LocalCluster,
    client: Client,
    initiator: SigningKey,
    key: Key,
    _dir: tempfile::TempDir,
}

fn wallet(id: &str, key: &Key, path: &str, chain: &str, to: Address, max_fee: u64) -> SampleWallet {
    SampleWallet {
        id: id.to_owned(),
        key_id: key.id,
        path: path.to_owned(),
        chain: chain.to_owned(),
        kinds: vec!["transfer"],
        max_fee,
        addresses: vec![("payee".to_owned(), to.to_string())],
        assets: vec![SampleAsset {
            name: "native".to_owned(),
            daily: 10 * ETHER,
            large: 9 * ETHER,
        }],
        lock: "1s".to_owned(),
        window: "24h".to_owned(),
    }
}

impl Chains {
    async fn new() -> Self {
        let (cluster, dir) = start_cluster().await;
        let key = cluster.create_key_of("ecdsa", "ecdsa").await.expect("a key");
        let mut sample = cluster.made().sample.clone();
        let (payee, vault) = (
            Address::Ethereum(PAYEE),
            Address::Bitcoin(BitcoinAddress::new(Network::Regtest, VAULT)),
        );
        let mut eth = wallet("eth", &key, "m/0/0", "ethereum:31337", payee, ETHER / 100);
        eth.kinds.push("erc20_transfer");
        eth.assets.push(SampleAsset {
            name: format!("erc20:{}", Address::Ethereum(TOKEN)),
            daily: 10_000,
            large: 1_000,
        });
        sample.wallets.push(eth);
        sample.wallets.push(wallet("btc", &key, "m/1/0", "bitcoin:regtest", vault, 10_000));
        cluster.install(&sample).await.expect("the policy");
        Self {
            client: cluster.client("client").await.expect("a client"),
            initiator: people::read_key(&cluster.layout().initiator_key()).expect("the initiator"),
            cluster,
            key,
            _dir: dir,
        }
    }

    async fn pay(&self, wallet: &str, name: &str, raw: &[u8]) -> Result<Released, Error> {
        let order = Order::new(wallet, raw.to_vec(), name, sample::INITIATOR);
        let prepared = self.client.prepare(&order, &self.initiator).await?;
        self.client.submit(&prepared).await?;
        self.client.wait(prepared.id(), WAIT_TIMEOUT).await
    }
}

fn eth_transfer(nonce: u64, value: u64) -> Vec<u8> {
    ethereum(31_337, nonce, TRANSFER_GAS, PAYEE, value, Vec::new())
}

#[tokio::test(flavor = "multi_thread")]
async fn ethereum_mines_transactions_signed_before_and_after_a_node_crash() {
    let mut chains = Chains::new().await;
    let own = chains.client.wallet("eth").await.expect("the wallet");
    assert_eq!(
        own.address,
        chains
            .key
            .public
            .address("ethereum:1", &keys::path("m/0/0").expect("a path"))
            .expect("an address")
    );
    let first = chains.pay("eth", "first", &eth_transfer(0, ETHER / 10)).await.expect("released");
    let tokens = ethereum(31_337, 1, TOKEN_GAS, TOKEN, 0, erc20_transfer(PAYEE, 900));
    let second = chains.pay("eth", "tokens", &tokens).await.expect("released");

    chains.cluster.crash_node(3).expect("the process was running");
    let started = Instant::now();
    let third = chains
        .pay("eth", "third", &eth_transfer(2, ETHER / 10))
        .await
        .expect("released by the two that are left");
    assert_eq!(third.status().signers, [1, 2]);
    eprintln!("signed {:?} after a node died", started.elapsed());

    if let Some(anvil) = start_anvil().await {
        anvil.set_coins(&own.address, (10 * ETHER).into()).await.expect("anvil");
        // This contract returns true for every call.
        let code = json!([Address::Ethereum(TOKEN).to_string(), "0x600160005260206000f3"]);
        anvil.call("anvil_setCode", code).await.expect("anvil");
        for end in [&first, &second, &third] {
            anvil_mines(&anvil, end.signed_tx(), &own.address).await;
        }
        assert_eq!(payee_balance(&anvil).await, ETHER / 5);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ethereum_node_mines_the_higher_fee_and_not_the_first() {
    let chains = Chains::new().await;
    let own = chains.client.wallet("eth").await.expect("the wallet");
    let sign = |name: &'static str, gwei: u64| {
        let gas = TRANSFER_GAS;
        let raw = ethereum_at(gwei, 31_337, 0, gas, PAYEE, ETHER / 10, Vec::new());
        let chains = &chains;
        async move { chains.pay("eth", name, &raw).await.expect("released") }
    };
    // Both versions are valid: neither has been mined or has expired.
    let (first, bumped) = (sign("first", 20).await, sign("bumped", 40).await);

    let Some(anvil) = start_anvil().await else {
        return;
    };
    anvil.set_coins(&own.address, (10 * ETHER).into()).await.expect("anvil");
    anvil.set_mining(false).await.expect("anvil");
    let call = async |method: &str, params: Value| anvil.call(method, params).await.expect("anvil");
    let raw = |end: &Released| json!([format!("0x{}", hex::encode(end.signed_tx()))]);

    let first = call("eth_sendRawTransaction", raw(&first)).await;
    let held = call("eth_getTransactionByHash", json!([first])).await;
    assert!(held["hash"] == first && held["blockNumber"].is_null(), "{held}");
    let bumped = call("eth_sendRawTransaction", raw(&bumped)).await;
    call("evm_mine", json!([])).await;

    let lost = call("eth_getTransactionReceipt", json!([first])).await;
    assert!(lost.is_null(), "{lost}");
    let mined = call("eth_getTransactionReceipt", json!([bumped])).await;
    assert_eq!(mined["status"], "0x1", "{mined}");
    assert_eq!(payee_balance(&anvil).await, ETHER / 10);
}

async fn payee_balance(anvil: &Anvil) -> u64 {
    let params = json!([Address::Ethereum(PAYEE).to_string(), "latest"]);
    anvil.number("eth_getBalance", params).await.expect("a balance").to()
}

#[tokio::test(flavor = "multi_thread")]
async fn bitcoins_consensus_code_accepts_inputs_at_two_child_keys() {
    let chains = Chains::new().await;
    let key = &chains.key.public;
    let script = |text: &str| {
        let child = key.child(&keys::path(text).expect("a path")).expect("a child");
        let address = child.address("bitcoin:regtest").expect("an address");
        let Ok(Address::Bitcoin(address)) = Address::parse(&address) else {
            panic!("a bitcoin address");
        };
        (child, address.script().to_script())
    };
    // The complete funding transactions, as a wallet's indexer would supply them.
    let paid = |script: &ScriptBuf, satoshi: u64| Transaction {
        version: Version::TWO,
        lock_time: absolute::LockTime::ZERO,
        input: vec![TxIn::default()],
        output: vec![TxOut { value: Amount::from_sat(satoshi), script_pubkey: script.clone() }],
    };
    let (_, own) = script("m/1/0");
    let (below, receiving) = script("m/1/0/0/4");
    let previous = [paid(&own, 60_000), paid(&receiving, 50_000)];
    let build = |fee: u64| {
        let mut psbt = Psbt::from_unsigned_tx(Transaction {
            version: Version::TWO,
            lock_time: absolute::LockTime::ZERO,
            input: previous
                .iter()
                .map(|tx| TxIn {
                    previous_output: OutPoint::new(tx.compute_txid(), 0),
                    script_sig: ScriptBuf::new(),
                    sequence: Sequence::MAX,
                    witness: Witness::new(),
                })
                .collect(),
            output: vec![
                TxOut { value: Amount::from_sat(70_000), script_pubkey: VAULT.to_script() },
                TxOut { value: Amount::from_sat(40_000 - fee), script_pubkey: own.clone() },
            ],
        })
        .expect("unsigned");
        for (input, tx) in psbt.inputs.iter_mut().zip(&previous) {
            input.non_witness_utxo = Some(tx.clone());
        }
        let steps: Vec<ChildNumber> = below
            .path()
            .indices()
            .iter()
            .map(|index| ChildNumber::Normal { index: *index })
            .collect();
        psbt.inputs[1].bip32_derivation.insert(
            bitcoin::secp256k1::PublicKey::from_slice(below.public_key()).expect("a point"),
            (Fingerprint::default(), DerivationPath::from(steps)),
        );
        psbt
    };
    let psbt = build(1_000).serialize();
    let end = chains.pay("btc", "withdrawal", &psbt).await.expect("released");
    assert_eq!(end.signatures().len(), 2);
    bitcoin_accepts(&psbt, end.signed_tx());

    let mut blind = build(2_000);
    blind.inputs[0].witness_utxo = Some(previous[0].output[0].clone());
    blind.inputs[0].non_witness_utxo = None;
    let refused = chains.pay("btc", "without", &blind.serialize()).await;
    assert_matches!(
        refused,
        Err(Error::Fix(Fix::Malformed { .. })),
        "a p2wpkh input without its whole previous transaction: {refused:?}"
    );
}
