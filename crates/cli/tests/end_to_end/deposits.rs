//! Deposit addresses through a real cluster, the Rust client and the command line.

use std::{collections::BTreeSet, fs};

use alloy_primitives::keccak256;
use bitcoin::secp256k1::{
    Message, Secp256k1,
    ecdsa::{RecoverableSignature, RecoveryId},
};
use cli::{
    local::LocalCluster,
    people,
    sample::{self, SampleAsset, SampleWallet},
    transactions::{TOKEN_GAS, TRANSFER_GAS, erc20_transfer, ethereum},
};
use quorate_client::{DepositAddresses, Error, Fix, Order, PublicKey};
use quorate_core::{
    group::{self, Point},
    id::{Attempt, Epoch, KeyId, NodeId, PartyIndex, Purpose, SharingId},
    keys::{KeyFacts, KeyGroup, PublicKeyPackage, PublicPoints},
};
use quorate_policy::{
    chain::Address,
    document::{Document, PolicyHash},
    statement::{PolicyConsent, Statement},
};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::{
    verbs::{ok, quorate},
    world::{WAIT_TIMEOUT, start_cluster},
};

const TOKEN: [u8; 20] = [0x70; 20];
const ETHER: u64 = 1_000_000_000_000_000_000;
const SWEEPS: u32 = 200;
/// The distance between the swept children, which spreads them over the range.
const STRIDE: u32 = 500;

/// Installs a policy whose wallet has 100,000 deposit addresses and may pay 1,000 tokens a day.
async fn install_policy(cluster: &LocalCluster, key_id: [u8; 32]) {
    let asset = |name: String, daily| SampleAsset { name, daily, large: daily / 2 };
    let mut sample = cluster.made().sample.clone();
    sample.wallets.push(SampleWallet {
        id: "deposits".to_owned(),
        key_id,
        path: "m/0".to_owned(),
        chain: "ethereum:31337".to_owned(),
        kinds: vec!["transfer", "erc20_transfer"],
        max_fee: ETHER / 100,
        addresses: vec![("payee".to_owned(), Address::Ethereum([0xee; 20]).to_string())],
        assets: vec![
            asset("native".to_owned(), 10 * ETHER),
            asset(format!("erc20:{}", Address::Ethereum(TOKEN)), 1_000),
        ],
        lock: "1s".to_owned(),
        window: "24h".to_owned(),
    });
    let text =
        sample.render().replace("path = \"m/0\"", "path = \"m/0\"\nchildren = \"m/1/0-99999\"");
    fs::write(cluster.layout().policy(), &text).expect("the policy file");
    let document = Document::parse(text.as_bytes()).expect("a valid policy");
    let consents = sample.people.iter().take(sample.quorum.into()).map(|person| {
        let consent = PolicyConsent {
            common: people::common(cluster.id(), &person.id, sample::CREDENTIAL).expect("a person"),
            policy_id: document.policy_id().to_string(),
            version: document.version(),
            policy: *PolicyHash::of(text.as_bytes()).as_bytes(),
        };
        cluster.sign(&person.id, &Statement::Policy(consent)).expect("a signature")
    });
    let operator = cluster.client("operator").await.expect("an operator");
    operator
        .install_policy(text.as_bytes(), &consents.collect::<Vec<_>>())
        .await
        .expect("installed");
}

fn account(address: &str) -> [u8; 20] {
    address.parse::<alloy_primitives::Address>().expect("an address").into()
}

