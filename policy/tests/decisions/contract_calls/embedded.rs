//! Calls that carry other calls. The signatures are those of Safe's `ModuleManager`, Zodiac's
//! `Roles` and `Delay`, and the ERCs that are named.

use quorate_policy::calls::signature::Signature;
use quorate_policy::document::Document;
use quorate_policy::evaluate::Code;
use quorate_policy::governance::{Change, classify};
use quorate_policy::lint::lint;

use super::*;

const MODULE: &str =
    "execTransactionFromModule(address to,uint256 value,bytes data,uint8 operation)";
const ENTRY: &str =
    "{ to = 'to', asset = 'native', amount = 'value', data = 'data', operation = 'operation' }";
/// `MultiSendCallOnly` 1.4.1.
const BATCH: Address = Address::Ethereum(hex!("9641d764fc13c8B624c04430C7356C1C7C8102e2"));

/// The functions of accounts: the name, the arguments after the operation, and their values.
const FUNCTIONS: [(&str, &str, &str); 8] = [
    ("execTransactionFromModule", "", ""),
    ("execTransactionFromModuleReturnData", "", ""),
    ("execTransactionWithRole", ",uint16 role,bool shouldRevert", ", 1, true"),
    ("execTransactionWithRoleReturnData", ",uint16 role,bool shouldRevert", ", 1, true"),
    ("execTransactionWithRole", ",bytes32 roleKey,bool shouldRevert", ROLE_KEY),
    ("execTransactionWithRoleReturnData", ",bytes32 roleKey,bool shouldRevert", ROLE_KEY),
    ("executeNextTx", "", ""),
    // ERC-6551
    ("execute", "", ""),
];
const ROLE_KEY: &str = ", 0x7061796572000000000000000000000000000000000000000000000000000000, true";

fn canonical(function: &str) -> String {
    let signature = Signature::parse(function).unwrap();
    let types = Vec::from_iter(signature.types().iter().map(ToString::to_string));
    format!("{}({})", signature.name(), types.join(","))
}

fn call_of(function: &str, arguments: &str) -> SignedIntent {
    call(CONTRACT, 0, encode(&canonical(function), arguments))
}

fn usdc_transfer(to: Address, amount: u64) -> String {
    hex::encode_prefixed(encode("transfer(address,uint256)", &format!("{to}, {amount}")))
}

fn payments() -> String {
    let limit = format!("limits = [{{ scope = 'tx', asset = '{USDC_ASSET}', max = '1000' }}]");
    allow("payments", "to = 'allowlist'", &limit)
}

#[test]
fn an_embedded_call_is_checked_like_the_wallets_own() {
    for (name, more, values) in FUNCTIONS {
        let function = format!("{name}(address to,uint256 value,bytes data,uint8 operation{more})");
        let rules = define(&function, "", ENTRY) + &payments();
        let verdict = |to: Address, value: u64, data: &str, operation: u8| {
            let arguments = format!("{to}, {value}, {data}, {operation}{values}");
            decide(&rules, &call_of(&function, &arguments))
        };

        let outline = approved(verdict(USDC, 0, &usdc_transfer(DESK, 1000), 0));
        assert_eq!(counted(&outline), [(DESK, USDC_ASSET, 1000)]);
        assert!(!outline.lines.concat().contains("a9059cbb"), "{:?}", outline.lines);
        assert_eq!(counted(&approved(verdict(DESK, 7, "0x", 0))), [(DESK, Asset::Native, 7)]);

        assert_eq!(denied(&verdict(USDC, 0, &usdc_transfer(DESK, 1001), 0)), [Code::Limit]);
        assert_eq!(denied(&verdict(USDC, 0, &usdc_transfer(UNKNOWN_PARTY, 1), 0)), [Code::NoRule]);
        assert_eq!(denied(&verdict(CONTRACT, 0, "0x610b5925", 0)), [Code::NoRule]);
        assert_denied(&verdict(DESK, 0, "0x", 1), "would run the code of");
    }
}

#[test]
fn an_embedded_call_that_is_not_decoded_is_denied() {
    for (name, more, values) in FUNCTIONS {
        let function = format!("{name}(address to,uint256 value,bytes data,uint8 operation{more})");
        let selector = allow("r", &by_selector(CONTRACT, &canonical(&function)), "");
        for rule in [define(&function, "", ""), selector] {
            let intent = call_of(&function, &format!("{DESK}, 7, 0x, 0{values}"));
            assert_denied(&decide(&rule, &intent), "the policy does not decode");
            let findings = lint(&parse(&text_with(KINDS, &rule)), None);
            assert!(findings.iter().any(|it| it.message.contains("carries another call")));
        }
    }
    // ERC-7579
    let executor = "executeFromExecutor(bytes32 mode,bytes executionCalldata)";
    let intent = call_of(executor, &format!("{}, 0x", padded(ZERO)));
    let rule = allow("r", &by_selector(CONTRACT, &canonical(executor)), "");
    assert_denied(&decide(&rule, &intent), "executeFromExecutor of");

    let inner = usdc_transfer(DESK, 5000);
    for (function, arguments) in [
        ("multicall(bytes[] data)", format!("[{inner}]")),
        ("aggregate((address target,bytes callData)[] calls)", format!("[({USDC}, {inner})]")),
        ("execute(address _target,bytes _data)", format!("{DESK}, 0x")),
        ("multiSend(bytes transactions)", "0x0000000000".to_owned()),
        ("run(address a,uint256 b,bytes c,uint8 d)", format!("{DESK}, 0, 0x, 1")),
        ("submit(address destination,uint256 value,bytes data)", format!("{USDC}, 0, {inner}00")),
        ("manage(address target,bytes what)", format!("{USDC}, {inner}")),
        ("f(address arg0,bytes arg1)", format!("{USDC}, {inner}")),
    ] {
        let intent = call_of(function, &arguments);
        assert_denied(&decide(&define(function, "", ""), &intent), "the policy does not decode");
    }
}

