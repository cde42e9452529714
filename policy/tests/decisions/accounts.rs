//! Safes and ERC-4337 smart accounts. Alloy encodes the calls and hashes the typed data.

#![expect(clippy::string_slice, reason = "signatures and hexadecimal digits are ASCII")]

use std::assert_matches;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_dyn_abi::{DynSolType, TypedData};
use alloy_primitives::{TxKind, U256, keccak256};
use quorate_policy::amount::Amount;
use quorate_policy::chain::Kind;
use quorate_policy::compare::compare;
use quorate_policy::context::SummaryVersion;
use quorate_policy::decode::request::decode_request;
use quorate_policy::document::Document;
use quorate_policy::ethereum::EvmRefusal;
use quorate_policy::ethereum::accounts::AccountError;
use quorate_policy::evaluate::{Code, Verdict};
use quorate_policy::governance::Change;
use quorate_policy::intent::SignedIntent;
use quorate_policy::lint::lint;
use quorate_policy::message::typed::find;
use quorate_policy::reading::summary::Summary;
use quorate_policy::transaction::{DecodeError, Transaction};
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use crate::decisions::block_lists::list;
use crate::decisions::messages::{KINDS, ask, text_with};
use crate::decisions::restrictions::{SIEM, book, guardian, policy, restrict};
use crate::decisions::support::*;

pub(crate) const DESK: &str = "0xdededededededededededededededededededede";
pub(crate) const TOKEN: &str = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
pub(crate) const UNKNOWN_PARTY: &str = "0x9999999999999999999999999999999999999999";
const ZERO: &str = "0x0000000000000000000000000000000000000000";
const SAFE: &str = "0x1111111111111111111111111111111111111111";
const ACCOUNT: &str = "0x2222222222222222222222222222222222222222";
const FACTORY: &str = "0x3333333333333333333333333333333333333333";
const ENTRY_POINT: &str = "0x4337084D9E255Ff0702461CF8895CE9E3b5Ff108";
const MULTI_SEND: &str = "0x9641d764fc13c8B624c04430C7356C1C7C8102e2";
/// The gas limits of [`operation`] add up to 600, at 10 wei each.
const GAS_COST: u64 = 6_000;

/// Encodes a call from its signature and its comma-separated arguments.
fn encode(signature: &str, arguments: &str) -> String {
    let types = DynSolType::parse(&signature[signature.find('(').unwrap()..]).unwrap();
    let encoded = types.coerce_str(&format!("({arguments})")).unwrap().abi_encode_params();
    format!("0x{}{}", hex::encode(&keccak256(signature)[..4]), hex::encode(encoded))
}

fn transfer(to: &str, amount: u64) -> String {
    encode("transfer(address,uint256)", &format!("{to},{amount}"))
}

fn transaction(to: &str, value: u64, data: &str) -> SignedIntent {
    let transaction = TxEip1559 {
        chain_id: 1,
        gas_limit: 100_000,
        to: TxKind::Call(to.parse().unwrap()),
        value: U256::from(value),
        input: data.parse().unwrap(),
        ..TxEip1559::default()
    };
    ask(transaction.encoded_for_signing(), "transaction")
}

/// Builds typed data with one struct, given as its `encodeType` string.
pub(crate) fn typed_data(encoded_type: &str, domain: &Value, message: &Value) -> Value {
    let (name, fields) = encoded_type.trim_end_matches(')').split_once('(').unwrap();
    let fields = fields.split(',').map(|field| field.split_once(' ').unwrap());
    let fields: Value = fields.map(|(kind, name)| json!({"name": name, "type": kind})).collect();
    json!({"types": {name: fields}, "primaryType": name, "domain": domain, "message": message})
}

pub(crate) fn request(data: &Value) -> SignedIntent {
    ask(data.to_string().into_bytes(), "typed data")
}

pub(crate) fn decode(
    rules: &str,
    intent: &SignedIntent,
    version: SummaryVersion,
) -> Result<Transaction, DecodeError> {
    let document = parse(&text_with(KINDS, rules));
    let wallet = document.wallets().values().next().unwrap();
    decode_request(&document, wallet, intent.intent(), &keys(), version)
}

