//! Groups as initiators, alternative quorums, and delays from approval.

use quorate_policy::approval::{Approval, Decision};
use quorate_policy::document::Document;
use quorate_policy::document::restriction::Restriction;
use quorate_policy::evaluate::approval_times::{
    approval_time_key, has_approval_delay, verified_approval_keys,
};
use quorate_policy::evaluate::attempt::FirstSeen;
use quorate_policy::evaluate::entry::evaluate_with;
use quorate_policy::evaluate::{Code, Facts, Fraction, Needs, Verdict};
use quorate_policy::governance::{Change, Installed, classify};
use quorate_policy::intent::SignedIntent;
use quorate_policy::ledger::Ledger;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_testkit::edit::EditText as _;

use crate::decisions::restrictions::{SIEM, at, book, guardian, restrict};
use crate::decisions::safe_schema::with_schema;
use crate::decisions::support::*;

const ONE: &str = "require = [{ group = 'treasury', min = 1 }]";
const TWO: &str = "require = [{ group = 'treasury', min = 2 }]";
const TWO_OR_BOARD: &str =
    "require = [{ group = 'treasury', min = 2, or = { group = 'board', min = 1 } }]";
const FOUR_HOURS: &str = "delay = '4h'\ndelay_from = 'approval'";
const BY_TREASURY: &str = "{ initiator = { group = 'treasury' } }";

fn rule(id: &str, effect: &str, matches: &str, conditions: &[&str]) -> String {
    let conditions = conditions.join("\n");
    format!("[[rule]]\nid = '{id}'\neffect = '{effect}'\nmatch = {matches}\n{conditions}\n")
}

fn allow(id: &str, conditions: &[&str]) -> String {
    rule(id, "allow", "{}", conditions)
}

fn text(rules: &str) -> String {
    document(rules).edit("schema = 1", "schema = 3")
}

fn request_by(initiator: &str) -> SignedIntent {
    submit(intent_of(message(&[(place(1), SOL)], &[], 3), initiator))
}

/// Returns the key of the time at which a party first held an approval.
pub(crate) fn time_key(signed: &SignedStatement) -> [u8; 32] {
    let Statement::Approval(approval) = signed.statement() else { panic!("{signed:?}") };
    approval_time_key(&approval.request, &approval.policy, signed.person(), signed.credential())
}

/// A request that a party first saw ten hours ago, and the approvals that it holds.
struct HeldRequest {
    policy: Installed,
    intent: SignedIntent,
    approvals: Vec<SignedStatement>,
    first_seen_ms: u64,
    approval_times: FirstSeen,
}

impl HeldRequest {
    fn new(rules: &str, initiator: &str) -> Self {
        Self {
            policy: installed(&text(rules)),
            intent: request_by(initiator),
            approvals: Vec::new(),
            first_seen_ms: NOW - 10 * HOUR,
            approval_times: FirstSeen::new(),
        }
    }

    /// Returns an approval that claims to be nine hours old, and is valid for a day from now.
    fn approval(&self, name: &str, credential: &str) -> Approval {
        let intent = self.intent.intent();
        let mut approval = vote(intent, self.policy.hash(), name, credential, Decision::Approve);
        approval.common.issued_ms = NOW - 9 * HOUR;
        approval.common.expires_ms = NOW + 24 * HOUR;
        approval
    }

    fn hold(&mut self, name: &str, credential: &str, since_ms: u64) {
        let signed = sign(&Statement::Approval(self.approval(name, credential)));
        self.approval_times.insert(time_key(&signed), since_ms);
        self.approvals.push(signed);
    }

    fn approved_by(mut self, names: &[&str]) -> Self {
        for name in names {
            self.hold(name, "laptop", NOW);
        }
        self
    }

    fn decide(&self, now_ms: u64) -> Verdict {
        let ledger = Ledger::new();
        let facts = Facts {
            now_ms,
            first_seen_ms: Some(self.first_seen_ms),
            frozen: false,
            ledger: &ledger.view(self.intent.digest()),
            share_of_limit: Fraction::WHOLE,
        };
        let keys = root(wallet_key());
        let Self { policy, intent, approvals, approval_times, .. } = self;
        evaluate_with(policy, &keys, intent, approvals, &facts, approval_times)
    }

