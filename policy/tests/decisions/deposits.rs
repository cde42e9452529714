//! Deposit addresses: child ranges, wallet selectors and sweeps.

mod change;
mod outflows;
mod ranges;
mod solana_and_bitcoin;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{TxKind, U256, keccak256};
use quorate_policy::address;
use quorate_policy::approval::{Approval, Decision};
use quorate_policy::chain::{Address, Asset, Chain, Family};
use quorate_policy::evaluate::explanation::outflow_of;
use quorate_policy::evaluate::{Approved, Code, Verdict};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::message::from_text;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_policy::transaction::{Scheme, WalletKeys as _};
use quorate_testkit::edit::EditText as _;
use quorate_testkit::size::quick_or_full;

use crate::chains::keys::Local;
use crate::decisions::block_lists::list;
use crate::decisions::chains::{OTHER, TOKEN, at, number, word};
use crate::decisions::restrictions::{SIEM, book, guardian, policy, restrict};
use crate::decisions::support::*;

const USDC: u64 = 1_000_000;

fn keys() -> Local {
    Local::new(Scheme::Ecdsa, 45)
}

fn address_at(path: &[u32]) -> [u8; 20] {
    let key = keys().public_key_at(path).unwrap();
    match address::at(Chain::Ethereum(1), Scheme::Ecdsa, &key).unwrap() {
        Address::Ethereum(bytes) => bytes,
        other => panic!("{other}"),
    }
}

fn main_address() -> [u8; 20] {
    address_at(&[60, 45])
}

fn child(index: u32) -> [u8; 20] {
    address_at(&[60, 45, index])
}

/// A policy with 100,000 deposit addresses and one rule that has these further keys.
fn exchange(rule: &str) -> String {
    let (key_id, token) = ("22".repeat(32), Asset::Erc20(TOKEN));
    let text = format!(
        r#"[[wallet]]
id = "deposits"
key_id = "{key_id}"
path = "m/60/45"
children = "m/60/45/0-99999"
chain = "ethereum:1"
kinds = ["transfer", "erc20_transfer", "erc20_approve", "contract_call", "message"]
max_fee = "0.01 ETH"
[[asset]]
chain = "ethereum:1"
asset = "{token}"
name = "USDC"
decimals = 6
[[rule]]
id = "deposits"
effect = "allow"
limits = [
  {{ scope = "wallet", window = "24h", asset = "{token}", max = "1000 USDC" }},
  {{ scope = "wallet", window = "24h", asset = "native", max = "1 ETH" }},
]
{rule}
"#
    );
    document_of(1, None, &[GOVERNANCE, &people(), &text])
}

const LISTED: &str = "match = { wallet = \"deposits\", to = \"allowlist\" }";
const ANYWHERE: &str = "match = { wallet = \"deposits\" }";

fn request(selector: &str, raw_tx: Vec<u8>) -> SignedIntent {
    submit(Intent {
        wallet: selector.to_owned(),
        chain: "ethereum:1".to_owned(),
        key_id: [0x22; 32],
        ..intent_of(raw_tx, "svc:payout")
    })
}

fn transaction(to: [u8; 20], wei: u128, input: Vec<u8>) -> Vec<u8> {
    TxEip1559 {
        chain_id: 1,
        gas_limit: 70_000,
        max_fee_per_gas: 1_000_000_000,
        to: TxKind::Call(to.into()),
        value: U256::from(wei),
        input: input.into(),
        ..TxEip1559::default()
    }
    .encoded_for_signing()
}

fn call(signature: &str, words: &[[u8; 32]]) -> Vec<u8> {
    transaction(TOKEN, 0, [&keccak256(signature)[..4], &words.concat()].concat())
}

fn tokens(to: [u8; 20], usdc: u64) -> Vec<u8> {
    call("transfer(address,uint256)", &[word(to), number(usdc * USDC)])
}

fn approved(verdict: Verdict) -> Box<Approved> {
    match verdict {
        Verdict::Approved(approved) => approved,
        other => panic!("{:?}", sentences(&other)),
    }
}

/// Returns whether limits count nothing but the fee.
fn counts_only_the_fee(approved: &Approved) -> bool {
    matches!(approved.debits(), [fee] if fee.destination.is_none())
}

/// Returns the amounts other than zero that limits count besides the fee.
fn counted_amounts(approved: &Approved) -> Vec<u64> {
    let payments = approved.debits().iter().filter(|debit| debit.destination.is_some());
    payments.map(|debit| debit.amount.to_u64().unwrap()).filter(|amount| *amount > 0).collect()
}

#[test]
fn one_rule_sweeps_equal_amounts_from_children_across_the_range() {
    let policy = installed(&exchange(LISTED));
    let (mut case, keys) = (Case::new(&policy), keys());
    let raw = tokens(main_address(), 730);
    for index in (0..quick_or_full(5_000, 100_000)).step_by(499).chain([99_999]) {
        let sweep = request(&format!("deposits/{index}"), raw.clone());
        let approved = approved(case.decide_with(&keys, &sweep, &[]));
        assert!(counts_only_the_fee(&approved));
        assert_eq!(approved.tasks()[0].path, [60, 45, index]);
        assert_eq!(approved.path(), [60, 45, index]);
        assert!(case.spend_with(&keys, &sweep, &[]));
    }
    let again =
        Intent { idempotency_key: "again".into(), ..request("deposits/499", raw).intent().clone() };
    assert_eq!(denied(&case.decide_with(&keys, &submit(again), &[])), [Code::Conflict]);
}

