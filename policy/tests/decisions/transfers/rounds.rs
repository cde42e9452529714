//! The evidence that ends a round, and the values that nodes store for one.

use alloy_consensus::SignableTransaction as _;
use ed25519_dalek::Signer as _;
use quorate_policy::evaluate::entry::obligations;
use quorate_policy::payload::{
    Observation, Payload, RetryIntent, RoundEnd, SignedObservation, round_id,
};
use quorate_policy::transfers::initiator::embedded_intents;
use quorate_policy::transfers::rounds::{acknowledgement_quorum, bindings};
use quorate_testkit::edit::EditText as _;

use super::ethereum::{nonce_key, party, text, tokens, usdc};
use super::*;
use crate::decisions::restrictions::{at, book, policy, suspension};

pub(super) fn next_round(
    party: &Party,
    transfer: &SignedIntent,
    ended: Vec<RoundEnd>,
) -> SignedIntent {
    let claims = vec![Claim { ended, ..claim(transfer, nonce_key(9)) }];
    party.attempt(tokens(7, 9).encoded_for_signing(), 0, claims)
}

fn retry(party: &Party, transfer: &SignedIntent, round: u8, initiator: &str) -> SignedIntent {
    let retry = RetryIntent::unverified(transfer.clone(), round, vec!["0xabc".to_owned()]);
    submit(party.intent(retry.encode(), initiator, "retry"))
}

fn observe(name: &str, transfer: &SignedIntent, round: u8, nonce: u64) -> SignedObservation {
    let observation = Observation {
        observer: name.to_owned(),
        transfer: transfer.digest(),
        round,
        conflict_key: nonce_key(nonce),
        block: 100,
    };
    let signature = key(name, "key").sign(&observation.signed_hash()).to_bytes();
    SignedObservation { observation, signature }
}

#[test]
fn a_retry_warns_and_needs_approvers_other_than_both_initiators() {
    let party = party(ANYWHERE);
    let transfer = submit(party.intent(usdc(7).encode(), "alice", "1"));
    let retry = retry(&party, &transfer, 0, "bob");
    let lines = party.summary(&retry).lines;
    assert!(lines.headlines()[0].starts_with("RETRY, MAY ALREADY BE PAID: 0.000007 USDC to "));
    assert!(lines.details().contains(&"earlier transaction 0xabc".to_owned()));
    for warning in ["is UNVERIFIED", "check that the sender has not paid", "can still pay"] {
        assert!(lines.details().iter().any(|line| line.contains(warning)), "{warning}");
    }
    let signed = next_round(&party, &transfer, vec![RoundEnd::Retry(retry.clone())]);
    assert_eq!(embedded_intents(signed.intent()), [transfer.clone(), retry.clone()]);
    let approve = |signed, name| party.vote(signed, name, Decision::Approve);
    let void = [approve(&retry, "alice"), approve(&retry, "bob"), approve(&transfer, "carol")];
    assert!(!party.is_ready(&retry, &void));
    assert_eq!(needs(&party.decide(&signed, &void))[0], Code::ApprovalsMissing);
    let approval = [approve(&retry, "carol")];
    assert!(party.is_ready(&retry, &approval));
    party.approved(&signed, &approval);

    let other = party.transfer(&usdc(7), "2");
    let ends = |count| vec![RoundEnd::Retry(retry.clone()); count];
    for signed in [next_round(&party, &other, ends(1)), next_round(&party, &transfer, ends(2))] {
        assert_eq!(denied(&party.decide(&signed, &approval)), [Code::Conflict]);
    }
    let moved = submit(Intent { wallet: "hot/1".to_owned(), ..retry.intent().clone() });
    party.assert_denied(&moved, Code::Undecodable, "wallet, key and chain");
    let policy = installed(&text(ANYWHERE).edit("retry_approvals =", "# "));
    let party = Party { policy, ..party };
    party.assert_denied(&retry, Code::NoRule, "allows no retries");
    party.assert_denied(&signed, Code::NoRule, "allows no retries");
}

#[test]
fn a_round_ends_with_enough_distinct_observers_who_agree() {
    let mut party = party(ANYWHERE);
    let (transfer, other) = (party.transfer(&usdc(7), "1"), party.transfer(&usdc(7), "2"));
    let (one, two) = ("svc:observer-1", "svc:observer-2");
    let with = |second| {
        let observations = vec![observe(one, &transfer, 0, 3), second];
        next_round(&party, &transfer, vec![RoundEnd::Observed(observations)])
    };
    for second in [
        observe(one, &transfer, 0, 3),
        observe(two, &transfer, 0, 4),
        observe(two, &transfer, 1, 3),
        observe(two, &other, 0, 3),
        observe(RELAYER, &transfer, 0, 3),
        SignedObservation { signature: [1; 64], ..observe(two, &transfer, 0, 3) },
    ] {
        party.assert_denied(&with(second), Code::Conflict, "round 0 has not ended");
    }
    let signed = with(observe(two, &transfer, 0, 3));
    party.approved(&signed, &[]);
    let mut expected =
        [(0, 3), (1, 9)].map(|(at, n)| (round_id(&transfer.digest(), at), nonce_key(n)));
    expected.sort_unstable();
    assert!(bindings(signed.intent()).iter().map(|it| (it.name, it.value)).eq(expected));
    assert!(bindings(transfer.intent()).is_empty());

    party.policy = installed(&text(ANYWHERE).edit("observers =", "# "));
    party.assert_denied(&signed, Code::Conflict, "round 0 has not ended");
    for (holder, code) in [(two, Code::Conflict), (RELAYER, Code::Initiator)] {
        let book = book(&text(ANYWHERE)).with(suspension(holder, "key", "erin"), at(NOW)).unwrap();
        party.policy = policy(&book).clone();
        party.assert_denied(&signed, code, "");
    }
}

#[test]
fn non_signing_commitments_are_left_to_the_node_and_each_round_counts_separately() {
    let party = party(ANYWHERE);
    let transfer = party.transfer(&usdc(7), "1");
    let first = party.approved(&next_round(&party, &transfer, Vec::new()), &[]);
    let signed = next_round(&party, &transfer, vec![RoundEnd::Waived(vec![vec![1, 2]])]);
    let second = party.approved(&signed, &[]);
    let waived = &obligations(&second).unwrap().waived[0];
    assert_eq!(waived.round_id, round_id(&transfer.digest(), 0));
    assert_eq!(waived.waivers, [[1, 2]]);
    assert_ne!(first.conflicts()[0], second.conflicts()[0]);
    let raw = &signed.intent().raw_tx;
    assert!((20..raw.len()).all(|len| Payload::decode(&raw[..len]).is_err()));
}

#[test]
fn two_quorums_share_an_honest_node_and_no_smaller_ones_do() {
    for (holders, threshold) in (1..=9).flat_map(|n| (1..=n).map(move |t| (n, t))) {
        for (is_strict, hostile) in [(false, 0), (true, threshold - 1)] {
            let smallest = (1..).find(|quorum| 2 * quorum > holders + hostile).unwrap();
            assert_eq!(acknowledgement_quorum(holders, threshold as u16, is_strict), smallest);
        }
    }
}
