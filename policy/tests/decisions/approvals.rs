//! Approval counting: eligible voters, binding to the request, and expiry (attacks A91, A92, A93,
//! A104).

use quorate_policy::approval::{Approval, Decision, display_digest};
use quorate_policy::evaluate::{Code, Verdict};
use quorate_policy::governance::{Installed, install};
use quorate_policy::intent::SignedIntent;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_testkit::edit::EditText as _;

use crate::decisions::support::*;

const TWO: &str = "[[rule]]\nid = \"two\"\neffect = \"allow\"\nmatch = { wallet = \"hot-sol\" }\nrequire = [{ group = \"treasury\", min = 2 }]\n";

fn setup() -> (Installed, SignedIntent) {
    (installed(&document(TWO)), pay(place(1), SOL))
}

/// Returns the first group's approval count, and the reason for the first ignored approval.
fn approval_count(verdict: &Verdict) -> (u32, Option<String>) {
    match verdict {
        Verdict::Needs(needs) => {
            let ignored = needs.reasons.iter().find(|reason| reason.code == Code::ApprovalIgnored);
            (needs.groups[0].have, ignored.map(ToString::to_string))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn two_group_members_count_as_two_approvals() {
    let (policy, intent) = setup();
    let case = Case::new(&policy);
    let votes = [approve(&intent, &policy, "alice"), approve(&intent, &policy, "bob")];
    let Verdict::Approved(approved) = case.decide(&intent, &votes) else { panic!() };
    let names: Vec<String> = approved.outline().approvers.iter().map(ToString::to_string).collect();
    assert_eq!(names, ["alice", "bob"]);
    let verdict = case.decide(&intent, &votes[..1]);
    assert_eq!(
        sentences(&verdict),
        ["1 of 2 treasury approved (rule two); needs 1 more of treasury (bob, carol)"]
    );
    // An approval from outside the group is accepted but not counted.
    let outside = [approve(&intent, &policy, "alice"), approve(&intent, &policy, "dave")];
    assert_eq!(approval_count(&case.decide(&intent, &outside)), (1, None));
}

#[test]
fn a92_two_credentials_of_one_person_count_once() {
    let (policy, intent) = setup();
    let phone = sign(&Statement::Approval(vote(
        intent.intent(),
        policy.hash(),
        "alice",
        "phone",
        Decision::Approve,
    )));
    let laptop = approve(&intent, &policy, "alice");
    let verdict = Case::new(&policy).decide(&intent, &[laptop.clone(), phone, laptop]);
    assert_eq!(approval_count(&verdict), (1, None));
}

#[test]
fn a92_the_initiators_approval_does_not_count() {
    let (policy, _) = setup();
    let intent = submit(intent_of(message(&[(place(1), SOL)], &[], 3), "alice"));
    let phone = sign(&Statement::Approval(vote(
        intent.intent(),
        policy.hash(),
        "alice",
        "phone",
        Decision::Approve,
    )));
    let verdict = Case::new(&policy).decide(&intent, &[approve(&intent, &policy, "bob"), phone]);
    let (have, ignored) = approval_count(&verdict);
    assert_eq!(have, 1);
    assert_eq!(
        ignored.unwrap(),
        "the statement by alice does not count: the initiator cannot approve their own request"
    );
    let votes = [approve(&intent, &policy, "bob"), approve(&intent, &policy, "carol")];
    assert!(is_approved(&Case::new(&policy).decide(&intent, &votes)));
}

#[test]
fn a92_a_quorum_that_needs_the_initiator_is_reported_unreachable() {
    let rules = TWO.edit("min = 2", "min = 3");
    let policy = installed(&document(&rules));
    let intent = submit(intent_of(message(&[(place(1), SOL)], &[], 3), "alice"));
    let verdict = Case::new(&policy).decide(&intent, &[]);
    assert_eq!(denied(&verdict), [Code::ApprovalsUnreachable]);
    assert_eq!(
        sentences(&verdict),
        ["3 of treasury must approve and only 2 besides the initiator are eligible (rule two)"]
    );
}

#[test]
fn a92_a_machine_counts_only_in_a_group_of_machines() {
    let rules = TWO.edit("{ group = \"treasury\", min = 2 }", "{ group = \"aml\", min = 1 }");
    let policy = installed(&document(&rules));
    let intent = pay(place(1), SOL);
    assert!(is_approved(
        &Case::new(&policy).decide(&intent, &[approve(&intent, &policy, "aml-1")])
    ));
    // It cannot join a group of people without `may_count_as_human`.
    let text = document(&rules).edit("groups = [\"aml\"]", "groups = [\"aml\", \"treasury\"]");
    let error = quorate_policy::document::Document::parse(text.as_bytes()).unwrap_err();
    assert_eq!(error.problems.len(), 1);
    assert_eq!(error.problems[0].path, "machine[1].groups");
    let allowed = text.edit(
        "groups = [\"aml\", \"treasury\"]",
        "groups = [\"aml\", \"treasury\"]\nmay_count_as_human = true",
    );
    assert!(quorate_policy::document::Document::parse(allowed.as_bytes()).is_ok());
}

#[test]
fn one_rejection_denies_and_does_not_expire() {
    let (policy, intent) = setup();
    let mut case = Case::new(&policy);
    let yes = [approve(&intent, &policy, "alice"), approve(&intent, &policy, "bob")];
    let with = |no: SignedStatement| yes.iter().cloned().chain([no]).collect::<Vec<_>>();
    // A group member, any other person, or someone who approved before can reject.
    for name in ["carol", "dave", "alice"] {
        let verdict = case.decide(&intent, &with(reject(&intent, &policy, name)));
        assert_eq!(denied(&verdict), [Code::Rejected], "{name}");
    }
    // A machine that no rule requires cannot reject.
    assert!(is_approved(&case.decide(&intent, &with(reject(&intent, &policy, "siem-1")))));
    // A rejection of another request has no effect.
    let other = pay(place(2), SOL);
    assert!(is_approved(&case.decide(&intent, &with(reject(&other, &policy, "carol")))));
    // A forged rejection has no effect.
    let statement = Statement::Approval(vote(
        intent.intent(),
        policy.hash(),
        "carol",
        "laptop",
        Decision::Reject,
    ));
    let forged = SignedStatement::sign(&statement, &key("mallory", "laptop")).unwrap();
    assert!(is_approved(&case.decide(&intent, &with(forged))));
    // By then the approvals have expired, but the rejection still applies.
    case.now_ms = NOW + 2 * HOUR;
    assert_eq!(
        denied(&case.decide(&intent, &with(reject(&intent, &policy, "carol")))),
        [Code::Rejected]
    );
}

#[test]
fn an_outdated_approval_is_reported_until_its_signer_approves_again() {
    let (policy, intent) = setup();
    let case = Case::new(&policy);
    let outdated = approve(&intent, &installed(&format!("{}\n", document(TWO))), "alice");

    for (approver, is_reported) in [("bob", true), ("alice", false)] {
        let approvals = [outdated.clone(), approve(&intent, &policy, approver)];
        let (have, ignored) = approval_count(&case.decide(&intent, &approvals));
        assert_eq!((have, ignored.is_some()), (1, is_reported));
    }
}

#[test]
fn a91_altering_any_field_invalidates_an_approval() {
    let (policy, intent) = setup();
    let case = Case::new(&policy);
    let first = approve(&intent, &policy, "alice");
    let good = vote(intent.intent(), policy.hash(), "bob", "laptop", Decision::Approve);
    assert!(is_approved(
        &case.decide(&intent, &[first.clone(), sign(&Statement::Approval(good.clone()))])
    ));

    // Signed again by the same person, as an approval for something else would be.
    let mut altered = Vec::new();
    let mut other = good.clone();
    other.common.cluster = "c-02".to_owned();
    altered.push(("cluster", other));
    let mut other = good.clone();
    other.request[0] ^= 1;
    altered.push(("request", other));
    let mut other = good.clone();
    other.policy[31] ^= 1;
    altered.push(("policy", other));
    let mut other = good.clone();
    other.wallet = "cold-sol".to_owned();
    altered.push(("wallet", other));
    let mut other = good.clone();
    other.lines[2] = other.lines[2].edit("1000000000", "1");
    other.display = display_digest(&other.lines);
    altered.push(("display", other));
    for (field, approval) in altered {
        let (have, ignored) = approval_count(
            &case.decide(&intent, &[first.clone(), sign(&Statement::Approval(approval))]),
        );
        assert_eq!(have, 1, "{field}");
        let expected = format!(
            "the statement by bob does not count: the approval was given for a different {field}"
        );
        assert_eq!(ignored.unwrap(), expected);
    }

    // Altered after signing, which invalidates the signature.
    let signed = sign(&Statement::Approval(good.clone()));
    type Alter = Box<dyn Fn(&mut Approval)>;
    let mut changes: Vec<(&str, Alter)> = Vec::new();
    changes.push(("cluster", Box::new(|a| a.common.cluster = "c-02".to_owned())));
    changes.push(("person", Box::new(|a| a.common.person = "carol".to_owned())));
    changes.push(("credential", Box::new(|a| a.common.credential = "phone".to_owned())));
    changes.push(("nonce", Box::new(|a| a.common.nonce[0] ^= 1)));
    changes.push(("issued", Box::new(|a| a.common.issued_ms += 1)));
    changes.push(("expires", Box::new(|a| a.common.expires_ms += 1)));
    changes.push(("request", Box::new(|a| a.request[0] ^= 1)));
    changes.push(("decision", Box::new(|a| a.decision = Decision::Reject)));
    changes.push(("policy", Box::new(|a| a.policy[0] ^= 1)));
    changes.push(("wallet", Box::new(|a| a.wallet = "cold-sol".to_owned())));
    changes.push((
        "lines",
        Box::new(|a| {
            a.lines.pop();
            a.display = display_digest(&a.lines);
        }),
    ));
    for (field, change) in changes {
        let mut approval = good.clone();
        change(&mut approval);
        let body = Statement::Approval(approval).render();
        let moved = SignedStatement::new(body, signed.signature().clone()).unwrap();
        let (have, ignored) = approval_count(&case.decide(&intent, &[first.clone(), moved]));
        assert_eq!(have, 1, "{field}");
        assert!(ignored.is_some(), "{field}");
    }
}

#[test]
fn a91_an_approval_is_for_one_request_only() {
    let (policy, intent) = setup();
    let case = Case::new(&policy);
    let votes = [approve(&intent, &policy, "alice"), approve(&intent, &policy, "bob")];
    assert!(is_approved(&case.decide(&intent, &votes)));
    // The same transfer under another idempotency key, note, expiry, initiator, blockhash is
    // another request.
    let mut others = Vec::new();
    for change in 0..5 {
        let mut other = intent.intent().clone();
        match change {
            0 => other.idempotency_key = "payout 2".to_owned(),
            1 => other.note.clear(),
            2 => other.expires_ms += 1,
            3 => other.initiator = "carol".to_owned(),
            _ => other.raw_tx = message(&[(place(1), SOL)], &[], 4),
        }
        others.push(other);
    }
    for other in others {
        let verdict = case.decide(&submit(other), &votes);
        assert_eq!(approval_count(&verdict).0, 0);
    }
}

#[test]
fn a91_an_approval_is_valid_from_issue_to_expiry_by_the_local_clock() {
    let (policy, intent) = setup();
    let first = approve(&intent, &policy, "alice");
    let mut approval = vote(intent.intent(), policy.hash(), "bob", "laptop", Decision::Approve);
    approval.common.issued_ms = NOW;
    approval.common.expires_ms = NOW + MINUTE;
    let second = sign(&Statement::Approval(approval));
    for (now_ms, counts) in [
        (NOW - 5 * MINUTE - 1, false),
        (NOW - 5 * MINUTE, true),
        (NOW + MINUTE - 1, true),
        (NOW + MINUTE, false),
    ] {
        let mut case = Case::new(&policy);
        case.now_ms = now_ms;
        assert_eq!(
            is_approved(&case.decide(&intent, &[first.clone(), second.clone()])),
            counts,
            "{now_ms}"
        );
    }
}

#[test]
fn a104_an_approval_of_a_different_summary_does_not_count() {
    let (policy, intent) = setup();
    let case = Case::new(&policy);
    // The approver was given a different transaction, and signs its request id and lines.
    let shown = pay(place(7), SOL);
    let votes = [approve(&shown, &policy, "alice"), approve(&shown, &policy, "bob")];
    assert_eq!(approval_count(&case.decide(&intent, &votes)).0, 0);
    // Even with the right request id, lines that differ from the local rendering do not count.
    let mut approval = vote(intent.intent(), policy.hash(), "bob", "laptop", Decision::Approve);
    approval.lines = vote(shown.intent(), policy.hash(), "bob", "laptop", Decision::Approve).lines;
    approval.display = display_digest(&approval.lines);
    let (have, ignored) = approval_count(&case.decide(
        &intent,
        &[approve(&intent, &policy, "alice"), sign(&Statement::Approval(approval))],
    ));
    assert_eq!(have, 1);
    assert!(ignored.unwrap().contains("a different display"));
}

#[test]
fn a93_a_policy_change_invalidates_approvals() {
    let (policy, intent) = setup();
    let votes = [approve(&intent, &policy, "alice"), approve(&intent, &policy, "bob")];
    assert!(is_approved(&Case::new(&policy).decide(&intent, &votes)));
    // Bob leaves the group: a tightening, in force at once.
    let without_bob =
        people().edit_first("id = \"bob\"\ngroups = [\"treasury\"]", "id = \"bob\"\ngroups = []");
    let text = document_of(2, Some(policy.hash()), &[GOVERNANCE, &without_bob, &wallet(), TWO]);
    let next =
        install(Some(&policy), &cluster(), &signed_document(&text, &["erin"], NOW), NOW).unwrap();
    assert_eq!(next.effective_ms(), NOW);
    let case = Case::new(&next);
    assert_eq!(approval_count(&case.decide(&intent, &votes)).0, 0);
    // Given again under the new policy, only alice's counts.
    let again = [approve(&intent, &next, "alice"), approve(&intent, &next, "bob")];
    assert_eq!(approval_count(&case.decide(&intent, &again)), (1, None));
    let carol = [approve(&intent, &next, "alice"), approve(&intent, &next, "carol")];
    assert!(is_approved(&case.decide(&intent, &carol)));
    // A rejection survives the policy change.
    let no = reject(&intent, &policy, "bob");
    assert_eq!(
        denied(&case.decide(&intent, &[carol.to_vec(), vec![no]].concat())),
        [Code::Rejected]
    );
}

#[test]
fn statements_of_other_kinds_and_unknown_signers_do_not_count() {
    let (policy, intent) = setup();
    let unknown_party = Statement::Approval(vote(
        intent.intent(),
        policy.hash(),
        "mallory",
        "laptop",
        Decision::Approve,
    ));
    let votes = [freeze("erin", "laptop", NOW), sign(&unknown_party)];
    let Verdict::Needs(needs) = Case::new(&policy).decide(&intent, &votes) else { panic!() };
    let said: Vec<String> = needs.reasons.iter().skip(1).map(ToString::to_string).collect();
    assert_eq!(
        said,
        [
            "the statement by erin does not count: it is not an approval",
            "the statement by mallory does not count: the policy has no credential laptop for that approver",
        ]
    );
}
