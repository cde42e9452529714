//! `quorate policy try` and `quorate policy test`, the recipes, and the guides that quote them.

use std::{
    fs,
    path::{Path, PathBuf},
};

use quorate_policy::{credential::CredentialKey, passkey::SoftwareAuthenticator};
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn read(path: &str) -> String {
    fs::read_to_string(repository().join(path)).expect("a file")
}

fn recipe(name: &str) -> String {
    read(&format!("examples/policies/recipes/{name}.toml"))
}

fn recipe_names() -> Vec<String> {
    let files = fs::read_dir(repository().join("examples/policies/recipes")).expect("a directory");
    let files = files.map(|entry| entry.expect("an entry").file_name().display().to_string());
    let policies = files.filter(|file| !file.ends_with(".cases.toml"));
    policies.map(|file| file.replace(".toml", "")).collect()
}

/// Returns the contents of a page's code blocks in one language, each with the text before it.
fn blocks<'p>(page: &'p str, language: &str) -> Vec<(&'p str, &'p str)> {
    let pieces = Vec::from_iter(page.split("```"));
    let block = |pair: &[&'p str]| {
        Some((pair[0], pair.get(1)?.strip_prefix(language)?.strip_prefix('\n')?))
    };
    pieces.chunks(2).filter_map(block).collect()
}

/// Runs a subcommand of `policy` on `policy.toml`, beside `policy.cases.toml` and nothing else.
/// `_` in a word stands for a space. Returns the standard output and the standard error.
#[track_caller]
fn run(policy: &str, cases: &str, line: &str, exit: i32) -> (String, String) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    fs::write(dir.path().join("policy.toml"), policy).expect("a file");
    fs::write(dir.path().join("policy.cases.toml"), cases).expect("a file");

    let output = crate::verbs::run(dir.path(), &format!("policy {}", line.replace('_', "~")));
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let stdout = text(&output.stdout);
    let stderr = text(&output.stderr);
    assert_eq!(output.status.code(), Some(exit), "{line}: {stdout}{stderr}\n{policy}");
    (stdout, stderr)
}

const TEST: &str = "test policy.toml policy.cases.toml";

/// Returns a file with one case of Ann's, which has these further keys.
fn case(keys: &str) -> String {
    format!("initiator = \"ann\"\nwallet = \"hot\"\n[[case]]\nname = \"one\"\n{keys}")
}

#[track_caller]
fn try_payment(policy: &str, flags: &str, exit: i32) -> Value {
    let line = format!("try policy.toml --json --wallet hot {flags}");
    serde_json::from_str(&run(policy, "", &line, exit).0).expect("JSON")
}

#[test]
fn every_recipe_passes_its_cases() {
    let names = recipe_names();
    assert_eq!(names.len(), 20);
    for name in names {
        run(&recipe(&name), &recipe(&format!("{name}.cases")), TEST, 0);
    }
}

#[test]
fn the_guide_quotes_every_recipe_exactly() {
    let guide = read("docs/guides/policy-recipes.md");
    let mut unquoted = recipe_names();
    for (before, block) in blocks(&guide, "toml") {
        let (_, link) = before.rsplit_once("/recipes/").expect("a link to the recipe");
        let (name, _) = link.split_once(".toml)").expect("a link to the recipe");
        assert!(recipe(name).contains(block), "{name}.toml lacks:\n{block}");
        unquoted.retain(|other| other != name || !recipe(name).ends_with(block));
    }
    assert!(unquoted.is_empty(), "{unquoted:?}");
}

#[test]
fn the_policy_guide_passes_its_own_cases() {
    let guide = read("docs/guides/policy.md");
    let mut policy = String::new();
    let mut cases = String::new();
    for (_, block) in blocks(&guide, "toml") {
        if block.contains("[[case]]") { &mut cases } else { &mut policy }.push_str(block);
    }
    run(&policy, &cases, TEST, 0);
}