pub(crate) fn decoded(rules: &str, intent: &SignedIntent) -> Transaction {
    decode(rules, intent, SummaryVersion::V2).unwrap_or_else(|error| panic!("{error}"))
}

pub(crate) fn refusal(rules: &str, intent: &SignedIntent) -> DecodeError {
    decode(rules, intent, SummaryVersion::V2).unwrap_err()
}

pub(crate) fn decide(rules: &str, intent: &SignedIntent) -> Verdict {
    Case::new(&installed(&text_with(KINDS, rules))).decide_with(&keys(), intent, &[])
}

pub(crate) fn decide_with_unknown_party_blocked(rules: &str, intent: &SignedIntent) -> Verdict {
    let open = book(&(text_with(KINDS, rules) + &guardian(SIEM)));
    let closed = restrict(&open, &list(&[quorate_policy::chain::Address::Ethereum([0x99; 20])]));
    Case::new(policy(&closed)).decide_with(&keys(), intent, &[])
}

pub(crate) fn assert_hashed_like_alloy(decoded: &Transaction, data: &Value) {
    let expected = serde_json::from_value::<TypedData>(data.clone()).unwrap();
    assert_eq!(keccak256(&decoded.tasks[0].message), expected.eip712_signing_hash().unwrap());
}

/// Returns an allow rule with a limit of 1,000 base units of the token per day.
pub(crate) fn limited(id: &str, matches: &str) -> String {
    format!(
        "[[rule]]\nid = '{id}'\neffect = 'allow'\nmatch = {{ {matches} }}\n\
         limits = [{{ scope = 'wallet', window = '24h', asset = 'erc20:{TOKEN}', max = '1000' }}]\n"
    )
}

fn to_allow_list() -> String {
    limited("listed", "to = 'allowlist'")
}

/// One Safe transaction as typed data and as a call.
fn safe_forms(to: &str, value: u64, data: &str, operation: u8, gas_price: u8) -> [SignedIntent; 2] {
    let confirmation = typed_data(
        "SafeTx(address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 baseGas,uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce)",
        &json!({"chainId": 1, "verifyingContract": SAFE}),
        &json!({
            "to": to, "value": value, "data": data, "operation": operation, "safeTxGas": 0,
            "baseGas": 0, "gasPrice": gas_price, "gasToken": ZERO, "refundReceiver": ZERO, "nonce": 7,
        }),
    );
    let call = exec_transaction(to, value, data, operation, gas_price);
    [request(&confirmation), transaction(SAFE, 0, &call)]
}

fn exec_transaction(to: &str, value: u64, data: &str, operation: u8, gas_price: u8) -> String {
    encode(
        "execTransaction(address,uint256,bytes,uint8,uint256,uint256,uint256,address,address,bytes)",
        &format!(
            "{to},{value},{data},{operation},0,0,{gas_price},{ZERO},{ZERO},0x{}",
            "01".repeat(65)
        ),
    )
}

