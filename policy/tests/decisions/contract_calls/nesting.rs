//! Rules that name built-in calls, nested calls, calls without a selector and creations.

use quorate_policy::evaluate::Code;
use quorate_testkit::edit::EditText as _;

use super::*;

fn safe_payment(to: Address, amount: u64) -> SignedIntent {
    through_safe(USDC, &encode("transfer(address,uint256)", &format!("{to}, {amount}")))
}

#[test]
fn a_selector_keeps_allowing_a_built_in_call_and_its_transfers_are_checked() {
    let limit = format!("limits = [{{ scope = 'tx', asset = '{USDC_ASSET}', max = '10' }}]");
    let as_call = format!(", kind = 'contract_call', asset = 'native', to = '{SAFE}'");
    for more in ["", &as_call] {
        let rules = allow("safe", &(by_selector(SAFE, EXEC) + more), &limit);
        let pay = |to, amount| {
            decide_as("'contract_call'", &rules, &[BLOCKED], &safe_payment(to, amount))
        };
        assert_eq!(counted(&approved(pay(UNKNOWN_PARTY, 10))), [(UNKNOWN_PARTY, USDC_ASSET, 10)]);
        assert_eq!(denied(&pay(UNKNOWN_PARTY, 11)), [Code::Limit]);
        assert_denied(&pay(BLOCKED, 1), "block list");
    }
    // An ordinary rule does not widen the wallet's kinds.
    let general = allow("general", "", "");
    let verdict = decide_as("'contract_call'", &general, &[BLOCKED], &safe_payment(DESK, 1));
    assert_eq!(denied(&verdict), [Code::KindNotAllowed]);
}

#[test]
fn a_nested_call_needs_its_own_rule_and_meets_the_outer_conditions() {
    let unknown = through_safe(CONTRACT, &encode("poke(uint8)", "1"));
    let defined = through_safe(DISPERSE, &disperse(USDC, &[UNKNOWN_PARTY], &[1]));
    let outer = |rest| allow("safe", &by_selector(SAFE, EXEC), rest);
    let inner = allow("poke", &by_selector(CONTRACT, "poke(uint8)"), "");
    let verdict = decide(&outer(""), &unknown);
    assert_denied(&verdict, &format!("selector 0x{}", hex::encode(&keccak256("poke(uint8)")[..4])));
    assert_denied(&verdict, "execTransaction");
    assert_eq!(denied(&decide(&(outer("") + &guide()), &defined)), [Code::NoRule]);
    approved(decide(&inner, &unknown));
    assert_eq!(needs(&decide(&(inner + &outer(APPROVAL)), &unknown)), [Code::ApprovalsMissing]);
}

#[test]
fn deny_rules_and_block_lists_apply_at_every_level() {
    let defined = through_safe(DISPERSE, &disperse(USDC, &[DESK], &[1]));
    approved(decide(&guide(), &defined));
    for matches in [
        by_selector(SAFE, EXEC),
        by_selector(DISPERSE, "disperseToken(address,address[],uint256[])"),
        format!("to = '{SAFE}'"),
        format!("to = '{DISPERSE}'"),
        "kind = 'contract_call'".to_owned(),
    ] {
        let verdict = decide(&(guide() + &deny(&matches)), &defined);
        assert_eq!(denied(&verdict), [Code::DeniedByRule], "{matches}");
        assert_denied(&verdict, "disperseToken (selector 0xc73a2d60)");
    }
    for blocked in [SAFE, DISPERSE] {
        assert_denied(&decide_as(KINDS, &guide(), &[blocked], &defined), "block list");
    }
}

#[test]
fn the_withdrawal_request_contract_is_named_without_a_selector() {
    let contract = Address::parse("0x00000961Ef480Eb55e80D19ad83579A64c007002").unwrap();
    let exit = |rules: &str, key: u8| {
        let intent = call(contract, 1, [[key; 48].as_slice(), &[0; 8]].concat());
        decide_as("'contract_call'", rules, &[BLOCKED], &intent)
    };
    let any = allow("exit", &format!("contract = '{contract}'"), "");
    let one = allow("exit", &format!("contract = '{contract}', selector = '0xa1a1a1a1'"), "");
    approved(exit(&any, 0xa1));
    approved(exit(&any, 0xb2));
    approved(exit(&one, 0xa1));
    assert!(denied(&exit(&one, 0xb2)).contains(&Code::NoRule));
}

#[test]
fn a_creation_needs_the_hash_of_its_code() {
    let code = hex!("6001600155");
    let create = |code: &[u8]| transaction(TxKind::Create, 7, code.to_vec());
    let hash = format!("code_hash = '{}'", keccak256(code));
    let rules = allow("deploy", &hash, "") + &allow("general", "", "");
    let created = alloy_primitives::Address::from(bytes_of(WALLET)).create(0).into_array();
    let outline = approved(decide(&rules, &create(&code)));
    assert_eq!(counted(&outline), [(Address::Ethereum(created), Asset::Native, 7)]);
    let other = decide(&rules, &create(&code[1..]));
    assert_denied(&other, "creates a contract");
    assert_denied(&other, &keccak256(&code[1..]).to_string());
    assert_eq!(denied(&decide(&(rules + &deny(&hash)), &create(&code))), [Code::DeniedByRule]);
    let payment = call(DESK, 1, Vec::new());
    assert_eq!(denied(&decide(&allow("deploy", &hash, ""), &payment)), [Code::NoRule]);
}

#[test]
fn a_shorter_allow_list_cannot_lift_conditions_from_a_nested_transfer() {
    let listed = |to| {
        address(&format!("{to}"), to, "2026-11-02T00:00:00Z").edit("solana:devnet", "ethereum:1")
    };
    let call = by_selector(SAFE, EXEC) + ", kind = 'contract_call', to = 'allowlist'";
    let payment = through_safe(UNKNOWN_PARTY, &[]);
    for (outer, inner, kept, allows_more) in [
        ("", APPROVAL, SAFE, true),
        (APPROVAL, "", UNKNOWN_PARTY, true),
        (APPROVAL, APPROVAL, SAFE, false),
    ] {
        let rules = allow("safe", &call, outer) + &allow("pay", "to = 'allowlist'", inner);
        let (old, new) = (listed(SAFE) + &listed(UNKNOWN_PARTY) + &rules, listed(kept) + &rules);
        assert_eq!(needs(&decide(&old, &payment)), [Code::ApprovalsMissing]);
        assert_eq!(is_approved(&decide(&new, &payment)), allows_more);
        assert_needs_schema_3(&text_with(KINDS, &old), &text_with(KINDS, &new), allows_more);
    }
}