#[test]
fn a_wrong_expectation_is_shown_as_a_difference() {
    let policy = recipe("unlisted-recipients");
    for (keys, key, expected, actual) in [
        ("expect = 'signed'", "expect", "signed", "waiting"),
        ("expect = 'waiting'\nneeds = 'finance'", "needs", "finance", "cfo"),
        ("expect = 'waiting'\nneeds = []", "needs", "(none)", "cfo"),
        ("expect = 'waiting'\nbecause = 'payments'", "because", "payments", "unlisted"),
        ("expect = 'signed'\napproved_by = 'cora'", "delay", "0s", "4h"),
        (
            "expect = 'signed'\nlisted_in = 'suppliers'\napproved_by = 'cora'",
            "approved_by",
            "cora",
            "(none)",
        ),
    ] {
        let cases = case(&format!("amount = '1 ETH'\n{keys}"));
        let (text, _) = run(&policy, &cases, TEST, 11);
        assert!(text.starts_with("FAILED  one (policy.cases.toml:3)\n"), "{text}");
        assert!(
            text.contains(&format!("- {key}: {expected}\n        + {key}: {actual}")),
            "{text}"
        );

        let (text, _) = run(&policy, &cases, &format!("{TEST} --json"), 11);
        let reply: Value = serde_json::from_str(&text).expect("JSON");
        let differences = json!([{"key": key, "expected": expected, "actual": actual}]);
        assert_eq!(reply["cases"][0]["failure"]["differences"], differences);
    }
}

#[test]
fn a_mistake_in_a_cases_file_is_an_error_and_never_a_pass() {
    let policy = recipe("unlisted-recipients");
    let denied = |keys: &str| case(&format!("amount = '900 ETH'\nexpect = 'denied'\n{keys}"));
    run(&policy, &denied(""), TEST, 0);

    for (cases, cause) in [
        (String::new(), "case this key is missing"),
        ("case = []".to_owned(), "1 to 10000 payments"),
        (case("amount = '1 ETH'"), "expect this key is missing"),
        (case("amount = '1 ETH'\nexpect = 'allowed'"), "expected \"signed\""),
        (case("amount = '1 ETJ'\nexpect = 'denied'"), "invalid amount"),
        (denied("").edit("[[case]]", "walet = 'hot'\n[[case]]"), "walet unknown key"),
        (denied("aproved_by = 'cora'"), "policy.cases.toml:7:1: case[0].aproved_by unknown key"),
        (denied("initiator = 'anne'"), "policy.cases.toml:3: the policy has no person"),
        (denied("approved_by = 'kora'"), "no person or machine kora"),
        (denied("approved_by = ['cora', 'cora']"), "listed twice"),
        (denied("wallet = 'hott'"), "no wallet hott"),
        (denied("listed_in = 'supliers'"), "no address list supliers"),
        (denied("to = 'acme'"), "invalid recipient"),
        (denied("delay = '4h'"), "a denied payment has no such value"),
        (denied("approved_after = '4h'"), "nobody approves"),
        (denied("repeat = 0"), "at least once"),
        (denied("repeat = 10001"), "1 to 10000 payments"),
    ] {
        let (_, error) = run(&policy, &cases, TEST, 3);
        assert!(error.contains(cause), "{cases}: {error}");
    }
}

#[test]
fn a_draft_keeps_its_lines_and_is_no_policy() {
    let policy = recipe("time-lock");
    let line = policy.lines().position(|line| line.starts_with("delay =")).expect("the key") + 1;
    let (_, error) = run(&policy.edit("delay =", "dealy ="), "", TEST, 3);
    assert!(error.contains(&format!("policy.toml:{line}:1: rule[0].dealy")), "{error}");

    let (_, note) = run(&policy, &recipe("time-lock.cases"), TEST, 0);
    assert!(note.contains("is a draft") && note.contains("wallet.key_id"), "{note}");
    let (_, error) = run(&policy, "", "lint policy.toml", 11);
    assert!(error.contains("wallet[0].key_id this key is missing"), "{error}");
}

