//! The worth of a request in a budget's unit, and the requests that a budget exempts.

use quorate_policy::chain::Chain;
use quorate_policy::message::from_text;
use quorate_policy::solana::build::Instruction;
use quorate_policy::solana::marker::MARKER_LAMPORTS;

use super::*;
use crate::decisions::transfers::semantics::{WALLET, WRAPPED};

const DOLLARS: &str = "max = '10 USD'\nwindow = '24h'\n";
const IGNORE: &str = "other_assets = 'ignore'\n";

fn unnamed_token(amount: u64) -> TxEip1559 {
    TxEip1559 { to: coins(OTHER, 0, 0).to, ..tokens(amount, 0) }
}

fn solana_party(tables: &str) -> Party {
    let text = with_schema_3(&policy_text("solana:devnet", WALLET, tables));
    Party::new(&text, root(wallet_key()))
}

#[test]
fn a_symbol_selects_its_token_on_every_chain_and_charges_round_up() {
    let party = party(&budget(&["max = '10 USDC'\nwindow = '24h'\n", ASK_RISK]));
    for (wallet, base_units) in [("hot", 2_000_000), ("l2", 2 * UNIT)] {
        let request = party.raw(wallet, "alice", tokens(base_units, 0));
        assert_eq!(party.charges(&request, &[]), [charge("budget/daily/USDC", 2 * UNIT)]);
    }

    // One base unit is worth 0.3 of the smallest amount, and four are worth 1.2.
    let party = super::party(&budget(&[DOLLARS, "[prices]\nUSDC = '0.3 USD'\n"]));
    for (base_units, worth) in [(1, 1), (4, 2), (10, 3)] {
        let request = party.raw("l2", "alice", tokens(base_units, 0));
        assert_eq!(party.charges(&request, &[]), [charge("budget/daily/USD", worth)]);
    }
}

#[test]
fn a_currency_sums_all_priced_assets_and_the_others_never_fit() {
    let mut party = party(&budget(&[DOLLARS, ASK_RISK, PRICES]));
    party.reserve(&party.pay(UNIT / 1_000, 0));
    party.approved(&party.raw("hot", "alice", tokens(4_000_000, 1)), &[]);
    party.assert_asks(&party.raw("hot", "alice", tokens(4_000_001, 1)), "has 4 USD left");

    party.assert_asks(&party.raw("polygon", "alice", coins(DESK, 1, 0)), "POL, which has no price");
    party.assert_asks(&party.raw("l2", "alice", unnamed_token(1)), "which has no price");
}

#[test]
fn another_asset_never_fits_unless_it_is_ignored() {
    let strict = party(&budget(&[DAILY, ASK_RISK]));
    let lenient = party(&budget(&[DAILY, IGNORE, ASK_RISK]));
    for (wallet, transaction) in
        [("hot", tokens(1, 0)), ("hot", unnamed_token(1)), ("polygon", coins(DESK, 1, 0))]
    {
        let request = strict.raw(wallet, "alice", transaction);
        strict.assert_asks(&request, "because it counts ETH");
        assert_eq!(lenient.charges(&request, &[]), []);
    }
}

#[test]
fn an_unknown_call_never_fits_and_an_ignored_one_is_charged_its_coins() {
    let rule = format!(
        "[[rule]]\nid = 'call'\neffect = 'allow'\nmatch = {{ contract = '{}', selector = '0x12345678' }}\n",
        at(OTHER)
    );
    let unknown =
        |wei| TxEip1559 { input: [0x12, 0x34, 0x56, 0x78].into(), ..coins(OTHER, wei, 0) };
    for bound in [DAILY, "count = 5\nwindow = '24h'\n", DOLLARS] {
        let party = party(&budget(&[bound, ASK_RISK, &rule, PRICES]));
        party.assert_asks(&party.raw("l2", "alice", unknown(0)), "of unknown effect");
    }

    let party = party(&budget(&[DAILY, IGNORE, ASK_RISK, &rule]));
    assert_eq!(party.charges(&party.raw("l2", "alice", unknown(0)), &[]), []);
    party.assert_asks(&party.raw("l2", "alice", unknown(2 * UNIT)), "this asks 2 ETH");
}

#[test]
fn an_allowance_is_charged_in_full_and_an_overflow_never_fits() {
    let party = party(&budget(&[DOLLARS, ASK_RISK, PRICES]));
    let allow = |amount| {
        party.raw("hot", "alice", call("approve(address,uint256)", &[word(DESK), amount], 0))
    };
    assert_eq!(
        party.charges(&allow(number(3_000_000)), &[]),
        [charge("budget/daily/USD", 3 * UNIT)]
    );

    // Multiplied by the price, 2^255 would wrap around to zero.
    let mut half = [0; 32];
    half[0] = 0x80;
    for amount in [half, [0xff; 32]] {
        party.assert_asks(&allow(amount), "has 10 USD left");
    }
}

