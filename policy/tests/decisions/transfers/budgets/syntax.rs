//! Mistakes in `[[budget]]` and `[prices]`, each refused with its line and what to write instead.

use quorate_policy::document::Document;

use super::*;

const LIST: &str = "[[address_list]]\nid = 'suppliers'\nchains = ['ethereum:1']\n\
                    assets = ['native']\nadd = { group = 'treasury', min = 2 }\ndelay = '2h'\n";

fn valid() -> String {
    let criteria =
        "match = { wallet = 'hot', initiator = 'alice', except_to = { list = 'suppliers' } }\n";
    text(&budget(&[criteria, "per = 'initiator'\n", DAILY, ASK_RISK, LIST, PRICES]))
}

/// Asserts that a text has one problem, with these words, in a line that contains `place`.
#[track_caller]
fn assert_refused(text: &str, place: &str, words: &str) {
    let Err(error) = Document::parse(text.as_bytes()) else { panic!("accepted: {words}") };
    let [problem] = error.problems.as_slice() else { panic!("{error}") };
    assert!(problem.message.contains(words), "{words}: {error}");
    assert!(text.lines().nth(problem.line - 1).unwrap().contains(place), "{place}: {error}");
}

#[test]
fn a_mistyped_value_is_refused_in_its_line() {
    for (old, new, words) in [
        ("wallet = 'hot'", "wallet = 'hto'", "no wallet hto; define it, or write hot"),
        ("initiator = 'alice'", "initiator = 'alcie'", "or write alice"),
        ("initiator = 'alice'", "to = 'allowlist'", "exempt some with except_to"),
        ("list = 'suppliers'", "list = 'supplier'", "or write suppliers"),
        ("{ list = 'suppliers' }", "'any'", "would exempt every payment"),
        ("group = 'risk'", "group = 'riks'", "no group riks; define it, or write risk"),
        ("per = 'initiator'", "per = 'person'", "must be \"initiator\" or \"wallet\""),
        ("per = 'initiator'", "pre = 'initiator'", "unknown key"),
        ("per = 'initiator'", "other_assets = 'allow'", "can only be \"ignore\""),
        ("'1 ETH'", "'1 EHT'", "or write ETH"),
        ("'1 ETH'", "'1 POL'", "neither an asset of these wallets nor the currency"),
        ("'1 ETH'", "'1000'", "has no unit"),
        ("'1 ETH'", "'0.0000000000000000001 ETH'", "never rounded"),
        ("'1 ETH'", "'1000000000000000000000000000000000000000000000 ETH'", "too large"),
        ("id = 'daily'", "id = \"pay\"", "already named pay"),
        ("USDC = '1 USD'", "USCD = '1 USD'", "or write USDC"),
        ("USDC = '1 USD'", "USDC = '0 USD'", "price of zero"),
        ("USDC = '1 USD'", "USDC = '1 EUR'", "in one currency"),
        ("USDC = '1 USD'", "USDC = '1 ETH'", "ETH is an asset"),
        ("USDC = '1 USD'", "eth = '1 USD'", "already has a price"),
    ] {
        assert_refused(&valid().edit(old, new), new, words);
    }
}

#[test]
fn keys_that_do_not_go_together_are_refused() {
    for (keys, words) in [
        ("", "bounds nothing"),
        ("max = '1 ETH'\n", "need a window"),
        ("count = 1\nwindow = '0s'\n", "longer than zero"),
        ("each = '1 ETH'\nwindow = '24h'\n", "not to each"),
        ("each = '1 ETH'\nper = 'wallet'\n", "not to each"),
        ("each = '1 USD'\nmax = '1 ETH'\nwindow = '24h'\n", "different units"),
        ("each = '1 USD'\nother_assets = 'ignore'\n", "covers every asset"),
    ] {
        assert_refused(&text(&budget(&[keys, PRICES])), "[[budget]]", words);
    }
}

#[test]
fn one_person_must_not_be_able_to_extend_the_exempt_list() {
    let text = valid().edit("'treasury', min = 2", "'treasury', min = 1");
    assert_refused(&text, "except_to", "one person can add to address list suppliers");
}

#[test]
fn a_budget_with_a_unit_needs_the_name_of_every_coin() {
    let unknown_chain = text(&budget(&[DAILY])).edit("ethereum:137", "ethereum:987654");
    assert_refused(&unknown_chain, "1 ETH", "the coin of ethereum:987654 has no name");
    let coin =
        "[[asset]]\nchain = 'ethereum:987654'\nasset = 'native'\nname = 'ETH'\ndecimals = 18";
    parse(&(unknown_chain + coin));
}

#[test]
fn a_token_that_counts_as_the_coin_is_no_unit() {
    let wrapped = semantics::WRAPPED;
    let name = format!(
        "[[asset]]\nchain = 'solana:devnet'\nasset = '{wrapped}'\nname = 'WSOL'\ndecimals = 9"
    );
    let tables = budget(&["each = '1 WSOL'\nother_assets = 'ignore'\n", &name]);
    let text = with_schema_3(&policy_text("solana:devnet", semantics::WALLET, &tables));
    assert_refused(&text, "1 WSOL", "counts as the coin of solana:devnet");
}

#[test]
fn budgets_need_schema_3_and_are_bounded_in_number() {
    for tables in [budget(&[DAILY]), PRICES.to_owned()] {
        assert_refused(&text(&tables).edit("schema = 3", "schema = 2"), "schema", "set schema = 5");
    }

    let many = |count: u8| {
        text(&String::from_iter((0..count).map(|n| format!("[[budget]]\nid = 'b{n}'\n{DAILY}"))))
    };
    parse(&many(32));
    assert_refused(&many(33), "[[budget]]", "at most 32 budgets");
}