    #[track_caller]
    fn needs(&self, now_ms: u64) -> Needs {
        match self.decide(now_ms) {
            Verdict::Needs(needs) => needs,
            other => panic!("expected a wait, found {other:?}"),
        }
    }

    /// Asserts that the request waits only for time, until exactly `at_ms`.
    #[track_caller]
    fn assert_unlocks_at(&self, at_ms: u64) {
        assert_eq!(needs(&self.decide(at_ms - 1)), [Code::Delay]);
        assert_eq!(self.needs(at_ms - 1).not_before_ms, at_ms);
        assert!(is_approved(&self.decide(at_ms)));
    }
}

#[test]
fn a_group_of_initiators_is_its_people_or_machines() {
    let policy = installed(&text(&rule("pay", "allow", BY_TREASURY, &[])));
    for name in ["alice", "bob", "carol"] {
        assert!(is_approved(&Case::new(&policy).decide(&request_by(name), &[])), "{name}");
    }
    for name in ["dave", "svc:payout"] {
        assert_eq!(denied(&Case::new(&policy).decide(&request_by(name), &[])), [Code::NoRule]);
    }

    let by_group = parse(&text(&rule("pay", "allow", "{ initiator = { group = 'aml' } }", &[])));
    let by_name = parse(&text(&rule("pay", "allow", "{ initiator = 'aml-1' }", &[])));
    assert_eq!(by_group.rules()[0].matches, by_name.rules()[0].matches);
}

#[test]
fn a_change_of_members_is_classified_as_a_change_of_the_rule() {
    let by_desk = "{ initiator = { group = 'desk' } }";
    let with_desk = |rules: &str, heidi: &str| {
        let desk = person("ivan", "'desk'", &["laptop"]) + &person("heidi", heidi, &["laptop"]);
        parse(&text(&(desk + rules)))
    };
    let changes = |rules: &str| {
        let inside = with_desk(rules, "'desk'");
        let outside = with_desk(rules, "");
        (classify(&outside, &inside).change, classify(&inside, &outside).change)
    };

    let (joining, leaving) = changes(&rule("desk", "allow", by_desk, &[]));
    assert_eq!((joining, leaving), (Change::Loosen, Change::Tighten));

    // Whoever leaves the group escapes its conditions and denials.
    for binding in [rule("desk", "allow", by_desk, &[TWO]), rule("desk", "deny", by_desk, &[])] {
        let (_, leaving) = changes(&(allow("pay", &[]) + &binding));
        assert_eq!(leaving, Change::Loosen, "{binding}");
    }
}

#[test]
fn a_restriction_cannot_name_a_group() {
    let restriction = format!(
        "restriction = 1\npolicy_id = 'treasury'\ncluster_id = 'c-01'\n\
         issued = '2026-12-01T00:00:00Z'\ndeny = {BY_TREASURY}\n"
    );
    let error = Restriction::parse(restriction.as_bytes()).unwrap_err();
    assert!(error.to_string().contains("a restriction cannot name a group"), "{error}");
}

#[test]
fn either_group_meets_a_requirement_with_an_alternative() {
    let approved_by =
        |names| HeldRequest::new(&allow("pay", &[TWO_OR_BOARD]), "svc:payout").approved_by(names);
    assert!(is_approved(&approved_by(&["alice", "bob"]).decide(NOW)));
    assert!(is_approved(&approved_by(&["grace"]).decide(NOW)));

    let waiting = approved_by(&["alice", "dave"]);
    assert_eq!(
        sentences(&waiting.decide(NOW)),
        ["1 of 2 treasury approved, or 0 of 1 board approved (rule pay); \
          needs 1 more of treasury (bob, carol), or 1 more of board (grace)"]
    );
    let groups = waiting.needs(NOW).groups;
    let [missing] = &groups[..] else { panic!("{groups:?}") };
    assert_eq!((missing.group.as_str(), missing.have, missing.min), ("treasury", 1, 2));
    let candidates = Vec::from_iter(missing.candidates.iter().map(ToString::to_string));
    assert_eq!(candidates, ["bob", "carol", "grace"]);
}