#[test]
fn a_complete_policy_is_tried_without_its_keys() {
    let policy = read("examples/policies/tiers.toml");
    let flags = "--initiator backend --to exchange --amount 1_ETH --at";
    assert_eq!(
        try_payment(&policy, &format!("{flags} 2026-12-01T00:00:00Z"), 0)["verdict"],
        "signed"
    );
    let early = try_payment(&policy, &format!("{flags} 2026-11-19T00:00:00Z"), 4);
    assert_eq!(early["reasons"][0]["code"], "address_cooling_off");
}

#[test]
fn a_delay_from_submission_passes_while_approvals_are_missing() {
    let flags = "--initiator ann --amount 1_ETH --approved-by fay,fred --approved-after 3h";
    let policy = recipe("time-lock");
    assert_eq!(try_payment(&policy, flags, 0)["delay_ms"], 4 * 3_600_000);
    let policy = format!("schema = 3\n{policy}");
    assert_eq!(try_payment(&policy, flags, 0)["delay_ms"], 3_600_000);
}

#[test]
fn stand_in_addresses_exist_on_bitcoin_and_solana() {
    for (chain, coin) in [("bitcoin:mainnet", "BTC"), ("solana:mainnet", "SOL")] {
        let policy = recipe("manager-approves").replace("ethereum:1", chain).replace("ETH", coin);
        try_payment(&policy, &format!("--initiator ann --amount 1_{coin} --approved-by mia"), 0);
    }
}

#[test]
fn a_passkey_counts_only_where_a_real_one_would() {
    let with_passkey = |policy: &str, person: &str, secret: u8| {
        let device = SoftwareAuthenticator::new(&[secret; 32], "a.example", "https://a.example");
        let key = CredentialKey::from(device.expect("a passkey").passkey()).toml_pairs().join(", ");
        let id = format!("id = \"{person}\"");
        policy.edit(&id, &format!("{id}, credential = [{{ id = \"phone\", {key} }}]"))
    };
    let policy = with_passkey(&with_passkey(&recipe("manager-approves"), "ann", 1), "mia", 2);
    let flags = "--initiator ann --amount 1_ETH --approved-by mia";
    try_payment(&policy, flags, 0);

    let refusing = format!("{policy}[[group]]\nid = \"managers\"\npasskeys = false\n");
    assert_eq!(try_payment(&refusing, flags, 5)["groups"][0]["have"], 0);
    let unnamed = policy.edit("initiator = { group = \"traders\" }", "wallet = \"hot\"");
    assert_eq!(try_payment(&unnamed, flags, 4)["reasons"][0]["code"], "no_rule");
}

const EXPLAIN: &str = "explain policy.toml";
const REFUND: &str = "try policy.toml --initiator ann --wallet hot --amount 50_USDC";
const USDC: &str = "spl:EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v";
const ABOVE: &str = "above = { require = [{ group = 'cfo', min = 1 }] }";

/// Returns a draft with a Solana wallet, a rule and a budget, which have these further keys.
fn refunds(rule: &str, budget: &str) -> String {
    format!(
        "person = [{{ id = 'ann', groups = ['support'] }}, {{ id = 'cora', groups = ['cfo'] }}]\n\
         [[wallet]]\nid = 'hot'\nchain = 'solana:mainnet'\nkinds = ['transfer', 'spl_transfer']\n\
         max_fee = '0.001 SOL'\n\
         [[asset]]\nchain = 'solana:mainnet'\nasset = '{USDC}'\nname = 'USDC'\ndecimals = 6\n\
         [[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = {{ initiator = 'ann' }}\n{rule}\n\
         [[budget]]\nid = 'small'\n{budget}\n"
    )
}

