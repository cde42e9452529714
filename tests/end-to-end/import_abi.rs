//! `policy import-abi`: its rules parse, and allow the calls that they are drafted for.

use std::fs;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{TxKind, U256};
use ed25519_dalek::SigningKey;
use quorate_policy::{
    document::{Document, PolicyHash},
    evaluate::{Explanation, Facts, Fraction, explain},
    intent::{Intent, SignedIntent},
    ledger::Ledger,
    transaction::{RootKey, Scheme},
};
use serde_json::{Value, json};

use crate::verbs::{ok, run_json};

const TOKEN: &str = "0x1111111111111111111111111111111111111111";
const PAYEE: &str = "0x2222222222222222222222222222222222222222";
const CONTRACT: &str = "0x3333333333333333333333333333333333333333";
const UNLISTED: &str = "0x4444444444444444444444444444444444444444";
/// The generator of secp256k1.
const PUBLIC_KEY: &str = "0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798";
/// 2026-12-01T00:00:00Z.
const NOW: u64 = 1_796_083_200_000;

fn backend() -> SigningKey {
    SigningKey::from_bytes(&[2; 32])
}

/// A policy whose wallet may pay 1,000 units of the token at a time, once a rule names a function.
fn policy(kinds: &str) -> String {
    let key = |seed| hex::encode(SigningKey::from_bytes(&[seed; 32]).verifying_key().as_bytes());
    let quorum = r#"quorum = [{ group = "desk", min = 1 }]"#;
    format!(
        r#"schema = 5
policy_id = "p"
version = 1
cluster_id = "c"
not_before = "2026-11-01T00:00:00Z"
governance = {{ tighten = {{ {quorum} }}, loosen = {{ {quorum}, delay = "1h" }}, freeze = {{ any_of = ["desk"] }}, unfreeze = {{ {quorum}, delay = "1h" }} }}
person = [{{ id = "alice", groups = ["desk"], credential = [{{ id = "key", kind = "ed25519", key = "{}" }}] }}]
machine = [{{ id = "backend", key = "{}" }}]
wallet = [{{ id = "hot", key_id = "{}", chain = "ethereum:8453", kinds = [{kinds}], max_fee = "1000000" }}]
address = [{{ label = "payee", chain = "ethereum:8453", to = "{PAYEE}", assets = ["erc20:{TOKEN}"], added = "2026-11-01T00:00:00Z", usable_after = "2026-11-01T00:00:00Z" }}]

[[rule]]
id = "limit"
effect = "allow"
match = {{ wallet = "hot", to = "allowlist" }}
limits = [{{ scope = "tx", asset = "erc20:{TOKEN}", max = "1000" }}]
"#,
        key(1),
        key(2),
        "33".repeat(32),
    )
}

/// Evaluates a call whose arguments are given as 32-byte words. Returns the reasons of a denial.
fn denial(policy: &str, selector: &str, words: &[&str]) -> Option<String> {
    let words = words.iter().flat_map(|it| it.parse::<U256>().expect(it).to_be_bytes::<32>());
    let input = Vec::from_iter(hex::decode(selector).expect("digits").into_iter().chain(words));
    let tx = TxEip1559 {
        chain_id: 8453,
        gas_limit: 100_000,
        max_fee_per_gas: 1,
        to: TxKind::Call(CONTRACT.parse().expect("an address")),
        input: input.into(),
        ..TxEip1559::default()
    };
    let intent = Intent {
        cluster_id: "c".to_owned(),
        key_id: [0x33; 32],
        wallet: "hot".to_owned(),
        chain: "ethereum:8453".to_owned(),
        raw_tx: tx.encoded_for_signing(),
        initiator: "backend".to_owned(),
        idempotency_key: "one".to_owned(),
        created_ms: NOW,
        expires_ms: NOW + 1_000,
        note: String::new(),
    };
    let signed = SignedIntent::sign(intent, &backend()).expect("a valid intent");
    let document = Document::parse(policy.as_bytes()).expect(policy);
    let keys = RootKey { scheme: Scheme::Ecdsa, public_key: hex::decode(PUBLIC_KEY).expect("hex") };
    let ledger = Ledger::new();
    let facts = Facts {
        now_ms: NOW,
        first_seen_ms: None,
        frozen: false,
        ledger: &ledger.view(signed.digest()),
        share_of_limit: Fraction::WHOLE,
    };
    match explain(&document, &PolicyHash::of(policy.as_bytes()), &keys, &signed, &[], &facts) {
        Explanation::WouldSign { .. } => None,
        other => Some(format!("{other:?}")),
    }
}

