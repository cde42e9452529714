//! Working hours, and budgets that a wait alone lifts.
//!
//! `NOW` is Tuesday, 1 December 2026, at 01:00 in Berlin.

use std::assert_matches;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use quorate_policy::compare::{cautions, compare};
use quorate_policy::conflict::ConflictKey;
use quorate_policy::document::Document;
use quorate_policy::document::hours::{Hours, next_closing, zone_rule_of};
use quorate_policy::document::incomplete::read_draft;
use quorate_policy::governance::{Change, classify};
use quorate_policy::ledger::{EarlierRequest, LedgerView, ScopeKey};
use quorate_policy::lifetime::lifetime_with_delay;
use quorate_policy::lint::budgets::lint_budgets;
use quorate_policy::lint::{Level, Lint, lint};
use quorate_policy::time::{format_utc, parse_utc};
use quorate_testkit::edit::EditText as _;

use super::ethereum::{account, coins, nonce_key};
use super::*;
use crate::decisions::chains::{DESK, OTHER, at};
use crate::decisions::quorums::time_key;

const WORKDAYS: &str = "days = 'mon-fri', from = '09:00', until = '17:00'";
const NIGHT: &str = "from = '02:30', until = '03:30'";
const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";
const OPENING: u64 = NOW + 8 * HOUR;
const CLOSING: u64 = NOW + 16 * HOUR;

const ETH: u64 = 1_000_000_000_000_000_000;
const WAIT: &str =
    "[[budget]]\nid = 'daily'\nmax = '1 ETH'\nwindow = '24h'\nabove = { delay = '6h' }\n";
const CAP: &str = "[[budget]]\nid = 'cap'\nmax = '5 ETH'\nwindow = '24h'\n";

fn text(tables: &str) -> String {
    ethereum::text(tables).edit("schema = 1", "schema = 4")
}

fn party(tables: &str) -> Party {
    Party::new(&text(tables), ethereum::keys())
}

/// Returns a rule that allows everything in these hours.
fn rule_in(zone: &str, keys: &str) -> String {
    let zone_rule = zone_rule_of(zone).unwrap();
    format!("{ANYWHERE}hours = {{ {keys}, zone = '{zone}', zone_rule = '{zone_rule}' }}\n")
}

fn office() -> String {
    rule_in("Europe/Berlin", WORKDAYS)
}

fn hours_of(rule: &str) -> Hours {
    parse(&text(rule)).rules()[0].hours.clone().unwrap()
}

fn raw(party: &Party, transaction: &TxEip1559) -> SignedIntent {
    submit(party.intent(transaction.encoded_for_signing(), "alice", "1"))
}

/// Returns a transfer of coins and its attempt.
fn relayed(party: &Party, wei: u64) -> [SignedIntent; 2] {
    let transfer = party.transfer(&payment(Asset::Native, wei, at(DESK)), "1");
    let claims = vec![claim(&transfer, nonce_key(0))];
    let attempt = party.attempt(coins(DESK, wei, 0).encoded_for_signing(), 0, claims);
    [transfer, attempt]
}

#[track_caller]
fn not_before(verdict: &Verdict) -> u64 {
    let Verdict::Needs(needs) = verdict else { panic!("{verdict:?}") };
    assert!(needs.reasons.iter().any(|reason| reason.code == Code::Delay), "{needs:?}");
    needs.not_before_ms
}

/// Asserts that a text has one problem, with these words, in a line that contains `place`.
#[track_caller]
fn assert_refused(text: &str, place: &str, words: &str) {
    let Err(error) = read_draft(text.as_bytes()) else { panic!("accepted: {words}") };
    let [problem] = error.problems.as_slice() else { panic!("{error}") };
    assert!(problem.message.contains(words), "{words}: {error}");
    assert!(text.lines().nth(problem.line - 1).unwrap().contains(place), "{place}: {error}");
}