/// Recovers the signer of an unsigned transaction with libsecp256k1.
fn sender(raw: &[u8], signature: &[u8]) -> [u8; 20] {
    let id = RecoveryId::from_i32(signature[64].into()).expect("a recovery id");
    let signature = RecoverableSignature::from_compact(&signature[..64], id).expect("a signature");
    let digest = Message::from_digest(keccak256(raw).0);
    let key = Secp256k1::new().recover_ecdsa(&digest, &signature).expect("a key");
    keccak256(&key.serialize_uncompressed()[1..])[12..].try_into().expect("20 bytes")
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hundred_deposit_addresses_are_swept_with_equal_bytes() {
    let (cluster, _dir) = start_cluster().await;
    let key = cluster.create_key_of("ecdsa", "ecdsa").await.expect("a key");
    install_policy(&cluster, key.id).await;
    let client = cluster.client("client").await.expect("a client");
    let initiator = people::read_key(&cluster.layout().initiator_key()).expect("the initiator");
    let deposits = client.deposit_addresses("deposits").await.expect("the range");
    let main = account(&client.wallet("deposits").await.expect("the wallet").address);
    let sweep = ethereum(31_337, 0, TOKEN_GAS, TOKEN, 0, erc20_transfer(main, 730));
    let pay = |selector: String, key: String| {
        let (client, initiator) = (client.clone(), initiator.clone());
        let order = Order::new(selector, sweep.clone(), key, sample::INITIATOR);
        async move {
            let prepared = client.prepare(&order, &initiator).await?;
            client.submit(&prepared).await?;
            client.wait(prepared.id(), WAIT_TIMEOUT).await
        }
    };

    let mut senders = BTreeSet::new();
    for batch in (0..SWEEPS).map(|n| n * STRIDE).collect::<Vec<_>>().chunks(8) {
        let payments =
            batch.iter().map(|index| pay(format!("deposits/{index}"), format!("s{index}")));
        for released in payments.collect::<JoinSet<_>>().join_all().await {
            let released = released.expect("a sweep");
            assert_eq!(released.status().wallet, "deposits");
            senders.insert(sender(&sweep, released.signature()));
        }
    }
    let expected = (0..SWEEPS).map(|n| account(&deposits.address(n * STRIDE).expect("a child")));
    assert_eq!(senders, expected.collect());
    let twice = pay("deposits/500".to_owned(), "twice".to_owned()).await.expect_err("a duplicate");
    assert!(twice.to_string().contains("already submitted"), "{twice}");
    let outside = pay("deposits/100000".to_owned(), "outside".to_owned()).await;
    assert!(matches!(outside, Err(Error::Fix(Fix::Malformed { .. }))), "{outside:?}");

    check_command_line(&cluster, &deposits, &sweep);
}

fn check_command_line(cluster: &LocalCluster, deposits: &DepositAddresses, sweep: &[u8]) {
    let dir = cluster.layout().root();
    let run = |line: &str| quorate(dir, &line.split(' ').collect::<Vec<_>>());
    let child = deposits.address(7).expect("a child");
    let funding = ethereum(31_337, 0, TRANSFER_GAS, account(&child), ETHER, Vec::new());
    fs::write(dir.join("fund.tx"), funding).expect("a file");
    fs::write(dir.join("sweep.tx"), sweep).expect("a file");
    let submit = format!(
        "--json request submit --wallet deposits --wait 60 --initiator {} --initiator-key {}",
        sample::INITIATOR,
        cluster.layout().initiator_key().display()
    );
    let funded = ok(&run(&format!("{submit} --to-child 7 --tx fund.tx --idempotency-key fund")));
    assert_eq!((&funded["child"], &funded["to_child"]), (&Value::Null, &json!(7)));
    let swept = ok(&run(&format!(
        "{submit} --child 7 --tx sweep.tx --idempotency-key cli --save 7.intent"
    )));
    let id = swept["request_id"].as_str().expect("an id");
    let listed = ok(&run("--json request list --wallet deposits"));
    assert!(listed.to_string().contains(id), "{listed}");
    ok(&run(&format!("--json receipt get {id} --out 7.json")));
    assert!(ok(&run("--json receipt verify 7.json")).to_string().contains(&child));

    ok(&run("--json cluster save-state --out saved.state"));
    let csv =
        run("key address --wallet deposits --first 99998 --count 5 --csv --state saved.state");
    let row =
        |index| format!("{index},{},m/1/{index}\n", deposits.address(index).expect("a child"));
    assert_eq!(
        String::from_utf8_lossy(&csv.stdout),
        format!("index,address,path\n{}{}", row(99_998), row(99_999))
    );
    assert_eq!(ok(&run("--json key address --wallet deposits"))["addresses"][7]["address"], child);

    let eval = "--json policy eval policy.toml --intent 7.intent";
    let verdict = ok(&run(&format!("{eval} --state saved.state")));
    let transfer = &verdict["transfers"][0];
    assert_eq!((&transfer["from"], &transfer["sweep"]), (&json!(child), &json!(true)));
    assert_eq!(verdict["debits"][0]["amount"], verdict["fee_max"]);
    fs::write(dir.join("blocked.txt"), &child).expect("a file");
    ok(&run(
        "--json blocklist import blocked.txt --name test --source test --date 2026-01-01 --out blocked.toml",
    ));
    let denied = run(&format!("{eval} --restriction blocked.toml"));
    let denied: Value = serde_json::from_slice(&denied.stdout).expect("JSON");
    assert_eq!(denied["reasons"][0]["code"], "denied_by_rule", "{denied}");
    assert_eq!(denied["transfers"], verdict["transfers"]);

    // A wallet with a path needs only the key at that path.
    let payment = ethereum(31_337, 1, TRANSFER_GAS, [0xee; 20], 1, Vec::new());
    fs::write(dir.join("pay.tx"), payment).expect("a file");
    ok(&run(&format!("{submit} --tx pay.tx --idempotency-key pay --save pay.intent")));
    let own = ok(&run("--json key address ecdsa --path m/0 --chain ethereum:1"));
    let key = own["addresses"][0]["public_key"].as_str().expect("a key");
    ok(&run(&format!("--json policy eval policy.toml --intent pay.intent --public-key {key}")));
}

/// Builds the public package of two members with the polynomial `secret * (1 + x)`.
fn package<G: KeyGroup>(purpose: Purpose, key: &Value) -> PublicKey {
    let bytes = |name: &str| hex::decode(key[name].as_str().expect("text")).expect("hexadecimal");
    let facts = KeyFacts {
        key_id: KeyId::from_bytes([7; 32]),
        sharing: SharingId::from_bytes([8; 32]),
        purpose,
        epoch: Epoch(0),
        attempt: Attempt(0),
        threshold: 2,
        chain_code: bytes("root_chain_code").try_into().expect("32 bytes"),
    };
    let group_key = Point::<G>::decode("key", &bytes("root_public_key")).expect("a point");
    let members =
        [(1, 2_u8), (2, 3)].map(|(x, factor)| (PartyIndex::new(x).expect("valid"), factor));
    let nodes = members.map(|(index, factor)| (index, NodeId::from_bytes([factor; 32])));
    let shares = members.map(|(index, factor)| (index, group_key.mul_small_vartime(factor.into())));
    let points = PublicPoints { group_key, verifying_shares: shares.into() };
    let package = PublicKeyPackage::new(facts, nodes.into(), points).expect("a package");
    PublicKey::decode(&package.encode()).expect("a key")
}

#[test]
fn the_rust_client_derives_the_shared_vectors() {
    let vectors = include_str!("../../../../vectors/client/deposits.json");
    let vectors: Value = serde_json::from_str(vectors).expect("JSON");
    for case in vectors["cases"].as_array().expect("cases") {
        let text = |value: &Value| value.as_str().expect("text").to_owned();
        let key = &case["wallet"]["key"];
        let key = match key["scheme"].as_str() {
            Some("ed25519") => package::<group::Ed25519>(Purpose::Ed25519, key),
            Some("bip340") => package::<group::Secp256k1>(Purpose::Bip340, key),
            _ => package::<group::Secp256k1>(Purpose::Ecdsa, key),
        };
        let (chain, range) = (text(&case["wallet"]["chain"]), text(&case["range"]));
        let deposits = DepositAddresses::new(key, &chain, &range).expect("a range");
        for (index, address) in case["addresses"].as_object().expect("addresses") {
            assert_eq!(deposits.address(index.parse().expect("an index")), Ok(text(address)));
        }
        for index in case["outside"].as_array().expect("indices") {
            let index = serde_json::from_value(index.clone()).expect("an index");
            assert!(deposits.address(index).is_err());
        }
    }
}
