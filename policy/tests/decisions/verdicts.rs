//! The details that a verdict carries.

use std::assert_matches;

use quorate_policy::amount::Amount;
use quorate_policy::conflict::ConflictKey;
use quorate_policy::evaluate::{Code, Facts, Fraction, Verdict, evaluate};
use quorate_policy::intent::Intent;
use quorate_policy::ledger::{LedgerView, ScopeKey};
use quorate_policy::limit_counter::{LimitDemand, LimitOutcome};
use quorate_policy::transaction::Scheme;
use quorate_testkit::edit::EditText as _;

use crate::chains::psbt;
use crate::decisions::support::*;

const LIMIT: &str =
    r#"limits = [{ scope = "wallet", asset = "native", window = "24h", max = "9000" }]"#;

fn rule(id: &str, rest: &str) -> String {
    format!(
        "[[rule]]\nid = \"{id}\"\neffect = \"allow\"\nmatch = {{ wallet = \"hot-sol\" }}\n{rest}\n"
    )
}

fn decide(rules: &str) -> Verdict {
    Case::new(&installed(&document(rules))).decide(&pay(place(1), 7), &[])
}

/// A ledger that checks limits itself and reports them exhausted although its sums are zero.
struct ExhaustedLedger;

impl LedgerView for ExhaustedLedger {
    fn sum(&self, _: &ScopeKey, _: u64) -> Amount {
        Amount::ZERO
    }

    fn count(&self, _: &ScopeKey, _: u64) -> u64 {
        0
    }

    fn conflict(&self, _: &[u8; 32]) -> Option<[u8; 32]> {
        None
    }

    fn holder(&self, _: &[u8; 32], _: u64) -> Option<[u8; 32]> {
        None
    }

    fn weigh(&self, _: &LimitDemand, _: &[ConflictKey]) -> Option<LimitOutcome> {
        Some(LimitOutcome::Exceeds {
            message: "no room".to_owned(),
            remedy: Some("wait".to_owned()),
        })
    }
}

#[test]
fn the_ledgers_own_limit_check_takes_precedence() {
    let policy = installed(&document(&rule("pay", LIMIT)));
    let facts = Facts {
        now_ms: NOW,
        first_seen_ms: None,
        frozen: false,
        ledger: &ExhaustedLedger,
        share_of_limit: Fraction::WHOLE,
    };
    let verdict = evaluate(&policy, &root(wallet_key()), &pay(place(1), 7), &[], &facts);
    assert_eq!(denied(&verdict), [Code::Limit]);
    assert_eq!(sentences(&verdict), ["no room (rule pay); wait"]);
}

#[test]
fn an_approved_verdict_lists_the_quota_to_reserve() {
    let Verdict::Approved(approved) = decide(&rule("pay", LIMIT)) else {
        panic!("it is within the limit")
    };
    let metered = approved.metered().iter().map(|one| [one.asked, one.limit]);
    assert!(metered.eq([[7 + FEE, 9000].map(Amount::from_u64)]));
}

#[test]
fn an_approved_verdict_has_the_wallets_derivation_path() {
    let chain = psbt::CHAIN.to_string();
    let text = document(&rule("pay", "")).edit("solana:devnet", &chain);
    let policy = installed(&text.edit("kinds =", "path = \"m/3\"\nkinds ="));
    let payment = psbt::Case::new(Scheme::Ecdsa);
    let intent = submit(Intent { chain, ..intent_of(payment.maps(2).write(), "svc:payout") });
    let verdict = Case::new(&policy).decide_with(&payment.keys, &intent, &[]);
    assert_matches!(verdict, Verdict::Approved(approved) if approved.path() == [3]);
}

#[test]
fn a_delay_beyond_the_expiry_reports_its_rule_and_a_remedy() {
    let hasty = rule("slow", "delay = \"2h\"") + &rule("hasty", "expires = \"1h\"");
    for (rules, remedy) in
        [(rule("slow", "delay = \"24h\""), "a request's lifetime"), (hasty, "no request can pass")]
    {
        let Verdict::Denied(denial) = decide(&rules) else { panic!("{rules}") };
        assert!(!denial.may_pass_later());
        assert_eq!(denial.reasons[0].code.to_string(), "expired");
        let said = denial.reasons[0].to_string();
        assert!(said.contains(&format!("(rule slow); {remedy}")), "{said}");
    }
}

#[test]
fn the_first_of_equally_strict_rules_is_reported() {
    let rules = ["a", "b"].map(|id| rule(id, r#"require = [{ group = "treasury", min = 2 }]"#));
    let said = sentences(&decide(&rules.concat()));
    assert!(said[0].contains("(rule a)"), "{said:?}");
}
