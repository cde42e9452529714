//! The rules on a generated year of payments with planted thefts.

use std::collections::BTreeSet;

use super::{AnomalyRule, DAY_MS, Finding, HOUR_MS, MINUTE_MS, THRESHOLD, TestWallet, at};

const TUNED: &str = "[first_payment]\npercentile = 90\n[burst]\nmin_count = 25\n";
/// The number of recipients that are paid regularly.
const REGULARS: u64 = 200;

/// A SplitMix64 generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    /// Returns a roughly log-normal amount with a median of about 500.
    fn amount(&mut self) -> u64 {
        (0..12).fold(800, |amount, _| amount * (50 + self.below(101)) / 100).max(1)
    }
}

struct Request {
    at_ms: u64,
    recipient: u64,
    amount: u64,
    /// The theft's day and the rule that should detect it, which a careful theft lacks.
    theft: Option<(u64, Option<AnomalyRule>)>,
}

fn ordinary_requests(random: &mut Random) -> Vec<Request> {
    let mut requests = Vec::new();
    for day in 0..365 {
        let count = if day % 7 < 5 { 30 + random.below(21) } else { random.below(4) };
        for n in 0..count {
            let hour = if random.below(200) == 0 { random.below(24) } else { 8 + random.below(10) };
            let is_new = random.below(100) < 3;
            let recipient = if is_new { 1000 + day * 100 + n } else { random.below(REGULARS) };
            let at_ms = at(day, hour) + random.below(HOUR_MS);
            requests.push(Request { at_ms, recipient, amount: random.amount(), theft: None });
        }
        // A payroll run every four weeks.
        for recipient in (0..20).filter(|_| day % 28 == 25) {
            let at_ms = at(day, 9) + recipient * 5000;
            requests.push(Request { at_ms, recipient, amount: 2000 + recipient * 50, theft: None });
        }
    }
    requests
}

/// Plants four thefts for each rule and one careful theft. Each shows only its own anomaly, so all
/// but the first payments go to a regular recipient, such as an accomplice.
fn thefts(random: &mut Random) -> Vec<Request> {
    let kinds = AnomalyRule::ALL.map(Some).repeat(4).into_iter().chain([None]);
    let mut requests = Vec::new();
    for (kind, number) in kinds.zip(0..) {
        let day = 63 + number * 14;
        let (count, hour, gap_ms, amount) = match kind {
            Some(AnomalyRule::FirstPayment) => (1, 11, 0, 1000 + number * 400),
            Some(AnomalyRule::Large) => (1, 11, 0, 30_000 + random.below(70_000)),
            Some(AnomalyRule::Burst) => (40, 11, 5000, 1000),
            Some(AnomalyRule::UnusualHour) => (1, random.below(6), 0, 3000),
            Some(AnomalyRule::NearThreshold) => (8, 10, 30 * MINUTE_MS, THRESHOLD - 500),
            None => (10, 11, DAY_MS, 2000),
        };
        let recipient = if kind == Some(AnomalyRule::FirstPayment) { 500 + number } else { 7 };
        let theft = Some((day, kind));
        let start = at(day, hour);
        let request = |n| Request { at_ms: start + n * gap_ms, recipient, amount, theft };
        requests.extend((0..count).map(request));
    }
    requests
}

#[derive(Debug, Default, PartialEq)]
struct Outcome {
    ordinary: usize,
    false_alarms: usize,
    /// For each rule, the ordinary payments that it flagged.
    false_alarms_by_rule: [usize; 5],
    /// For each rule, how many of its four thefts it flagged.
    detected: [usize; 5],
    /// For each rule, the most requests of one of its thefts that were paid.
    most_paid: [usize; 5],
    is_careful_theft_detected: bool,
}

/// Runs the year. Approvers release flagged ordinary payments after ten minutes and reject flagged
/// thefts.
fn run(rules: &str) -> Outcome {
    let mut random = Random(1);
    let mut requests = ordinary_requests(&mut random);
    requests.extend(thefts(&mut random));
    requests.sort_by_key(|request| request.at_ms);
    let (mut wallet, mut outcome) = (TestWallet::new(rules), Outcome::default());
    let (mut detected, mut paid) = (BTreeSet::new(), Vec::new());
    for Request { at_ms, recipient, amount, theft } in requests {
        let payment = wallet.payment(at_ms, &[(recipient, amount)]);
        let flags: Vec<AnomalyRule> = wallet.assess(&payment).iter().map(Finding::rule).collect();
        match theft {
            None => {
                outcome.ordinary += 1;
                outcome.false_alarms += usize::from(!flags.is_empty());
                flags.iter().for_each(|rule| outcome.false_alarms_by_rule[*rule as usize] += 1);
            }
            Some((day, Some(rule))) if flags.contains(&rule) => drop(detected.insert((day, rule))),
            Some((day, Some(rule))) => paid.extend(flags.is_empty().then_some((day, rule))),
            Some((_, None)) => outcome.is_careful_theft_detected |= !flags.is_empty(),
        }
        let delay_ms = if flags.is_empty() { Some(0) } else { theft.is_none().then_some(600_000) };
        wallet.history.record(&payment, delay_ms.map(|ms| at_ms + ms));
    }
    detected.iter().for_each(|(_, rule)| outcome.detected[*rule as usize] += 1);
    for theft in &paid {
        let most = &mut outcome.most_paid[theft.1 as usize];
        *most = paid.iter().filter(|it| *it == theft).count().max(*most);
    }
    outcome
}

#[test]
fn detections_and_false_alarms() {
    let (default, tuned) = (run(""), run(TUNED));
    println!("rules: {:?}", AnomalyRule::ALL.map(AnomalyRule::as_str));
    println!("default: {default:?}\ntuned: {tuned:?}");
    // The guide to the anomaly rules quotes these figures.
    let expected = Outcome {
        ordinary: 10_920,
        false_alarms: 638,
        false_alarms_by_rule: [493, 4, 121, 22, 0],
        detected: [4; 5],
        most_paid: [0, 0, 12, 0, 2],
        is_careful_theft_detected: false,
    };
    assert_eq!(default, expected);
    let expected = Outcome {
        false_alarms: 108,
        false_alarms_by_rule: [82, 4, 0, 22, 0],
        detected: [3, 4, 4, 4, 4],
        most_paid: [1, 0, 25, 0, 2],
        ..expected
    };
    assert_eq!(tuned, expected);
}
