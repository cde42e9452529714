//! Each rule at its boundary.
#![expect(clippy::arithmetic_side_effects, reason = "an overflow fails the test")]

mod synthetic_year;

use std::{path::Path, sync::Arc};

use quorate_client::RequestId;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    gate::MAX_REASON,
};

use super::{
    finding::{AnomalyRule, Finding, join_reasons},
    history::History,
    payment::{Outgoing, Payment},
    settings::{DAY_MS, HOUR_MS, RiskRules},
};

const MINUTE_MS: u64 = 60_000;
const THRESHOLD: u64 = 10_000;

/// One wallet's history under a rules file.
struct TestWallet {
    rules: RiskRules,
    history: History,
    requests: u64,
}

fn bytes_of<const N: usize>(number: u64) -> [u8; N] {
    let mut bytes = [0; N];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    bytes
}

fn at(day: u64, hour: u64) -> u64 {
    day * DAY_MS + hour * HOUR_MS
}

impl TestWallet {
    fn new(rules: &str) -> Self {
        let (rules, problems) = RiskRules::examine_text(Path::new(""), rules);
        assert_eq!(problems, []);
        Self { rules: rules.unwrap(), history: History::default(), requests: 0 }
    }

    /// Pays 100 to recipient 1 at noon on each of the first days.
    fn with_daily_payments(rules: &str, days: u64) -> Self {
        let mut wallet = Self::new(rules);
        (0..days).for_each(|day| wallet.pay(at(day, 12), 1, 100));
        wallet
    }

    fn payment(&mut self, at_ms: u64, transfers: &[(u64, u64)]) -> Arc<Payment> {
        self.requests += 1;
        let transfer = |(recipient, amount): &(u64, u64)| Outgoing {
            recipient: Address::Ethereum(bytes_of(*recipient)),
            asset: Asset::Native,
            amount: Amount::from_u64(*amount),
        };
        Arc::new(Payment {
            id: RequestId::from_bytes(bytes_of(self.requests)),
            wallet: "hot".to_owned(),
            chain: Chain::parse("ethereum:1").unwrap(),
            at_ms,
            transfers: transfers.iter().map(transfer).collect(),
        })
    }

    fn pay(&mut self, at_ms: u64, recipient: u64, amount: u64) {
        let payment = self.payment(at_ms, &[(recipient, amount)]);
        self.history.record(&payment, Some(at_ms));
    }

    fn assess(&mut self, payment: &Arc<Payment>) -> Vec<Finding> {
        self.history.assess(&self.rules, &[(Asset::Native, Amount::from_u64(THRESHOLD))], payment)
    }

    /// Submits a request that is never released, and returns the sentence of one rule.
    fn ask(&mut self, rule: AnomalyRule, at_ms: u64, transfers: &[(u64, u64)]) -> Option<String> {
        let payment = self.payment(at_ms, transfers);
        let finding = self.assess(&payment).into_iter().find(|it| it.rule() == rule);
        finding.map(|it| it.sentence(|_, amount| format!("{amount} wei")))
    }
}

#[test]
fn a_recipient_is_known_only_after_a_release_on_the_same_chain() {
    let (mut wallet, rule) = (TestWallet::new(""), AnomalyRule::FirstPayment);
    let first = wallet.payment(1000, &[(1, 5)]);
    wallet.history.record(&first, Some(2000));
    assert_eq!(wallet.assess(&first).len(), 1, "a payment is not its own precedent");
    assert!(wallet.ask(rule, 1999, &[(1, 5)]).is_some());
    assert_eq!(wallet.ask(rule, 2000, &[(1, 5)]), None);
    for _ in 0..2 {
        let sentence = wallet.ask(rule, 3000, &[(1, 5), (2, 5), (3, 5), (3, 5)]).unwrap();
        assert!(sentence.starts_with("First payment to 0x0000000000000002"), "{sentence}");
        assert!(sentence.ends_with(" and 1 more."), "{sentence}");
    }
    let mut other = Payment::clone(&wallet.payment(4000, &[(1, 5)]));
    other.wallet = "warm".to_owned();
    assert_eq!(wallet.assess(&Arc::new(other.clone())), []);
    other.chain = Chain::parse("ethereum:10").unwrap();
    assert_eq!(wallet.assess(&Arc::new(other)).len(), 1);
}

