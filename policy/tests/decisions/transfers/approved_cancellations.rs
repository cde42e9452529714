//! Cancellations of a nonce that people approve, which need no quota of a long window.

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use quorate_testkit::edit::EditText as _;

use super::ethereum::{account, coins, keys, nonce_key, text, tokens, usdc};
use super::*;
use crate::decisions::chains::DESK;
use crate::decisions::safe_schema::with_schema;

const DAILY: &str = "[[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = {}\n\
    limits = [{ scope = 'wallet', window = '1d', asset = 'native', max = '0.0001 ETH' }]\n";

/// The fee of `coins`, in wei. One such transaction uses up the daily limit.
const FEE: u64 = 100_000_000_000_000;

/// Returns a policy whose cancellations may cost twice `FEE` in five minutes.
fn policy(rules: &str) -> String {
    with_schema(4, &text(rules))
        .edit("count = 2, window = '1d'", "count = 6, window = '25h'")
        .edit("group = 'treasury', min = 1", "group = 'treasury', min = 2")
}

fn cancellation(nonce: u64) -> TxEip1559 {
    coins(account(&[]), 0, nonce)
}

impl Party {
    fn cancel(&self, transaction: &TxEip1559, initiator: &str) -> SignedIntent {
        submit(self.intent(transaction.encoded_for_signing(), initiator, "cancel-nonce:1"))
    }

    fn approvals(&self, signed: &SignedIntent, names: &[&str]) -> Vec<SignedStatement> {
        names.iter().map(|name| self.vote(signed, name, Decision::Approve)).collect()
    }

    fn awaits_approvals(&self, signed: &SignedIntent, names: &[&str]) -> bool {
        let verdict = self.decide(signed, &self.approvals(signed, names));
        needs(&verdict).contains(&Code::ApprovalsMissing)
    }
}

#[test]
fn two_people_cancel_a_held_nonce_while_the_daily_limit_is_spent() {
    let mut party = Party::new(&policy(DAILY), keys());
    let claims = vec![claim(&party.transfer(&usdc(7), "1"), nonce_key(3))];
    let attempt = party.attempt(tokens(7, 3).encoded_for_signing(), 0, claims);
    party.reserve(&attempt);
    let conflicts = party.approved(&attempt, &[]).conflicts().to_vec();
    party.ledger.hold(attempt.digest(), &conflicts, NOW + HOUR);
    let raw = submit(party.intent(cancellation(3).encoded_for_signing(), "svc:payout", "raw"));
    party.assert_denied(&raw, Code::Limit, "1d limit");
    party.assert_denied(&raw, Code::Conflict, "nonce 3");

    let by_alice = party.cancel(&cancellation(3), "alice");
    assert!(party.awaits_approvals(&by_alice, &["alice", "dave"]));
    let approved = party.approved(&by_alice, &party.approvals(&by_alice, &["bob"]));
    let [demand] = approved.metered() else { panic!("{approved:?}") };
    assert_eq!(demand.meter.window().as_ms(), 5 * MINUTE);
    assert_eq!((demand.asked, demand.limit), (FEE.into(), (2 * FEE).into()));
    assert_eq!(Vec::from_iter(approved.counted().values().copied()), [FEE.into()]);

    for outsider in ["svc:payout", "dave"] {
        let signed = party.cancel(&cancellation(3), outsider);
        assert!(party.awaits_approvals(&signed, &["alice"]));
        party.approved(&signed, &party.approvals(&signed, &["alice", "bob"]));
    }
    party.assert_denied(&party.cancel(&cancellation(3), RELAYER), Code::Initiator, RELAYER);
}

#[test]
fn all_addresses_of_a_wallet_share_the_limit_for_five_minutes() {
    let mut party = Party::new(&policy(""), keys());
    for nonce in [3, 4] {
        let signed = party.cancel(&cancellation(nonce), "alice");
        let approved = party.approved(&signed, &party.approvals(&signed, &["bob"]));
        let raw_digest = *approved.raw_digest();
        let entry = LedgerEntry { at_ms: NOW, raw_digest, debits: approved.debits().to_vec() };
        party.ledger.record(signed.digest(), entry);
    }

    party.selector = "hot/7";
    let third = party.cancel(&coins(account(&[1, 7]), 0, 0), "alice");
    party.assert_denied(&third, Code::Limit, "5m limit");
    party.now_ms += 6 * MINUTE;
    party.approved(&third, &party.approvals(&third, &["bob"]));
}

#[test]
fn one_person_is_never_enough() {
    let text = policy("").edit("group = 'treasury', min = 2", "group = 'treasury', min = 1");
    let party = Party::new(&text, keys());
    assert!(party.awaits_approvals(&party.cancel(&cancellation(3), "alice"), &["alice"]));
}

#[test]
fn the_prefix_leaves_other_requests_to_the_rules() {
    let party = Party::new(&policy(ANYWHERE), keys());
    party.approved(&party.cancel(&coins(DESK, 1, 3), "svc:payout"), &[]);

    // Release 0.1.7 signs this too, and its receipt must verify.
    let party = Party::new(&text(ANYWHERE), keys());
    party.approved(&party.cancel(&cancellation(3), "svc:payout"), &[]);
}

#[test]
fn approvals_lift_no_other_check() {
    let party = Party::new(&policy(""), keys());
    let with_data = TxEip1559 { input: vec![1; 4].into(), ..cancellation(3) };
    for payment in [coins(account(&[]), 1, 3), coins(DESK, 0, 3), tokens(0, 3), with_data] {
        party.assert_denied(&party.cancel(&payment, "alice"), Code::NoRule, "no rule allows");
    }
    for (gwei, code, words) in [(3, Code::Limit, "5m limit"), (101, Code::FeeTooHigh, "at most")] {
        let costly = TxEip1559 { max_fee_per_gas: gwei * 1_000_000_000, ..cancellation(3) };
        party.assert_denied(&party.cancel(&costly, "alice"), code, words);
    }

    let deny = "[[rule]]\nid = 'no'\neffect = 'deny'\nmatch = {}";
    for (text, code, words) in [
        (policy(deny), Code::DeniedByRule, "deny rule"),
        (policy("").edit("cancellations =", "# "), Code::NoRule, "set its cancellations"),
        (policy("").edit("retry_approvals =", "# "), Code::NoRule, "set its retry_approvals"),
        (text(""), Code::NoRule, "no rule allows"),
    ] {
        let party = Party::new(&text, keys());
        party.assert_denied(&party.cancel(&cancellation(3), "alice"), code, words);
    }
}

#[test]
fn the_fee_of_a_relayers_cancellation_must_fit_the_highest_rolling_limit() {
    let cancel = |party: &Party, nonce| {
        party.attempt(cancellation(nonce).encoded_for_signing(), 0, Vec::new())
    };
    let higher = DAILY.edit("'pay'", "'more'").edit("0.0001 ETH", "0.0002 ETH");
    let mut party = Party::new(&policy(&format!("{DAILY}{higher}")), keys());
    for nonce in 0..2 {
        party.reserve(&cancel(&party, nonce));
    }
    party.assert_denied(&cancel(&party, 2), Code::Limit, "1d limit of wallet hot");
}