struct Folder(tempfile::TempDir);

impl Folder {
    fn with(file: &Value) -> Self {
        let folder = Self(tempfile::tempdir().expect("a temporary directory"));
        folder.write("in.json", &file.to_string());
        folder
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).expect("written");
    }

    fn run(&self, flags: &str) -> std::process::Output {
        run_json(self.0.path(), &format!("policy import-abi in.json --wallet hot {flags}"))
    }

    /// Returns the printed rules.
    #[track_caller]
    fn rules(&self, flags: &str) -> String {
        ok(&self.run(flags))["toml"].as_str().expect("TOML").to_owned()
    }

    #[track_caller]
    fn refuses(&self, flags: &str, message: &str) {
        let output = self.run(flags);
        assert!(!output.status.success());
        assert!(String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
    }
}

fn function(name: &str, mutability: &str, inputs: &[(&str, &str)]) -> Value {
    let inputs = inputs.iter().map(|(kind, name)| json!({"type": kind, "name": name}));
    let inputs = Value::from_iter(inputs);
    json!({"type": "function", "name": name, "inputs": inputs, "outputs": [], "stateMutability": mutability})
}

fn abi() -> Value {
    let batch = [("address", "token"), ("address[]", "recipients"), ("uint256[]", "values")];
    let members = json!([{"type": "address", "name": "to"}, {"type": "uint256", "name": "amount"}]);
    let mut pay = function("pay", "nonpayable", &[("tuple[]", "payments"), ("bytes", "")]);
    pay["inputs"][0]["components"] = members;
    json!([
        function("disperseToken", "nonpayable", &batch),
        pay,
        function("transfer", "nonpayable", &[("address", "to"), ("uint256", "amount")]),
        function("balanceOf", "view", &[("address", "owner")]),
        {"type": "event", "name": "Paid", "inputs": [], "anonymous": false},
    ])
}

/// `disperseToken` with one recipient. The selectors in this file are from eth-utils.
fn disperse(policy: &str, to: &str, amount: &str) -> Option<String> {
    denial(policy, "c73a2d60", &[TOKEN, "96", "160", "1", to, "1", amount])
}

