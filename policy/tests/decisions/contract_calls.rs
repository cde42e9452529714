//! Rules for contract calls. The calldata comes from alloy's encoder, and the main rules from
//! docs/guides/contract-calls.md.

mod block_lists;
mod embedded;
mod functions;
mod nesting;
mod policies;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_dyn_abi::{DynSolType, DynSolValue};
use alloy_primitives::{TxKind, U256, hex, keccak256};
use quorate_policy::chain::{Address, Asset};
use quorate_policy::evaluate::{Outline, Verdict};
use quorate_policy::intent::SignedIntent;
use quorate_testkit::edit::EditText as _;

use crate::decisions::block_lists::list;
use crate::decisions::messages::{KINDS, ask, text_with};
use crate::decisions::restrictions::{SIEM, book, guardian, policy, restrict};
use crate::decisions::support::*;

/// The address of the secret key 1.
const WALLET: Address = Address::Ethereum(hex!("7E5F4552091A69125d5DfCb7b8C2659029395Bdf"));
/// The entry of the allow-list.
const DESK: Address = Address::Ethereum([0xde; 20]);
const UNKNOWN_PARTY: Address = Address::Ethereum([0x51; 20]);
const BLOCKED: Address = Address::Ethereum(hex!("2E1D428A1A102b152ad9104DD679817eCbF0206A"));
const CONTRACT: Address = Address::Ethereum([0xc0; 20]);
const SAFE: Address = Address::Ethereum([0x5a; 20]);
const ZERO: Address = Address::Ethereum([0; 20]);
const DISPERSE: Address = Address::Ethereum(hex!("D152f549545093347A162Dce210e7293f1452150"));
const USDC_BYTES: [u8; 20] = hex!("A0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48");
const USDC: Address = Address::Ethereum(USDC_BYTES);
const USDC_ASSET: Asset = Asset::Erc20(USDC_BYTES);

const EXEC: &str =
    "execTransaction(address,uint256,bytes,uint8,uint256,uint256,uint256,address,address,bytes)";
const APPROVAL: &str = "require = [{ group = 'risk', min = 1 }]";

/// Returns the rules of the guide.
fn guide() -> String {
    let text = include_str!("../../../docs/guides/contract-calls.md");
    let blocks = text.split("```toml\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    blocks.collect::<String>().edit("\"desk\"", "\"eth\"")
}

fn allow(id: &str, matches: &str, rest: &str) -> String {
    format!("[[rule]]\nid = '{id}'\neffect = 'allow'\nmatch = {{ {matches} }}\n{rest}\n")
}

fn deny(matches: &str) -> String {
    format!("[[rule]]\nid = 'no'\neffect = 'deny'\nmatch = {{ {matches} }}\n")
}

/// Returns the keys that name a function by its selector.
fn by_selector(contract: Address, function: &str) -> String {
    format!("contract = '{contract}', selector = '0x{}'", hex::encode(&keccak256(function)[..4]))
}

/// Returns a rule that defines a function of [`CONTRACT`].
fn define(function: &str, more: &str, transfers: &str) -> String {
    let matches = format!("contract = '{CONTRACT}', function = '{function}'{more}");
    allow("defined", &matches, &format!("transfers = [{transfers}]"))
}

fn bytes_of(address: Address) -> [u8; 20] {
    let Address::Ethereum(bytes) = address else { panic!("{address}") };
    bytes
}

fn padded(address: Address) -> String {
    format!("0x{:0>64}", hex::encode(bytes_of(address)))
}

/// Encodes a call from a canonical signature and its arguments, separated by commas.
fn encode(function: &str, arguments: &str) -> Vec<u8> {
    let types: DynSolType = function.trim_start_matches(char::is_alphanumeric).parse().unwrap();
    let values: DynSolValue = types.coerce_str(&format!("({arguments})")).unwrap();
    [&keccak256(function)[..4], &values.abi_encode_params()].concat()
}

fn transaction(to: TxKind, value: u64, input: Vec<u8>) -> SignedIntent {
    let transaction = TxEip1559 {
        chain_id: 1,
        gas_limit: 1_000_000,
        max_fee_per_gas: 1,
        to,
        value: U256::from(value),
        input: input.into(),
        ..TxEip1559::default()
    };
    ask(transaction.encoded_for_signing(), "call")
}

fn call(to: Address, value: u64, input: Vec<u8>) -> SignedIntent {
    transaction(TxKind::Call(bytes_of(to).into()), value, input)
}

/// Has [`SAFE`] make a call.
fn through_safe(to: Address, input: &[u8]) -> SignedIntent {
    let arguments = format!("{to}, 0, 0x{}, 0, 0, 0, 0, {ZERO}, {ZERO}, 0x01", hex::encode(input));
    call(SAFE, 0, encode(EXEC, &arguments))
}

fn disperse(token: Address, recipients: &[Address], values: &[u64]) -> Vec<u8> {
    let recipients: Vec<String> = recipients.iter().map(Address::to_string).collect();
    let arguments = format!("{token}, [{}], {values:?}", recipients.join(", "));
    encode("disperseToken(address,address[],uint256[])", &arguments)
}

/// Decides for a wallet with these kinds, while these addresses are on a block list.
fn decide_as(kinds: &str, rules: &str, blocked: &[Address], intent: &SignedIntent) -> Verdict {
    let book = restrict(&book(&(text_with(kinds, rules) + &guardian(SIEM))), &list(blocked));
    Case::new(policy(&book)).decide_with(&keys(), intent, &[])
}

fn decide(rules: &str, intent: &SignedIntent) -> Verdict {
    decide_as(KINDS, rules, &[BLOCKED], intent)
}

#[track_caller]
fn approved(verdict: Verdict) -> Outline {
    match verdict {
        Verdict::Approved(approved) => approved.outline().clone(),
        other => panic!("{:?}", sentences(&other)),
    }
}

#[track_caller]
fn assert_denied(verdict: &Verdict, expected: &str) {
    denied(verdict);
    let reasons = sentences(verdict).join("\n");
    assert!(reasons.contains(expected), "{reasons}");
}

/// Returns the counted transfers, without the fee.
fn counted(outline: &Outline) -> Vec<(Address, Asset, u64)> {
    let debits = outline.debits.iter();
    debits.filter_map(|it| Some((it.destination?, it.asset, it.amount.to_u64().unwrap()))).collect()
}
