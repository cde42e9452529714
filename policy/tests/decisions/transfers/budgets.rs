//! Budgets: a payment either fits and is charged, or meets `above` and is not.
//!
//! The fixture has `hot` on Ethereum, `l2` on Arbitrum and `polygon`. USDC has 6 decimals on
//! Ethereum and 18 on Arbitrum.

mod attempts;
mod measuring;
mod syntax;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use quorate_policy::limit_counter::budget::budget_of;
use quorate_policy::limit_counter::standing;
use quorate_testkit::edit::EditText as _;

use super::ethereum::{call, coins, tokens};
use super::*;
use crate::decisions::chains::{DESK, OTHER, TOKEN, at, number, word};
use crate::decisions::quorums::time_key;

/// One whole unit of a budget, and one ETH in wei.
const UNIT: u64 = 1_000_000_000_000_000_000;
const DAILY: &str = "max = '1 ETH'\nwindow = '24h'\n";
const ASK_RISK: &str = "above = { require = [{ group = 'risk', min = 1 }] }\n";
const PRICES: &str = "[prices]\nETH = '6,000 USD'\nUSDC = '1 USD'\n";

fn with_schema_3(text: &str) -> String {
    text.edit("schema = 1", "schema = 3")
}

/// Returns the rule that allows everything, and a budget named `daily` with these keys.
fn budget(keys: &[&str]) -> String {
    format!("{ANYWHERE}[[budget]]\nid = 'daily'\n{}", keys.concat())
}

fn text(tables: &str) -> String {
    let wallet = |id: &str, chain_id: u64| {
        format!(
            "[[wallet]]\nid = '{id}'\nkey_id = '{}'\nchain = 'ethereum:{chain_id}'\n\
             kinds = ['transfer', 'erc20_transfer', 'contract_call']\nmax_fee = '{UNIT}'\n",
            "22".repeat(32)
        )
    };
    let usdc = format!(
        "[[asset]]\nchain = 'ethereum:42161'\nasset = '{}'\nname = 'usdc'\ndecimals = 18\n",
        Asset::Erc20(TOKEN)
    );
    let all = [wallet("l2", 42_161), wallet("polygon", 137), usdc].concat() + tables;
    with_schema_3(&ethereum::text(&all))
}

fn party(tables: &str) -> Party {
    Party::new(&text(tables), ethereum::keys())
}

impl Party {
    /// Returns a request for a raw transaction from one of the fixture's wallets.
    fn raw(&self, wallet: &str, initiator: &str, transaction: TxEip1559) -> SignedIntent {
        let chain_id = match wallet {
            "l2" => 42_161,
            "polygon" => 137,
            _ => 1,
        };
        let raw = TxEip1559 { chain_id, ..transaction }.encoded_for_signing();
        submit(Intent {
            wallet: wallet.to_owned(),
            chain: format!("ethereum:{chain_id}"),
            ..self.intent(raw, initiator, "1")
        })
    }

    fn pay(&self, wei: u64, nonce: u64) -> SignedIntent {
        self.raw("hot", "alice", coins(DESK, wei, nonce))
    }

    /// Returns the scope and the amount of each demand of an approved request.
    #[track_caller]
    fn charges(&self, signed: &SignedIntent, votes: &[SignedStatement]) -> Vec<(String, Amount)> {
        let approved = self.approved(signed, votes);
        let demands = approved.metered().iter();
        demands.map(|demand| (demand.meter.scope().to_owned(), demand.asked)).collect()
    }

    /// Asserts that a request waits for the group `risk` because of the budget.
    #[track_caller]
    fn assert_asks(&self, signed: &SignedIntent, words: &str) {
        let verdict = self.decide(signed, &[]);
        let Verdict::Needs(needs) = &verdict else { panic!("{verdict:?}") };
        let groups = needs.groups.iter().map(|it| (it.group.as_str(), it.rule.as_str()));
        assert_eq!(Vec::from_iter(groups), [("risk", "daily")]);
        assert!(sentences(&verdict).join("\n").contains(words), "{words}: {verdict:?}");
    }
}