#[test]
fn a_percentile_exempts_small_first_payments() {
    let (rules, rule) = ("[first_payment]\npercentile = 90", AnomalyRule::FirstPayment);
    let mut wallet = TestWallet::with_daily_payments(rules, 30);
    assert_eq!(wallet.ask(rule, at(30, 12), &[(2, 100)]), None);
    for transfers in [&[(2, 101)][..], &[(2, 60), (3, 60)], &[(2, 0)]] {
        assert!(wallet.ask(rule, at(30, 12), transfers).is_some(), "{transfers:?}");
    }
    let mut young = TestWallet::with_daily_payments(rules, 29);
    assert!(young.ask(rule, at(30, 12), &[(2, 1)]).is_some());
}

#[test]
fn large_needs_enough_payments_and_more_than_the_factor() {
    let (mut wallet, rule) = (TestWallet::with_daily_payments("", 29), AnomalyRule::Large);
    assert_eq!(wallet.ask(rule, at(29, 11), &[(1, u64::MAX)]), None);
    wallet.pay(at(29, 12), 1, 100);
    assert_eq!(wallet.ask(rule, at(29, 13), &[(1, 300)]), None);
    assert_eq!(
        wallet.ask(rule, at(29, 13), &[(1, 300), (1, 1)]).unwrap(),
        "301 wei is more than 3 times the wallet's 99th percentile of 100 wei."
    );
    assert_eq!(wallet.ask(rule, at(91, 0), &[(1, 301)]), None, "the baseline has moved on");
}

#[test]
fn the_baseline_changes_daily_or_when_the_payments_have_doubled() {
    let (mut wallet, rule) = (TestWallet::with_daily_payments("", 30), AnomalyRule::Large);
    assert!(wallet.ask(rule, at(30, 1), &[(1, 1000)]).is_some());
    (0..29).for_each(|_| wallet.pay(at(30, 2), 1, 1000));
    assert!(wallet.ask(rule, at(30, 3), &[(1, 1000)]).is_some());
    wallet.pay(at(30, 4), 1, 1000);
    assert_eq!(wallet.ask(rule, at(30, 5), &[(1, 1000)]), None);
    wallet.pay(at(30, 6), 1, 5000);
    assert!(wallet.ask(rule, at(30, 23), &[(1, 5000)]).is_some());
    assert_eq!(wallet.ask(rule, at(31, 0), &[(1, 5000)]), None);
}

#[test]
fn a_burst_counts_every_request_in_the_window() {
    let rule = AnomalyRule::Burst;
    for (rules, limit) in [("", 10), ("[burst]\nmin_count = 1", 3)] {
        let mut wallet = TestWallet::with_daily_payments(rules, 30);
        let start = at(30, 12);
        (0..limit).for_each(|_| assert_eq!(wallet.ask(rule, start, &[(1, 1)]), None));
        assert_eq!(
            wallet.ask(rule, start + 10 * MINUTE_MS - 1, &[(1, 1)]).unwrap(),
            format!("{} requests within 10m, against a usual peak of 1.", limit + 1)
        );
        assert_eq!(wallet.ask(rule, start + 10 * MINUTE_MS, &[(1, 1)]), None);
    }
}

