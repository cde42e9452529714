//! Typed data whose domain lacks a verifying contract or a chain id, and version 2 of its summary.

use quorate_policy::amount::Amount;
use quorate_policy::chain::Kind;
use quorate_policy::context::SummaryVersion;
use quorate_policy::evaluate::Code;
use quorate_policy::governance::{Change, classify};
use quorate_policy::intent::SignedIntent;
use quorate_policy::message::from_text;
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use crate::decisions::accounts::{
    DESK, TOKEN, UNKNOWN_PARTY, assert_hashed_like_alloy, decide,
    decide_with_unknown_party_blocked, decode, decoded, limited, refusal, request, typed_data,
};
use crate::decisions::messages::{KINDS, ask, text_with, typed};
use crate::decisions::support::*;

const VOTE_RULE: &str = "domain = 'snapshot', type = 'Vote'";

fn vote_in(domain: &Value) -> Value {
    typed_data("Vote(string reason,uint32 choice)", domain, &json!({"reason": "yes", "choice": 1}))
}

fn salted(chain_id: u64) -> Value {
    json!({"name": "USD Coin", "verifyingContract": TOKEN, "salt": format!("0x{chain_id:064x}")})
}

fn permit(domain: &Value, value: u64) -> SignedIntent {
    request(&typed_data(
        "Permit(address owner,address spender,uint256 value,uint256 nonce,uint256 deadline)",
        domain,
        &json!({"owner": DESK, "spender": DESK, "value": value, "nonce": 0, "deadline": 1}),
    ))
}

#[test]
fn unbound_typed_data_needs_a_rule_that_names_its_domain() {
    let (no_contract, no_chain) = ("bound to no contract", "bound to no chain");
    let contract = format!("contract = '{TOKEN}', ");
    let mut with_salt = salted(1);
    with_salt["name"] = json!("snapshot");
    for (domain, contract_key, warnings) in [
        (json!({"name": "snapshot", "version": "0.1.4"}), "", &[no_contract, no_chain][..]),
        (json!({"name": "snapshot", "chainId": 1}), "", &[no_contract]),
        (json!({"name": "snapshot", "verifyingContract": TOKEN}), &contract, &[no_chain]),
        (with_salt, &contract, &[]),
    ] {
        let data = vote_in(&domain);
        let intent = request(&data);
        let shown = decoded("", &intent);
        assert_hashed_like_alloy(&shown, &data);
        let text = shown.rendering.join("\n");
        assert!(text.contains("field reason: \"yes\""), "{text}");
        for warning in [no_contract, no_chain] {
            assert_eq!(text.contains(warning), warnings.contains(&warning), "{text}");
        }
        assert!(decode("", &intent, SummaryVersion::V1).is_err());

        // The suggested rule is sufficient.
        let remedy = sentences(&decide("", &intent)).remove(0);
        let (_, suggested) = remedy.trim_end_matches('}').split_once('{').unwrap();
        assert!(is_approved(&decide(&limited("r", suggested), &intent)), "{remedy}");
        let other_contract = if contract_key.is_empty() { contract.as_str() } else { "" };
        for matches in [
            "to = 'any'".to_owned(),
            "kind = 'typed_data'".to_owned(),
            format!("{contract}type = 'Vote'"),
            format!("{contract_key}domain = 'Snapshot', type = 'Vote'"),
            format!("{contract_key}domain = 'snapshot', type = 'Proposal'"),
            format!("{contract_key}{VOTE_RULE}, fields = {{ choice = '2' }}"),
            format!("{other_contract}{VOTE_RULE}"),
        ] {
            let verdict = decide(&limited("r", &matches), &intent);
            assert_eq!(denied(&verdict), [Code::NoRule], "{domain} under {matches}");
        }
    }
}

#[test]
fn a_deny_rule_need_not_name_the_domain() {
    let allow = limited("r", &format!("contract = '{TOKEN}', domain = 'USD Coin', type = 'Vote'"));
    let intent = request(&vote_in(&salted(1)));
    assert!(is_approved(&decide(&allow, &intent)));
    let deny = format!(
        "[[rule]]\nid = 'no'\neffect = 'deny'\nmatch = {{ contract = '{TOKEN}', type = 'Vote' }}\n"
    );
    assert_eq!(denied(&decide(&(allow + &deny), &intent)), [Code::DeniedByRule]);
}

#[test]
fn a_salted_permit_is_an_allowance() {
    let transfer = &decoded("", &permit(&salted(1), 100)).transfers[0];
    assert_eq!((transfer.kind, transfer.amount), (Kind::Erc20Approve, Amount::from_u64(100)));
    for matches in ["to = 'allowlist'".to_owned(), format!("contract = '{TOKEN}', type = 'Permit'")]
    {
        let rule = limited("r", &matches);
        assert!(is_approved(&decide(&rule, &permit(&salted(1), 1_000))));
        assert_eq!(denied(&decide(&rule, &permit(&salted(1), 1_001))), [Code::Limit]);
    }
}

