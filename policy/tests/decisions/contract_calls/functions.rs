//! The transfers of functions that a rule defines.

use quorate_policy::evaluate::Code;
use quorate_testkit::edit::EditText as _;

use super::*;

#[test]
fn a_batch_is_checked_and_counted_transfer_by_transfer() {
    let pay = |token, to: &[Address], values: &[u64]| {
        decide(&guide(), &call(DISPERSE, 0, disperse(token, to, values)))
    };
    let outline = approved(pay(USDC, &[DESK, DESK], &[7, 8]));
    assert_eq!(counted(&outline), [(DESK, USDC_ASSET, 7), (DESK, USDC_ASSET, 8)]);
    let lines = outline.transaction.rendering.join("\n");
    for part in ["disperseToken", &format!("argument token: {USDC}"), "[1] of recipients"] {
        assert!(lines.contains(part), "{lines}");
    }
    assert_eq!(counted(&approved(pay(USDC, &[DESK; 1000], &[1; 1000]))).len(), 1000);
    assert_denied(&pay(USDC, &[DESK, UNKNOWN_PARTY], &[1, 1]), "were on the allow-list");
    assert_denied(&pay(USDC, &[DESK, BLOCKED], &[1, 1]), "block list");
    assert_eq!(denied(&pay(USDC, &[DESK, DESK], &[10_000_000_000, 1])), [Code::Limit]);
    assert_denied(&pay(UNKNOWN_PARTY, &[DESK], &[1]), "does not allow this value of token");
    assert_denied(&pay(USDC, &[DESK, DESK], &[1]), "unequal lengths, 2 and 1");
    assert_denied(&pay(USDC, &[], &[1]), "unequal lengths, 0 and 1");
    assert_denied(&pay(USDC, &[DESK; 4097], &[1; 4097]), "more than 4096 transfers");
    let mut dirty = disperse(USDC, &[DESK], &[1]);
    dirty[4] = 1;
    assert_denied(&decide(&guide(), &call(DISPERSE, 0, dirty)), "dirty address word");
}

#[test]
fn only_a_rule_that_names_the_function_allows_it_but_all_conditions_apply() {
    let intent = |token| call(DISPERSE, 0, disperse(token, &[DESK], &[1]));
    let general = |rest| guide() + &allow("general", "to = 'any'", rest);
    assert_eq!(denied(&decide(&general(""), &intent(UNKNOWN_PARTY))), [Code::NoRule]);
    assert_eq!(needs(&decide(&general(APPROVAL), &intent(USDC))), [Code::ApprovalsMissing]);
    let denies = guide() + &deny(&format!("to = '{DESK}'"));
    assert_eq!(denied(&decide(&denies, &intent(USDC))), [Code::DeniedByRule]);
    for kinds in ["'erc20_transfer'", "'contract_call'"] {
        let verdict = decide_as(kinds, &guide(), &[BLOCKED], &intent(USDC));
        assert_eq!(denied(&verdict), [Code::KindNotAllowed]);
    }
}

#[test]
fn a_destination_limit_adds_up_each_recipient_of_the_largest_batch() {
    let limit = "limits = [{ scope = 'destination', window = '1h', asset = 'native', max = '2' }]";
    let transfers = "{ to = 'to', asset = 'native', amount = 'amount' }";
    let rules = define("pay(address[] to,uint256 amount)", "", transfers) + limit + "\n";
    let pay = |count: u32, distinct: u32, amount: u64| {
        let to = (0..count).map(|index| format!("0x{:040x}", 0x1000 + index % distinct));
        let arguments = format!("[{}], {amount}", to.collect::<Vec<_>>().join(", "));
        decide(&rules, &call(CONTRACT, 0, encode("pay(address[],uint256)", &arguments)))
    };
    approved(pay(4096, 4096, 2));
    assert_denied(&pay(3, 2, 2), "this asks 0.000000000000000004 ETH");
    assert_eq!(sentences(&pay(20, 20, 3)).len(), 16);
}

#[test]
fn attached_coins_are_always_counted() {
    let rules = |more| {
        let transfers = "{ to = 'to', token = 'token', amount = 'amounts', exempt_self = true }";
        define("pay(address token,address[] to,uint256[] amounts)", more, transfers)
    };
    let pay = |token: Address, to: Address, value| {
        let data = encode("pay(address,address[],uint256[])", &format!("{token}, [{to}], [5]"));
        call(CONTRACT, value, data)
    };
    let counts = |intent| counted(&approved(decide(&rules(""), &intent)));
    let native = |to, amount| (to, Asset::Native, amount);
    assert_eq!(counts(pay(ZERO, DESK, 5)), [native(DESK, 5)]);
    assert_eq!(counts(pay(Address::Ethereum([0xee; 20]), DESK, 2)), [native(DESK, 5)]);
    assert_eq!(counts(pay(ZERO, DESK, 9)), [native(DESK, 5), native(CONTRACT, 4)]);
    assert_eq!(counts(pay(USDC, DESK, 9)), [(DESK, USDC_ASSET, 5), native(CONTRACT, 9)]);
    assert_eq!(counts(pay(ZERO, WALLET, 5)), [native(WALLET, 5)]);
    assert_eq!(counts(pay(USDC, WALLET, 9)), [native(CONTRACT, 9)]);
    assert_eq!(denied(&decide(&rules(", to = 'allowlist'"), &pay(ZERO, DESK, 9))), [Code::NoRule]);
}

