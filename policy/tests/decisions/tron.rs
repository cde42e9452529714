//! Tron with a ledger and with restrictions.

use quorate_policy::chain::Address;
use quorate_policy::evaluate::Code;
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::transaction::Scheme;
use quorate_testkit::edit::EditText as _;
use serde_json::Value;

use crate::chains::keys::Local;
use crate::decisions::block_lists::list;
use crate::decisions::restrictions::{SIEM, book, guardian, policy, restrict};
use crate::decisions::support::*;

const CHAIN: &str = "tron:nile";

fn vectors() -> Value {
    serde_json::from_str(include_str!("../../../tests/vectors/tron/transactions.json")).unwrap()
}

fn text() -> String {
    let token = vectors()["token"].to_string();
    let selector = hex::encode(&alloy_primitives::keccak256("deposit(address,uint256)")[..4]);
    let rules = format!(
        "[[rule]]\nid = 'all'\neffect = 'allow'\nmatch = {{}}\n\
         [[rule]]\nid = 'call'\neffect = 'allow'\nmatch = {{ contract = {token}, selector = '0x{selector}' }}\n"
    );
    let kinds =
        "'transfer', 'contract_call', 'resource_delegation', 'trc20_approve', 'trc20_transfer'";
    let text = document(&(rules + &guardian(SIEM))).edit("solana:devnet", CHAIN);
    text.edit("\"transfer\"", kinds).edit("\"100000\"", "\"50000000\"")
}

fn request(name: &str, idempotency_key: &str) -> SignedIntent {
    let raw = hex::decode(vectors()["accepted"][name]["raw"].as_str().unwrap()).unwrap();
    let (chain, idempotency_key) = (CHAIN.to_owned(), idempotency_key.to_owned());
    submit(Intent { chain, idempotency_key, ..intent_of(raw, "svc:payout") })
}

#[test]
fn the_same_bytes_are_signed_once_and_other_bytes_are_another_payment() {
    let (policy, keys) = (installed(&text()), Local::new(Scheme::Ecdsa, 7));
    let mut case = Case::new(&policy);
    assert!(case.spend_with(&keys, &request("trx", "first"), &[]));
    assert_eq!(denied(&case.decide_with(&keys, &request("trx", "second"), &[])), [Code::Conflict]);
    assert!(is_approved(&case.decide_with(&keys, &request("no_timestamp", "third"), &[])));
}

#[test]
fn a_block_list_stops_every_way_to_reach_an_address() {
    let (open, keys) = (book(&text()), Local::new(Scheme::Ecdsa, 7));
    let decide = |book, name| Case::new(policy(book)).decide_with(&keys, &request(name, "a"), &[]);
    let on_tron = Address::parse(vectors()["to"].as_str().unwrap()).unwrap();
    let closed = [on_tron, Address::Ethereum([0xee; 20])].map(|it| restrict(&open, &list(&[it])));
    for name in ["trx", "trc20", "trc20_prefixed", "approve", "call", "vote", "delegate"] {
        assert!(is_approved(&decide(&open, name)), "{name}");
        for book in &closed {
            assert_eq!(denied(&decide(book, name)), [Code::DeniedByRule], "{name}");
        }
    }
    assert!(is_approved(&decide(&closed[0], "undelegate")));
}

#[test]
fn a_listed_evm_address_is_found_in_arguments_and_as_the_owner_of_tokens() {
    let selector = hex::encode(&alloy_primitives::keccak256("deposit(address,uint256)")[..4]);
    let function = "function = 'deposit(address account,uint256 amount)'";
    let open = book(&text().edit(&format!("selector = '0x{selector}'"), function));
    let keys = Local::new(Scheme::Ecdsa, 7);
    let decide =
        |book: &_, name| Case::new(policy(book)).decide_with(&keys, &request(name, "a"), &[]);
    for (name, role) in [("call", "to"), ("trc20_from", "other")] {
        let listed = bitcoin::base58::decode_check(vectors()[role].as_str().unwrap()).unwrap();
        let listed = Address::Ethereum(listed[1..].try_into().unwrap());
        assert!(is_approved(&decide(&open, name)), "{name}");
        let closed = restrict(&open, &list(&[listed]));
        assert_eq!(denied(&decide(&closed, name)), [Code::DeniedByRule], "{name}");
    }
}

#[test]
fn a_higher_fee_allowance_cannot_lift_a_payment_over_a_threshold() {
    let keys = Local::new(Scheme::Ecdsa, 7);
    let passes = |text: &str| {
        is_approved(&Case::new(&installed(text)).decide_with(&keys, &request("trx", "a"), &[]))
    };
    for (matches, allows_more) in [("asset = 'native', amount_over = '5 TRX'", true), ("", false)] {
        let text = text().edit("match = {}", &format!("match = {{ {matches} }}"));
        let [old, new] = [2, 3]
            .map(|trx| text.edit("max_fee", &format!("fee_allowance = '{trx} TRX'\nmax_fee")));
        assert_eq!((passes(&old), passes(&new)), (!allows_more, true));
        assert_needs_schema_3(&old, &new, allows_more);
    }
}
