//! Endings, by which approvers declare a round unpaid, and the key that they and retries need.

use quorate_policy::credential::CredentialKey;
use quorate_policy::evaluate::endings::approved_ending;
use quorate_policy::lint::transfers::lint_transfers;
use quorate_policy::payload::{MAX_ROUNDS, RetryIntent, RoundEnd, RoundKey};
use quorate_policy::solana::marker::Marker;
use quorate_testkit::edit::EditText as _;

use super::ethereum::{account, text, usdc};
use super::rounds::next_round;
use super::*;
use crate::decisions::chains::at;
use crate::decisions::passkeys::{laptop, table, touch, with_passkeys};
use crate::decisions::safe_schema::with_schema;
use crate::decisions::webauthn::{BOUND, passkey};

/// Returns the EVM fixture, in which Bob also has a passkey, and a transfer.
fn fixture(schema: u8) -> (Party, SignedIntent) {
    let party = Party::new(&with_schema(schema, &with_passkeys(text(ANYWHERE))), ethereum::keys());
    let transfer = party.transfer(&usdc(7), "1");
    (party, transfer)
}

fn nonce() -> RoundKey {
    RoundKey::Nonce { sender: at(account(&[])), nonce: 3 }
}

impl Party {
    fn ask(&self, request: &RetryIntent) -> SignedIntent {
        submit(self.intent(request.encode(), "svc:payout", "settle"))
    }

    /// Returns a retry and an ending of round 0, whose requests differ in nothing else.
    fn retry_and_ending(&self, transfer: &SignedIntent) -> [SignedIntent; 2] {
        let retry = RetryIntent::new(transfer.clone(), 0, nonce());
        [self.ask(&retry), self.ask(&RetryIntent::ending(transfer.clone(), 0, nonce()))]
    }

    fn approval_by_passkey(&self, signed: &SignedIntent) -> SignedStatement {
        let header = common("bob", "passkey", self.now_ms);
        let policy = *self.policy.hash().as_bytes();
        let lines = self.summary(signed).lines.all().to_vec();
        let approval = Approval::new(header, signed.intent(), policy, Decision::Approve, lines);
        touch(&Statement::Approval(approval), BOUND)
    }
}

#[test]
fn an_ending_has_its_own_label_and_names_a_conflict_key() {
    let (party, transfer) = fixture(4);
    let [retry, ending] = party.retry_and_ending(&transfer);
    let fields = retry.intent().raw_tx.strip_prefix(b"\0quorate/retry/v1\0").unwrap();
    assert_eq!(ending.intent().raw_tx, [&b"\0quorate/ending/v1\0"[..], fields].concat());
    assert_ne!(ending.digest(), retry.digest());
    assert!(!RetryIntent::decode(&retry.intent().raw_tx).unwrap().is_ending);

    // Unlike a retry, it needs no further round.
    let last = RetryIntent::ending(transfer, MAX_ROUNDS - 1, nonce());
    assert_eq!(RetryIntent::decode(&last.encode()).unwrap(), last);
    for invalid in [
        RetryIntent { is_ending: false, ..last.clone() },
        RetryIntent { round: MAX_ROUNDS, ..last.clone() },
        RetryIntent { conflict_key: None, ..last },
    ] {
        assert!(RetryIntent::decode(&invalid.encode()).is_err(), "{invalid:?}");
    }
}

#[test]
fn an_ending_warns_of_the_refund_and_outlives_its_transfer() {
    let (mut party, transfer) = fixture(4);
    party.now_ms = transfer.intent().expires_ms + HOUR;
    let [retry, ending] = party.retry_and_ending(&transfer);
    party.assert_denied(&retry, Code::Expired, "the transfer expired");

    let lines = party.summary(&ending).lines;
    assert!(lines.headlines()[0].starts_with("DECLARE UNPAID, FOR A REFUND: 0.000007 USDC to "));
    assert!(lines.details().contains(&format!("that round used nonce 3 of {}", at(account(&[])))));
    assert_eq!(needs(&party.decide(&ending, &[])), [Code::ApprovalsMissing]);
    assert!(party.is_ready(&ending, &[party.vote(&ending, "carol", Decision::Approve)]));
}