#[test]
fn advice_to_ignore_other_assets_says_what_then_passes() {
    let explain = |policy: &str| run(policy, "", EXPLAIN, 0).0;
    let text = explain(&refunds("", "each = '50 USDC'"));
    let advice = Vec::from_iter(text.lines().filter(|line| line.contains("\"ignore\"")));
    assert_eq!(advice.len(), 2, "{text}");
    assert!(advice.iter().all(|line| line.contains("match.asset")), "{text}");

    let ignoring = "each = '50 USDC'\nother_assets = 'ignore'";
    let open = refunds("", ignoring);
    assert!(explain(&open).contains("rule pay pays any amount of SOL, other tokens"));

    let limited = refunds("limits = [{ scope = 'tx', asset = 'native', max = '1 SOL' }]", ignoring);
    assert!(explain(&limited).contains("rule pay pays any amount of other tokens"));

    for bounded in [
        open.edit("initiator = 'ann'", &format!("initiator = 'ann', asset = '{USDC}'")),
        refunds("require = [{ group = 'cfo', min = 1 }]", ignoring),
        format!("{open}[[budget]]\nid = 'cap'\neach = '1 SOL'\n"),
    ] {
        assert!(!explain(&bounded).contains("pays any amount"), "{bounded}");
    }
}

#[test]
fn only_a_hard_cap_on_every_payment_replaces_a_limit() {
    for (keys, warns) in [
        ("", false),
        (ABOVE, true),
        ("other_assets = 'ignore'", true),
        ("match = { initiator = 'cora' }", true),
        ("match = { except_to = 'allowlist' }", true),
    ] {
        let (text, _) = run(&refunds("", &format!("each = '1 SOL'\n{keys}")), "", EXPLAIN, 0);
        assert_eq!(text.contains("can empty the wallet"), warns, "{keys}: {text}");
    }
}

#[test]
fn a_reason_names_its_budget_and_the_rent() {
    let (text, _) = run(&refunds("", "each = '50 USDC'"), "", REFUND, 4);
    assert!(text.contains("see `quorate policy explain` (budget small)"), "{text}");

    let priced = refunds("", "each = '50 USD'\n[prices]\nUSDC = '1 USD'\nSOL = '300 USD'");
    let (text, _) = run(&priced, "", REFUND, 4);
    assert!(text.contains("51.069056 USD, including 1.069056 USD of rent"), "{text}");
}

#[test]
fn a_mistake_in_a_draft_gets_advice_that_works() {
    let error = |policy: &str| run(policy, "", EXPLAIN, 3).1;
    let text = error(&refunds("", &format!("each = '1 SOL'\n{}", ABOVE.edit("cfo", "cof"))));
    assert!(text.contains("or write cfo") && !text.contains("stand-in"), "{text}");

    for amount in ["$25,000", "25,000", ""] {
        let text = error(&refunds("", &format!("each = '{amount}'")));
        assert!(text.contains("10,000 USD") && !text.contains("base units"), "{text}");
    }

    let base = "[[wallet]]\nid = 'hot'\nchain = 'ethereum:8453'\nkinds = ['transfer']\nmax_fee = '0.001 ETH'\n";
    assert!(error(base).contains("add an `[[asset]]` with asset = \"native\""));
    let coin =
        "[[asset]]\nchain = 'ethereum:8453'\nasset = 'native'\nname = 'ETH'\ndecimals = 18\n";
    run(&format!("{base}{coin}"), "", EXPLAIN, 0);
}

#[test]
fn one_byte_order_mark_is_accepted() {
    let policy = format!("\u{feff}{}", recipe("unlisted-recipients"));
    let cases = format!("\u{feff}{}", recipe("unlisted-recipients.cases"));
    run(&policy, &cases, TEST, 0);

    let (_, text) = run(&policy, &format!("\u{feff}{cases}"), TEST, 3);
    assert!(text.contains("policy.cases.toml:1:1: ") && !text.contains(":  "), "{text}");
}