fn charge(scope: &str, amount: u64) -> (String, Amount) {
    (scope.to_owned(), amount.into())
}

#[test]
fn each_initiator_has_one_counter_across_chains() {
    let traders = "match = { initiator = { group = 'treasury' } }\nper = 'initiator'\n";
    let mut party = party(&budget(&[traders, DAILY, ASK_RISK]));
    let first = party.pay(UNIT / 10 * 6, 0);
    let scope = "budget/daily/ETH/initiator/alice";
    assert_eq!(party.charges(&first, &[]), [charge(scope, UNIT / 10 * 6)]);
    party.reserve(&first);

    let rest = UNIT / 10 * 4;
    party.approved(&party.raw("l2", "alice", coins(DESK, rest, 0)), &[]);
    let beyond = party.raw("l2", "alice", coins(DESK, rest + 1, 0));
    party.assert_asks(&beyond, "budget daily of alice has 0.4 ETH left");

    party.approved(&party.raw("hot", "bob", coins(DESK, UNIT, 1)), &[]);
    let not_covered = party.raw("hot", "svc:payout", coins(DESK, 9 * UNIT, 1));
    assert_eq!(party.charges(&not_covered, &[]), []);
}

#[test]
fn each_wallet_has_its_own_counter() {
    let wallets = "match = { wallet = ['hot', 'l2'] }\nper = 'wallet'\n";
    let mut party = party(&budget(&[wallets, DAILY, ASK_RISK]));
    party.reserve(&party.pay(UNIT, 0));
    party.assert_asks(&party.raw("hot", "bob", coins(DESK, 1, 1)), "budget daily of hot has 0 ETH");
    party.approved(&party.raw("l2", "alice", coins(DESK, UNIT, 0)), &[]);
    assert_eq!(party.charges(&party.raw("polygon", "alice", coins(DESK, UNIT, 0)), &[]), []);

    let document = party.policy.document();
    let counters = standing(document);
    let owners = counters.keys().map(|counter| budget_of(document, counter).unwrap().1);
    assert_eq!(Vec::from_iter(owners), [Some("hot"), Some("l2")]);
}

#[test]
fn splitting_a_payment_does_not_stretch_the_budget() {
    let mut party = party(&budget(&["each = '0.3 ETH'\n", DAILY, ASK_RISK]));
    party.assert_asks(&party.pay(UNIT / 10 * 3 + 1, 0), "covers up to 0.3 ETH a request");
    for nonce in 0..4 {
        party.reserve(&party.pay(UNIT / 4, nonce));
    }
    party.assert_asks(&party.pay(1, 4), "has 0 ETH left");

    party.now_ms += 24 * HOUR;
    party.assert_asks(&party.pay(1, 4), "has 0 ETH left");
    party.now_ms += 24 * MINUTE;
    party.approved(&party.pay(UNIT / 4, 4), &[]);
}

#[test]
fn an_approved_payment_is_not_charged_whether_or_not_it_fits() {
    let party = party(&budget(&[DAILY, ASK_RISK]));
    party.assert_asks(&party.pay(5 * UNIT, 0), "has 1 ETH left; this asks 5 ETH");
    for wei in [1, 5 * UNIT] {
        let request = party.pay(wei, 0);
        let approval = [party.vote(&request, "dave", Decision::Approve)];
        assert_eq!(party.charges(&request, &approval), []);
        let approved = party.approved(&request, &approval);
        assert!(approved.outline().rules.iter().any(|rule| rule.as_str() == "daily"));
    }
}

#[test]
fn only_the_approvals_of_above_for_this_request_lift_the_budget() {
    let party = party(&budget(&[DAILY, ASK_RISK]));
    let approved = party.pay(5 * UNIT, 0);
    let request = party.pay(5 * UNIT, 1);
    let replayed = party.vote(&approved, "dave", Decision::Approve);
    let of_other_group = party.vote(&request, "bob", Decision::Approve);
    for vote in [replayed, of_other_group] {
        assert!(needs(&party.decide(&request, &[vote])).contains(&Code::Limit));
    }
}