#[test]
fn a_salted_transfer_is_counted_and_needs_its_domain() {
    let authorize = |value: u64| {
        request(&typed_data(
            "TransferWithAuthorization(address from,address to,uint256 value,uint256 validAfter,uint256 validBefore,bytes32 nonce)",
            &salted(1),
            &json!({
                "from": DESK, "to": DESK, "value": value, "validAfter": 0, "validBefore": 1,
                "nonce": format!("0x{:064x}", 1),
            }),
        ))
    };
    let general = limited("general", "to = 'allowlist'");
    assert_eq!(denied(&decide(&general, &authorize(1))), [Code::NoRule]);
    let both = format!(
        "{general}[[rule]]\nid = 'salted'\neffect = 'allow'\n\
         match = {{ contract = '{TOKEN}', domain = 'USD Coin', type = 'TransferWithAuthorization' }}\n"
    );
    assert!(is_approved(&decide(&both, &authorize(1_000))));
    assert_eq!(denied(&decide(&both, &authorize(1_001))), [Code::Limit]);
}

#[test]
fn domains_that_no_rule_can_allow_are_refused() {
    let zksync = json!({"name": "zkSync", "version": "2", "chainId": 1});
    let salted_safe = typed("safe", |data| {
        data["domain"] = salted(1);
        data["types"].as_object_mut().unwrap().remove("EIP712Domain");
    });
    for (intent, expected) in [
        (permit(&salted(137), 1), "for chain id 137"),
        (request(&vote_in(&salted(137))), "for chain id 137"),
        (permit(&json!({"name": "USD Coin", "verifyingContract": TOKEN}), 1), "names no chain id"),
        (permit(&json!({"name": "USD Coin", "chainId": 1}), 1), "names no verifying contract"),
        (salted_safe, "names no chain id"),
        (request(&vote_in(&json!({"chainId": 1}))), "has no name"),
        (request(&vote_in(&zksync)), "zkSync transaction (type 113)"),
    ] {
        let error = refusal("", &intent).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn naming_another_domain_is_a_loosening() {
    let document = |matches: &str| {
        let rule = format!("[[rule]]\nid = 'r'\neffect = 'allow'\nmatch = {{ {matches} }}\n");
        parse(&text_with(KINDS, &rule))
    };
    let change = |old: &str, new: &str| classify(&document(old), &document(new)).change;
    let both = "domain = ['snapshot', 'other'], type = 'Vote'";
    assert_eq!(change(VOTE_RULE, both), Change::Loosen);
    assert_eq!(change(both, VOTE_RULE), Change::Tighten);
    let plain = format!("contract = '{TOKEN}', type = 'Vote'");
    let named = format!("contract = '{TOKEN}', {VOTE_RULE}");
    assert_eq!(change(&plain, &named), Change::Loosen);
    assert_eq!(change(&named, &plain), Change::Loosen);
    // Dropping the limit of a rule that still matches.
    let with_limit = parse(&text_with(KINDS, &limited("r", VOTE_RULE)));
    assert_eq!(classify(&with_limit, &document(VOTE_RULE)).change, Change::Loosen);
}

#[test]
fn block_lists_see_addresses_in_strings_bytes_and_texts() {
    let rules = limited("vote", VOTE_RULE) + &limited("text", "kind = 'message'");
    let with_field = |kind: &str, value: String| {
        let domain = json!({"name": "snapshot"});
        request(&typed_data(&format!("Vote({kind} value)"), &domain, &json!({"value": value})))
    };
    let digits = UNKNOWN_PARTY.trim_start_matches("0x");
    for intent in [
        with_field("string", format!("pay {UNKNOWN_PARTY}, please")),
        with_field("bytes", format!("0x01020304{digits:0>64}")),
        with_field("bytes32", format!("0x{digits:0>64}")),
        with_field("uint256", UNKNOWN_PARTY.to_owned()),
        ask(
            from_text(quorate_policy::chain::Family::Ethereum, &format!("pay {UNKNOWN_PARTY}")),
            "text",
        ),
    ] {
        assert!(is_approved(&decide(&rules, &intent)));
        assert_eq!(
            denied(&decide_with_unknown_party_blocked(&rules, &intent)),
            [Code::DeniedByRule]
        );
    }
}

#[test]
fn a_permit2_expiration_of_zero_means_the_current_block() {
    let intent =
        typed("permit2_single", |data| data["message"]["details"]["expiration"] = json!(0));
    let line = |version| decode("", &intent, version).unwrap().rendering.remove(0);
    assert!(line(SummaryVersion::V1).contains("until 1970-01-01T00:00:00Z"));
    assert!(line(SummaryVersion::V2).contains("only in the block that includes it"));
}

#[test]
fn a_safe_pays_in_the_coin_of_its_chain() {
    let document = parse(&text_with(KINDS, "").edit("ethereum:1", "ethereum:56"));
    let wallet = document.wallets().values().next().unwrap();
    let intent = typed("safe", |data| data["domain"]["chainId"] = json!(56));
    for (version, coin) in [(SummaryVersion::V1, "(1 ETH)"), (SummaryVersion::V2, "(1 BNB)")] {
        let keys = keys();
        let decoded = quorate_policy::decode::request::decode_request(
            &document,
            wallet,
            intent.intent(),
            &keys,
            version,
        );
        let lines = decoded.unwrap().rendering;
        assert!(lines[1].contains(coin), "{lines:?}");
    }
}