/// The expected instants are from Python's `zoneinfo`, by testing every minute.
#[test]
fn hours_follow_the_local_clock_across_daylight_saving_time() {
    for (keys, zone, [start, opening, closing]) in [
        (
            WORKDAYS,
            "Europe/Berlin",
            ["2027-03-26T16:00:00Z", "2027-03-29T07:00:00Z", "2027-03-29T15:00:00Z"],
        ),
        (
            WORKDAYS,
            "Europe/Berlin",
            ["2027-10-29T15:00:00Z", "2027-11-01T08:00:00Z", "2027-11-01T16:00:00Z"],
        ),
        (
            WORKDAYS,
            "Australia/Sydney",
            ["2027-04-02T06:00:00Z", "2027-04-04T23:00:00Z", "2027-04-05T07:00:00Z"],
        ),
        (
            WORKDAYS,
            "Australia/Sydney",
            ["2027-10-01T07:00:00Z", "2027-10-03T22:00:00Z", "2027-10-04T06:00:00Z"],
        ),
        (
            WORKDAYS,
            "Europe/Dublin",
            ["2027-03-26T17:00:00Z", "2027-03-29T08:00:00Z", "2027-03-29T16:00:00Z"],
        ),
        (
            NIGHT,
            "Europe/Berlin",
            ["2027-03-27T12:00:00Z", "2027-03-28T01:00:00Z", "2027-03-28T01:30:00Z"],
        ),
        (
            NIGHT,
            "Europe/Berlin",
            ["2027-10-30T12:00:00Z", "2027-10-31T00:30:00Z", "2027-10-31T01:00:00Z"],
        ),
        (
            NIGHT,
            "Europe/Berlin",
            ["2027-10-31T01:00:00Z", "2027-10-31T01:30:00Z", "2027-10-31T02:30:00Z"],
        ),
        (
            "days = 'sun-thu'",
            "Asia/Kathmandu",
            ["2027-01-08T00:00:00Z", "2027-01-09T18:15:00Z", "2027-01-14T18:15:00Z"],
        ),
        (
            "days_of_month = '29-31'",
            "America/New_York",
            ["2027-02-01T05:00:00Z", "2027-03-29T04:00:00Z", "2027-04-01T04:00:00Z"],
        ),
    ] {
        let hours = hours_of(&rule_in(zone, keys));
        let start_ms = parse_utc(start).unwrap();
        let opening_ms = hours.next_opening(start_ms).unwrap();
        assert_eq!(format_utc(opening_ms), opening, "{hours}");
        assert_eq!(format_utc(hours.closing(opening_ms).unwrap()), closing, "{hours}");
        assert_eq!(hours.closing(start_ms), None, "{hours}");
        assert!(opening_ms - start_ms <= hours.longest_wait_ms(), "{hours}");
    }

    let always = hours_of(&rule_in("UTC", "days = 'mon-sun'"));
    assert_eq!((always.next_opening(NOW), always.closing(NOW)), (Some(NOW), None));
    assert_eq!(always.next_opening(u64::MAX), None);
}

#[test]
fn hours_are_described_in_words() {
    let hours = hours_of(&office().edit("days =", "days_of_month = '25-31', days ="));
    let words =
        "Monday to Friday, 09:00 to 17:00, on days 25 to 31 of the month, Europe/Berlin time";
    assert_eq!(hours.to_string(), words);
    assert_eq!(hours.zone_rule(), BERLIN);
}

#[test]
fn mistyped_hours_are_refused_in_their_line() {
    let draft = text(&office()).edit(&format!(", zone_rule = '{BERLIN}'"), "");
    for (old, new, words) in [
        ("mon-fri", "mon-fir", "or write fri"),
        ("mon-fri", "Monday", "or write mon"),
        ("days = 'mon-fri'", "days_of_month = '25-32'", "use 1 to 31"),
        ("09:00", "9:00", "such as \"09:00\""),
        ("17:00", "24:01", "from 00:00 to 24:00"),
        ("17:00", "08:00", "from must be before until"),
        ("Europe/Berlin", "Europe/Berlni", "or write Europe/Berlin"),
        ("Europe/Berlin", "Berlin", "or write Europe/Berlin"),
        ("days = 'mon-fri'", "zone_rule = 'Berlin'", "not a POSIX"),
        ("schema = 4", "schema = 3", "need schema 4"),
        ("'allow'", "'deny'", "belongs to allow rules"),
    ] {
        assert_refused(&draft.edit(old, new), "hours", words);
    }

    assert_eq!(read_draft(draft.as_bytes()).unwrap().document, parse(&text(&office())));
    let error = Document::parse(draft.as_bytes()).unwrap_err();
    assert!(error.to_string().contains("`quorate policy hours` writes it"), "{error}");
}