#[test]
fn an_alternative_meets_only_its_own_requirement() {
    let or_risk = "require = [{ group = 'treasury', min = 1, or = { group = 'risk', min = 1 } }]";
    for (other, names, passes) in [
        (ONE, &["grace"][..], false),
        (ONE, &["alice"], false),
        (ONE, &["alice", "grace"], true),
        (TWO, &["alice", "grace"], false),
        (or_risk, &["grace"], false),
        (or_risk, &["dave"], false),
        (or_risk, &["dave", "grace"], true),
        (or_risk, &["alice", "bob"], true),
    ] {
        let rules = allow("pay", &[TWO_OR_BOARD]) + &allow("other", &[other]);
        let request = HeldRequest::new(&rules, "svc:payout").approved_by(names);
        assert_eq!(is_approved(&request.decide(NOW)), passes, "{other}, {names:?}");
    }
}

#[test]
fn a_requirement_is_unreachable_only_if_both_groups_are() {
    let all_or_board = TWO_OR_BOARD.edit("min = 2", "min = 3");
    let by = |initiator| HeldRequest::new(&allow("pay", &[&all_or_board]), initiator);
    assert_eq!(needs(&by("alice").decide(NOW)), [Code::ApprovalsMissing]);
    assert!(is_approved(&by("alice").approved_by(&["grace"]).decide(NOW)));
    let own = by("grace").approved_by(&["grace"]).decide(NOW);
    assert_eq!(needs(&own), [Code::ApprovalsMissing, Code::ApprovalIgnored]);

    let neither = allow("pay", &[&all_or_board.edit("min = 1", "min = 2")]);
    let verdict = HeldRequest::new(&neither, "alice").decide(NOW);
    assert_eq!(denied(&verdict), [Code::ApprovalsUnreachable]);
}

#[test]
fn a_machine_of_an_alternative_may_reject() {
    let mut request =
        HeldRequest::new(&allow("pay", &[&TWO_OR_BOARD.edit("board", "aml")]), "svc:payout");
    request.approvals.push(reject(&request.intent, &request.policy, "aml-1"));
    assert_eq!(denied(&request.decide(NOW)), [Code::Rejected]);
}

#[test]
fn a_delay_runs_from_the_approval_that_completes_the_quorum() {
    let mut request = HeldRequest::new(&allow("pay", &[TWO, FOUR_HOURS]), "svc:payout");
    request.hold("alice", "laptop", NOW - 8 * HOUR);
    assert_eq!(
        sentences(&request.decide(NOW))[1],
        "a delay of 4h applies after approval (rule pay); it starts when the approvals are complete"
    );

    // Neither a second credential nor an outsider completes the quorum.
    request.hold("alice", "phone", NOW - 7 * HOUR);
    request.hold("dave", "laptop", NOW - 7 * HOUR);
    request.hold("bob", "laptop", NOW - HOUR);
    request.assert_unlocks_at(NOW + 3 * HOUR);

    // A further approval does not restart the delay.
    request.hold("carol", "laptop", NOW);
    request.assert_unlocks_at(NOW + 3 * HOUR);
}

#[test]
fn an_approval_without_a_recorded_time_counts_as_new() {
    let rules = allow("pay", &[ONE, FOUR_HOURS]);
    let mut request = HeldRequest::new(&rules, "svc:payout").approved_by(&["alice"]);
    request.approval_times.clear();
    assert_eq!(request.needs(NOW).not_before_ms, NOW + 4 * HOUR);

    // Nor does it take the time of another request, policy, person or credential.
    let id = request.intent.digest();
    let policy = *request.policy.hash().as_bytes();
    let others = [
        approval_time_key(&[0; 32], &policy, "alice", "laptop"),
        approval_time_key(&id, &[0; 32], "alice", "laptop"),
        approval_time_key(&id, &policy, "bob", "laptop"),
        approval_time_key(&id, &policy, "alice", "phone"),
        id,
    ];
    request.approval_times.extend(others.map(|key| (key, 0)));
    assert_eq!(request.needs(NOW + 5 * HOUR).not_before_ms, NOW + 9 * HOUR);
}

#[test]
fn each_rule_times_its_own_approvals() {
    let risk = "require = [{ group = 'risk', min = 1 }]";
    let rules = allow("pay", &[TWO_OR_BOARD, FOUR_HOURS])
        + &allow("risk", &[risk, "delay = '1h'\ndelay_from = 'submission'"]);
    let mut request = HeldRequest::new(&rules, "svc:payout").approved_by(&["bob", "dave"]);
    request.hold("alice", "laptop", NOW - 8 * HOUR);
    request.assert_unlocks_at(NOW + 4 * HOUR);

    // The group that was complete first decides.
    request.hold("grace", "laptop", NOW - 2 * HOUR);
    request.assert_unlocks_at(NOW + 2 * HOUR);
}