/// Encodes a Safe batch from operations, targets and calldata.
fn multi_send(calls: impl IntoIterator<Item = (u8, &'static str, String)>) -> String {
    let entry = |(operation, to, data): (u8, &str, String)| {
        format!("{operation:02x}{}{:064x}{:064x}{}", &to[2..], 0, data.len() / 2 - 1, &data[2..])
    };
    encode("multiSend(bytes)", &format!("0x{}", calls.into_iter().map(entry).collect::<String>()))
}

#[test]
fn both_forms_of_a_safe_transaction_have_the_same_transfers() {
    let batch = multi_send([(0, TOKEN, transfer(DESK, 1)), (0, FACTORY, "0x01020304".to_owned())]);
    for (to, value, data, operation, kinds) in [
        (DESK, 5, "0x", 0, &[Kind::Transfer][..]),
        (TOKEN, 0, &transfer(DESK, 600), 0, &[Kind::Erc20Transfer]),
        (SAFE, 0, "0x0d582f13", 0, &[Kind::ContractCall]),
        (MULTI_SEND, 0, &batch, 1, &[Kind::Erc20Transfer, Kind::ContractCall]),
    ] {
        let [confirmed, executed] =
            safe_forms(to, value, data, operation, 0).map(|it| decoded("", &it).transfers);
        assert_eq!(confirmed, executed);
        assert_eq!(executed.iter().map(|it| it.kind).collect::<Vec<_>>(), kinds);
        assert!(executed.iter().all(|it| it.from.to_string() == SAFE));
    }
}

#[test]
fn both_forms_of_a_safe_transaction_are_refused_alike() {
    let second = |operation, to| {
        multi_send([(0, TOKEN, transfer(DESK, 1)), (operation, to, "0x".to_owned())])
    };
    for (to, data, operation, gas_price, expected) in [
        (UNKNOWN_PARTY, "0x".to_owned(), 1, 0, "as its own"),
        (DESK, "0x".to_owned(), 0, 1, "refund its gas"),
        (MULTI_SEND, second(1, DESK), 1, 0, "call 2 of the Safe batch is a delegate call"),
        (MULTI_SEND, second(0, ZERO), 1, 0, "call 2 of the Safe batch goes to the zero address"),
        (MULTI_SEND, second(0, DESK) + "00", 1, 0, "the Safe batch is malformed"),
        (MULTI_SEND, multi_send([]), 1, 0, "the Safe batch is malformed"),
    ] {
        for intent in safe_forms(to, 0, &data, operation, gas_price) {
            let error = refusal("", &intent).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
    let call = exec_transaction(DESK, 1, "0x", 0, 0);
    let dirty = format!("{}1{}", &call[..10], &call[11..]);
    for data in [call.clone() + "00", call[..call.len() - 2].to_owned(), dirty] {
        let error = refusal("", &transaction(SAFE, 0, &data));
        assert_matches!(
            error,
            DecodeError::Ethereum(EvmRefusal::Account(AccountError::Encoding { .. }))
        );
    }
}

#[test]
fn a_rule_for_exec_transaction_no_longer_hides_its_payment() {
    let by_selector = limited("call", &format!("contract = '{SAFE}', selector = '0x6a761202'"));
    let pay =
        |to, amount| transaction(SAFE, 0, &exec_transaction(TOKEN, 0, &transfer(to, amount), 0, 0));
    for rule in [by_selector, to_allow_list()] {
        assert!(is_approved(&decide(&rule, &pay(DESK, 1_000))));
        assert_eq!(denied(&decide(&rule, &pay(DESK, 1_001))), [Code::Limit]);
        let blocked = decide_with_unknown_party_blocked(&rule, &pay(UNKNOWN_PARTY, 1));
        assert_eq!(denied(&blocked)[0], Code::DeniedByRule);
    }
    assert_eq!(denied(&decide(&to_allow_list(), &pay(UNKNOWN_PARTY, 1))), [Code::NoRule]);
}

#[test]
fn value_sent_with_exec_transaction_is_a_payment_to_the_contract() {
    let intent = transaction(UNKNOWN_PARTY, 9, &exec_transaction(DESK, 1, "0x", 0, 0));
    let transfers = decoded("", &intent).transfers;
    let paid: Vec<_> = transfers.iter().map(|it| (it.to.to_string(), it.amount)).collect();
    assert_eq!(paid[0], (UNKNOWN_PARTY.to_owned(), Amount::from_u64(9)));
    assert_eq!(paid.len(), 2);
    assert_eq!(denied(&decide(&to_allow_list(), &intent)), [Code::NoRule]);
}

#[test]
fn exec_transaction_needs_the_kind_contract_call() {
    let policy = installed(&text_with("'transfer'", &to_allow_list()));
    let decide = |intent: &SignedIntent| Case::new(&policy).decide_with(&keys(), intent, &[]);
    let [confirmation, execution] = safe_forms(DESK, 1, "0x", 0, 0);
    assert!(is_approved(&decide(&confirmation)));
    let without_payment = exec_transaction(UNKNOWN_PARTY, 0, "0x", 0, 0);
    let [nested, _] = safe_forms(UNKNOWN_PARTY, 0, &without_payment, 0, 0);
    for intent in [execution, transaction(UNKNOWN_PARTY, 0, &without_payment), nested] {
        assert_eq!(denied(&decide(&intent)), [Code::KindNotAllowed]);
    }
}

#[test]
fn exec_transaction_does_not_bypass_rules_for_confirmations() {
    let rule = |effect: &str, safe: &str, fields: &str, conditions: &str| {
        format!(
            "[[rule]]\nid = 'safe'\neffect = '{effect}'\n\
             match = {{ contract = '{safe}', type = 'SafeTx'{fields} }}\n{conditions}\n"
        )
    };
    let limit = "limits = [{ scope = 'tx', asset = 'native', max = '4' }]";
    let to = |address: &str| {
        let address: alloy_primitives::Address = address.parse().unwrap();
        format!(", fields = {{ to = '{address}', nonce = '7' }}")
    };
    let forms = safe_forms(DESK, 5, "0x", 0, 0);
    for (rule, expected) in [
        (rule("allow", SAFE, "", limit), Some(Code::Limit)),
        (rule("deny", SAFE, "", ""), Some(Code::DeniedByRule)),
        (rule("allow", SAFE, &to(DESK), limit), Some(Code::Limit)),
        (rule("allow", SAFE, &to(UNKNOWN_PARTY), limit), None),
        (rule("deny", ACCOUNT, "", ""), None),
    ] {
        for intent in &forms {
            let verdict = decide(&(to_allow_list() + &rule), intent);
            match expected {
                None => assert!(is_approved(&verdict), "{rule}: {:?}", sentences(&verdict)),
                Some(code) => assert_eq!(denied(&verdict), [code], "{rule}"),
            }
        }
    }
    let [confirmation, execution] = forms.map(|it| decide(&rule("allow", SAFE, "", ""), &it));
    assert!(is_approved(&confirmation));
    assert_eq!(denied(&execution), [Code::NoRule]);
}

#[test]
fn a_wallet_that_is_a_smart_account_executes_one_safe_transaction_per_request() {
    let wallet = decoded(&to_allow_list(), &transaction(DESK, 5, "0x")).transfers[0].from;
    let rules = format!(
        "[[smart_account]]\nchain = 'ethereum:1'\naddress = '{wallet}'\nentry_point = '{ENTRY_POINT}'\n{}",
        to_allow_list()
    );
    let execution = format!("({SAFE},0,{})", exec_transaction(DESK, 5, "0x", 0, 0));
    let [one, two] = [1, 2].map(|count| {
        let calls = format!("[{}]", vec![execution.as_str(); count].join(","));
        let batch = encode("executeBatch((address,uint256,bytes)[])", &calls);
        decide(&rules, &transaction(&wallet.to_string(), 0, &batch))
    });
    assert!(is_approved(&one), "{:?}", sentences(&one));
    assert_eq!(denied(&two), [Code::KindNotAllowed]);
}

#[test]
fn large_json_without_calldata_is_refused_before_it_is_parsed() {
    let unclosed = format!("{{\"message\":[{}", "{\"\":0},".repeat(20_000));
    let error = refusal("", &ask(unclosed.into_bytes(), "large")).to_string();
    assert!(error.contains("typed data has at most"), "{error}");
}

#[test]
fn confirming_and_executing_count_twice() {
    let policy = installed(&text_with(KINDS, &to_allow_list()));
    let [confirmation, execution] = safe_forms(TOKEN, 0, &transfer(DESK, 600), 0, 0);
    let mut case = Case::new(&policy);
    assert!(case.spend_with(&keys(), &confirmation, &[]));
    assert_eq!(denied(&case.decide_with(&keys(), &execution, &[])), [Code::Limit]);
}

#[test]
fn nested_safes_are_read_up_to_the_depth_limit() {
    let nested = |safes: usize| {
        let innermost = exec_transaction(TOKEN, 0, &transfer(DESK, 5), 0, 0);
        let data = (1..safes).fold(innermost, |inner, _| exec_transaction(SAFE, 0, &inner, 0, 0));
        transaction(SAFE, 0, &data)
    };
    assert_eq!(decoded("", &nested(7)).transfers[0].amount, Amount::from_u64(5));
    let error = refusal("", &nested(8)).to_string();
    assert!(error.contains("nested"), "{error}");
}

#[test]
fn large_safe_batches_are_summarised_and_counted_in_full() {
    let forms = |count, amount| {
        let batch = multi_send(vec![(0, TOKEN, transfer(DESK, amount)); count]);
        safe_forms(MULTI_SEND, 0, &batch, 1, 0)
    };
    for intent in forms(2_000, 1) {
        let decoded = decoded("", &intent);
        assert_eq!(decoded.transfers.len(), 2_000);
        assert!(decoded.rendering.iter().any(|line| line.contains("more transfers, in all")));
    }
    for (within, above) in forms(200, 5).iter().zip(&forms(201, 5)) {
        assert!(is_approved(&decide(&to_allow_list(), within)));
        assert_eq!(denied(&decide(&to_allow_list(), above)), [Code::Limit]);
    }
}

fn smart_account(address: &str, entry_point: &str) -> String {
    format!(
        "[[smart_account]]\nchain = 'ethereum:1'\naddress = '{address}'\nentry_point = '{entry_point}'\n"
    )
}

/// Names the account, and allows payments to the allow-list.
fn named() -> String {
    smart_account(ACCOUNT, ENTRY_POINT) + &to_allow_list()
}

fn operation(call_data: &str) -> Value {
    typed_data(
        "PackedUserOperation(address sender,uint256 nonce,bytes initCode,bytes callData,bytes32 accountGasLimits,uint256 preVerificationGas,bytes32 gasFees,bytes paymasterAndData)",
        &json!({"name": "ERC4337", "version": "1", "chainId": 1, "verifyingContract": ENTRY_POINT}),
        &json!({
            "sender": ACCOUNT, "nonce": 3, "initCode": "0x", "callData": call_data,
            "accountGasLimits": format!("0x{:032x}{:032x}", 100, 200), "preVerificationGas": 300,
            "gasFees": format!("0x{:032x}{:032x}", 1, 10), "paymasterAndData": "0x",
        }),
    )
}

/// Returns a payment to the desk with one field of the operation replaced.
fn operation_with(field: &str, value: &str) -> SignedIntent {
    let mut data = operation(&execute(DESK, 1, "0x"));
    data["message"][field] = json!(value);
    request(&data)
}

fn execute(to: &str, value: u64, data: &str) -> String {
    encode("execute(address,uint256,bytes)", &format!("{to},{value},{data}"))
}

fn execute_in_mode(mode: &str, data: &str) -> String {
    encode("execute(bytes32,bytes)", &format!("0x{mode:0<64},{data}"))
}

/// Encodes one call without value in every supported way.
fn execution_forms(to: &str, data: &str) -> Vec<String> {
    let batch = encode("executeBatch((address,uint256,bytes)[])", &format!("[({to},0,{data})]"));
    let (packed, array) = (format!("{to}{:064x}{}", 0, &data[2..]), format!("0x{}", &batch[10..]));
    vec![
        execute(to, 0, data),
        encode("executeBatch(address[],uint256[],bytes[])", &format!("[{to}],[0],[{data}]")),
        encode("executeBatch(address[],uint256[],bytes[])", &format!("[{to}],[],[{data}]")),
        encode("executeBatch(address[],bytes[])", &format!("[{to}],[{data}]")),
        execute_in_mode("00", &packed),
        execute_in_mode("0001", &packed),
        execute_in_mode("01", &array),
        execute_in_mode("01000000000078210001", &array),
        batch,
    ]
}

#[test]
fn calls_of_a_named_account_follow_the_rules_in_every_form() {
    let policy = installed(&text_with(KINDS, &named()));
    for (to, amount, expected) in [
        (DESK, 1_000, None),
        (DESK, 1_001, Some(Code::Limit)),
        (UNKNOWN_PARTY, 1, Some(Code::NoRule)),
    ] {
        for data in execution_forms(TOKEN, &transfer(to, amount)) {
            for intent in [request(&operation(&data)), transaction(ACCOUNT, 0, &data)] {
                let verdict = Case::new(&policy).decide_with(&keys(), &intent, &[]);
                match expected {
                    None => assert!(is_approved(&verdict), "{data}: {:?}", sentences(&verdict)),
                    Some(code) => assert_eq!(denied(&verdict), [code], "{data}"),
                }
            }
        }
    }
    let values = format!("[{DESK},{DESK}],[4,5],[0x,0x]");
    let data = operation(&encode("executeBatch(address[],uint256[],bytes[])", &values));
    let decoded = decoded(&named(), &request(&data));
    assert_hashed_like_alloy(&decoded, &data);
    let amounts: Vec<_> = decoded.transfers.iter().map(|it| it.amount).collect();
    assert_eq!(amounts, [4, 5].map(Amount::from_u64));
    assert!(decoded.transfers.iter().all(|it| it.from.to_string() == ACCOUNT));
}

#[test]
fn self_calls_delegate_calls_and_unknown_modes_are_refused_by_name() {
    let packed = format!("{DESK}{:064x}", 1);
    let with_op_data =
        encode("f((address,uint256,bytes)[],bytes)", &format!("[({DESK},1,0x)],0x01"));
    let uneven = format!("[{DESK},{DESK}],[1],[0x,0x]");
    let mut cases = vec![
        (execute_in_mode("ff", &packed), "delegate call"),
        (execute_in_mode("fe", &packed), "execution mode 0xfe00"),
        (execute_in_mode("0002", &packed), "execution mode 0x0002"),
        (execute_in_mode("00000000000001", &packed), "execution mode"),
        (execute_in_mode("01000000000078210002", &packed), "execution mode"),
        (
            execute_in_mode("01000000000078210001", &format!("0x{}", &with_op_data[10..])),
            "malformed",
        ),
        (execute_in_mode("00", DESK), "shorter than a target and a value"),
        (encode("executeBatch(address[],uint256[],bytes[])", &uneven), "differ in length"),
        (encode("executeBatch((address,uint256,bytes)[])", "[]"), "the batch is empty"),
        (execute(DESK, 1, "0x") + "00", "malformed arguments"),
    ];
    for target in [ACCOUNT, ZERO] {
        let forms = execution_forms(target, "0x01020304");
        cases.extend(forms.into_iter().map(|data| (data, "would call itself")));
    }
    for (data, expected) in cases {
        for intent in [request(&operation(&data)), transaction(ACCOUNT, 0, &data)] {
            let error = refusal(&named(), &intent).to_string();
            assert!(error.contains(expected), "{data}: {error}");
        }
    }
    let error = refusal(&named(), &request(&operation("0x4f1ef286"))).to_string();
    assert!(error.contains("function 0x4f1ef286 of the smart account"), "{error}");
    let error = refusal(&smart_account(ACCOUNT, FACTORY), &operation_with("nonce", "1"));
    assert_matches!(
        error,
        DecodeError::Ethereum(EvmRefusal::Account(AccountError::EntryPoint { .. }))
    );
}

#[test]
fn gas_is_the_fee_unless_a_paymaster_pays() {
    let fee = |intent| decoded(&named(), &intent).fee_max;
    assert_eq!(fee(operation_with("nonce", "1")), Amount::from_u64(GAS_COST));
    assert_eq!(fee(request(&operation("0x"))), Amount::from_u64(GAS_COST));
    let costly = operation_with("preVerificationGas", "100000");
    assert_eq!(denied(&decide(&named(), &costly)), [Code::FeeTooHigh]);
    let limit = "[[rule]]\nid = 'coin'\neffect = 'allow'\nmatch = {}\nlimits = [{ scope = 'tx', asset = 'native', max = '6000' }]\n";
    assert_eq!(denied(&decide(&(named() + limit), &operation_with("nonce", "1"))), [Code::Limit]);

    let paid_by = |paymaster| operation_with("paymasterAndData", &format!("{paymaster}{:064x}", 9));
    assert_eq!(fee(paid_by(UNKNOWN_PARTY)), Amount::ZERO);
    let blocked = decide_with_unknown_party_blocked(&named(), &paid_by(UNKNOWN_PARTY));
    assert_eq!(denied(&blocked), [Code::DeniedByRule]);
    for (intent, expected) in [
        (paid_by(ZERO), AccountError::Paymaster),
        (operation_with("paymasterAndData", UNKNOWN_PARTY), AccountError::Paymaster),
        (operation_with("preVerificationGas", &U256::MAX.to_string()), AccountError::GasOverflow),
    ] {
        assert_eq!(refusal(&named(), &intent), EvmRefusal::Account(expected).into());
    }
}

#[test]
fn a_shortened_summary_still_shows_the_fee() {
    let call = format!("({SAFE},0,{})", exec_transaction(DESK, 1, "0x", 0, 0));
    let calls = format!("[{}]", vec![call; 200].join(","));
    let batch = encode("executeBatch((address,uint256,bytes)[])", &calls);
    let lines = decoded(&named(), &request(&operation(&batch))).rendering.join("\n");
    assert!(lines.contains("lines are not shown"), "{lines}");
    assert!(lines.contains(&format!("fee at most {GAS_COST} wei")), "{lines}");
}

#[test]
fn the_gas_of_an_unnamed_account_is_not_a_payment_to_an_unknown_party() {
    let document = parse(&text_with(KINDS, ""));
    for (to, strangers) in [(DESK, None), (UNKNOWN_PARTY, Some("1 not on the allow-list"))] {
        let intent = request(&operation(&execute(to, 1, "0x")));
        let summary = Summary::v2(&document, intent.intent(), &keys()).unwrap();
        let headline = &summary.lines.all()[0];
        assert!(headline.contains("1 as gas of an unnamed account"), "{headline}");
        assert_eq!(headline.split("; ").find(|it| it.ends_with("allow-list")), strangers);
    }
}

#[test]
fn init_code_needs_a_rule_for_its_function() {
    let deploys = operation_with("initCode", &format!("{FACTORY}5fbfb9cf"));
    assert_eq!(denied(&decide(&named(), &deploys)), [Code::NoRule]);
    let factory = limited("factory", &format!("contract = '{FACTORY}', selector = '0x5fbfb9cf'"));
    assert!(is_approved(&decide(&(named() + &factory), &deploys)));
    assert!(is_approved(&decide(&named(), &operation_with("initCode", FACTORY))));
    for (init_code, expected) in [
        ("0x7702", AccountError::Eip7702Marker),
        (&format!("0x7702{}01020304", "00".repeat(18)), AccountError::Eip7702Marker),
        ("0x01", AccountError::InitCode),
        (&format!("{FACTORY}01"), AccountError::InitCode),
    ] {
        let error = refusal(&named(), &operation_with("initCode", init_code));
        assert_eq!(error, EvmRefusal::Account(expected).into());
    }
}

#[test]
fn a_bundle_cannot_carry_an_operation_of_a_named_account() {
    let tuple = "(address,uint256,bytes,bytes,bytes32,uint256,bytes32,bytes,bytes)";
    let bundles = |sender: &str| {
        let one = |sender| format!("({sender},0,0x,0x,0x{0:064x},0,0x{0:064x},0x,0x)", 0);
        let operations = format!("[{},{}]", one(FACTORY), one(sender));
        [
            encode(&format!("handleOps({tuple}[],address)"), &format!("{operations},{DESK}")),
            encode(
                &format!("handleAggregatedOps(({tuple}[],address,bytes)[],address)"),
                &format!("[({operations},{ZERO},0x)],{DESK}"),
            ),
        ]
        .map(|data| transaction(ENTRY_POINT, 0, &data))
    };
    for intent in bundles(ACCOUNT) {
        let error = refusal(&named(), &intent);
        assert_matches!(
            error,
            DecodeError::Ethereum(EvmRefusal::Account(AccountError::Bundle { .. }))
        );
    }
    for intent in bundles(UNKNOWN_PARTY) {
        assert_eq!(decoded(&named(), &intent).transfers[0].kind, Kind::ContractCall);
    }
}

#[test]
fn an_unnamed_account_needs_a_rule_for_the_type_and_is_still_counted() {
    let by_type =
        limited("type", &format!("contract = '{ENTRY_POINT}', type = 'PackedUserOperation'"));
    let pay = |to, amount| request(&operation(&execute(TOKEN, 0, &transfer(to, amount))));
    assert_eq!(denied(&decide(&to_allow_list(), &pay(DESK, 1))), [Code::NoRule]);
    assert!(is_approved(&decide(&by_type, &pay(DESK, 1_000))));
    assert_eq!(denied(&decide(&by_type, &pay(DESK, 1_001))), [Code::Limit]);
    let blocked = decide_with_unknown_party_blocked(&by_type, &pay(UNKNOWN_PARTY, 1));
    assert_eq!(denied(&blocked), [Code::DeniedByRule]);

    let opaque = request(&operation("0x01020304"));
    assert!(is_approved(&decide(&by_type, &opaque)));
    let shown = decoded("", &opaque);
    assert_eq!(
        (shown.transfers[0].amount, shown.fee_max),
        (Amount::from_u64(GAS_COST), Amount::ZERO)
    );
    assert!(shown.rendering.contains(&"field callData: 0x01020304".to_owned()));
    let direct = transaction(ACCOUNT, 0, &execute(DESK, 1, "0x"));
    assert_eq!(decoded("", &direct).transfers[0].kind, Kind::ContractCall);

    let old = decode("", &pay(DESK, 1), SummaryVersion::V1).unwrap();
    assert_eq!((old.transfers.len(), old.transfers[0].amount), (1, Amount::ZERO));
    assert!(old.rendering[0].starts_with("signs typed data PackedUserOperation"));
}

#[test]
fn the_client_removes_values_that_are_not_hashed() {
    let plain = operation(&execute(DESK, 1, "0x"));
    let mut surplus = plain.clone();
    surplus["message"]["signature"] = json!("0x");
    assert!(refusal("", &request(&surplus)).to_string().contains("without signature"));
    assert_eq!(find(&surplus.to_string()), find(&plain.to_string()));

    let mut nested = typed_data("Order(Lot[] lots)", &json!({}), &json!({"lots": [{"size": 1}]}));
    nested["types"]["Lot"] = json!([{"name": "size", "type": "uint8"}]);
    let expected = find(&nested.to_string());
    nested["message"]["lots"][0]["note"] = json!("free");
    assert_eq!(find(&nested.to_string()), expected);
}

#[test]
fn every_change_to_a_smart_account_is_a_loosening() {
    let document = |accounts: &str| parse(&text_with(KINDS, accounts));
    let (entry, moved) = (smart_account(ACCOUNT, ENTRY_POINT), smart_account(ACCOUNT, FACTORY));
    let name = format!("smart account {ACCOUNT} (ethereum:1)");
    for (old, new, expected) in [
        ("", entry.as_str(), format!("new {name}; entry point: {ENTRY_POINT}")),
        (&entry, "", format!("removed {name}; entry point: {ENTRY_POINT}")),
        (&entry, &moved, format!("{name}, entry point: was {ENTRY_POINT}; now {FACTORY}")),
    ] {
        let comparison = compare(&document(old), &document(new));
        assert_eq!(comparison.change, Change::Loosen);
        assert_eq!(comparison.differences[0].to_string(), expected);
    }
    assert_eq!(compare(&document(&entry), &document(&entry)).change, Change::Tighten);
    assert!(!document(&entry).predates_nested_calls());

    let elsewhere = document(&entry.edit("ethereum:1", "ethereum:10"));
    assert!(
        lint(&elsewhere, None).iter().any(|it| it.message.contains("no wallet is on its chain"))
    );
    for (text, expected) in [
        (entry.clone() + &moved, "already defined"),
        (smart_account(ACCOUNT, ACCOUNT), "equals entry_point"),
        (entry.edit("ethereum:1", "solana:devnet"), "only on EVM chains"),
    ] {
        let error = Document::parse(text_with(KINDS, &text).as_bytes()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_manuals_examples_are_valid() {
    let manual = include_str!("../../../docs/reference/chains/evm-accounts.md");
    let blocks = manual.split("```toml\n").skip(1).map(|it| it.split_once("```").unwrap().0);
    assert!(parse(&text_with(KINDS, &blocks.collect::<String>())).rules().len() >= 4);
}