#[test]
fn a_delay_that_outlasts_the_expiry_is_named() {
    let rule = "require = [{ group = 'cfo', min = 1 }]\ndelay = '48h'\nexpires = '7d'";
    let policy = refunds(rule, "count = 9\nwindow = '1d'");
    let late = |after: &str| {
        run(&policy, "", &format!("{REFUND} --approved-by cora --approved-after {after}"), 4).0
    };
    assert!(late("6d").contains("its delay outlasts the expiry"));
    assert!(!late("8d").contains("outlasts"));
}

#[test]
fn a_recipient_may_be_a_link_that_agrees_with_the_payment() {
    let policy = recipe("manager-approves");
    let line = |link: &str| {
        let to = format!("ethereum:0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359{link}");
        let flags = "--wallet hot --initiator ann --amount 1_ETH --approved-by mia";
        format!("try policy.toml {flags} --to {to}")
    };
    run(&policy, "", &line("@1?value=1e18"), 0);
    for (link, cause) in [("@10", "for the network"), ("?value=2e18", "another amount")] {
        let (_, error) = run(&policy, "", &line(link), 3);
        assert!(error.contains(cause), "{error}");
    }
}

const TOKEN: &str = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
const POOL: &str = "0x87870Bca3F3fD6335C3F4ce8392D69350B4fA4E2";
const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
const PAY: &str = "pay(address to,uint256 amount)";

/// Returns a draft with an Ethereum wallet and one allow rule, which has these further keys.
fn desk(rule: &str) -> String {
    format!(
        "person = [{{ id = 'ann', groups = ['desk'] }}, {{ id = 'cora', groups = ['cfo'] }}]\n\
         [[wallet]]\nid = 'hot'\nchain = 'ethereum:1'\nmax_fee = '0.01 ETH'\n\
         kinds = ['transfer', 'erc20_transfer', 'erc20_approve', 'contract_call', 'message']\n\
         [[asset]]\nchain = 'ethereum:1'\nasset = 'erc20:{TOKEN}'\nname = 'USDC'\ndecimals = 6\n\
         [[rule]]\nid = 'desk'\neffect = 'allow'\n{rule}\n"
    )
}

/// Returns a file with a case of Ann's for each text of keys.
fn cases(all: &[&str]) -> String {
    case(&all.join("\n[[case]]\nname = 'next'\n"))
}

fn daily_usdc(max: &str) -> String {
    format!(
        "limits = [{{ scope = 'wallet', window = '24h', asset = 'erc20:{TOKEN}', max = '{max}' }}]"
    )
}

#[test]
fn allowances_and_permits_count_against_one_limit() {
    let matches = format!("match = {{ kind = 'erc20_approve', to = ['{POOL}'] }}");
    let policy = desk(&format!("{matches}\n{}", daily_usdc("1000 USDC")));
    let file = cases(&[
        &format!("allowance = 'unlimited USDC'\nto = '{POOL}'\nexpect = 'denied'\ncode = 'limit'"),
        &format!("allowance = '600 USDC'\nto = '{POOL}'\nexpect = 'signed'"),
        &format!("permit = '400 USDC'\nto = '{POOL}'\nexpect = 'signed'"),
        &format!("permit = '1 USDC'\nto = '{POOL}'\nexpect = 'denied'\ncode = 'limit'"),
        "after = '25h'\nallowance = '1 USDC'\nexpect = 'denied'\ncode = 'no_rule'",
        &format!("amount = '1 USDC'\nto = '{POOL}'\nexpect = 'denied'\ncode = 'no_rule'"),
    ]);
    run(&policy, &file, TEST, 0);
    try_payment(&policy, &format!("--initiator ann --permit 5_USDC --to {POOL}"), 0);

    let (text, _) = run(&policy, "", EXPLAIN, 0);
    assert!(text.contains("any initiator may grant an allowance or permit of"), "{text}");
}