#[test]
fn a_child_outside_the_range_is_refused_by_name() {
    let text = exchange(ANYWHERE);
    let without = text.edit("children = ", "# ");
    for (text, selector, reason) in [
        (&text, "deposits/100000", "child 100000 is outside the range m/60/45/0-99999"),
        (&text, "deposits/7/to/100000", "child 100000 is outside the range"),
        (&text, "deposits:7", "no wallet deposits:7"),
        (&without, "deposits/7", "wallet deposits has no deposit addresses"),
    ] {
        let sweep = request(selector, tokens(main_address(), 1));
        let verdict = Case::new(&installed(text)).decide_with(&keys(), &sweep, &[]);
        assert_eq!(denied(&verdict), [Code::UnknownWallet]);
        assert!(sentences(&verdict)[0].contains(reason), "{:?}", sentences(&verdict));
    }
}

#[test]
fn payments_to_others_share_the_wallets_limits() {
    let policy = installed(&exchange(ANYWHERE));
    let (mut case, keys) = (Case::new(&policy), keys());
    assert!(case.spend_with(&keys, &request("deposits/1", tokens(OTHER, 600)), &[]));
    for selector in ["deposits/2", "deposits"] {
        let verdict = case.decide_with(&keys, &request(selector, tokens(OTHER, 600)), &[]);
        assert_eq!(denied(&verdict), [Code::Limit]);
    }
    assert!(case.spend_with(&keys, &request("deposits/2", tokens(main_address(), 5_000)), &[]));
}

#[test]
fn a_top_up_counts_and_needs_no_list_entry_for_the_named_child() {
    let policy = installed(&exchange(LISTED));
    let (case, keys) = (Case::new(&policy), keys());
    let funding = transaction(child(7), 500, Vec::new());
    let decide = |selector| case.decide_with(&keys, &request(selector, funding.clone()), &[]);
    for (selector, path) in [("deposits/to/7", &[60, 45][..]), ("deposits/3/to/7", &[60, 45, 3])] {
        let approved = approved(decide(selector));
        assert_eq!(counted_amounts(&approved), [500]);
        assert_eq!(approved.path(), path);

        let above_limit = request(selector, tokens(child(7), 1_001));
        assert_eq!(denied(&case.decide_with(&keys, &above_limit, &[])), [Code::Limit]);
    }
    assert_eq!(denied(&decide("deposits")), [Code::NoRule]);
    assert!(sentences(&decide("deposits/to/8"))[0].contains("no plain transfer to it"));
    let cancellation = request("deposits/to/7", transaction(main_address(), 0, Vec::new()));
    assert!(is_approved(&case.decide_with(&keys, &cancellation, &[])));
}

#[test]
fn allowances_and_other_calls_are_never_sweeps() {
    let policy = installed(&exchange(ANYWHERE));
    let (main, amount) = (word(main_address()), number(5_000 * USDC));
    for raw in [
        call("approve(address,uint256)", &[main, amount]),
        call("transferFrom(address,address,uint256)", &[word(OTHER), main, amount]),
        call("transferFrom(address,address,uint256)", &[word(child(7)), main, amount]),
        transaction(main_address(), 2 * 10_u128.pow(18), vec![1, 2, 3, 4]),
    ] {
        let request = request("deposits/7", raw);
        assert!(!denied(&Case::new(&policy).decide_with(&keys(), &request, &[])).is_empty());
        let outflow = outflow_of(policy.document(), &keys(), &request, NOW);
        assert!(outflow.is_none_or(|outflow| outflow.sweeps.is_empty()));
    }
}

#[test]
fn block_lists_apply_to_sweeps() {
    let open = book(&(exchange(LISTED) + &guardian(SIEM)));
    let closed = restrict(&open, &list(&[at(child(7))]));
    let decide = |selector, to| {
        Case::new(policy(&closed)).decide_with(&keys(), &request(selector, tokens(to, 1)), &[])
    };
    assert!(is_approved(&decide("deposits/8", main_address())));
    assert_eq!(denied(&decide("deposits/7", main_address())), [Code::DeniedByRule]);
    assert_eq!(denied(&decide("deposits/to/7", child(7))), [Code::DeniedByRule]);
}

#[test]
fn a_sweep_needs_its_rules_approvals_and_names_both_addresses() {
    let rule = format!("{LISTED}\nrequire = [{{ group = \"treasury\", min = 1 }}]");
    let policy = installed(&exchange(&rule));
    let (case, keys) = (Case::new(&policy), keys());
    let sweep = request("deposits/7", tokens(main_address(), 730));
    assert!(!needs(&case.decide_with(&keys, &sweep, &[])).is_empty());

    let lines = outflow_of(policy.document(), &keys, &sweep, NOW).unwrap().lines;
    let expected = "730 USDC from deposit address 7 to the wallet's own address";
    assert!(lines.headlines()[0].contains(expected), "{:?}", lines.all());
    let approval = sign(&Statement::Approval(Approval::new(
        common("alice", "laptop", NOW - MINUTE),
        sweep.intent(),
        *policy.hash().as_bytes(),
        Decision::Approve,
        lines.all().to_vec(),
    )));
    let approval = [SignedStatement::decode(&approval.encode()).unwrap()];
    assert!(is_approved(&case.decide_with(&keys, &sweep, &approval)));
    let other_child = request("deposits/8", tokens(main_address(), 730));
    assert!(!is_approved(&case.decide_with(&keys, &other_child, &approval)));
}

#[test]
fn each_child_signs_the_same_message_with_its_own_key() {
    let policy = installed(&exchange("match = { wallet = \"deposits\", kind = \"message\" }"));
    let (mut case, keys) = (Case::new(&policy), keys());
    for index in [1, 2] {
        let message =
            request(&format!("deposits/{index}"), from_text(Family::Ethereum, "reserves"));
        assert_eq!(
            approved(case.decide_with(&keys, &message, &[])).tasks()[0].path,
            [60, 45, index]
        );
        assert!(case.spend_with(&keys, &message, &[]));
    }
}
