//! Rules for message signing: matching, field constraints and limits.

use std::fs;
use std::path::Path;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{Address as EthereumAddress, TxKind, U256, keccak256};
use quorate_policy::chain::{Address, Asset, Family};
use quorate_policy::document::Document;
use quorate_policy::evaluate::{Code, Verdict};
use quorate_policy::governance::{Change, Installed, classify};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::lint::{Lint, lint};
use quorate_policy::message::from_text;
use serde_json::{Value, json};

use crate::decisions::support::*;

const DESK: [u8; 20] = [0xde; 20];
const TOKEN: &str = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
const MAIL: &str = "0xCcCCccccCCCCcCCCCCCcCcCccCcCCCcCcccccccC";
const SAFE: &str = "0x41675C099F32341bf84BFc5382aF534df5C7461a";
const FEE: u64 = 1_000_000;

pub(crate) fn text_with(kinds: &str, rules: &str) -> String {
    let wallet = format!(
        "[[wallet]]\nid = \"eth\"\nkey_id = \"{}\"\nchain = \"ethereum:1\"\nkinds = [{kinds}]\nmax_fee = \"{FEE}\"\n",
        "22".repeat(32)
    );
    let list = format!(
        "[[address]]\nlabel = \"desk\"\nchain = \"ethereum:1\"\nto = \"{}\"\nassets = [\"native\", \"erc20:{TOKEN}\"]\nadded = \"2026-11-01T00:00:00Z\"\nusable_after = \"2026-11-02T00:00:00Z\"\n",
        Address::Ethereum(DESK)
    );
    document_of(1, None, &[GOVERNANCE, &people(), &wallet, &list, rules])
}

pub(crate) const KINDS: &str = "\"transfer\", \"erc20_transfer\", \"erc20_approve\", \"contract_call\", \"message\", \"typed_data\"";

fn allow(matches: &str) -> String {
    format!("[[rule]]\nid = \"r\"\neffect = \"allow\"\nmatch = {{ {matches} }}\n")
}

fn with(rules: &str) -> Installed {
    installed(&text_with(KINDS, rules))
}

pub(crate) fn ask(raw: Vec<u8>, name: &str) -> SignedIntent {
    submit(Intent {
        wallet: "eth".to_owned(),
        chain: "ethereum:1".to_owned(),
        key_id: [0x22; 32],
        idempotency_key: name.to_owned(),
        ..intent_of(raw, "svc:payout")
    })
}

fn text(text: &str) -> SignedIntent {
    ask(from_text(Family::Ethereum, text), text)
}

/// Typed data that other libraries wrote, with a change.
pub(crate) fn typed(name: &str, change: impl Fn(&mut Value)) -> SignedIntent {
    let vectors: Value = serde_json::from_str(include_str!("../data/messages.json")).unwrap();
    let mut data = vectors["typed"][name]["data"].clone();
    data["domain"]["chainId"] = json!(1);
    change(&mut data);
    ask(data.to_string().into_bytes(), name)
}

fn decide(policy: &Installed, intent: &SignedIntent) -> Verdict {
    Case::new(policy).decide_with(&keys(), intent, &[])
}

#[test]
fn a_text_is_signed_where_a_rule_names_the_kind() {
    let proof = text("This address is ours.");
    let open = with(&allow("wallet = \"eth\", to = \"any\""));
    let refused = decide(&open, &proof);
    assert_eq!(denied(&refused), [Code::NoRule]);
    assert_eq!(
        sentences(&refused),
        [
            "no rule lets svc:payout have wallet eth sign a text; to allow it, add a rule with match = { wallet = \"eth\", kind = \"message\" }"
        ]
    );
    let named = allow("wallet = \"eth\", kind = \"message\"");
    assert!(is_approved(&decide(&with(&named), &proof)));
    // The rule above is the one that the remedy suggests.
    let wallet = installed(&text_with("\"transfer\"", &named));
    let refused = decide(&wallet, &proof);
    assert_eq!(denied(&refused), [Code::KindNotAllowed]);
    assert!(
        sentences(&refused)[0]
            .ends_with("\"message\" must be added to the wallet's kinds to allow it")
    );

    let denies = format!(
        "{named}[[rule]]\nid = \"no\"\neffect = \"deny\"\nmatch = {{ wallet = \"eth\" }}\n"
    );
    assert_eq!(denied(&decide(&with(&denies), &proof)), [Code::DeniedByRule]);
}

#[test]
fn a96_a_message_may_be_requested_twice_but_a_transaction_may_not() {
    let policy = with(&allow("wallet = \"eth\", kind = [\"message\", \"transfer\"]"));
    let raw = from_text(Family::Ethereum, "Sign in");
    let mut case = Case::new(&policy);
    for name in ["first", "second"] {
        assert!(case.spend_with(&keys(), &ask(raw.clone(), name), &[]), "{name}");
    }
    let payment = TxEip1559 {
        chain_id: 1,
        gas_limit: 21_000,
        to: TxKind::Call(EthereumAddress::from(DESK)),
        ..TxEip1559::default()
    }
    .encoded_for_signing();
    assert!(case.spend_with(&keys(), &ask(payment.clone(), "third"), &[]));
    let again = case.decide_with(&keys(), &ask(payment, "fourth"), &[]);
    assert_eq!(denied(&again), [Code::Conflict]);
}

