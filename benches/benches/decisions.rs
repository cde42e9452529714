//! Benchmarks the policy decision for each signature of a Bitcoin payment, with and without caching
//! of the decoded transaction, the cost of budgets, the comparison of two large policies, a payment
//! under a small and a large address book, and ABI decoding.
//!
//! `cargo bench -p benches -F service --bench decisions` measures and prints a table; with `--
//! --test` everything runs once; further words select rows by name, as in `-- "400 inputs"`.
#![expect(clippy::print_stdout, reason = "the benchmark prints its results")]
#![expect(clippy::expect_used, clippy::panic, reason = "a benchmark should stop on any failure")]

#[path = "decisions/abi.rs"]
mod abi;
#[path = "decisions/address_book.rs"]
mod address_book;
#[path = "decisions/budgets.rs"]
mod budgets;
#[path = "address_book/fixture.rs"]
mod fixture;
#[path = "decisions/policies.rs"]
mod policies;

use std::time::Duration;

use benches::{Contestant, Effort, Filter, compare, timed};
use bitcoin::{
    Amount, OutPoint, Psbt, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Txid, Witness,
    XOnlyPublicKey, absolute,
    bip32::{ChildNumber, DerivationPath, Fingerprint},
    hashes::Hash as _,
    transaction::Version,
};
use ed25519_dalek::SigningKey;
use quorate_core::{id::Purpose, keys::PublicKeyPackage, testing::Simulator};
use quorate_policy::{
    address,
    chain::{Address, Chain, Network},
    document::{Document, PolicyHash},
    evaluate::{Explanation, Facts, Fraction, explain},
    intent::{Intent, SignedIntent},
    ledger::Ledger,
    transaction::{Memory, Scheme, WalletKeys},
};
use quorate_proto::convert::wallet_keys::PackageKeys;

const CHAIN: Chain = Chain::Bitcoin(Network::Regtest);
/// 2026-12-01T00:00:00Z.
const NOW: u64 = 1_796_083_200_000;
const COIN: u64 = 100_000;
const FEE: u64 = 50_000;

fn main() {
    let (effort, filter) =
        (Effort::from_args(std::env::args()), Filter::from_args(std::env::args()));
    let mut simulator = Simulator::start(Purpose::Bip340, 2, 3, 1);
    simulator.run();
    let key = simulator.output(1).share.public();
    println!("median CPU time of one thread, and ratio to the first column");
    for inputs in [2, 40, 400] {
        let name = format!("a payment with {inputs} inputs");
        if filter.admits(&name) {
            println!("{}", compare(name, effort, contestants(key, inputs)));
        }
    }
    budgets::run(effort, &filter, key);
    policies::run(effort, &filter, &document(key));
    address_book::run(effort, &filter);
    abi::run(effort, &filter);
}

fn contestants(key: &PublicKeyPackage, inputs: u32) -> Vec<Contestant<'_>> {
    let (text, signed) = (document(key), request(key, inputs));
    let decide = move |keys: &dyn WalletKeys| time_decision(&text, keys, &signed);
    let (memory, again) = (Memory::default(), decide.clone());
    vec![
        ("read anew", Box::new(move || decide(&PackageKeys(key)))),
        ("remembered", Box::new(move || again(&PackageKeys(key).remembering(&memory)))),
    ]
}

/// Measures the decision on a request that a policy allows.
fn time_decision(text: &str, keys: &dyn WalletKeys, signed: &SignedIntent) -> Duration {
    let document = Document::parse(text.as_bytes()).expect("a policy");
    let signed = signed.clone();
    let ledger = Ledger::new();
    let facts = Facts {
        now_ms: NOW,
        first_seen_ms: None,
        frozen: false,
        ledger: &ledger.view(signed.digest()),
        share_of_limit: Fraction::WHOLE,
    };
    let hash = PolicyHash::of(text.as_bytes());
    let (decision, took) = timed(|| explain(&document, &hash, keys, &signed, &[], &facts));
    match decision {
        Explanation::WouldSign { .. } => took,
        other => panic!("{other:?}"),
    }
}