/// Returns a request of the payout service under a policy with schema 4.
fn under_schema_4(rules: &str) -> HeldRequest {
    let policy = installed(&with_schema(4, &document(rules)));
    HeldRequest { policy, ..HeldRequest::new(rules, "svc:payout") }
}

#[test]
fn in_schema_4_the_longest_delay_runs_from_the_last_approval() {
    let risk = "require = [{ group = 'risk', min = 1 }]";
    let policies = [
        allow("pay", &[ONE, "delay = '4h'"]),
        allow("pay", &[ONE]) + &allow("wait", &["delay = '4h'"]),
        allow("pay", &[ONE, "delay = '1h'"]) + &allow("risk", &[risk, "delay = '4h'"]),
    ];
    for rules in policies {
        let mut earlier = HeldRequest::new(&rules, "svc:payout").approved_by(&["alice"]);
        earlier.hold("dave", "laptop", NOW - 8 * HOUR);
        assert!(is_approved(&earlier.decide(NOW)), "{rules}");

        let mut request = under_schema_4(&rules).approved_by(&["alice"]);
        request.hold("dave", "laptop", NOW - 8 * HOUR);
        assert!(has_approval_delay(request.policy.document()), "{rules}");
        request.assert_unlocks_at(NOW + 4 * HOUR);
    }

    // Without approvals, it runs from the first sight of the request.
    under_schema_4(&allow("wait", &["delay = '12h'"])).assert_unlocks_at(NOW + 2 * HOUR);
}

#[test]
fn in_schema_4_the_delay_of_a_restriction_runs_from_the_approvals() {
    let rules = allow("pay", &[ONE]) + &guardian(SIEM);
    let open = book(&with_schema(4, &document(&rules)));
    let delayed = restrict(&open, "delay = \"2h\"");
    let policy = delayed.in_force(&at(NOW)).unwrap().clone();
    assert!(has_approval_delay(policy.document()));

    let request = HeldRequest { policy, ..under_schema_4(&rules) };
    request.approved_by(&["alice"]).assert_unlocks_at(NOW + 2 * HOUR);
}

#[test]
fn schema_4_has_no_delay_from() {
    for start in ["approval", "submission"] {
        let rules = allow("pay", &[ONE, &FOUR_HOURS.replace("approval", start)]);
        let refusal = Document::parse(with_schema(4, &document(&rules)).as_bytes()).unwrap_err();
        assert!(refusal.to_string().contains("remove delay_from"), "{refusal}");
    }
}

#[test]
fn the_delay_from_submission_also_applies() {
    let mut request = HeldRequest::new(&allow("pay", &[ONE, FOUR_HOURS]), "svc:payout");
    request.hold("alice", "laptop", NOW - 3 * HOUR);
    request.first_seen_ms = NOW;
    request.assert_unlocks_at(NOW + 4 * HOUR);
}

#[test]
fn an_approval_that_is_too_late_for_the_delay_is_never_signed() {
    let rules = allow("pay", &[ONE, FOUR_HOURS, "expires = '12h'"]);
    let request = HeldRequest::new(&rules, "svc:payout").approved_by(&["alice"]);
    assert_eq!(
        sentences(&request.decide(NOW)),
        ["a delay of 4h applies after approval (rule pay); \
          the request expires at 2026-12-01T02:00:00Z, before this delay can end"]
    );
    assert_eq!(denied(&request.decide(NOW + 4 * HOUR)), [Code::Expired]);
}

