//! The risk gate: answers, timeouts, and tampering by the party that relays the answers.

use ed25519_dalek::Signer as _;
use quorate_policy::chain::{Address, Chain};
use quorate_policy::document::Document;
use quorate_policy::evaluate::{Code, Verdict};
use quorate_policy::gate::{Answer, SignedGateAnswer, question};
use quorate_policy::governance::{Change, Installed, classify};
use quorate_policy::intent::SignedIntent;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_policy::transaction::decode;
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use crate::decisions::restrictions::{at, book, policy, suspension};
use crate::decisions::support::*;

const PAY: &str = "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = {}\n";

fn gated(silence: &str) -> String {
    let key = hex::encode(public("risk-1", "key"));
    document(&format!(
        "{PAY}[gate]\nid = \"risk-1\"\nkey = \"{key}\"\nask = [{{ group = \"risk\", min = 1 }}]\ntimeout = \"5s\"\nsilence = \"{silence}\"\n"
    ))
}

fn question_for(intent: &SignedIntent) -> String {
    let intent = intent.intent();
    question(
        intent,
        &decode(Chain::SolanaDevnet, &intent.raw_tx, &root(wallet_key()), &[]).unwrap(),
    )
}

/// Signs an answer as the manual specifies.
fn signature(answer: &str, question: &str) -> [u8; 64] {
    let text = format!("quorate/gate/v1\n{answer}\n{question}");
    key("risk-1", "key").sign(text.as_bytes()).to_bytes()
}

fn envelope(policy: &Installed, intent: &SignedIntent, said: &SignedGateAnswer) -> SignedStatement {
    let gate = policy.document().gate().unwrap();
    let sent = said.statement(gate, intent.intent()).unwrap().encode();
    SignedStatement::decode(&sent).unwrap()
}

fn signed_answer(policy: &Installed, intent: &SignedIntent, answer: Answer) -> SignedStatement {
    let signature = signature(answer.as_str(), &question_for(intent));
    envelope(policy, intent, &SignedGateAnswer::new(answer, " score 9\u{e9}\n", signature))
}

/// Returns the verdict after the gate's timeout.
fn verdict_after_timeout(
    policy: &Installed,
    intent: &SignedIntent,
    statements: &[SignedStatement],
) -> Verdict {
    let mut case = Case::new(policy);
    case.first_seen_ms = Some(NOW - 5_000);
    case.decide(intent, statements)
}

