//! Signing receipts from a real cluster. `QUORATE_KEEP_RECEIPTS=DIR` saves them to `DIR`, which is
//! how those in `tests/vectors/receipts` are generated.

mod address_book;
pub(crate) mod approvers;
mod tron;

use std::{fs, path::Path, process::Output};

use bitcoin::{
    Amount, OutPoint, Psbt, Transaction, TxIn, TxOut, absolute,
    bip32::{DerivationPath, Fingerprint},
    transaction::Version,
};
use cli::people;
use quorate_client::{Client, Order, RequestId, keys};
use quorate_demo::{
    local::{Key, LocalCluster},
    transactions::{TRANSFER_GAS, Withdrawal, ethereum, solana::transfer},
};
use quorate_founding::sample::{self, SampleAsset, SampleWallet};
use quorate_policy::{
    approval::Decision,
    chain::{Address, BitcoinAddress, BitcoinScript, Network},
    solana,
};
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use self::approvers::Approver;
use crate::{
    verbs::{expect_exit, ok, quorate, run_ok},
    world::{PAYEE, TestCluster, WAIT_TIMEOUT, start_cluster},
};

const ETHER: u64 = 1_000_000_000_000_000_000;
const ACCOUNT: [u8; 20] = [0xee; 20];
const VAULT: BitcoinScript = BitcoinScript::P2wsh([0xaa; 32]);
/// The recipient of the Safe transaction in the test vectors.
const SAFE_PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

/// Runs the CLI as on a machine without any cluster files.
fn elsewhere(dir: &Path, args: &[&str]) -> Output {
    let mut command = crate::world::command();
    command.args(args).current_dir(dir).env_remove("QUORATE_CLUSTER");
    command.output().expect("it runs")
}

/// A wallet whose payments above `large` need two approvals.
fn wallet(
    id: &str,
    key: &Key,
    (path, chain): (&str, &str),
    to: &[String],
    large: u64,
) -> SampleWallet {
    SampleWallet {
        id: id.to_owned(),
        key_id: key.id,
        path: path.to_owned(),
        chain: chain.to_owned(),
        kinds: vec!["transfer", "message"],
        max_fee: ETHER / 100,
        addresses: Vec::from_iter(
            to.iter().zip(1..=9).map(|(to, n)| (format!("{id}-payee-{n}"), to.clone())),
        ),
        assets: vec![SampleAsset { name: "native".to_owned(), daily: 10 * ETHER, large }],
        lock: "1s".to_owned(),
        window: "24h".to_owned(),
    }
}

/// Builds a PSBT that spends one P2WPKH output of the wallet and one of a derived key.
fn segwit(key: &Key) -> Vec<u8> {
    let child = |path| key.public.child(&keys::path(path).expect("a path")).expect("a child");
    let transaction = |input, (satoshi, script_pubkey)| Transaction {
        version: Version::TWO,
        lock_time: absolute::LockTime::ZERO,
        input,
        output: vec![TxOut { value: Amount::from_sat(satoshi), script_pubkey }],
    };
    let owners = [child("m/1/0"), child("m/1/0/0/4")];
    let previous = owners.each_ref().map(|owner| {
        let address = owner.address("bitcoin:regtest").expect("an address");
        let address: bitcoin::Address<_> = address.parse().expect("an address");
        transaction(vec![TxIn::default()], (30_000, address.assume_checked().script_pubkey()))
    });
    let spend = |tx: &Transaction| TxIn {
        previous_output: OutPoint::new(tx.compute_txid(), 0),
        ..TxIn::default()
    };
    let unsigned = transaction(previous.iter().map(spend).collect(), (59_000, VAULT.to_script()));
    let mut psbt = Psbt::from_unsigned_tx(unsigned).expect("unsigned");
    for ((input, tx), owner) in psbt.inputs.iter_mut().zip(previous).zip(owners) {
        input.non_witness_utxo = Some(tx);
        let point = bitcoin::secp256k1::PublicKey::from_slice(owner.public_key()).expect("a point");
        let path: DerivationPath = owner.path().to_string().parse().expect("a path");
        input.bip32_derivation.insert(point, (Fingerprint::default(), path));
    }
    psbt.serialize()
}

struct ReceiptFixture {
    cluster: LocalCluster,
    client: Client,
    approvers: Vec<Approver>,
}