#[test]
fn typed_data_is_signed_where_a_rule_names_contract_and_type() {
    let mail = typed("mail", |_| {});
    let open = with(&allow("wallet = \"eth\", to = \"any\""));
    let refused = decide(&open, &mail);
    assert_eq!(
        sentences(&refused),
        [format!(
            "no rule lets svc:payout have wallet eth sign typed data Mail for {MAIL}; to allow it, add a rule with match = {{ wallet = \"eth\", contract = \"{MAIL}\", type = \"Mail\" }}"
        )]
    );
    let named = format!("contract = \"{MAIL}\", type = \"Mail\"");
    assert!(is_approved(&decide(&with(&allow(&named)), &mail)));
    assert!(is_approved(&decide(&with(&allow(&format!("{named}, kind = \"typed_data\""))), &mail)));
    for other in [
        format!("contract = \"{TOKEN}\", type = \"Mail\""),
        format!("contract = \"{MAIL}\", type = \"Letter\""),
        "kind = \"typed_data\"".to_owned(),
        "kind = \"message\"".to_owned(),
    ] {
        let refused = decide(&with(&allow(&other)), &mail);
        assert_eq!(denied(&refused), [Code::NoRule], "{other}");
    }
    // Such a rule matches only typed data.
    assert_eq!(denied(&decide(&with(&allow(&named)), &text("Mail"))), [Code::NoRule]);
    let deny = format!(
        "{}[[rule]]\nid = \"no\"\neffect = \"deny\"\nmatch = {{ {named} }}\n",
        allow(&named)
    );
    assert_eq!(denied(&decide(&with(&deny), &mail)), [Code::DeniedByRule]);
}

#[test]
fn field_constraints_are_enforced() {
    let order = |amounts: &[u64], to: &str| {
        let (amounts, to) = (amounts.to_vec(), to.to_owned());
        typed("mail", move |data| {
            data["types"]["Mail"] =
                json!([{"name": "from", "type": "Person"}, {"name": "lots", "type": "Lot[]"}]);
            data["types"]["Lot"] =
                json!([{"name": "amount", "type": "int64"}, {"name": "to", "type": "address"}]);
            let lots = amounts.iter().map(|amount| json!({"amount": amount.to_string(), "to": to}));
            let message = data["message"].as_object_mut().unwrap();
            message.insert("lots".to_owned(), lots.collect());
            message.retain(|name, _| name == "from" || name == "lots");
        })
    };
    let fields = format!(
        "{{ \"from.name\" = [\"Cow\", \"Bob\"], \"lots.amount\" = {{ max = \"100\" }}, \"lots.to\" = \"{}\" }}",
        Address::Ethereum(DESK)
    );
    let policy =
        with(&allow(&format!("contract = \"{MAIL}\", type = \"Mail\", fields = {fields}")));
    let desk = Address::Ethereum(DESK).to_string();
    assert!(is_approved(&decide(&policy, &order(&[100, 1], &desk))));
    assert!(is_approved(&decide(&policy, &order(&[100], &desk.to_lowercase()))));
    for refused in [
        order(&[1, 101], &desk),
        order(&[1], TOKEN),
        // An empty list or a missing field does not satisfy the constraint.
        order(&[], &desk),
        typed("mail", |_| {}),
    ] {
        assert_eq!(denied(&decide(&policy, &refused)), [Code::NoRule]);
    }
}

#[test]
fn a102_a_permit_counts_against_the_limit_like_an_allowance() {
    let asset = Asset::parse(&format!("erc20:{TOKEN}")).unwrap();
    let policy = with(&format!(
        "{}limits = [{{ scope = \"wallet\", window = \"24h\", asset = \"{asset}\", max = \"1000\" }}]\n",
        allow(&format!("wallet = \"eth\", asset = \"{asset}\""))
    ));
    let approve = |amount: u64| {
        let words = [EthereumAddress::from(DESK).into_word().0, U256::from(amount).to_be_bytes()];
        let data = [&keccak256("approve(address,uint256)")[..4], &words.concat()].concat();
        let transaction = TxEip1559 {
            chain_id: 1,
            gas_limit: 60_000,
            to: TxKind::Call(TOKEN.parse().unwrap()),
            input: data.into(),
            ..TxEip1559::default()
        };
        ask(transaction.encoded_for_signing(), "approve")
    };
    let mut case = Case::new(&policy);
    assert!(case.spend_with(&keys(), &typed("permit", |_| {}), &[]));
    let verdict = case.decide_with(&keys(), &approve(401), &[]);
    assert_eq!(denied(&verdict), [Code::Limit]);
    assert!(case.spend_with(&keys(), &approve(400), &[]));
    for name in ["permit2_single", "permit2_transfer"] {
        let verdict = case.decide_with(&keys(), &typed(name, |_| {}), &[]);
        assert_eq!(denied(&verdict), [Code::Limit], "{name}");
    }
}