#[test]
fn a_definition_without_the_operation_allows_no_delegate_call() {
    let rules = define(MODULE, "", &ENTRY.edit(", operation = 'operation'", "")) + &payments();
    approved(decide(&rules, &call_of(MODULE, &format!("{DESK}, 0, 0x, 0"))));
    let delegate = call_of(MODULE, &format!("{DESK}, 0, 0x, 1"));
    assert_denied(&decide(&rules, &delegate), "argument operation of");
}

#[test]
fn other_bytes_still_pass() {
    for (function, bytes) in [
        ("supply(address to,bytes data)", "0x".to_owned()),
        ("supply(address to,bytes data)", padded(DESK)),
        ("supply(address to,bytes dataOpaque)", "0x01020304".to_owned()),
        ("executeOrder(address to,bytes signature)", "0x01020304".to_owned()),
    ] {
        let intent = call_of(function, &format!("{DESK}, {bytes}"));
        approved(decide(&define(function, "", ""), &intent));
    }
}

#[test]
fn batches_count_in_full() {
    let entry = |amount| {
        let data = usdc_transfer(DESK, amount);
        format!(
            "00{}{:064x}{:064x}{}",
            hex::encode(USDC_BYTES),
            0,
            68,
            data.trim_start_matches("0x")
        )
    };
    let multicall = "multicall(bytes[] data)";
    let own = "{ to = '@contract', asset = 'native', amount = '0', data = 'data' }";
    let rules = define(MODULE, "", ENTRY)
        + &define(multicall, "", own).edit("'defined'", "'multicall'")
        + &payments();

    for (second, fits) in [(400, true), (401, false)] {
        let batch = encode("multiSend(bytes)", &format!("0x{}{}", entry(600), entry(second)));
        let batch = call_of(MODULE, &format!("{BATCH}, 0, {}, 1", hex::encode_prefixed(batch)));
        assert_eq!(is_approved(&decide(&rules, &batch)), fits);

        let calls = [600, second].map(|amount| {
            let arguments = format!("{USDC}, 0, {}, 0", usdc_transfer(DESK, amount));
            hex::encode_prefixed(encode(&canonical(MODULE), &arguments))
        });
        let nested = call_of(multicall, &format!("[{}]", calls.join(", ")));
        assert_eq!(is_approved(&decide(&rules, &nested)), fits);
    }
}

#[test]
fn a_budget_measures_an_embedded_payment() {
    let budget = "[[budget]]\nid = 'cap'\neach = '1 ETH'\n";
    let text = text_with(KINDS, &(define(MODULE, "", ENTRY) + &payments() + budget));
    let policy = installed(&text.edit("schema = 1", "schema = 3"));
    let case = Case::new(&policy);
    for (wei, fits) in [(10_u64.pow(17), true), (2 * 10_u64.pow(18), false)] {
        let intent = call_of(MODULE, &format!("{DESK}, {wei}, 0x, 0"));
        assert_eq!(is_approved(&case.decide_with(&keys(), &intent, &[])), fits);
    }
}

#[test]
fn a_payment_to_the_module_is_not_exempt() {
    let withdraw = "withdraw(uint256 assets,address receiver)";
    let entry = format!(
        "transfers = [{{ to = 'receiver', asset = '{USDC_ASSET}', amount = 'assets', exempt_self = true }}]"
    );
    let vault = allow("vault", &format!("contract = '{SAFE}', function = '{withdraw}'"), &entry);
    let data = hex::encode_prefixed(encode(&canonical(withdraw), &format!("9, {CONTRACT}")));
    let intent = call_of(MODULE, &format!("{SAFE}, 0, {data}, 0"));
    let outline = approved(decide(&(define(MODULE, "", ENTRY) + &vault), &intent));
    assert_eq!(counted(&outline), [(CONTRACT, USDC_ASSET, 9)]);
}

#[test]
fn one_byte_string_cannot_be_sent_to_many_targets() {
    let function = "executeAll(address[] to,bytes data)";
    let rules =
        define(function, "", "{ to = 'to', asset = 'native', amount = '0', data = 'data' }");
    let targets = vec![DESK.to_string(); 50].join(", ");
    let intent = call_of(function, &format!("[{targets}], 0x{}", "01".repeat(1000)));
    assert_denied(&decide(&rules, &intent), "split the batch");
}

#[test]
fn an_entry_with_data_is_validated_and_is_a_loosening() {
    let read =
        |entry: &str| Document::parse(text_with(KINDS, &define(MODULE, "", entry)).as_bytes());
    for (from, to, expected) in [
        ("data = 'data'", "data = 'to'", "name a bytes argument"),
        ("data = 'data', ", "", "also set data"),
        ("asset = 'native'", "token = 'to'", "data needs asset"),
        ("to = 'to'", "to = '@caller'", "data needs asset"),
        (" }", ", exempt_self = true }", "excludes network and exempt_self"),
    ] {
        let error = read(&ENTRY.edit(from, to)).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }

    let plain = read("{ to = 'to', asset = 'native', amount = 'value' }").unwrap();
    assert_eq!(classify(&plain, &read(ENTRY).unwrap()).change, Change::Loosen);
}
