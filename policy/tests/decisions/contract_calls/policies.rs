//! Parsing, linting, classifying and describing rules for contract calls.

use std::assert_matches;

use quorate_policy::compare::compare;
use quorate_policy::document::Document;
use quorate_policy::governance::{Change, check_tightening, classify};
use quorate_policy::lint::{Lint, lint};
use quorate_testkit::edit::EditText as _;

use super::*;

const PAY: &str = "pay(address token,address to,uint256 amount,bytes32 remote,uint32 domain)";
const CANONICAL: &str = "pay(address,address,uint256,bytes32,uint32)";
const ROLES: &str = "{ to = 'to', token = 'token', amount = 'amount' }";

fn read(rules: &str) -> Document {
    parse(&text_with(KINDS, rules))
}

fn code_hash(byte: &str) -> String {
    format!("code_hash = '0x{}'", byte.repeat(32))
}

#[test]
fn invalid_definitions_are_refused_with_their_reason() {
    let role = |from, to| define(PAY, "", &ROLES.edit(from, to));
    let other = define(PAY, "", "").edit("'defined'", "'other'");
    for (rules, expected) in [
        (define("pay(address)", "", ""), "expected an argument name"),
        (define("transfer(address to,uint256 amount)", "", ""), "are decoded"),
        (define(PAY, ", selector = '0x01020304'", ""), "excludes selector"),
        (define(PAY, ", fields = { nobody = '1' }", ""), "not an argument"),
        (define(PAY, ", fields = { to = { max = '1' } }", ""), "not an integer"),
        (define(PAY, &format!(", fields = {{ remote = '{DESK}' }}"), ""), "all its 32 bytes"),
        (define(PAY, "", "").edit("'allow'", "'deny'"), "a deny rule cannot define"),
        (define(PAY, "", ROLES) + &other, "defines this function of the same contract differently"),
        (role("'to'", "'amount'"), "amount has the type uint256"),
        (role("'amount'", "'value'"), "no argument value"),
        (role("'amount'", "'@value'"), "needs asset = \"native\""),
        (role("token = 'token',", ""), "exactly one of token and asset"),
        (role("'to'", "'remote', exempt_self = true"), "exempt_self needs network"),
        (role("'to'", "'to', exempt_self = true, network = 'domain'"), "in match.fields"),
        (role("'to'", &format!("'{}'", place(1))), "same chain family"),
        (allow("r", "", "transfers = []"), "also set match.function"),
        (allow("r", "code_hash = '0x01'", ""), "64 hexadecimal digits"),
        (
            allow("r", &format!("{}, contract = '{SAFE}'", code_hash("11")), ""),
            "code_hash excludes",
        ),
        (allow("r", &format!("contract = '{SAFE}'"), ""), "must be set together"),
        (allow("r", "domain = 'Exchange'", ""), "also set type"),
    ] {
        let error = Document::parse(text_with(KINDS, &rules).as_bytes()).unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn only_keys_of_schema_2_select_its_classification() {
    let exit = "contract = '0x00000961Ef480Eb55e80D19ad83579A64c007002'";
    for matches in [exit, &code_hash("11"), "domain = 'Exchange', type = 'Order'"] {
        assert!(!read(&allow("r", matches, "")).predates_nested_calls(), "{matches}");
    }
    assert!(!read(&guide()).predates_nested_calls());
    assert!(read(&allow("r", &by_selector(SAFE, EXEC), "")).predates_nested_calls());
}

#[test]
fn changes_are_classified_by_what_they_allow_and_count() {
    let defined = define(PAY, "", ROLES);
    let bounded = define(PAY, ", fields = { amount = { max = '5' } }", ROLES);
    let selector = allow("selector", &by_selector(CONTRACT, CANONICAL), "");
    let general = allow("general", "kind = 'erc20_transfer'", "");
    let outer = allow("safe", &(by_selector(SAFE, EXEC) + ", kind = 'contract_call'"), APPROVAL);
    let deploy = |byte| allow("deploy", &code_hash(byte), APPROVAL);
    let domain = |keys: &str| allow("order", &format!("type = 'Order', {keys}"), "");
    let verified = format!("domain = 'A', contract = '{CONTRACT}'");
    let (tighten, loosen) = (Change::Tighten, Change::Loosen);
    for (old, new, expected) in [
        (defined.clone() + &selector, defined.clone() + &selector, tighten),
        (defined.clone(), bounded.clone(), tighten),
        (bounded, defined.clone(), loosen),
        (defined.clone(), define(PAY, "", ""), loosen),
        (defined.clone(), defined.edit(" }]", ", exempt_self = true }]"), loosen),
        (defined.clone(), defined.edit("remote", "recipient"), loosen),
        (defined.clone(), selector.clone(), loosen),
        (selector.clone(), defined.clone(), loosen),
        (defined.clone() + &selector, selector.clone(), loosen),
        (format!("{defined}{APPROVAL}\n{general}"), general.clone(), tighten),
        (format!("{general}{APPROVAL}\n{defined}"), defined.clone(), loosen),
        (outer.clone() + &defined, defined.clone(), loosen),
        (outer.clone() + &general + &deploy("11"), general.clone() + &deploy("11"), loosen),
        // Releases classified this change, and stored history must keep their result.
        (outer + &general, general.clone(), tighten),
        (deploy("11") + &general, general.clone(), tighten),
        (deploy("11"), deploy("22"), loosen),
        (selector, deploy("11"), loosen),
        (general, deploy("11"), loosen),
        (domain("domain = ['A', 'B']"), domain("domain = 'A'"), tighten),
        (domain("domain = 'A'"), domain("domain = 'B'"), loosen),
        (domain(&verified), domain("domain = 'A'"), loosen),
        (domain("domain = 'A'") + APPROVAL, domain("domain = 'A'"), loosen),
    ] {
        assert_eq!(classify(&read(&old), &read(&new)).change, expected, "{old}\nto\n{new}");
    }
}

/// Asserts that releases call a change a tightening, and that `is_unsafe` says if it is refused.
fn assert_tightening(old: &str, new: &str, is_unsafe: bool) {
    let (before, after) = (parse(old), parse(new));
    assert_eq!(classify(&before, &after).change, Change::Tighten, "{new}");
    assert_eq!(check_tightening(&before, &after).is_err(), is_unsafe, "{old}\nto\n{new}");
    let (start, rest) = new.split_once("schema").unwrap();
    let upgraded = parse(&format!("{start}schema{}", rest.replacen('1', "2", 1)));
    assert_eq!(check_tightening(&before, &upgraded), Ok(()));
    assert!(!is_unsafe || classify(&before, &upgraded).change == Change::Loosen, "{new}");
}

#[test]
fn a_new_tightening_cannot_lift_conditions_from_nested_calls() {
    let call = |function, rest| {
        allow("call", &(by_selector(SAFE, function) + ", kind = 'contract_call'"), rest)
    };
    let general = |rest| allow("general", "kind = 'erc20_transfer'", rest);
    for (removed, kept, is_unsafe) in [
        (call(EXEC, APPROVAL), general(""), true),
        (general(APPROVAL), call(EXEC, ""), true),
        (call(EXEC, ""), general(APPROVAL), false),
        (call(CANONICAL, APPROVAL), general(""), false),
        (general(APPROVAL), call(CANONICAL, ""), false),
    ] {
        let old = text_with(KINDS, &(removed + &kept));
        assert_tightening(&old, &text_with(KINDS, &kept), is_unsafe);
    }
}

#[test]
fn a_new_tightening_cannot_lift_a_limit_from_wrapped_sol() {
    let limit = "limits = [{ scope = 'wallet', window = '24h', asset = 'native', max = '5' }]";
    let sol = allow("sol", "kind = 'transfer'", limit);
    let tokens = |more: &str| allow("tokens", &format!("kind = 'spl_transfer'{more}"), "");
    for (kept, is_unsafe) in [
        (tokens(""), true),
        (tokens("") + &deny("kind = 'transfer'"), true),
        (tokens(", asset = 'spl:So11111111111111111111111111111111111111112'"), true),
        (tokens(&format!(", asset = 'spl:{}'", place(7))), false),
        (tokens(", to = 'allowlist'"), false),
        (tokens("") + &sol.edit("'sol'", "'renamed'"), false),
    ] {
        let text = crate::decisions::solana::with_tokens;
        assert_tightening(&text(&format!("{sol}{kept}")), &text(&kept), is_unsafe);
    }
}

#[test]
fn signers_see_every_change_of_a_definition() {
    let old = define(PAY, "", ROLES);
    for (new, key, expected) in [
        (old.edit("remote", "recipient"), "match.function", "bytes32 recipient"),
        (old.edit(" }]", ", exempt_self = true }]"), "transfers", "exempt_self = true"),
    ] {
        let differences = compare(&read(&old), &read(&new)).differences;
        assert_eq!(differences.len(), 1);
        assert_eq!(differences[0].fields[0].key, key);
        assert!(differences[0].to_string().contains(expected), "{}", differences[0]);
    }
}

#[test]
fn lint_reports_what_limits_do_not_count() {
    let findings = |rules: &str| -> Vec<String> {
        let kinds = [Lint::AssetWithoutLimit, Lint::CallNotCounted, Lint::RuleNeverMatches];
        let all = lint(&read(rules), None).into_iter();
        all.filter(|it| kinds.contains(&it.lint)).map(|it| it.message).collect()
    };
    assert_eq!(findings(&guide()), [""; 0]);
    let limit = "limits = [{ scope = 'tx', asset = 'native', max = '1' }]";
    let pinned = format!(", fields = {{ token = '{USDC}' }}");
    let nft = "safeTransferFrom(address from,address to,uint256 id)";
    for (rule, expected) in [
        (allow("r", &by_selector(CONTRACT, CANONICAL), ""), "replace selector by function"),
        (allow("r", &by_selector(SAFE, EXEC), ""), "calls of execTransaction are decoded"),
        (define(nft, "", ""), "decoded without a definition"),
        (define(PAY, "", ""), "names no transfers of pay"),
        (define(PAY, "", ROLES), "allows any token"),
        (define(PAY, &pinned, ROLES), &format!("nothing limits how much of {USDC_ASSET}")),
    ] {
        let found = findings(&(rule + limit));
        assert_matches!(&found[..], [only] if only.contains(expected), "{expected}: {found:?}");
    }
}