#[test]
fn a_safe_transaction_follows_the_same_rules_as_a_direct_one() {
    let pay = |to: &str, data: &str| {
        let (to, data) = (to.to_owned(), data.to_owned());
        typed("safe", move |all| {
            all["message"]["to"] = json!(to);
            all["message"]["data"] = json!(data);
        })
    };
    let desk = Address::Ethereum(DESK).to_string();
    let limit = "limits = [{ scope = \"wallet\", window = \"24h\", asset = \"native\", max = \"1500000000000000000\" }]\n";
    let listed = with(&format!("{}{limit}", allow("wallet = \"eth\", to = \"allowlist\"")));
    assert_eq!(denied(&decide(&listed, &pay(TOKEN, "0x"))), [Code::NoRule]);
    let mut case = Case::new(&listed);
    assert!(case.spend_with(&keys(), &pay(&desk, "0x"), &[]));
    let next = typed("safe", |all| {
        all["message"]["to"] = json!(desk);
        all["message"]["nonce"] = json!("8");
    });
    assert_eq!(denied(&case.decide_with(&keys(), &next, &[])), [Code::Limit]);

    // A rule for one specific Safe.
    let one = |safe: &str| {
        with(&allow(&format!("contract = \"{safe}\", type = \"SafeTx\", to = \"allowlist\"")))
    };
    assert!(is_approved(&decide(&one(SAFE), &pay(&desk, "0x"))));
    assert_eq!(denied(&decide(&one(MAIL), &pay(&desk, "0x"))), [Code::NoRule]);
    assert_eq!(denied(&decide(&one(SAFE), &pay(TOKEN, "0x"))), [Code::NoRule]);
    // A call of unknown effect needs the same rule as it does outside a Safe.
    let call = pay(&desk, "0x01020304");
    assert_eq!(denied(&decide(&one(SAFE), &call)), [Code::NoRule]);
    let named = with(&allow(&format!("contract = \"{desk}\", selector = \"0x01020304\"")));
    assert!(is_approved(&decide(&named, &call)));
}

#[test]
fn widening_a_message_rule_loosens_and_narrowing_it_tightens() {
    let rule = |matches: &str| parse(&text_with(KINDS, &allow(matches)));
    let change = |old: &str, new: &str| classify(&rule(old), &rule(new)).change;
    let named = format!("contract = \"{MAIL}\", type = \"Mail\"");
    let at_most = |max: u32| format!("{named}, fields = {{ amount = {{ max = \"{max}\" }} }}");
    let one_of = |names: &str| format!("{named}, fields = {{ to = [{names}] }}");
    for (old, new) in [
        // A rule without kinds lets no text through.
        ("wallet = \"eth\"", "wallet = \"eth\", kind = \"message\""),
        ("wallet = \"eth\"", named.as_str()),
        (&at_most(10), &at_most(11)),
        (&at_most(10), &named),
        (&one_of("\"a\""), &one_of("\"a\", \"b\"")),
        (&one_of("\"a\""), &at_most(1)),
        (&named, &format!("contract = \"{MAIL}\", type = [\"Mail\", \"Letter\"]")),
    ] {
        assert_eq!(change(old, new), Change::Loosen, "{old} to {new}");
    }
    for (old, new) in [
        (&at_most(10), &at_most(9)),
        (&named, &at_most(9)),
        (&one_of("\"a\", \"b\""), &one_of("\"a\"")),
        (&named, &named),
    ] {
        assert_eq!(change(old, new), Change::Tighten, "{old} to {new}");
    }
}

#[test]
fn lints_cover_message_rules() {
    let said = |rule: &str| -> Vec<Lint> {
        let document = parse(&text_with(KINDS, rule));
        let all = lint(&document, None).into_iter();
        let about = all.filter(|warning| warning.rule.is_some());
        about.map(|warning| warning.lint).collect()
    };
    let named = format!("contract = \"{MAIL}\", type = \"Mail\"");
    assert_eq!(said(&allow("kind = \"message\"")), []);
    assert!(said(&allow("kind = \"typed_data\"")).contains(&Lint::RuleNeverMatches));
    assert!(said(&allow(&named)).contains(&Lint::CallNotCounted));
}

/// The manual's example rules for messages are valid.
#[test]
fn the_manuals_rules_for_messages_hold() {
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/policy.md");
    let manual = fs::read_to_string(manual).unwrap();
    let (_, section) = manual.split_once("\n## Messages\n").unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    let (_, rules) = section.split_once("```\n").unwrap();
    let (rules, _) = rules.split_once("```").unwrap();
    let text = text_with(KINDS, rules);
    let document =
        Document::parse(text.as_bytes()).unwrap_or_else(|error| panic!("{error}\n{text}"));
    let names: Vec<&str> = document.rules().iter().map(|rule| rule.id.as_str()).collect();
    assert_eq!(names, ["safe", "permit", "proof"]);
}