impl ReceiptFixture {
    /// Gets a payment approved and signed, and returns the result of `receipt verify` for it.
    async fn pay(&self, name: &str, wallet: &str, raw: Vec<u8>, approvers: &[&str]) -> Value {
        let initiator = people::read_key(&self.cluster.layout().initiator_key()).expect("a key");
        let is_open = wallet == "sol" && solana::is_open(&raw);
        let order = Order::new(wallet, raw, name, sample::INITIATOR);
        let prepared = self.client.prepare(&order, &initiator).await.expect(name);
        let id = self.client.submit(&prepared).await.expect(name).id;
        for person in approvers {
            self.approve(id, person).await;
        }
        if is_open {
            let completion = quorate_client::late::Completion {
                initiator: sample::INITIATOR,
                key: &initiator,
                recent: || std::future::ready(Ok([6; 32])),
            };
            self.client.wait_completing(id, WAIT_TIMEOUT, |_| (), completion).await.expect(name);
        }
        let released = self.client.wait(id, WAIT_TIMEOUT).await.expect(name);

        let (dir, file) = (self.cluster.layout().root(), format!("{name}.json"));
        ok(&quorate(dir, &["receipt", "get", &id.to_string(), "--out", &file, "--json"]));
        let told = run_ok(dir, &format!("receipt verify {file}"));
        assert_eq!(told["signed_tx"], hex::encode(released.signed_tx()), "{name}");
        assert_eq!(told["release"]["party"], "coordinator", "{name}: {told}");
        if let Some(keep) = std::env::var_os("QUORATE_KEEP_RECEIPTS") {
            for file in [&file, "cluster.toml"] {
                fs::copy(dir.join(file), Path::new(&keep).join(file)).expect("a copy");
            }
        }
        told
    }

    async fn approve(&self, id: RequestId, person: &str) {
        let review = self.client.review_with_readings(id).await.expect("a review");
        let common =
            people::common(self.cluster.id(), person, sample::CREDENTIAL).expect("a nonce");
        let statement = review.statement(common, Decision::Approve);
        let signed = match self.approvers.iter().find(|one| one.person.id == person) {
            Some(approver) => (approver.sign)(statement.render()),
            None => self.cluster.sign(person, &statement).expect("signed"),
        };
        self.client.decide(id, &signed).await.expect(person);
    }
}