#[test]
fn an_ending_is_denied_below_schema_4_and_on_solana() {
    let (party, transfer) = fixture(3);
    let [_, ending] = party.retry_and_ending(&transfer);
    party.assert_denied(&ending, Code::NoRule, "only in schema 4");

    let policy = policy_text("solana:devnet", "kinds = ['transfer']\nmax_fee = '100000'", ANYWHERE);
    let party = Party::new(&with_schema(4, &policy), root(wallet_key()));
    let transfer = party.transfer(&payment(Asset::Native, SOL, place(1)), "1");
    let sender = Address::from_bytes(wallet_key());
    let marker = RoundKey::Marker(Marker::of(&transfer).address(sender).unwrap());
    for key in [marker, RoundKey::Nonce { sender, nonce: 0 }] {
        let ending = party.ask(&RetryIntent::ending(transfer.clone(), 0, key));
        party.assert_denied(&ending, Code::Undecodable, "");
    }
}

#[test]
fn an_approved_ending_begins_no_further_round() {
    let (party, transfer) = fixture(4);
    let [after_retry, after_ending] = party.retry_and_ending(&transfer).map(|request| {
        let approval = [party.vote(&request, "carol", Decision::Approve)];
        party.decide(&next_round(&party, &transfer, vec![RoundEnd::Retry(request)]), &approval)
    });
    assert!(is_approved(&after_retry), "{after_retry:?}");
    assert_eq!(denied(&after_ending), [Code::Conflict]);
}

#[test]
fn from_schema_4_passkeys_alone_approve_neither_a_retry_nor_an_ending() {
    let (party, transfer) = fixture(3);
    let [retry, _] = party.retry_and_ending(&transfer);
    assert!(party.is_ready(&retry, &[party.approval_by_passkey(&retry)]));

    let (party, transfer) = fixture(4);
    let [retry, ending] = party.retry_and_ending(&transfer);
    for request in [&retry, &ending] {
        // Dave has a key, but is no approver of retries.
        let mut votes = vec![
            party.approval_by_passkey(request),
            party.vote(request, "dave", Decision::Approve),
        ];
        let verdict = party.decide(request, &votes);
        assert!(needs(&verdict).contains(&Code::ApprovalsMissing));
        assert!(sentences(&verdict).concat().contains("all its approvals are passkeys'"));

        votes.push(party.vote(request, "carol", Decision::Approve));
        assert!(party.is_ready(request, &votes));
    }

    let votes = [party.approval_by_passkey(&retry)];
    let attempt = next_round(&party, &transfer, vec![RoundEnd::Retry(retry)]);
    assert!(needs(&party.decide(&attempt, &votes)).contains(&Code::ApprovalsMissing));
}

#[test]
fn only_an_ending_with_its_own_approvals_is_an_approved_ending() {
    let (party, transfer) = fixture(4);
    let [retry, ending] = party.retry_and_ending(&transfer);
    let found = |signed: &SignedIntent, votes: &[SignedStatement], frozen| {
        approved_ending(&party.policy, &*party.keys, signed, votes, NOW, frozen)
    };
    let votes = [&retry, &ending].map(|request| party.vote(request, "carol", Decision::Approve));
    assert_eq!(found(&ending, &votes, false), Some(RetryIntent::ending(transfer, 0, nonce())));

    assert_eq!(found(&retry, &votes, false), None);
    assert_eq!(found(&ending, &votes, true), None);
    assert_eq!(found(&ending, &votes[..1], false), None);
    assert_eq!(found(&ending, &[party.approval_by_passkey(&ending)], false), None);
    let rejected = [votes[1].clone(), party.vote(&ending, "bob", Decision::Reject)];
    assert_eq!(found(&ending, &rejected, false), None);
}

#[test]
fn the_lint_warns_if_the_approvers_of_retries_have_only_passkeys() {
    let warns = |schema, text: &str| {
        let found = lint_transfers(&parse(&with_schema(schema, text)), None);
        found.iter().any(|advice| advice.to_string().contains("have only passkeys"))
    };
    let with_key = text(ANYWHERE).edit("group = 'treasury'", "group = 'risk'");
    let credential = table("passkey", &CredentialKey::from(&passkey("dave")));
    let without = with_key.edit(&laptop("dave"), &credential);
    assert!(warns(4, &without));
    assert!(!warns(4, &with_key) && !warns(3, &without));
}