#[test]
fn a_request_waits_for_the_opening_and_is_signed_until_the_closing() {
    let mut party = party(&office());
    let request = raw(&party, &coins(DESK, 1, 0));
    party.now_ms = OPENING - 1;
    assert_eq!(not_before(&party.decide(&request, &[])), OPENING);

    for now_ms in [OPENING, CLOSING - 1] {
        party.now_ms = now_ms;
        assert_eq!(party.approved(&request, &[]).closes_ms(), Some(CLOSING));
        assert_eq!(next_closing(party.policy.document(), now_ms), Some(CLOSING));
    }
    assert_eq!(next_closing(party.policy.document(), OPENING - 1), Some(CLOSING));
    party.now_ms = CLOSING;
    party.assert_denied(&request, Code::Expired, "before all its hours are open");
}

#[test]
fn the_hours_of_all_matching_rules_apply() {
    let london = rule_in("Europe/London", "from = '12:00'").edit("'pay'", "'london'");
    let party = party(&(office() + &london));
    assert_eq!(not_before(&party.decide(&raw(&party, &coins(DESK, 1, 0)), &[])), NOW + 12 * HOUR);
}

#[test]
fn a_rule_that_expires_before_the_opening_denies() {
    let party = party(&(office() + "expires = '8h'\n"));
    party.assert_denied(&raw(&party, &coins(DESK, 1, 0)), Code::Expired, "hours are open");

    let warnings = lint(party.policy.document(), None);
    assert!(warnings.iter().any(|warning| warning.lint == Lint::Hours), "{warnings:?}");
}

#[test]
fn a_delay_from_approval_that_ends_after_the_closing_is_no_denial() {
    let mut party = party(&(office() + "require = [{ group = 'risk', min = 1 }]\ndelay = '2h'\n"));
    let request = raw(&party, &coins(DESK, 1, 0));
    let approval = [party.vote(&request, "dave", Decision::Approve)];
    party.first_seen.insert(request.digest(), NOW);
    party.first_seen.insert(time_key(&approval[0]), NOW);
    assert_eq!(not_before(&party.decide(&request, &approval)), OPENING);

    party.now_ms = CLOSING - HOUR;
    let approval = [party.vote(&request, "dave", Decision::Approve)];
    party.first_seen.insert(time_key(&approval[0]), party.now_ms);
    assert_eq!(needs(&party.decide(&request, &approval)), [Code::Delay, Code::Delay]);
}

#[test]
fn a_delay_from_approval_that_ends_in_hours_after_the_expiry_hides_no_denial() {
    let conditions = "require = [{ group = 'risk', min = 1 }]\ndelay = '2h'\nexpires = '8h'\n";
    let mut party = party(&(office() + conditions));
    let request = raw(&party, &coins(DESK, 1, 0));
    let approval = [party.vote(&request, "dave", Decision::Approve)];
    party.now_ms = OPENING - HOUR;
    party.first_seen.insert(request.digest(), NOW);
    party.first_seen.insert(time_key(&approval[0]), party.now_ms);
    assert_eq!(denied(&party.decide(&request, &approval)), [Code::Expired]);
}

#[test]
fn transfers_and_attempts_wait_for_the_hours_and_cancellations_do_not() {
    let mut party = party(&office());
    for request in relayed(&party, 1) {
        assert_eq!(not_before(&party.decide(&request, &[])), OPENING);
    }

    let nothing = coins(account(&[]), 0, 0);
    let by_relayer = party.attempt(nothing.encoded_for_signing(), 0, Vec::new());
    for cancellation in [raw(&party, &nothing), by_relayer] {
        assert_eq!(party.approved(&cancellation, &[]).closes_ms(), None);
    }

    party.now_ms = OPENING;
    let [transfer, attempt] = relayed(&party, 1);
    assert!(party.is_ready(&transfer, &[]));
    assert_eq!(party.approved(&attempt, &[]).closes_ms(), Some(CLOSING));
}

/// A ledger that knows one earlier request.
struct AfterRequest {
    earlier: SignedIntent,
    is_signed: bool,
}

impl LedgerView for AfterRequest {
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