/// One field of each approval.
fn of_approvals(told: &Value, field: &str) -> Vec<Value> {
    let approvals = told["approvals"].as_array().expect("a list");
    approvals.iter().map(|one| one[field].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: pays on every chain with every kind of approval"]
async fn every_chain_and_every_kind_of_approval_has_its_receipt() {
    let (cluster, dir) = start_cluster().await;
    let ed25519 = cluster.create_key("ed25519").await.expect("a key");
    let ecdsa = cluster.create_key_of("ecdsa", "ecdsa").await.expect("a key");
    let bip340 = cluster.create_key_of("bip340", "bip340").await.expect("a key");
    let approvers = approvers::all(dir.path());
    let vault = BitcoinAddress::new(Network::Regtest, VAULT);
    let vaults = [Address::Bitcoin(vault).to_string()];
    let accounts = [Address::Ethereum(ACCOUNT).to_string(), SAFE_PAYEE.to_owned()];
    let mut sample = cluster.made().sample.clone();
    sample.people.extend(approvers.iter().map(|one| one.person.clone()));
    sample.wallets.extend([
        wallet(
            "sol",
            &ed25519,
            ("m/3/1", "solana:localnet"),
            &[bs58::encode(PAYEE).into_string()],
            100_000,
        ),
        wallet("eth", &ecdsa, ("m/0/0", "ethereum:31337"), &accounts, ETHER),
        wallet("segwit", &ecdsa, ("m/1/0", "bitcoin:regtest"), &[], 65_000),
        wallet("taproot", &bip340, ("m/0", "bitcoin:regtest"), &vaults, 65_000),
    ]);
    sample.wallets.push(tron::wallet(&ecdsa));
    cluster.install(&sample).await.expect("the policy");
    let client = cluster.client("client").await.expect("a client");
    let fixture = ReceiptFixture { cluster, client, approvers };
    tron::pay(&fixture).await;

    let from = fixture.client.wallet("sol").await.expect("a wallet").ed25519().expect("a key");
    let lamports =
        |amount, blockhash| transfer(from, PAYEE, amount, blockhash).expect("a transfer");
    let told = fixture.pay("solana", "sol", lamports(7, [9; 32]), &[]).await;
    assert_eq!((&told["verified"], &told["approvals"]), (&json!(true), &json!([])));
    let mut all = vec!["alice"];
    all.extend(fixture.approvers.iter().map(|one| one.person.id.as_str()));
    let told = fixture.pay("solana-late", "sol", lamports(2_500_000_000, solana::OPEN), &all).await;
    assert_eq!(of_approvals(&told, "person"), all);
    for kind in ["ed25519", "passkey", "security-key"] {
        assert!(of_approvals(&told, "kind").contains(&json!(kind)), "{told}");
    }

    let two = ["alice", "bob"];
    let wei =
        |nonce, more| ethereum(31_337, nonce, TRANSFER_GAS + more, ACCOUNT, 2 * ETHER, Vec::new());
    fixture.pay("ethereum-approved", "eth", wei(0, 0), &two).await;
    let first = fixture.pay("ethereum-stuck", "eth", wei(1, 0), &two).await;
    // The second replacement also inherits the approvals of the first request.
    for (name, more) in [("ethereum-raised", 1_000), ("ethereum-replacement", 2_000)] {
        let told = fixture.pay(name, "eth", wei(1, more), &[]).await;
        assert_eq!(told["replaces"], first["request_id"], "{name}");
        assert_eq!(of_approvals(&told, "carried_over"), [true, true]);
    }
    let legacy = alloy_consensus::TxLegacy {
        chain_id: Some(31_337),
        nonce: 2,
        gas_price: 1_000_000_000,
        gas_limit: TRANSFER_GAS,
        to: alloy_primitives::Address::from(ACCOUNT).into(),
        value: alloy_primitives::U256::from(5),
        ..Default::default()
    };
    let legacy = alloy_consensus::SignableTransaction::encoded_for_signing(&legacy);
    fixture.pay("ethereum-legacy", "eth", legacy, &[]).await;
    let vectors = include_str!("../../policy/tests/data/messages.json");
    let vectors: Value = serde_json::from_str(vectors).expect("JSON");
    let safe = vectors["typed"]["safe"]["data"].to_string();
    fixture.pay("ethereum-typed", "eth", safe.into_bytes(), &[]).await;

    fixture.pay("bitcoin-segwit", "segwit", segwit(&ecdsa), &[]).await;
    for (name, fee, approvers) in
        [("bitcoin-taproot", 500, &two[..]), ("bitcoin-replacement", 2_000, &[])]
    {
        let withdrawal = Withdrawal {
            key: &bip340.public,
            path: "m/0".to_owned(),
            coins: vec![(60_000, None), (50_000, Some("0/4"))],
            to: vault,
            amount: 70_000,
            fee,
            number: 1,
        };
        let told =
            fixture.pay(name, "taproot", withdrawal.psbt().expect("a psbt"), approvers).await;
        assert_eq!(of_approvals(&told, "person"), two);
    }
    for (name, wallet) in [
        ("solana-text", "sol"),
        ("ethereum-text", "eth"),
        ("bitcoin-segwit-text", "segwit"),
        ("bitcoin-taproot-text", "taproot"),
    ] {
        let own = fixture.client.wallet(wallet).await.expect("a wallet");
        let raw = own.message("<img src=x onerror=alert(1)> is ours.").expect("a text");
        let told = fixture.pay(name, wallet, raw, &[]).await;
        assert_eq!(told["address"], own.address);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn trust_comes_from_the_verifier_and_attestations_from_the_logs() {
    let mut world = TestCluster::new(1_000_000, 100_000).await;
    let dir = world.cluster.layout().root().to_owned();
    let waiting = world.order("large", 200_000).await;
    world.client.submit(&waiting).await.expect("accepted");
    expect_exit(
        &quorate(&dir, &["receipt", "get", &waiting.id().to_string(), "--out", "none.json"]),
        5,
    );
    expect_exit(&quorate(&dir, &["receipt", "get", &"0".repeat(64), "--out", "none.json"]), 3);

    // Otherwise a slow signer would bring in the third node, and all three would attest.
    run_ok(&dir, "node drain 3");
    let prepared = world.order("small", 7).await;
    world.client.submit(&prepared).await.expect("accepted");
    let released = world.client.wait(prepared.id(), WAIT_TIMEOUT).await.expect("released");
    let id = prepared.id().to_string();
    let get = |out: &str, more: &[&str]| {
        quorate(&dir, &[&["receipt", "get", &id, "--out", out], more].concat())
    };
    let away = tempfile::tempdir().expect("a temporary directory");
    let file = away.path().join("receipt.json");
    expect_exit(&get(file.to_str().expect("a UTF-8 path"), &[]), 0);

    let fingerprint = expect_exit(&quorate(&dir, &["receipt", "fingerprint"]), 0);
    let verify = |more: &[&str]| {
        elsewhere(away.path(), &[&["receipt", "verify", "receipt.json"], more].concat())
    };
    let said = expect_exit(&verify(&[]), 11);
    assert!(said.starts_with("NOT VERIFIED") && said.contains(&fingerprint), "{said}");
    assert!(
        expect_exit(&verify(&["--fingerprint", &fingerprint.to_uppercase()]), 0)
            .starts_with("VERIFIED")
    );
    expect_exit(&verify(&["--fingerprint", &"0".repeat(64)]), 10);
    expect_exit(&verify(&["--fingerprint", "abc"]), 3);
    expect_exit(&verify(&["--fingerprint", &fingerprint, "--distrust", "1,2"]), 10);
    let receipt: Value =
        serde_json::from_slice(&fs::read(&file).expect("the receipt")).expect("JSON");
    let policy = receipt["policy"].as_str().expect("its policy");
    let holders = policy.lines().find(|line| line.starts_with("nodes = ")).expect("quota holders");
    let retiring = format!("retired_nodes = [1, 2]\n{}", policy.edit(holders, "nodes = [3, 4]"));
    for (text, exit) in [(policy, 0), (retiring.as_str(), 10), ("not a policy", 3)] {
        fs::write(away.path().join("current.toml"), text).expect("written");
        expect_exit(&verify(&["--fingerprint", &fingerprint, "--policy", "current.toml"]), exit);
    }
    // Signers that the receipt's own policy retires are discounted before its hash is compared.
    let mut altered = receipt.clone();
    altered["policy"] = retiring.into();
    fs::write(away.path().join("retiring.json"), altered.to_string()).expect("written");
    let said = expect_exit(&elsewhere(away.path(), &["receipt", "verify", "retiring.json"]), 10);
    assert!(said.contains("that are retired"), "{said}");
    expect_exit(&verify(&["--cluster", "nowhere.toml"]), 3);
    let other = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/receipts/cluster.toml");
    expect_exit(&verify(&["--cluster", other]), 10);
    let text = fs::read_to_string(&file).expect("the receipt");
    fs::write(&file, text.replace("wallet hot", "wallet cold")).expect("written");
    let said = expect_exit(&verify(&["--fingerprint", &fingerprint]), 10);
    assert!(said.contains("lines") && !said.contains("cold"), "{said}");

    // The request as an archive record, used in place of the store.
    let line = json!({
        "request_id": id, "state": "released", "signed_intent": hex::encode(prepared.as_bytes()), "approvals": [],
        "signatures": [hex::encode(released.signature())], "signed_tx": hex::encode(released.signed_tx()),
    });
    fs::write(dir.join("requests.jsonl"), format!("{{}}\n{line}\n")).expect("written");
    expect_exit(&get("archived.json", &["--archive", "requests.jsonl"]), 0);

    // With one signer offline, its attestation can only come from its audit log.
    let signer = u16::try_from(released.status().signers[0]).expect("a node");
    let log = format!("node-{signer}/audit");
    let others = released.status().signers[1];
    let told = run_ok(&dir, "receipt verify archived.json");
    assert_eq!(told["attestations"].as_array().expect("a list").len(), 2);
    world.cluster.crash_node(signer).expect("the process was running");
    world.cluster.connected(2).await.expect("two nodes");
    assert!(expect_exit(&get("none.json", &[]), 6).contains("have not answered"));
    let said = expect_exit(&get("copy.json", &["--log", &log]), 0);
    assert!(
        said.contains(&format!("by node-{signer} "))
            && said.contains(&format!("by node-{others} ")),
        "{said}"
    );
    fs::rename(dir.join(&log), dir.join("former")).expect("moved");
    world.cluster.start_node(signer).expect("it starts");
    world.cluster.connected(3).await.expect("three nodes");
    expect_exit(&get("former.json", &["--log", "former"]), 0);
    assert!(!get("none.json", &[]).status.success() && !dir.join("none.json").exists());
}