fn signer() -> SigningKey {
    SigningKey::from_bytes(&[2; 32])
}

fn document(key: &PublicKeyPackage) -> String {
    let quorum = "{ quorum = [{ group = \"desk\", min = 1 }], delay = \"1h\" }";
    format!(
        r#"schema = 1
policy_id = "p"
version = 1
cluster_id = "c"
not_before = "2026-11-01T00:00:00Z"
governance = {{ tighten = {{ quorum = [{{ group = "desk", min = 1 }}] }}, loosen = {quorum}, freeze = {{ any_of = ["desk"] }}, unfreeze = {quorum} }}
[[person]]
id = "alice"
groups = ["desk"]
credential = [{{ id = "laptop", kind = "ed25519", key = "{}" }}]
[[machine]]
id = "svc:payout"
key = "{}"
[[wallet]]
id = "btc"
key_id = "{}"
path = "m/0"
chain = "{CHAIN}"
kinds = ["transfer"]
max_fee = "{FEE}"
[[rule]]
id = "pay"
effect = "allow"
match = {{ wallet = "btc" }}
limits = [{{ scope = "wallet", window = "24h", asset = "native", max = "100000000000" }}]
"#,
        hex::encode(SigningKey::from_bytes(&[1; 32]).verifying_key().as_bytes()),
        hex::encode(signer().verifying_key().as_bytes()),
        hex::encode(key.key_id().as_bytes()),
    )
}

/// Builds a request with `inputs` inputs, each at its own address, like an exchange's deposits.
fn request(key: &PublicKeyPackage, inputs: u32) -> SignedIntent {
    let intent = Intent {
        cluster_id: "c".to_owned(),
        key_id: *key.key_id().as_bytes(),
        wallet: "btc".to_owned(),
        chain: CHAIN.to_string(),
        raw_tx: psbt(key, inputs).serialize(),
        initiator: "svc:payout".to_owned(),
        idempotency_key: "one".to_owned(),
        created_ms: NOW,
        expires_ms: NOW.saturating_add(3_600_000),
        note: String::new(),
    };
    SignedIntent::sign(intent, &signer()).expect("an intent")
}

fn psbt(key: &PublicKeyPackage, inputs: u32) -> Psbt {
    let steps = |number| [0, 0, number];
    let public = |number: u32| {
        let key = PackageKeys(key).public_key_at(&steps(number));
        key.expect("a child key")
    };
    let input = |vout| TxIn {
        previous_output: OutPoint::new(Txid::from_byte_array([7; 32]), vout),
        script_sig: ScriptBuf::new(),
        sequence: Sequence::ENABLE_RBF_NO_LOCKTIME,
        witness: Witness::new(),
    };
    let output = |script_pubkey, satoshi| TxOut { value: Amount::from_sat(satoshi), script_pubkey };
    let all = COIN.saturating_mul(inputs.into());
    let payee = ScriptBuf::new_p2wsh(&bitcoin::WScriptHash::from_byte_array([9; 32]));
    let mut psbt = Psbt::from_unsigned_tx(Transaction {
        version: Version::TWO,
        lock_time: absolute::LockTime::ZERO,
        input: (0..inputs).map(input).collect(),
        output: vec![output(payee, all.saturating_sub(FEE))],
    })
    .expect("an unsigned transaction");
    for (input, number) in psbt.inputs.iter_mut().zip(0..) {
        let key = public(number);
        let address = address::at(CHAIN, Scheme::Bip340, &key).expect("an address");
        let Address::Bitcoin(address) = address else { panic!("{address} is on another chain") };
        input.witness_utxo = Some(output(address.script().to_script(), COIN));
        let internal = XOnlyPublicKey::from_slice(key.get(1..).unwrap_or_default());
        let path: Vec<ChildNumber> =
            steps(number).map(|index| ChildNumber::Normal { index }).into();
        let source = (Fingerprint::default(), DerivationPath::from(path));
        input.tap_key_origins.insert(internal.expect("a point"), (Vec::new(), source));
    }
    psbt
}