#[test]
fn only_valid_approvals_are_timed() {
    let request = HeldRequest::new(&allow("pay", &[ONE, FOUR_HOURS]), "carol");
    assert!(has_approval_delay(request.policy.document()));
    assert!(!has_approval_delay(&parse(&text(&allow("pay", &[ONE, "delay = '4h'"])))));

    let valid = request.approval("alice", "laptop");
    let mut expired = request.approval("bob", "laptop");
    expired.common.expires_ms = NOW;
    let rejection = Approval { decision: Decision::Reject, ..request.approval("dave", "laptop") };
    let other_policy = Approval { policy: [1; 32], ..request.approval("erin", "laptop") };
    let own = request.approval("carol", "laptop");
    let signed = [valid, expired, rejection, other_policy, own];
    let mut statements = Vec::from(signed.map(|approval| sign(&Statement::Approval(approval))));
    let forged = Statement::Approval(request.approval("frank", "laptop"));
    statements.push(SignedStatement::sign(&forged, &key("grace", "laptop")).unwrap());

    let keys = root(wallet_key());
    let timed = verified_approval_keys(&request.policy, &keys, &request.intent, &statements, NOW);
    assert_eq!(Vec::from_iter(timed), [time_key(&statements[0])]);
}

#[test]
fn each_key_needs_schema_3() {
    for rules in [
        rule("pay", "allow", BY_TREASURY, &[]),
        allow("pay", &[TWO_OR_BOARD]),
        allow("pay", &[ONE, FOUR_HOURS]),
    ] {
        let error = Document::parse(document(&rules).as_bytes()).unwrap_err();
        assert!(error.to_string().contains("set schema = 5"), "{error}");
    }
}

#[test]
fn a_mistake_is_refused_at_its_key() {
    let either = |from, to| text(&allow("pay", &[&TWO_OR_BOARD.edit(from, to)]));
    let initiator = |to| text(&rule("pay", "allow", &BY_TREASURY.edit("'treasury'", to), &[]));
    let pay = |conditions| text(&allow("pay", conditions));
    let governance = text("").edit(
        "tighten = { quorum = [{ group = \"security\", min = 1",
        "tighten = { quorum = [{ group = 'security', min = 1, or = { group = 'board', min = 1 }",
    );
    let crowd = (0..1025).map(|number| machine(&format!("bot-{number}"), "'bots'"));
    let crowd = initiator("'bots'") + &crowd.collect::<String>();
    let nested = "min = 1, or = { group = 'risk', min = 1 }";

    for (text, path, words) in [
        (initiator("'tresury'"), "rule[0].match.initiator", "nobody is in group tresury"),
        (initiator("['risk']"), "rule[0].match.initiator.group", "expected a string"),
        (crowd, "rule[0].match.initiator", "at most 1024"),
        (either("board", "bord"), "rule[0].require", "nobody is in group bord"),
        (either("board", "treasury"), "rule[0].require[0]", "names the same group"),
        (either("min = 1", "min = 0"), "rule[0].require[0].or.min", "at least 1"),
        (either("min = 1", nested), "rule[0].require[0].or.or", "unknown key"),
        (governance, "governance.tighten.quorum[0].or", "unknown key"),
        (pay(&[FOUR_HOURS]), "rule[0]", "needs both require and delay"),
        (pay(&[ONE, "delay_from = 'approval'"]), "rule[0]", "needs both require and delay"),
        (pay(&[ONE, "delay = '1h'\ndelay_from = 'quorum'"]), "rule[0].delay_from", "\"approval\""),
    ] {
        let error = Document::parse(text.as_bytes()).unwrap_err();
        let [problem] = &error.problems[..] else { panic!("{error}") };
        assert!(problem.path == path && problem.message.contains(words), "{words}: {error}");
    }
}

#[test]
fn in_schema_4_above_waits_for_the_rules_but_does_not_delay_them() {
    let request_with = |each: &str| {
        let above = "above = { require = [{ group = 'risk', min = 1 }] }";
        let budget = format!("[[budget]]\nid = 'small'\neach = '{each}'\n{above}\n");
        let rules = allow("pay", &[ONE, "delay = '4h'"]) + &budget;
        let policy = installed(&text(&rules).edit("schema = 3", "schema = 4"));

        let mut request = HeldRequest { policy, ..HeldRequest::new(&rules, "svc:payout") };
        request.hold("alice", "laptop", NOW - 4 * HOUR);
        request.approved_by(&["dave"])
    };

    assert!(is_approved(&request_with("1 SOL").decide(NOW)));

    let beyond = request_with("0.5 SOL");
    assert_eq!(beyond.needs(NOW + 4 * HOUR - 1).not_before_ms, NOW + 4 * HOUR);
    assert!(is_approved(&beyond.decide(NOW + 4 * HOUR)));
}