#[test]
fn tuples_nested_arrays_and_constants_make_transfers() {
    let rules = define(
        "settle((address token,(address to,uint128 amount)[] payouts)[] orders,string memo)",
        ", fields = { 'orders.payouts.amount' = { max = '9' } }",
        &format!(
            "{{ to = 'orders.payouts.to', token = 'orders.token', amount = 'orders.payouts.amount' }}, \
             {{ to = '{UNKNOWN_PARTY}', token = '@contract', amount = '2' }}, \
             {{ to = '@contract', asset = 'native', amount = '@value' }}"
        ),
    );
    let settle = |last: u8| {
        let orders =
            format!("[({USDC}, [({DESK}, 1), ({UNKNOWN_PARTY}, {last})]), ({SAFE}, [])], \"a\nb\"");
        call(CONTRACT, 3, encode("settle((address,(address,uint128)[])[],string)", &orders))
    };
    let outline = approved(decide(&rules, &settle(9)));
    let expected = [
        (DESK, USDC_ASSET, 1),
        (UNKNOWN_PARTY, USDC_ASSET, 9),
        (UNKNOWN_PARTY, Asset::Erc20(bytes_of(CONTRACT)), 2),
        (CONTRACT, Asset::Native, 3),
    ];
    assert_eq!(counted(&outline), expected);
    let lines = outline.transaction.rendering.join("\n");
    for part in [&format!("argument orders[1].token: {SAFE}"), "argument memo: \"a\\n\""] {
        assert!(lines.contains(part), "{lines}");
    }
    assert_denied(&decide(&rules, &settle(10)), "this value of orders.payouts.amount");
}

#[test]
fn a_withdrawal_to_the_wallet_is_not_counted_if_the_rule_says_so() {
    let vault = Address::parse("0x23C14fcEac7676b670Aa56866076586Ea1ce15DD").unwrap();
    let withdraw = |to: Address| {
        let arguments = format!("20000000000, {to}, {WALLET}");
        call(vault, 0, encode("withdraw(uint256,address,address)", &arguments))
    };
    assert_eq!(counted(&approved(decide(&guide(), &withdraw(WALLET)))), []);
    assert_eq!(denied(&decide(&guide(), &withdraw(DESK))), [Code::Limit]);
    assert_denied(&decide(&guide(), &withdraw(BLOCKED)), "block list");
    let counting = guide().edit(", exempt_self = true", "").edit("allowlist", "any");
    assert_eq!(denied(&decide(&counting, &withdraw(WALLET))), [Code::Limit]);
}

#[test]
fn a_bridge_is_exempt_only_for_the_wallet_on_a_listed_network() {
    let bridge = Address::parse("0x28b5a0e9C621a5BadaA536219b3a228C8168cf5d").unwrap();
    let burn = |domain: u32, to: &str| {
        let function = "depositForBurn(uint256,uint32,bytes32,address,bytes32,uint256,uint32)";
        encode(function, &format!("2500, {domain}, {to}, {USDC}, {}, 0, 2000", padded(ZERO)))
    };
    let direct = |domain, to: &str| decide(&guide(), &call(bridge, 0, burn(domain, to)));
    let outline = approved(direct(6, &padded(WALLET)));
    assert_eq!(counted(&outline), []);
    let lines = outline.transaction.rendering.join("\n");
    assert!(lines.contains("on destinationDomain 6") && lines.contains("maxFee: 0"), "{lines}");
    assert_eq!(counted(&approved(direct(6, &padded(DESK)))), [(DESK, USDC_ASSET, 2500)]);
    assert_denied(&direct(5, &padded(WALLET)), "this value of destinationDomain");
    assert_denied(&direct(6, &padded(BLOCKED)), "block list");
    let dirty = padded(WALLET).edit_first("0x00", "0x01");
    assert_denied(&direct(6, &dirty), "dirty address word in mintRecipient");
    for own in [SAFE, WALLET] {
        let verdict = decide(&guide(), &through_safe(bridge, &burn(6, &padded(own))));
        assert_eq!(denied(&verdict), [Code::NoRule]);
    }
}

#[test]
fn a_function_without_transfers_is_one_call_with_constrained_arguments() {
    let rules = define("vote(int8 choice,bool open)", ", fields = { choice = ['-1', '1'] }", "");
    let vote =
        |choice: i8| call(CONTRACT, 0, encode("vote(int8,bool)", &format!("{choice}, true")));
    assert_eq!(counted(&approved(decide(&rules, &vote(-1)))), [(CONTRACT, Asset::Native, 0)]);
    assert_denied(&decide(&rules, &vote(2)), "in a call of vote (selector 0x");
}