#[test]
fn a_hard_cap_counts_approved_payments_and_denies() {
    let cap = "[[budget]]\nid = 'cap'\nmax = '6 ETH'\nwindow = '24h'\n";
    let party = party(&budget(&[DAILY, ASK_RISK, cap]));
    let within = party.pay(6 * UNIT, 0);
    let approval = [party.vote(&within, "dave", Decision::Approve)];
    assert_eq!(party.charges(&within, &approval), [charge("budget/cap/ETH", 6 * UNIT)]);

    let beyond = party.pay(6 * UNIT + 1, 0);
    let approval = [party.vote(&beyond, "dave", Decision::Approve)];
    assert_eq!(denied(&party.decide(&beyond, &approval)), [Code::Limit]);
}

#[test]
fn a_budget_allows_nothing() {
    let party = party(&budget(&[DAILY, ASK_RISK]).edit("match = {}", "match = { wallet = 'l2' }"));
    let request = party.pay(1, 0);
    let approval = [party.vote(&request, "dave", Decision::Approve)];
    assert_eq!(denied(&party.decide(&request, &approval)), [Code::NoRule]);
}

#[test]
fn the_only_approver_waits_for_a_refill_and_cannot_approve_alone() {
    let mut party = party(&budget(&[DAILY, ASK_RISK]));
    party.reserve(&party.pay(UNIT, 0));
    let own = party.raw("hot", "dave", coins(DESK, UNIT, 1));
    assert_eq!(needs(&party.decide(&own, &[])), [Code::Limit]);
    let approval = [party.vote(&own, "dave", Decision::Approve)];
    assert!(needs(&party.decide(&own, &approval)).contains(&Code::Limit));

    let never_fits = party.raw("hot", "dave", coins(DESK, UNIT + 1, 1));
    assert_eq!(denied(&party.decide(&never_fits, &[])), [Code::ApprovalsUnreachable]);
}

#[test]
fn a_payment_is_charged_until_the_delay_of_above_has_ended() {
    let above = ASK_RISK.edit("] }", "], delay = '30m' }");
    let mut party = party(&budget(&[DAILY, &above]));
    let requests = [party.pay(1, 0), party.pay(2 * UNIT, 0)];
    let approvals = requests.each_ref().map(|it| [party.vote(it, "dave", Decision::Approve)]);
    for (request, [approval]) in requests.iter().zip(&approvals) {
        party.first_seen.insert(request.digest(), NOW - HOUR);
        party.first_seen.insert(time_key(approval), NOW);
    }

    party.now_ms = NOW + 30 * MINUTE - 1;
    assert_eq!(party.charges(&requests[0], &approvals[0]), [charge("budget/daily/ETH", 1)]);
    assert_eq!(needs(&party.decide(&requests[1], &approvals[1])), [Code::Delay, Code::Limit]);
    party.now_ms += 1;
    for (request, approval) in requests.iter().zip(&approvals) {
        assert_eq!(party.charges(request, approval), []);
    }
}

#[test]
fn a_new_window_maximum_or_price_keeps_the_history_and_a_new_id_does_not() {
    let tables = budget(&["max = '9,000 USD'\nwindow = '24h'\n", ASK_RISK, PRICES]);
    let mut party = party(&tables);
    party.reserve(&party.pay(UNIT, 0));

    // The first payment stays charged at the price at which it was signed.
    let changed = tables.edit("24h", "48h").edit("9,000", "8,000").edit("6,000", "3,000");
    party.policy = installed(&text(&changed));
    party.assert_asks(&party.pay(UNIT, 1), "has 2,000 USD left; this asks 3,000 USD");
    party.policy = installed(&text(&changed.edit("'daily'", "'other'")));
    party.approved(&party.pay(UNIT, 1), &[]);
}

#[test]
fn nothing_fits_a_ledger_that_does_not_record_charges() {
    let mut party = party(&budget(&[DAILY, ASK_RISK]));
    let entry = LedgerEntry { at_ms: NOW, raw_digest: [1; 32], debits: Vec::new() };
    party.ledger.record([1; 32], entry);
    party.assert_asks(&party.pay(1, 0), "does not record the charges on budget daily");
}
