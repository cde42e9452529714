//! The payments that docs/reference/policy.md lists, under the rules of the example that follows
//! them there.

use std::path::Path;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_dyn_abi::DynSolValue;
use alloy_primitives::{Address as EthereumAddress, TxKind, U256, keccak256};
use bitcoin::ScriptBuf;
use quorate_policy::chain::{Address, Asset};
use quorate_policy::document::PolicyHash;
use quorate_policy::evaluate::{Explanation, Facts, Fraction, Outline, explain};
use quorate_policy::intent::Intent;
use quorate_policy::solana::build::{self, Instruction, NONCE_ACCOUNT_LAMPORTS, TokenTransfer};
use quorate_policy::solana::{TokenProgram, Version, associated_token_account};
use quorate_policy::transaction::{RootKey, Scheme, WalletKeys};
use quorate_testkit::edit::EditText as _;
use serde_json::Value;

use crate::chains::psbt::{self, Case as Psbt};
use crate::decisions::support::*;

const USDC: &str = "EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";

fn manual() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/policy.md");
    std::fs::read_to_string(path).unwrap()
}

/// Returns the manual's example with test keys for its machines, and without approvals and delays.
fn example() -> String {
    let manual = manual();
    let (_, text) = manual.split_once("```toml\n").unwrap();
    let (text, _) = text.split_once("```").unwrap();
    let document = parse(text);
    let mut text: String = text
        .lines()
        .filter(|line| !line.starts_with("require") && !line.starts_with("delay"))
        .map(|line| format!("{line}\n"))
        .collect();
    for (name, machine) in document.machines() {
        let ours = hex::encode(public(name.as_str(), "key"));
        text = text.edit(&hex::encode(machine.key), &ours);
    }
    text
}

/// Evaluates a transaction of one of the example's wallets.
fn evaluate_example(
    text: &str,
    (wallet, initiator): (&str, &str),
    keys: &dyn WalletKeys,
    raw_tx: Vec<u8>,
) -> Outline {
    let document = parse(text);
    let (_, found) = document.wallets().iter().find(|(id, _)| id.as_str() == wallet).unwrap();
    let intent = submit(Intent {
        wallet: wallet.to_owned(),
        chain: found.chain.to_string(),
        key_id: found.key_id,
        ..intent_of(raw_tx, initiator)
    });
    let ledger = quorate_policy::ledger::Ledger::new();
    let facts = Facts {
        now_ms: NOW,
        first_seen_ms: Some(NOW),
        frozen: false,
        ledger: &ledger.view(intent.digest()),
        share_of_limit: Fraction::WHOLE,
    };
    let hash = PolicyHash::of(text.as_bytes());
    match explain(&document, &hash, keys, &intent, &[], &facts) {
        Explanation::WouldSign { outline, .. } => *outline,
        other => panic!("{wallet}: {other:?}"),
    }
}

/// The listed address of a chain.
fn exchange(text: &str, chain: &str) -> Address {
    let document = parse(text);
    let mut entries = document.addresses().iter();
    entries.find(|entry| entry.chain.to_string() == chain).unwrap().to
}

/// Asserts that exactly one rule allowed the payment, and that the manual's row names it.
fn assert_row(payment: &str, outline: &Outline) {
    let manual = manual();
    let (_, section) = manual.split_once("## One payment of each kind").unwrap();
    let row = section
        .lines()
        .find(|line| line.starts_with(&format!("| {payment} |")))
        .unwrap_or_else(|| panic!("no row for {payment}"));
    let [rule] = outline.rules.as_slice() else {
        panic!("{payment}: {:?}", outline.rules);
    };
    assert!(row.contains(&format!("| `{rule}` |")), "{row}: {rule}");
}

#[test]
fn solana() {
    let text = example();
    let (me, to) = (Address::from_bytes(wallet_key()), exchange(&text, "solana:mainnet"));
    let keys = root(wallet_key());
    let evaluate = |instructions: &[Instruction]| {
        let message = build::message(me, instructions, [4; 32], Version::V0).unwrap();
        evaluate_example(&text, ("sol", "svc:payout"), &keys, message)
    };
    assert_row("SOL", &evaluate(&[Instruction::transfer(me, to, SOL)]));

    let mint = Address::parse(USDC).unwrap();
    let account = |owner| associated_token_account(&owner, &mint, TokenProgram::Token).unwrap();
    let token =
        TokenTransfer { from: account(me), mint, to: account(to), authority: me, decimals: 6 };
    let open = Instruction::open_token_account(me, to, mint, TokenProgram::Token).unwrap();
    let paid = evaluate(&[open, Instruction::token_transfer(&token, 2_500_000)]);
    assert_eq!(paid.transaction.rent.to_string(), "2039280");
    assert_row("USDC to somebody who has none yet", &paid);

    let nonce = Instruction::create_nonce_account(me, "nonce:0", NONCE_ACCOUNT_LAMPORTS).unwrap();
    assert_eq!(NONCE_ACCOUNT_LAMPORTS, 1_447_680);
    assert_row("a nonce account", &evaluate(&nonce));

    // As web3.js makes it, with the wallet and the validator of its corpus.
    let corpus: Value = serde_json::from_str(include_str!("../data/solana/programs.json")).unwrap();
    let cases = corpus["good"].as_array().unwrap();
    let stake = cases.iter().find(|case| case["name"] == "stake, v0").unwrap();
    let bytes = |value: &Value| hex::decode(value.as_str().unwrap()).unwrap();
    let keys = root(bytes(&corpus["wallet"]).try_into().unwrap());
    let validator = stake["expected"]["transfers"][0][3].as_str().unwrap();
    let text = text.edit("ExampLeVaLidator1111111111111111111111111111", validator);
    let staked = evaluate_example(&text, ("sol", "svc:payout"), &keys, bytes(&stake["message"]));
    assert_row("a stake", &staked);
}