#[test]
fn an_unusual_hour_needs_enough_payments_over_a_week() {
    let ask = |payments: u64, days: u64, at_night: u64| {
        let mut wallet = TestWallet::new("");
        (0..at_night).for_each(|_| wallet.pay(at(1, 3), 1, 100));
        (at_night..payments).for_each(|n| wallet.pay(at(n % (days + 1), 12), 1, 100));
        wallet.ask(AnomalyRule::UnusualHour, at(20, 3), &[(1, 100)])
    };
    assert_eq!([ask(199, 7, 0), ask(200, 6, 0), ask(200, 7, 1)], [None, None, None]);
    assert!(ask(200, 7, 0).is_some());
    assert_eq!(
        ask(201, 7, 1).unwrap(),
        "The wallet made 1 of its last 201 payments between 03:00 and 03:59 UTC."
    );
}

#[test]
fn near_threshold_counts_the_band_within_a_day() {
    let (mut wallet, rule) = (TestWallet::with_daily_payments("", 30), AnomalyRule::NearThreshold);
    for amount in [7999, 8000, 10_001, 10_000] {
        assert_eq!(wallet.ask(rule, at(30, 12), &[(1, amount)]), None);
    }
    assert_eq!(
        wallet.ask(rule, at(31, 12) - 1, &[(1, 9000)]).unwrap(),
        "3 requests within 24h are just under the approval threshold of 10000 wei."
    );
    assert_eq!(wallet.ask(rule, at(31, 12) - 1, &[(1, 100)]), None);
    assert_eq!(wallet.ask(rule, at(31, 12), &[(1, 9000)]), None);

    let mut regular = TestWallet::new("");
    (0..60).for_each(|n| regular.pay(at(n / 2, 12), 1, 9000));
    (0..5).for_each(|_| assert_eq!(regular.ask(rule, at(31, 12), &[(1, 9000)]), None));
    assert!(regular.ask(rule, at(31, 12), &[(1, 9000)]).is_some());
}

#[test]
fn disabled_rules_are_silent() {
    let off = AnomalyRule::ALL.map(|it| format!("[{}]\nenabled = false\n", it.as_str())).concat();
    for (rules, expected) in [("", &AnomalyRule::ALL[..]), (&off, &[])] {
        let mut wallet = TestWallet::new(rules);
        (0..200).for_each(|n| wallet.pay(at(n % 80, 12), 1, 100));
        let payments: Vec<_> = (0..11).map(|_| wallet.payment(at(80, 3), &[(2, 9000)])).collect();
        let last = payments.iter().map(|it| wallet.assess(it)).collect::<Vec<_>>().pop().unwrap();
        assert_eq!(last.iter().map(Finding::rule).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn pruning_drops_old_requests_and_recipients() {
    let mut wallet = TestWallet::new("");
    (0..10).for_each(|day| wallet.pay(at(day, 0), day, 100));
    wallet.history.prune(at(2, 0), 100);
    assert_eq!(wallet.history.len(), 8);
    wallet.history.prune(0, 3);
    assert_eq!(wallet.history.len(), 3);
    assert!(wallet.ask(AnomalyRule::FirstPayment, at(10, 0), &[(6, 1)]).is_some());
    assert_eq!(wallet.ask(AnomalyRule::FirstPayment, at(10, 0), &[(7, 1)]), None);
}

#[test]
fn a_reason_has_only_whole_sentences() {
    let join = |lengths: &[usize]| {
        let reasons = lengths.iter().map(|length| (AnomalyRule::Large, "x".repeat(*length)));
        join_reasons(&reasons.collect::<Vec<_>>())
    };
    assert_eq!(join(&[100, 99]).len(), MAX_REASON);
    assert_eq!(join(&[100, 100, 9]).len(), 110);
    assert_eq!(join(&[201]), "Flagged by rule large.");
}

#[test]
fn a_rules_file_reports_every_problem() {
    let text = "baseline = \"1s\"\n[large]\nfactor = 0\n[burst]\nwindw = \"1m\"\n[other]\n";
    let (rules, problems) = RiskRules::examine_text(Path::new(""), text);
    assert_eq!((rules, problems.len()), (None, 4), "{problems:?}");
}