#[test]
fn the_question_is_canonical_json() {
    let mut intent = pay(place(1), 7).intent().clone();
    intent.idempotency_key = r#"a"b\c"#.to_owned();
    let (request, raw) = (hex::encode(intent.digest()), hex::encode(&intent.raw_tx));
    let (from, to) = (Address::from_bytes(wallet_key()), place(1));
    let text = question_for(&submit(intent));
    let expected = format!(
        r#"{{"version":1,"cluster":"c-01","request":"{request}","wallet":"hot-sol","chain":"solana:devnet","initiator":"svc:payout","idempotency_key":"a\"b\\c","fee_max":"5000","transfers":[{{"kind":"transfer","asset":"native","from":"{from}","to":"{to}","amount":"7"}}],"raw":"{raw}"}}"#
    );
    assert_eq!(text, expected);
    let read: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(read["idempotency_key"], json!(r#"a"b\c"#));
}

#[test]
fn the_gates_answer_passes_escalates_or_denies_a_request() {
    let policy = installed(&gated("refuse"));
    let (case, intent) = (Case::new(&policy), pay(place(1), 1));
    let Verdict::Needs(waits) = case.decide(&intent, &[]) else { panic!("no wait") };
    assert_eq!(waits.not_before_ms, NOW + 5_000);
    let [go, ask, refuse] = [Answer::Go, Answer::Ask, Answer::Refuse]
        .map(|answer| signed_answer(&policy, &intent, answer));
    assert!(is_approved(&case.decide(&intent, core::slice::from_ref(&go))));

    let waits = sentences(&case.decide(&intent, core::slice::from_ref(&ask)));
    assert!(waits[0].contains("needs 1 more of risk (dave)"), "{waits:?}");
    assert!(waits[1].contains("said ask: \"score 9?\""), "{waits:?}");
    let dave = approve(&intent, &policy, "dave");
    assert!(is_approved(&case.decide(&intent, &[ask, dave.clone()])));

    // Nothing overrides a refusal, not even another answer of the gate.
    let verdict = case.decide(&intent, &[go, refuse, dave]);
    assert_eq!(denied(&verdict), [Code::DeniedByRule]);
}

#[test]
fn the_gate_allows_nothing_by_itself() {
    let policy = installed(&gated("go").edit(PAY, ""));
    let intent = pay(place(1), 1);
    let dave = approve(&intent, &policy, "dave");
    for answer in [Answer::Go, Answer::Ask] {
        let statements = [signed_answer(&policy, &intent, answer), dave.clone()];
        assert_eq!(denied(&verdict_after_timeout(&policy, &intent, &statements)), [Code::NoRule]);
    }
}

#[test]
fn a_missing_or_forged_answer_counts_as_the_configured_default() {
    let (intent, other) = (pay(place(1), SOL), pay(place(1), 1));
    let understated = question_for(&intent).edit(&format!("\"{SOL}\""), "\"1\"");
    let forged = [
        signature("go", &question_for(&other)),
        signature("go", &understated),
        signature("refuse", &question_for(&intent)),
        [0; 64],
    ];
    for silence in ["go", "ask", "refuse"] {
        let policy = installed(&gated(silence));
        let forged =
            forged.map(|it| envelope(&policy, &intent, &SignedGateAnswer::new(Answer::Go, "", it)));
        for statements in [&forged[..], &[]] {
            let early = Case::new(&policy).decide(&intent, statements);
            assert_eq!(needs(&early), [Code::Delay]);
            let verdict = verdict_after_timeout(&policy, &intent, statements);
            match silence {
                "go" => assert!(is_approved(&verdict)),
                "ask" => assert_eq!(needs(&verdict), [Code::ApprovalsMissing; 2]),
                _ => assert_eq!(denied(&verdict), [Code::DeniedByRule]),
            }
        }
    }
}

#[test]
fn an_objection_survives_a_change_of_the_gates_key_or_name() {
    let (text, intent) = (gated("go"), pay(place(1), 1));
    let before = installed(&text);
    let key = |name| hex::encode(public(name, "key"));
    for changed in
        [text.edit(&key("risk-1"), &key("risk-2")), text.edit("\"risk-1\"", "\"risk-2\"")]
    {
        let after = installed(&changed);
        let go = signed_answer(&before, &intent, Answer::Go);
        assert!(is_approved(&verdict_after_timeout(&after, &intent, &[go])));
        for answer in [Answer::Ask, Answer::Refuse] {
            let stored = signed_answer(&before, &intent, answer);
            let verdict = verdict_after_timeout(&after, &intent, core::slice::from_ref(&stored));
            assert!(needs(&verdict).contains(&Code::ApprovalsMissing));
            let why = format!("said {answer} under another name or key");
            assert!(sentences(&verdict).concat().contains(&why));
            let dave = approve(&intent, &after, "dave");
            assert!(is_approved(&verdict_after_timeout(&after, &intent, &[stored, dave])));
        }
    }
}

#[test]
fn a_voter_cannot_impersonate_an_earlier_gate() {
    let (policy, intent) = (installed(&gated("go")), pay(place(1), 1));
    let Statement::Approval(mut copy) =
        signed_answer(&policy, &intent, Answer::Ask).statement().clone()
    else {
        panic!("no envelope")
    };
    copy.common = common("alice", "laptop", NOW);
    let planted = sign(&Statement::Approval(copy));
    assert!(is_approved(&verdict_after_timeout(&policy, &intent, &[planted])));
}

#[test]
fn a_suspended_gate_can_refuse_but_not_pass_requests() {
    let held = book(&gated("ask")).with(suspension("risk-1", "key", "erin"), at(NOW));
    let (held, intent) = (held.unwrap(), pay(place(1), 1));
    let verdict = |answer| {
        verdict_after_timeout(
            policy(&held),
            &intent,
            &[signed_answer(policy(&held), &intent, answer)],
        )
    };
    assert_eq!(needs(&verdict(Answer::Go)), [Code::ApprovalsMissing; 2]);
    assert_eq!(denied(&verdict(Answer::Refuse)), [Code::DeniedByRule]);
}

#[test]
fn adding_a_gate_or_making_it_stricter_is_a_tightening() {
    let change = |old: &str, new: &str| classify(&parse(old), &parse(new)).change;
    let ask = gated("ask");
    assert_eq!(change(&document(PAY), &ask), Change::Tighten);
    assert_eq!(change(&ask, &gated("refuse")), Change::Tighten);
    let key = |name| hex::encode(public(name, "key"));
    for looser in [
        document(PAY),
        gated("go"),
        ask.edit("\"5s\"", "\"1s\""),
        ask.edit(&key("risk-1"), &key("risk-2")),
        ask.edit("group = \"risk\"", "group = \"treasury\""),
        ask.edit_first("groups = [\"treasury\"]", "groups = [\"risk\"]"),
    ] {
        assert_eq!(change(&ask, &looser), Change::Loosen, "{looser}");
    }
    for (wrong, why) in [
        (gated("maybe"), "silence must be"),
        (ask.edit("\"5s\"", "\"6m\""), "timeout must be"),
        (ask.edit("group = \"risk\"", "group = \"x\""), "nobody is in group x"),
        (ask.edit("\"risk-1\"", "\"alice\""), "already taken"),
        (ask.clone() + "wallet = \"cold\"\n", "no wallet cold"),
    ] {
        let said = Document::parse(wrong.as_bytes()).unwrap_err().to_string();
        assert!(said.contains(why), "{said}");
    }
}