#[test]
fn bitcoin() {
    let text = example();
    let Address::Bitcoin(to) = exchange(&text, "bitcoin:mainnet") else {
        panic!("a bitcoin address");
    };
    let output = |satoshi, script| psbt::Output { script, satoshi, hint: None };
    // The wallet of the example is at m/1.
    let mut case = Psbt::new(Scheme::Ecdsa);
    case.base = vec![1];
    case.inputs[0].path = vec![1];
    case.inputs[1].path = vec![1, 0, 9];
    let change = vec![1, 1, 4];
    case.outputs[1].script = psbt::script(&case.keys, &change);
    case.outputs[1].hint = Some(change);
    case.outputs[0] = output(20_000, to.script().to_script());
    for _ in 0..2 {
        case.outputs.push(output(25_000, to.script().to_script()));
    }
    let batch = case.maps(0).write();
    let paid = evaluate_example(&text, ("btc", "svc:payout"), &case.keys, batch);
    assert_eq!(paid.transaction.transfers.len(), 3);
    assert_row("BTC to many at once", &paid);

    case.outputs.truncate(2);
    case.outputs[0] = output(70_000, psbt::unknown_party(1));
    let memo = ScriptBuf::from_hex("6a026869").unwrap();
    case.outputs.push(output(0, memo));
    let swap = evaluate_example(&text, ("btc", "svc:swap"), &case.keys, case.maps(0).write());
    assert_row("BTC with data for the recipient", &swap);
}

#[test]
fn ethereum() {
    let text = example();
    let Address::Ethereum(to) = exchange(&text, "ethereum:1") else {
        panic!("an ethereum address");
    };
    // The point of the secret key 1.
    let point = "0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798";
    let keys = Child(RootKey { scheme: Scheme::Ecdsa, public_key: hex::decode(point).unwrap() });
    let evaluate_as = |initiator: &str, contract: [u8; 20], value: U256, data: Vec<u8>| {
        let transaction = TxEip1559 {
            chain_id: 1,
            nonce: 4,
            gas_limit: 100_000,
            max_fee_per_gas: 50_000_000_000,
            max_priority_fee_per_gas: 1,
            to: TxKind::Call(EthereumAddress::from(contract)),
            value,
            input: data.into(),
            ..TxEip1559::default()
        };
        evaluate_example(&text, ("eth", initiator), &keys, transaction.encoded_for_signing())
    };
    let evaluate = |contract, value, data| evaluate_as("svc:payout", contract, value, data);
    let Asset::Erc20(usdc) =
        Asset::parse("erc20:0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48").unwrap()
    else {
        panic!("a token");
    };
    let word = EthereumAddress::from(to).into_word().0;
    let amount: [u8; 32] = U256::from(2_500_000).to_be_bytes();
    let call = [&keccak256("transfer(address,uint256)")[..4], &word, &amount].concat();
    assert_row("ERC-20 tokens", &evaluate(usdc, U256::ZERO, call));

    let deposit = "deposit(bytes,bytes,bytes,bytes32)";
    let credentials = [&[1], &[0; 11][..], &[0x22; 20]].concat();
    let [key, credentials, signature] =
        [vec![7; 48], credentials, vec![7; 96]].map(DynSolValue::Bytes);
    let root = DynSolValue::FixedBytes([0; 32].into(), 32);
    let arguments = DynSolValue::Tuple(vec![key, credentials, signature, root]);
    let call = [&keccak256(deposit)[..4], &arguments.abi_encode_params()].concat();
    let contract = Address::parse("0x00000000219ab540356cBB839Cbe05303d7705Fa").unwrap();
    let Address::Ethereum(contract) = contract else {
        panic!("a contract");
    };
    let ether = U256::from(1_000_000_000_000_000_000_u64);
    let staked = evaluate_as("svc:staking", contract, ether * U256::from(32), call);
    assert_row("a validator deposit", &staked);
}

/// A key that is the same at every derivation path.
struct Child(RootKey);

impl WalletKeys for Child {
    fn scheme(&self) -> Option<Scheme> {
        self.0.scheme()
    }

    fn public_key_at(&self, _: &[u32]) -> Option<Vec<u8>> {
        Some(self.0.public_key.clone())
    }
}