#[test]
fn a_call_is_decoded_by_its_rule() {
    let policy = desk(&format!(
        "match = {{ contract = '{POOL}', function = '{PAY}', fields = {{ to = '{PAYEE}' }} }}\n\
         transfers = [{{ to = 'to', asset = 'erc20:{TOKEN}', amount = 'amount' }}]\n{}",
        daily_usdc("10 USDC")
    ));
    let call = |arguments: &str, expected: &str| {
        format!("contract = '{POOL}'\nfunction = '{PAY}'\narguments = [{arguments}]\n{expected}")
    };
    // The selector of `pay(address,uint256)`, the payee and one base unit.
    let data = format!("0xc4076876{:0>64}{:064x}", PAYEE.trim_start_matches("0x"), 1);
    let file = cases(&[
        &call("'@caller', '1'", "expect = 'denied'\ncode = 'no_rule'"),
        &call(&format!("'{PAYEE}', '9999999'"), "expect = 'signed'"),
        &format!("contract = '{POOL}'\ndata = '{data}'\nexpect = 'signed'"),
        &call(&format!("'{PAYEE}', '1'"), "expect = 'denied'\ncode = 'limit'"),
    ]);
    run(&policy, &file, TEST, 0);
    try_payment(&policy, &format!("--initiator ann --contract {POOL} --data {data}"), 0);

    let warns = |policy: &str| run(policy, "", EXPLAIN, 0).0.contains("any address");
    let open = policy.edit(&format!(", fields = {{ to = '{PAYEE}' }}"), "");
    assert!(!warns(&policy));
    assert!(warns(&open));
    assert!(!warns(&open.edit("to = 'to'", "to = '@contract'")));

    let (text, _) = run(&policy.edit(PAYEE, "@caller"), "", EXPLAIN, 0);
    assert!(text.contains("fields allows no address for to"), "{text}");
}

#[test]
fn the_sentence_of_a_deny_rule_has_its_threshold() {
    let policy = desk(&format!(
        "match = {{}}\n[[rule]]\nid = 'large'\neffect = 'deny'\n\
         match = {{ asset = 'erc20:{TOKEN}', amount_over = '5 USDC' }}"
    ));
    let (text, _) = run(&policy, "", EXPLAIN, 0);
    assert!(text.contains("to any address, if the amount is over 5 USDC"), "{text}");
}

#[test]
fn raw_transactions_and_texts_are_decoded() {
    // The signing data of the example in EIP-155, which pays 1 ETH.
    let raw = "0xec098504a817c800825208943535353535353535353535353535353535353535880de0b6b3a764000080018080";
    let limit = "limits = [{ scope = 'wallet', window = '24h', asset = 'native', max = '2 ETH' }]";
    let policy = desk(&format!("match = {{ kind = ['transfer', 'message'] }}\n{limit}"));
    let file = cases(&[
        "message = 'We own this address'\nexpect = 'signed'",
        &format!("raw = '{raw}'\nexpect = 'signed'"),
        "amount = '1 ETH'\nexpect = 'denied'\ncode = 'limit'",
        "raw = '0xec09'\nexpect = 'denied'\ncode = 'undecodable'",
    ]);
    run(&policy, &file, TEST, 0);

    let (text, _) = run(&policy, &case("raw = '0xec09'\nexpect = 'denied'"), TEST, 11);
    assert!(text.contains("+ code: undecodable"), "{text}");
}

#[test]
fn a_mistaken_operation_is_an_error() {
    let policy = desk("match = { initiator = 'ann' }");
    let call = format!("contract = '{POOL}'\nfunction = '{PAY}'");
    let with_symbol = format!("{call}\narguments = ['@caller', '5 USDC']");
    for (keys, cause) in [
        ("allowance = '1 ETH'", "only ERC-20 tokens"),
        ("allowance = '1 USDC'\npermit = '1 USDC'", "a case is one request"),
        ("allowance = '1 USDC'\namount = '1 USDC'", "amount unknown key"),
        ("raw = '0xe'", "two hex digits"),
        ("typed_data = 'permit.json'", "not a JSON object"),
        ("message = 'hello'\npublic_key = '02'", "needs a public key"),
        ("amount = '1 ETH'\ngate = 'refuse'", "no risk gate screens wallet hot"),
        ("amount = '1 ETH'\nafter = '1h'\nat = '2027-02-01T00:00:00Z'", "a case has one time"),
        (call.as_str(), "wrong number of arguments"),
        (with_symbol.as_str(), "argument 2 is not of type uint256"),
    ] {
        let (_, error) = run(&policy, &case(&format!("{keys}\nexpect = 'denied'")), TEST, 3);
        assert!(error.contains(cause), "{keys}: {error}");
    }
}

