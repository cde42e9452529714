//! Deposit addresses through a real cluster, the Rust client and the command line.

use std::assert_matches;
use std::fs;

use alloy_primitives::keccak256;
use bitcoin::secp256k1::{
    Message, Secp256k1,
    ecdsa::{RecoverableSignature, RecoveryId},
};
use cli::people;
use ed25519_dalek::{Signature, SigningKey, VerifyingKey};
use quorate_client::{Client, DepositAddresses, Error, Fix, Order, PublicKey, Released};
use quorate_core::{
    group::{self, Point},
    id::{Attempt, Epoch, KeyId, NodeId, PartyIndex, Purpose, SharingId},
    keys::{KeyFacts, KeyGroup, PublicKeyPackage, PublicPoints},
};
use quorate_demo::{
    local::LocalCluster,
    transactions::{TOKEN_GAS, TRANSFER_GAS, erc20_transfer, ethereum},
};
use quorate_founding::sample::{self, SampleAsset, SampleWallet};
use quorate_policy::{
    chain::Address,
    document::{Document, PolicyHash},
    solana::{
        Version,
        build::{self, Instruction},
    },
    statement::{PolicyConsent, Statement},
};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::size;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::{
    verbs::{ok, run},
    world::{PAYEE, WAIT_TIMEOUT, start_cluster},
};

const TOKEN: [u8; 20] = [0x70; 20];
const ETHER: u64 = 1_000_000_000_000_000_000;
const SOL: u64 = 1_000_000_000;
const SWEEPS: u32 = 200;
/// The number of sweeps in flight.
const WORKERS: u32 = 8;
/// The distance between the swept children, which spreads them over the range.
const STRIDE: u32 = 500;

/// Installs two wallets with 100,000 deposit addresses each. `deposits` may pay 1,000 tokens a day,
/// and `sol` one SOL.
async fn install_policy(cluster: &LocalCluster) {
    let key_id = cluster.create_key_of("ecdsa", "ecdsa").await.expect("a key").id;
    let solana_key = cluster.create_key("sol").await.expect("a key").id;
    let solana = SampleWallet::solana("sol", solana_key, ("payee", PAYEE), (SOL, SOL / 2), "1s");
    let asset = |name: String, daily| SampleAsset { name, daily, large: daily / 2 };
    let mut sample = cluster.made().sample.clone();
    sample.wallets.push(SampleWallet { path: "m/0".to_owned(), ..solana });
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
    let text = sample.render().edit("path = \"m/0\"", "path = \"m/0\"\nchildren = \"m/1/0-99999\"");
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

async fn pay(client: &Client, initiator: &SigningKey, order: Order) -> Result<Released, Error> {
    let status = client.submit(&client.prepare(&order, initiator).await?).await?;
    if status.state.has_ended() {
        client.accept(status).await
    } else {
        client.wait(status.id, WAIT_TIMEOUT).await
    }
}

/// Sweeps on Solana, because an Ed25519 signature costs less than half as much as an ECDSA one.
async fn sweep_equal_amounts(client: &Client, initiator: &SigningKey) {
    let deposits = client.deposit_addresses("sol").await.expect("the range");
    let main = client.wallet("sol").await.expect("the wallet").address;
    let main = Address::read(&main).expect("an address");
    let workers = (0..WORKERS).map(|worker| {
        let (client, initiator, deposits) = (client.clone(), initiator.clone(), deposits.clone());
        async move {
            let own = (0..SWEEPS).filter(|n| n % WORKERS == worker).map(|n| n * STRIDE);
            for index in size::sample(own, 12) {
                let child = deposits.address(index).expect("a child");
                let child = Address::read(&child).expect("an address");
                let transfer = [Instruction::transfer(child, main, SOL)];
                let raw = build::message(child, &transfer, [4; 32], Version::V0).expect("valid");
                let selector = format!("sol/{index}");
                let order = Order::new(&selector, raw.clone(), &selector, sample::INITIATOR);
                let released = pay(&client, &initiator, order).await.expect("a sweep");
                let key = VerifyingKey::from_bytes(child.solana().expect("32 bytes"));
                let signature = Signature::from_slice(released.signature()).expect("64 bytes");
                key.expect("a key").verify_strict(&raw, &signature).expect("signed by the child");
            }
        }
    });
    workers.collect::<JoinSet<_>>().join_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hundred_deposit_addresses_are_swept_with_equal_amounts() {
    let (cluster, _dir) = start_cluster().await;
    install_policy(&cluster).await;
    let client = cluster.client("client").await.expect("a client");
    let initiator = people::read_key(&cluster.layout().initiator_key()).expect("the initiator");
    sweep_equal_amounts(&client, &initiator).await;

    // On Ethereum, equal amounts from different children are also equal bytes.
    let deposits = client.deposit_addresses("deposits").await.expect("the range");
    let main = account(&client.wallet("deposits").await.expect("the wallet").address);
    let sweep = ethereum(31_337, 0, TOKEN_GAS, TOKEN, 0, erc20_transfer(main, 730));
    let sweep_from = |index: u32, key: &str| {
        let order = Order::new(format!("deposits/{index}"), sweep.clone(), key, sample::INITIATOR);
        pay(&client, &initiator, order)
    };
    for (index, key) in [(0, "first"), (99_999, "last")] {
        let released = sweep_from(index, key).await.expect("a sweep");
        assert_eq!(released.status().wallet, "deposits");
        let child = account(&deposits.address(index).expect("a child"));
        assert_eq!(sender(&sweep, released.signature()), child);
    }
    let twice = sweep_from(99_999, "twice").await.expect_err("a duplicate");
    assert!(twice.to_string().contains("already submitted"), "{twice}");
    let outside = sweep_from(100_000, "outside").await;
    assert_matches!(outside, Err(Error::Fix(Fix::Malformed { .. })));

    check_command_line(&cluster, &deposits, &sweep);
}

fn check_command_line(cluster: &LocalCluster, deposits: &DepositAddresses, sweep: &[u8]) {
    let dir = cluster.layout().root();
    let run = |line: &str| run(dir, line);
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
    let hash = ok(&run("--json policy show"))["hash"].as_str().expect("a hash").to_owned();
    let csv = run(&format!(
        "key address --wallet deposits --first 99998 --count 5 --csv --state saved.state --policy {hash}"
    ));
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
        "--json policy blocklist import blocked.txt --name test --source test --date 2026-01-01 --out blocked.toml",
    ));
    let denied = run(&format!("{eval} --restriction blocked.toml"));
    let denied: Value = serde_json::from_slice(&denied.stdout).expect("JSON");
    assert_eq!(denied["reasons"][0]["code"], "denied_by_rule", "{denied}");
    assert_eq!(denied["transfers"], verdict["transfers"]);

    // A wallet with a path needs only the key at that path.
    let payment = ethereum(31_337, 1, TRANSFER_GAS, [0xee; 20], 1, Vec::new());
    fs::write(dir.join("pay.tx"), payment).expect("a file");
    ok(&run(&format!("{submit} --tx pay.tx --idempotency-key pay --save pay.intent")));
    let own = ok(&run("--json key address ecdsa --path m/0 --chain ethereum:31337"));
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
    let vectors = include_str!("../vectors/client/deposits.json");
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