    fn earlier(&self, _: &[ConflictKey], _: u64) -> Option<EarlierRequest> {
        let signed = self.earlier.clone();
        Some(EarlierRequest { signed, approvals: Vec::new(), first_seen_ms: NOW })
    }

    fn has_signed(&self, _: &[ConflictKey]) -> bool {
        self.is_signed
    }
}

#[test]
fn only_a_fee_bump_of_a_signed_payment_skips_the_hours() {
    let party = party(&office());
    let decide = |request: &SignedIntent, is_signed| {
        let ledger = AfterRequest { earlier: raw(&party, &coins(DESK, 5, 0)), is_signed };
        let facts = Facts {
            now_ms: NOW,
            first_seen_ms: None,
            frozen: false,
            ledger: &ledger,
            share_of_limit: Fraction::WHOLE,
        };
        evaluate_with(&party.policy, &*party.keys, request, &[], &facts, &FirstSeen::new())
    };
    let dearer =
        |transaction| raw(&party, &TxEip1559 { max_fee_per_gas: 2_000_000_000, ..transaction });

    let [transfer, attempt] = relayed(&party, 5);
    for bump in [dearer(coins(DESK, 5, 0)), attempt] {
        assert!(is_approved(&decide(&bump, true)));
        assert_eq!(not_before(&decide(&bump, false)), OPENING);
    }
    assert_matches!(decide(&transfer, true), Verdict::Needs(needs) if is_ready(&needs));

    for other in [coins(DESK, 6, 0), coins(OTHER, 5, 0), coins(DESK, 5, 1)] {
        assert_eq!(not_before(&decide(&dearer(other), true)), OPENING);
    }
}

#[test]
fn only_new_or_narrower_hours_and_longer_waits_tighten() {
    let tables = [office().as_str(), WAIT, CAP].concat();
    let old = parse(&text(&tables));
    for (before, after, change) in [
        ("mon-fri", "mon-thu", Change::Tighten),
        ("09:00", "09:01", Change::Tighten),
        ("days =", "days_of_month = '25-31', days =", Change::Tighten),
        ("'6h'", "'7h'", Change::Tighten),
        ("'6h'", "'6h', require = [{ group = 'risk', min = 1 }]", Change::Tighten),
        ("mon-fri", "tue-sat", Change::Loosen),
        ("17:00", "17:01", Change::Loosen),
        (BERLIN, "CET-1", Change::Loosen),
        ("hours =", "# hours =", Change::Loosen),
        ("'6h'", "'5h'", Change::Loosen),
        ("delay = '6h'", "require = [{ group = 'risk', min = 1 }]", Change::Loosen),
    ] {
        let new = parse(&text(&tables.edit(before, after)));
        assert_eq!(classify(&old, &new).change, change, "{after}");
        assert_eq!(compare(&old, &new).differences.len(), 1, "{after}");
        if change == Change::Tighten {
            assert_eq!(classify(&new, &old).change, Change::Loosen, "{after}");
        }
    }
}

#[test]
fn signers_are_warned_of_a_rule_that_is_not_the_zones() {
    let warnings = |rule: &str| cautions(None, &parse(&text(rule)), None).zone_mismatches;
    assert!(warnings(&office()).is_empty());
    assert!(warnings(&office().edit(BERLIN, "JST-9"))[0].contains(BERLIN));
    assert!(warnings(&office().edit("Berlin", "Berlni"))[0].contains("no time zone"));
}

#[test]
fn a_payment_beyond_the_budget_waits_from_first_sight_and_is_charged_to_the_cap() {
    let mut party = party(&[ANYWHERE, WAIT, CAP].concat());
    assert_eq!(party.approved(&raw(&party, &coins(DESK, ETH, 0)), &[]).metered().len(), 2);

    let request = raw(&party, &coins(DESK, 2 * ETH, 0));
    let [transfer, attempt] = relayed(&party, 2 * ETH);
    for waiting in [&request, &transfer] {
        party.first_seen.insert(waiting.digest(), NOW - 6 * HOUR + 1);
    }
    for waiting in [&request, &transfer, &attempt] {
        assert_eq!(not_before(&party.decide(waiting, &[])), NOW + 1);
    }
    let rejection = party.vote(&request, "dave", Decision::Reject);
    assert_eq!(denied(&party.decide(&request, &[rejection])), [Code::Rejected]);

    party.now_ms += 1;
    for payment in [&request, &attempt] {
        let approved = party.approved(payment, &[]);
        let scopes = approved.metered().iter().map(|demand| demand.meter.scope());
        assert_eq!(Vec::from_iter(scopes), ["budget/cap/ETH"]);
    }
    party.assert_denied(&raw(&party, &coins(DESK, 6 * ETH, 0)), Code::Limit, "budget cap");

    let findings = lint_budgets(party.policy.document());
    let mut warnings = findings.iter().filter(|finding| finding.level == Level::Warning);
    assert!(warnings.all(|warning| warning.message.starts_with("budget cap")), "{findings:?}");
}