#[test]
fn rules_from_an_abi_allow_the_call_within_limits() {
    let flags = format!("--contract {CONTRACT} --token {TOKEN}");
    let rules = Folder::with(&abi()).rules(&flags);
    for wrapped in [
        json!({"contractName": "Disperse", "abi": abi(), "bytecode": "0x"}),
        json!({"status": "1", "message": "OK", "result": abi().to_string()}),
        json!({"status": "1", "result": [{"ABI": abi().to_string()}]}),
    ] {
        assert_eq!(Folder::with(&wrapped).rules(&flags), rules);
    }
    assert_eq!(rules.matches("# REVIEW: transfers is guessed").count(), 2, "{rules}");
    assert!(rules.contains("# skipped transfer: ") && !rules.contains("balanceOf"), "{rules}");

    let before = policy(r#""erc20_transfer", "contract_call""#);
    assert!(disperse(&before, PAYEE, "1000").is_some());
    let after = before + &rules;
    assert_eq!(disperse(&after, PAYEE, "1000"), None);
    assert!(disperse(&after, PAYEE, "1001").is_some());
    assert!(disperse(&after, UNLISTED, "1").is_some());
    let pay = |amount| denial(&after, "448e8f92", &["64", "160", "1", PAYEE, amount, "0"]);
    assert!(pay("1000").is_none() && pay("1001").is_some());
}

#[test]
fn a_draft_gets_the_named_rules_and_their_kinds() {
    let folder = Folder::with(&abi());
    folder.write("draft.toml", &policy("\"transfer\""));
    let flags = format!("--contract {CONTRACT} --draft draft.toml");
    folder.refuses(&flags, "--function");
    let flags = flags + " --function disperseToken";
    // With the new kind, the existing rule would allow plain token transfers.
    folder.refuses(&flags, "--widen-existing-rules");
    let reply = ok(&folder.run(&format!("{flags} --widen-existing-rules")));
    assert!(reply["notes"].to_string().contains("review rule hot-dispersetoken"), "{reply}");
    let draft = fs::read_to_string(folder.0.path().join("draft.toml")).expect("the draft");
    assert!(draft.contains("# REVIEW: ") && !draft.contains("payments"), "{draft}");
    assert_eq!(disperse(&draft, PAYEE, "1000"), None);
    folder.refuses(&flags, "rule hot-dispersetoken already names it");
}

#[test]
fn a_descriptor_supplies_deployments_tokens_and_constraints() {
    let key = "supply(address a, uint256 b, address c, uint16 code)";
    let common = json!({"display": {
        "definitions": {"amount": {"format": "tokenAmount", "params": {"tokenPath": "#.a"}}},
        "formats": {key: {"fields": [
            {"path": "b", "$ref": "$.display.definitions.amount"},
            {"path": "c", "label": "Beneficiary", "format": "addressName"},
            {"path": "code", "format": "raw", "visible": {"mustMatch": [0]}},
        ]}},
    }});
    let by_chain = json!({"map": "$.metadata.maps.token", "keyPath": "@.chainId"});
    let mut descriptor = json!({
        "$schema": "erc7730-v2.schema.json", "includes": "common.json",
        "context": {"contract": {"deployments": [
            {"chainId": 1, "address": UNLISTED}, {"chainId": 8453, "address": CONTRACT},
        ]}},
        "metadata": {"constants": {"code": "0x07"}, "maps": {"token": {"values": {"8453": TOKEN}}}},
        "display": {"formats": {
            key: {"fields": [{"path": "code", "visible": {"mustMatch": ["$.metadata.constants.code"]}}]},
            "stake((uint256 size)[] parts,bytes route)": {"fields": [
                {"path": "parts.[]", "fields": [
                    {"path": "size", "format": "tokenAmount", "params": {"token": by_chain}},
                ]},
                {"path": "route.[0:20]", "format": "addressName"},
            ]},
        }},
    });
    let folder = Folder::with(&descriptor);
    folder.write("common.json", &common.to_string());
    folder.refuses("", "ethereum:1, ethereum:8453");
    folder.refuses("--chain ethereum:10", "no deployment on ethereum:10");
    let rules = folder.rules("--chain ethereum:8453");
    let stake =
        format!(r#"{{ to = "@contract", asset = "erc20:{TOKEN}", amount = "parts.size" }}"#);
    assert!(rules.contains(&stake) && rules.contains("route.[0:20] is not a whole"), "{rules}");
    let policy = policy("\"erc20_transfer\", \"contract_call\"") + &rules;
    let supply = |amount, code| denial(&policy, "617ba037", &[TOKEN, amount, PAYEE, code]);
    assert_eq!(supply("1000", "7"), None);
    assert!(supply("1001", "7").is_some() && supply("1000", "0").is_some());

    for (include, message) in [("in.json", "in a circle"), ("https://a.example/b.json", "download")]
    {
        descriptor["includes"] = include.into();
        Folder::with(&descriptor).refuses("--chain ethereum:8453", message);
    }
}

#[test]
fn roles_do_not_hide_the_recipient_or_the_asset() {
    let (amount, token, to) = (("uint256", "amount"), ("address", "token"), ("address", "to"));
    let rule = |name, mutability, inputs: &[(&str, &str)], flags: &str| {
        Folder::with(&json!([function(name, mutability, inputs)]))
            .rules(&format!("--contract {CONTRACT} {flags}"))
    };
    let has = |rules: String, text: &str| assert!(rules.contains(text), "{rules}");
    let with_token = format!("--token {TOKEN}");

    let deposit = rule("depositFor", "nonpayable", &[("address", "account"), token, amount], "");
    has(deposit, r#"{ to = "account", token = "token", amount = "amount" }"#);
    let behalf = ("address", "onBehalfOf");
    has(rule("borrow", "nonpayable", &[token, amount, behalf], ""), "it pays the caller");
    has(rule("borrow", "nonpayable", &[token, amount, behalf, to], ""), r#"{ to = "to", "#);

    // A bridge is payable for its fee, and its amount is in a token.
    let bridge = |flags| rule("bridge", "payable", &[to, amount, ("uint256", "chainId")], flags);
    has(bridge(""), r#"{ to = "to", asset = "native", amount = "@value" }"#);
    has(bridge(&with_token), &format!(r#"asset = "erc20:{TOKEN}", amount = "amount""#));
    has(bridge(""), "any value is allowed for chainId");
    let batch = [("address[]", "recipients"), ("uint256[]", "values")];
    for (name, flags) in [("disperseEther", with_token.as_str()), ("multisend", "")] {
        has(rule(name, "payable", &batch, flags), r#"asset = "native", amount = "values""#);
    }
}

#[test]
fn unclear_roles_are_reported_and_names_stay_text() {
    let hostile = "x\"\n[[rule]]\nid = \"\u{1b}[2J\u{202e}";
    let amounts = [("address", "token"), ("uint256", "amountA"), ("uint256", "amountB")];
    let rules = Folder::with(&json!([
        function("split", "nonpayable", &amounts),
        function("split", "nonpayable", &[("uint256", "a$"), ("bool", "b"), ("bool", "b")]),
        function(hostile, "nonpayable", &[]),
        function("named", "nonpayable", &[("address", hostile)]),
        function("typed", "nonpayable", &[("uint256 a,address", "b")]),
    ]))
    .rules(&format!("--contract {CONTRACT}"));
    assert!(rules.contains("several arguments could be the amount: amountA, amountB"), "{rules}");
    assert!(rules.contains("split(uint256 arg0,bool b,bool arg2)"), "{rules}");
    assert!(rules.chars().all(|c| matches!(c, '\n' | ' '..='~')) && !rules.contains("transfers ="));
    let policy = policy("\"erc20_transfer\", \"contract_call\"") + &rules;
    assert_eq!(Document::parse(policy.as_bytes()).expect("a valid policy").rules().len(), 3);

    let unverified = json!({"status": "0", "result": "Contract source code not verified"});
    Folder::with(&unverified).refuses(&format!("--contract {CONTRACT}"), "not verified");
}

#[test]
fn references_cannot_expand_a_descriptor_beyond_the_file_limit() {
    let fields = vec![json!({"$ref": "$.long"}); 200];
    let descriptor = json!({
        "long": {"path": "a.".repeat(50_000)},
        "display": {"formats": {"f(uint8 a)": {"fields": fields}}},
    });
    let flags = format!("--contract {CONTRACT} --chain ethereum:1");
    Folder::with(&descriptor).refuses(&flags, "references expand to over");
}

/// Evaluates `execTransactionFromModule` with a transfer of the token.
fn pay_as_module(policy: &str, amount: u64, operation: &str) -> Option<String> {
    let data = format!("a9059cbb{:0>64}{amount:064x}{:056}", &PAYEE[2..], 0);
    let words = [0, 64, 128].map(|start| format!("0x{}", &data[start..start + 64]));
    let [first, second, third] = words.each_ref().map(String::as_str);
    denial(policy, "468721a7", &[TOKEN, "0", "128", operation, "68", first, second, third])
}

#[test]
fn an_embedded_call_is_decoded_or_cannot_pass() {
    let flags = format!("--contract {CONTRACT} --token {TOKEN}");
    let folder = |text: &str| Folder::with(&json!([format!("function {text}")]));

    let module = "execTransactionFromModule(address to,uint256 value,bytes data,uint8 operation)";
    let policy = policy(r#""erc20_transfer", "contract_call""#) + &folder(module).rules(&flags);
    assert_eq!(pay_as_module(&policy, 1000, "0"), None);
    assert!(pay_as_module(&policy, 1001, "0").is_some());
    assert!(pay_as_module(&policy, 1, "1").is_some());

    for (function, expected) in [
        ("run(address,uint256,bytes,uint8)", r#"data = "arg2", operation = "arg3""#),
        ("multicall(uint256 deadline,bytes[] data)", r#"{ to = "@contract", asset = "native""#),
        ("executeBatch((address to,uint256 value,bytes data)[] all)", r#"data = "all.data""#),
        ("transferAndCall(address to,uint256 value,bytes data)", r#"{ "data" = ["0x"] }"#),
        ("send(uint256 amount,bytes message,bytes signature)", r#"{ "message" = ["0x"] }"#),
    ] {
        let rules = folder(function).rules(&flags);
        assert!(rules.contains(expected), "{rules}");
    }

    // DSProxy, Multicall3, MultiSend, ERC-7579, ERC-725X, Sequence, Instadapp and other layouts.
    for function in [
        "execute(address _target,bytes _data)",
        "run(address,bytes)",
        "aggregate3((address target,bool allowFailure,bytes callData)[] calls)",
        "multiSend(bytes transactions)",
        "execute(bytes32 mode,bytes executionCalldata)",
        "execute(uint256 operationType,address target,uint256 value,bytes data)",
        "selfExecute((bool delegateCall,address target,uint256 value,bytes data)[] txs)",
        "cast(address[] _targets,bytes[] _datas,address _origin)",
        "call(address target,uint256 value,bytes data)",
        "execute(address to,uint256 value,bytes data,uint256 mode)",
        "execute(address to,uint256 value,bytes data,bool useDelegate)",
    ] {
        folder(function).refuses(&flags, "may hold a call or a delegate call");
    }
    folder(module).refuses("--contract TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t", "on this chain");
}
