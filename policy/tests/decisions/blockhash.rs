//! Solana messages whose blockhash is supplied after approval.

use ed25519_dalek::Signer as _;
use quorate_policy::evaluate::{Approved, Code, Verdict};
use quorate_policy::governance::Installed;
use quorate_policy::intent::SignedIntent;
use quorate_policy::solana;
use quorate_policy::statement::{LateBlockhash, SignedStatement, Statement};

use crate::decisions::support::*;

const RULE: &str = "[[rule]]\nid = \"pay\"\neffect = \"allow\"\nmatch = { wallet = \"hot-sol\" }\nrequire = [{ group = \"treasury\", min = 1 }]\n";

fn open() -> SignedIntent {
    let raw_tx = message(&[(place(1), 7)], &[], 0);
    submit(intent_of(raw_tx, "svc:payout"))
}

fn blockhash(by: &str, intent: &SignedIntent, fill: u8, issued_ms: u64) -> SignedStatement {
    sign(&Statement::LateBlockhash(LateBlockhash {
        common: common(by, "key", issued_ms),
        request: intent.digest(),
        blockhash: [fill; 32],
    }))
}

fn approved(policy: &Installed, intent: &SignedIntent, all: &[SignedStatement]) -> Box<Approved> {
    match Case::new(policy).decide(intent, all) {
        Verdict::Approved(approved) => approved,
        other => panic!("{:?}", sentences(&other)),
    }
}

#[test]
fn the_blockhash_is_required_only_after_approvals() {
    let policy = installed(&document(RULE));
    let (case, intent) = (Case::new(&policy), open());
    let yes = approve(&intent, &policy, "alice");
    let last = blockhash("svc:payout", &intent, 9, NOW);
    assert_eq!(needs(&case.decide(&intent, &[])), [Code::ApprovalsMissing]);
    let only = [last.clone()];
    assert_eq!(needs(&case.decide(&intent, &only)), [Code::ApprovalsMissing]);
    let people = [yes.clone()];
    assert_eq!(needs(&case.decide(&intent, &people)), [Code::BlockhashMissing]);

    let approved = approved(&policy, &intent, &[yes, last]);
    // The wallet signs the same bytes as if the blockhash had been there from the start.
    let whole = message(&[(place(1), 7)], &[], 9);
    let [task] = approved.tasks() else {
        panic!("one signature");
    };
    assert_eq!(task.message, whole);
    let wallet = key("hot-sol", "wallet");
    let signature = wallet.sign(&whole).to_bytes();
    let signed = approved.assemble(&root(wallet_key()), &[signature.to_vec()]);
    assert_eq!(signed.unwrap(), solana::assemble(&whole, &signature));
    assert_eq!(
        approved.raw_digest(),
        &submit(intent_of(whole, "svc:payout")).intent().raw_digest()
    );
}

#[test]
fn only_the_initiators_first_blockhash_counts() {
    let policy = installed(&document(RULE));
    let (case, intent) = (Case::new(&policy), open());
    let yes = approve(&intent, &policy, "alice");
    let good = blockhash("svc:payout", &intent, 9, NOW);
    let elsewhere = submit(intent_of(message(&[(place(1), 8)], &[], 0), "svc:payout"));
    for (why, wrong) in [
        ("another machine", blockhash("aml-1", &intent, 5, NOW)),
        ("another request", blockhash("svc:payout", &elsewhere, 5, NOW)),
        ("a forged name", {
            let Statement::LateBlockhash(late) = good.statement() else {
                panic!("a blockhash");
            };
            let statement = Statement::LateBlockhash(late.clone());
            SignedStatement::sign(&statement, &key("aml-1", "key")).unwrap()
        }),
    ] {
        let shown = [yes.clone(), wrong.clone()];
        let verdict = case.decide(&intent, &shown);
        assert_eq!(needs(&verdict), [Code::BlockhashMissing], "{why}");
        let approved = approved(&policy, &intent, &[yes.clone(), wrong, good.clone()]);
        assert_eq!(approved.tasks()[0].message, message(&[(place(1), 7)], &[], 9));
    }
    let second = blockhash("svc:payout", &intent, 5, NOW);
    let approved = approved(&policy, &intent, &[yes.clone(), good, second]);
    assert_eq!(approved.tasks()[0].message, message(&[(place(1), 7)], &[], 9));

    let old = blockhash("svc:payout", &intent, 9, NOW - HOUR);
    assert_eq!(denied(&case.decide(&intent, &[yes, old])), [Code::Expired]);
}

#[test]
fn equal_payments_without_a_blockhash_are_two_payments() {
    let policy = installed(&document(RULE));
    let mut case = Case::new(&policy);
    let first = open();
    let mut twin = first.intent().clone();
    twin.idempotency_key = "payout 2".to_owned();
    let twin = submit(twin);
    let all = |intent: &SignedIntent, fill| {
        let yes = approve(intent, &policy, "alice");
        [yes, blockhash("svc:payout", intent, fill, NOW)]
    };
    assert!(case.spend(&first, &all(&first, 9)));
    assert!(case.spend(&twin, &all(&twin, 8)));
    // With the same blockhash they would be one transaction, which the chain executes once.
    let mut third = twin.intent().clone();
    third.idempotency_key = "payout 3".to_owned();
    let third = submit(third);
    let verdict = case.decide(&third, &all(&third, 9));
    assert_eq!(denied(&verdict), [Code::Conflict]);
}