#[test]
fn a_wait_does_not_replace_the_approvals_of_another_budget() {
    let asks = "[[budget]]\nid = 'asks'\neach = '1 ETH'\nabove = { require = [{ group = 'risk', min = 1 }] }\n";
    let mut party = party(&[ANYWHERE, WAIT, CAP, asks].concat());
    let request = raw(&party, &coins(DESK, 2 * ETH, 0));
    let approval = [party.vote(&request, "dave", Decision::Approve)];
    assert_eq!(not_before(&party.decide(&request, &approval)), NOW + 6 * HOUR);

    party.first_seen.insert(request.digest(), NOW - 6 * HOUR);
    assert!(needs(&party.decide(&request, &[])).contains(&Code::ApprovalsMissing));
    party.approved(&request, &approval);
}

#[test]
fn a_wait_alone_needs_a_bound_on_every_payment() {
    let limited = ANYWHERE.edit("{}", "{ asset = 'native' }")
        + "limits = [{ scope = 'wallet', window = '1d', asset = 'native', max = '5 ETH' }]\n";
    parse(&text(&[limited.as_str(), WAIT].concat()));

    let capped = |old: &str, new: &str| format!("{ANYWHERE}{}", CAP.edit(old, new));
    for unbounded in [
        ANYWHERE.to_owned(),
        limited.edit("'wallet'", "'destination'"),
        limited.edit("{ asset = 'native' }", "{}"),
        limited.edit("max = '5 ETH'", "count = 5"),
        capped("max = '5 ETH'", "count = 5"),
        capped("window", "other_assets = 'ignore'\nwindow"),
        capped("window", "match = { initiator = 'alice' }\nwindow"),
        capped("window", "match = { except_to = 'allowlist' }\nwindow"),
    ] {
        assert_refused(&text(&(unbounded + WAIT)), "[[budget]]", "rule pay could pay any amount");
    }

    let valid = text(&[ANYWHERE, WAIT, CAP].concat());
    assert_refused(&valid.edit("'6h'", "'0s'"), "above", "has no delay");
    assert_refused(&valid.edit("schema = 4", "schema = 3"), "above", "needs schema 4");
}

#[test]
fn a_limit_on_the_coin_does_not_bound_the_tokens_in_a_call() {
    let call =
        format!("{{ contract = '{}', selector = '0x6a761202', asset = 'native' }}", at(OTHER));
    let rule = ANYWHERE.edit("{}", &call)
        + "limits = [{ scope = 'wallet', window = '1d', asset = 'native', max = '5 ETH' }]\n";
    let policy = text(&(rule + WAIT)).edit("'message'", "'message', 'contract_call'");
    assert_refused(&policy, "[[budget]]", "rule pay could pay any amount");
    parse(&(policy + CAP));
}

#[test]
fn a_default_lifetime_outlasts_a_delay_that_ends_before_a_weekend() {
    let delayed = "[[rule]]\nid = 'slow'\neffect = 'allow'\nmatch = { to = 'any' }\ndelay = '6h'\n";
    let document = parse(&text(&(office() + delayed)));
    let wallet = document.wallets().keys().next().unwrap().as_str();
    let lifetime =
        lifetime_with_delay(core::time::Duration::ZERO, document.rules(), wallet, "alice");

    // From Friday at 17:00 to Monday at 09:00 are 64 hours, and 65 when summer time ends.
    assert!((6 + 65..=6 + 66).contains(&(lifetime.as_secs() / 3_600)), "{lifetime:?}");
}