#[test]
fn a_case_has_the_answer_of_the_risk_gate() {
    let policy = desk(
        "match = { initiator = 'ann' }\n\
         [gate]\nid = 'screen'\nask = [{ group = 'cfo', min = 1 }]\ntimeout = '30s'\nsilence = 'ask'",
    );
    let file = cases(&[
        "amount = '1 ETH'\nexpect = 'signed'",
        "amount = '1 ETH'\ngate = 'ask'\nexpect = 'waiting'\nneeds = 'cfo'",
        "permit = '1 USDC'\ngate = 'refuse'\nexpect = 'denied'\nbecause = 'screen'",
        "amount = '1 ETH'\ngate = 'silent'\napproved_by = 'cora'\nexpect = 'signed'",
    ]);
    run(&policy, &file, TEST, 0);
}

#[test]
fn a_case_says_until_when_a_payment_waits() {
    let policy = desk(
        "match = { initiator = 'ann' }\n\
         hours = { days = 'mon-fri', from = '09:00', until = '17:00', zone = 'Europe/Berlin' }",
    );
    // Berlin's clocks go forward on Sunday, 28 March 2027.
    let saturday = "at = '2027-03-27T12:00:00+01:00'\namount = '1 ETH'";
    let file = cases(&[
        &format!("{saturday}\nexpect = 'waiting'\ndelay = '44h'\ncode = 'delay'"),
        &format!("{saturday}\nexpect = 'signed'\nuntil = '2027-03-29T09:00:00+02:00'"),
    ]);
    run(&policy, &file, TEST, 0);

    let (text, _) = run(&policy, &file.edit("+02:00", "+01:00"), TEST, 11);
    assert!(text.contains("+ until: 2027-03-29T07:00:00Z"), "{text}");
    let late = format!("{file}\n[[case]]\nname = 'late'\n{saturday}\nexpect = 'signed'");
    let (text, _) = run(&policy, &late, TEST, 11);
    assert!(text.contains("+ at: 2027-03-29T07:00:00Z"), "{text}");
}

#[test]
fn a_wait_ends_when_its_budget_refills() {
    let policy = include_str!("../../examples/policies/recipes/wait-beyond-total.toml");
    let file = cases(&[
        "amount = '10 ETH'\nexpect = 'signed'",
        "after = '23h'\namount = '1 ETH'\nexpect = 'signed'\ndelay = '6h'",
    ]);
    let (text, _) = run(policy, &file, TEST, 11);
    // The window ends an hour later, and slides in steps of a sixtieth.
    assert!(text.contains("+ delay: 84m"), "{text}");
}

#[test]
fn time_locks_are_explained() {
    let policy = desk(&format!(
        "match = {{ asset = 'erc20:{TOKEN}' }}\n{}\n\
         hours = {{ days = 'mon-fri', zone = 'Europe/Berlin' }}\n\
         [[budget]]\nid = 'cap'\nmax = '900 USDC'\nwindow = '24h'\n\
         [[budget]]\nid = 'small'\neach = '10 USDC'\nabove = {{ delay = '6h' }}",
        daily_usdc("1000 USDC")
    ));
    let (text, _) = run(&policy, "", EXPLAIN, 0);
    for sentence in [
        "may pay, or grant an allowance or permit of, USDC",
        "waits for its hours: Monday to Friday",
        "a payment that does not fit waits 6 hours after submission",
    ] {
        assert!(text.contains(sentence), "{sentence}: {text}");
    }
}