#[test]
fn cancellations_revocations_texts_and_sweeps_are_exempt_but_top_ups_are_not() {
    let texts = "[[rule]]\nid = 'texts'\neffect = 'allow'\nmatch = { kind = 'message' }\n";
    let mut party = party(&budget(&["count = 0\nwindow = '24h'\n", ASK_RISK, texts]));
    let main = ethereum::account(&[]);
    let revocation = call("approve(address,uint256)", &[word(DESK), number(0)], 0);
    for request in [
        party.raw("hot", "alice", coins(main, 0, 0)),
        party.raw("hot", "alice", revocation),
        party.raw("hot/7", "alice", coins(main, UNIT, 0)),
        submit(party.intent(from_text(Chain::Ethereum(1).family(), "hello"), "alice", "1")),
    ] {
        assert_eq!(party.charges(&request, &[]), []);
    }

    party.selector = "hot/to/7";
    let top_up = party.transfer(&payment(Asset::Native, 9, at(ethereum::account(&[1, 7]))), "1");
    party.assert_asks(&top_up, "has 0 payments left; this asks 1 payment");
}

#[test]
fn except_to_exempts_only_a_plain_payment() {
    let except = format!("match = {{ except_to = '{}' }}\neach = '0 USD'\n", at(DESK));
    let party = party(&budget(&[&except, ASK_RISK, PRICES]));
    for transaction in [coins(DESK, UNIT, 0), tokens(5, 0), unnamed_token(5)] {
        assert_eq!(party.charges(&party.raw("hot", "alice", transaction), &[]), []);
    }

    let allowance = call("approve(address,uint256)", &[word(DESK), number(5)], 0);
    for transaction in [coins(OTHER, 1, 0), allowance] {
        party.assert_asks(&party.raw("hot", "alice", transaction), "covers up to 0 USD");
    }
    let with_data = TxEip1559 { input: [1, 2, 3, 4].into(), ..coins(DESK, 1, 0) };
    let rule = format!(
        "[[rule]]\nid = 'call'\neffect = 'allow'\nmatch = {{ contract = '{}', selector = '0x01020304' }}\n",
        at(DESK)
    );
    let party = super::party(&budget(&[&except, ASK_RISK, &rule, PRICES]));
    party.assert_asks(&party.raw("l2", "alice", with_data), "of unknown effect");
}

#[test]
fn an_allow_list_entry_is_exempt_after_its_cool_off_and_without_a_memo() {
    let entries = address("old", place(1), "2026-11-03T00:00:00Z")
        + &address("new", place(2), "2026-12-03T00:00:00Z");
    let except = "match = { except_to = 'allowlist' }\nmax = '1 SOL'\nwindow = '24h'\n";
    let party = solana_party(&budget(&[except, ASK_RISK, &entries]));
    let pay = |transfers: &[(Address, u64)], extra: &[Instruction]| {
        party.charges(&submit(party.intent(message(transfers, extra, 3), "alice", "1")), &[])
    };

    assert_eq!(pay(&[(place(1), 5 * SOL)], &[]), []);
    let whole = [charge("budget/daily/SOL", UNIT)];
    assert_eq!(pay(&[(place(1), 5 * SOL), (place(2), SOL)], &[]), whole);
    assert_eq!(pay(&[(place(1), SOL)], &[Instruction::memo("forward it")]), whole);
}

#[test]
fn every_payment_of_a_transaction_is_summed_and_counted() {
    let bounds = "each = '1 SOL'\ncount = 3\nwindow = '24h'\n";
    let party = solana_party(&budget(&[bounds, ASK_RISK]));
    let pay = |count: u8, lamports| {
        let transfers = Vec::from_iter((1..=count).map(|n| (place(n), lamports)));
        submit(party.intent(message(&transfers, &[], 3), "alice", "1"))
    };

    assert_eq!(party.charges(&pay(3, SOL / 4), &[]), [charge("budget/daily/SOL", 3)]);
    party.assert_asks(&pay(4, SOL / 4), "has 3 payments left; this asks 4 payments");
    party.assert_asks(&pay(3, SOL / 2), "this asks 1.5 SOL");
}

#[test]
fn rent_is_charged_and_wrapped_sol_counts_once() {
    let party = solana_party(&budget(&["each = '1 SOL'\n", ASK_RISK]));
    let transfer = |asset, lamports| party.transfer(&payment(asset, lamports, place(1)), "1");
    assert!(party.is_ready(&transfer(Asset::Native, SOL - MARKER_LAMPORTS), &[]));
    party.assert_asks(&transfer(Asset::Native, SOL - MARKER_LAMPORTS + 1), "1.000000001 SOL");

    let wrapped = Asset::parse(WRAPPED).unwrap();
    assert!(party.is_ready(&transfer(wrapped, SOL / 10 * 9), &[]));
    party.assert_asks(&transfer(wrapped, SOL), "covers up to 1 SOL");
}
