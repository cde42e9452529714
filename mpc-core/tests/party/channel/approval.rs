//! Declines, limits and idempotency keys.

use quorate_core::id::{Epoch, Purpose};
use quorate_core::party::channel::{ChannelError, Charge, CloseReason, Decline, Outcome, Scheme};

use super::loopback::{KEY, LoopbackParty, SERVER, TwoParties, deliver};
use super::signing::verify;
use super::{DAY_MS, LEDGER, attempt, channel_error, items, unreleased};

#[test]
fn a_decline_sends_only_its_reason_and_spends_the_entries() {
    let (parties, key) = TwoParties::with_key(Purpose::Ecdsa);
    let (items, mut sent) = (items(Purpose::Ecdsa, 1), [Vec::new(), Vec::new()]);
    let record = |side: usize, frame: Vec<u8>| {
        sent[side].extend(frame.iter().copied());
        vec![frame]
    };
    let device = async |party: &mut LoopbackParty| {
        let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        channel.prepare(2).await.unwrap();
        let error = unreleased(channel.sign_with_context("a", &items, b"context").await);
        assert_eq!(error, ChannelError::Declined(Decline::Application("€".repeat(85))));
        assert_eq!(channel.prepared(), 1);
        assert!(!parties.disk(SERVER).contains_key(LEDGER));
        verify(&key, &items, &channel.sign("a", &items).await.unwrap());
        assert!(channel.sign("b", &items).await.unwrap_err().share_released);
    };
    let server = async |party: &mut LoopbackParty| {
        let mut channel = party.accept(KEY).await.unwrap();
        let proposal = channel.next().await.unwrap().unwrap();
        assert_eq!((proposal.items(), proposal.context()), (&items[..], &b"context"[..]));
        assert_eq!((proposal.idempotency_key(), proposal.public()), ("a", &key));
        proposal.decline(&"€".repeat(100)).await.unwrap();
        channel.next().await.unwrap().unwrap().approve(&[], 0).await.unwrap();
        drop(channel.next().await.unwrap().unwrap());
        assert_eq!(channel_error(channel.next().await), ChannelError::Closed);
    };
    parties.run(record, device, server);
    let count =
        |kind: &[u8]| sent.each_ref().map(|all| all.windows(6).filter(|it| *it == kind).count());
    assert_eq!((count(b"SIG/S1"), count(b"SIG/S2")), ([3, 1], [0, 1]));
}

#[test]
fn an_idempotency_key_is_bound_to_all_items_and_charged_once_across_a_refresh() {
    let (parties, _) = TwoParties::with_key(Purpose::Bip340);
    let items = items(Purpose::Bip340, 2);
    attempt(&parties, "a", &items, &mut deliver).device.unwrap();
    let ledger = parties.disk(SERVER)[LEDGER].clone();
    let mut others = vec![items.clone(); 5];
    others[0][1].path = "m/0/2".parse().unwrap();
    others[1][1].preimage.push(0);
    others[2][1].scheme = Scheme::TaprootKeyPath { merkle_root: None };
    others[3].reverse();
    others[4].pop();
    for other in others {
        let error = channel_error(attempt(&parties, "a", &other, &mut deliver).device);
        assert_eq!(error, ChannelError::Declined(Decline::IdempotencyMismatch));
    }
    let refresh = async |party: &mut LoopbackParty| party.refresh(KEY, Epoch(1)).await.unwrap();
    parties.run(deliver, refresh, refresh);
    assert_eq!(attempt(&parties, "a", &items, &mut deliver).server.unwrap(), [Outcome::Repeated]);
    assert_eq!(parties.disk(SERVER)[LEDGER], ledger);
}

/// Approves one batch for each idempotency key, charges and time. Returns the server's outcomes.
fn approve_all(parties: &TwoParties, steps: &[(usize, Vec<Charge>, u64)]) -> Vec<Option<Outcome>> {
    let device = async |party: &mut LoopbackParty| {
        let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        let mut results = Vec::new();
        for (key, ..) in steps {
            results.push(channel.sign(&key.to_string(), &items(Purpose::Ed25519, 1)).await);
        }
        results
    };
    let server = async |party: &mut LoopbackParty| {
        let (mut channel, mut outcomes) = (party.accept(KEY).await.unwrap(), Vec::new());
        for (_, charges, now_ms) in steps {
            let proposal = channel.next().await.unwrap().unwrap();
            outcomes.push(proposal.approve(charges, *now_ms).await.ok());
        }
        outcomes
    };
    let (results, outcomes) = parties.run(deliver, device, server);
    for (result, outcome) in results.into_iter().zip(outcomes.clone()) {
        match outcome {
            Some(Outcome::Declined(why)) => {
                assert_eq!(unreleased(result), ChannelError::Declined(why));
            }
            Some(_) => assert!(result.is_ok()),
            None => assert_eq!(unreleased(result), ChannelError::Refused(CloseReason::Unavailable)),
        }
    }
    outcomes
}

#[test]
fn limits_hold_in_every_window_and_a_batch_is_charged_whole_or_not_at_all() {
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let sol = |amount| Charge::new("sol", amount, 10, DAY_MS);
    let usd = |amount| Charge::new("usd", amount, u128::MAX, DAY_MS);
    let exceeded = |counter: &str| Some(Outcome::Declined(Decline::LimitExceeded(counter.into())));
    let (steps, expected): (Vec<_>, Vec<_>) = [
        ((0, vec![sol(6), sol(5)], 1), exceeded("sol")),
        ((0, vec![sol(6), usd(1)], 1), Some(Outcome::Signed)),
        ((1, vec![sol(4), usd(u128::MAX)], 2), exceeded("usd")),
        ((1, vec![sol(4)], DAY_MS / 2), Some(Outcome::Signed)),
        ((1, vec![sol(4)], DAY_MS / 2), Some(Outcome::Repeated)),
        ((2, vec![sol(1)], 0), exceeded("sol")),
        ((2, vec![sol(1)], DAY_MS), exceeded("sol")),
        ((2, vec![sol(7)], DAY_MS + DAY_MS / 24), exceeded("sol")),
        ((2, vec![sol(6)], DAY_MS + DAY_MS / 24), Some(Outcome::Signed)),
    ]
    .into_iter()
    .unzip();
    assert_eq!(approve_all(&parties, &steps), expected);
    let invalid = [(1, 0), (1, u64::MAX), (0, DAY_MS), (65, DAY_MS)];
    for (name_len, window_ms) in invalid {
        let charge = Charge::new("c".repeat(name_len), 1, 1, window_ms);
        assert_eq!(approve_all(&parties, &[(3, vec![charge], 1)]), [None]);
    }
}

#[test]
fn a_full_ledger_declines_and_no_idempotency_key_is_forgotten() {
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let charges = |key| (0..64).map(|n| Charge::new(format!("{key}/{n}"), 1, 1, DAY_MS)).collect();
    let steps: Vec<_> = (0..17).map(|key| (key, charges(key), 0)).collect();
    let full = Outcome::Declined(Decline::LimitExceeded("16/0".into()));
    assert_eq!(approve_all(&parties, &steps)[15..], [Some(Outcome::Signed), Some(full)]);

    let steps: Vec<_> = (16..=256).chain([1, 0]).map(|key| (key, vec![], 2 * DAY_MS)).collect();
    let outcomes = approve_all(&parties, &steps);
    assert!(outcomes.ends_with(&[Some(Outcome::Repeated), Some(Outcome::Repeated)]));
    assert_eq!(parties.disk(SERVER)[LEDGER].len(), 67, "expired totals are removed");
    let other = attempt(&parties, "0", &items(Purpose::Ed25519, 2), &mut deliver).device;
    assert_eq!(channel_error(other), ChannelError::Declined(Decline::IdempotencyMismatch));
}

#[test]
fn a_proposal_has_the_digest_of_its_items_and_takes_at_most_64_charges() {
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let digests = [("a", 1, 64), ("b", 1, 65), ("c", 2, 0)].map(|(name, count, charges)| {
        let device = async |party: &mut LoopbackParty| {
            let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
            channel.sign(name, &items(Purpose::Ed25519, count)).await.is_ok()
        };
        let server = async |party: &mut LoopbackParty| {
            let mut channel = party.accept(KEY).await.unwrap();
            let proposal = channel.next().await.unwrap().unwrap();
            let charges = vec![Charge::new("coins", 1, 1000, DAY_MS); charges];
            (proposal.digest(), proposal.approve(&charges, 0).await.is_ok())
        };
        let (is_signed, (digest, is_approved)) = parties.run(deliver, device, server);
        assert_eq!([is_signed, is_approved], [charges <= 64; 2]);
        digest
    });
    assert!(digests[0] == digests[1] && digests[0] != digests[2]);
}

#[test]
fn the_remaining_limit_counts_one_counters_unexpired_charges() {
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    for key in ["a", "b"] {
        attempt(&parties, key, &items(Purpose::Ed25519, 1), &mut deliver).device.unwrap();
    }

    let server = async |party: &mut LoopbackParty| {
        let cases = [
            ("batches", 3, DAY_MS - 1, 1),
            ("batches", 3, DAY_MS, 3),
            ("batches", 1, 0, 0),
            ("other", 3, 0, 3),
        ];
        for (counter, limit, now_ms, expected) in cases {
            assert_eq!(party.remaining_limit(KEY, counter, limit, now_ms).await.unwrap(), expected);
        }
        party.remaining_limit("unknown", "batches", 3, 0).await.unwrap_err();
    };
    parties.run(deliver, async |_| (), server);
}

fn replaceable(nonce: u16, amount: u128, limit: u128) -> Charge {
    let mut key = [0; 32];
    key[..2].copy_from_slice(&nonce.to_be_bytes());
    Charge::new("eth", amount, limit, DAY_MS).with_conflict_key(key, amount)
}

/// Checks for each batch of a new key, with its charges and time, whether it is signed.
#[track_caller]
fn assert_signed(batches: Vec<(Vec<Charge>, u64, bool)>) {
    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let (steps, expected): (Vec<_>, Vec<_>) = batches
        .into_iter()
        .enumerate()
        .map(|(key, (charges, now_ms, is_signed))| ((key, charges, now_ms), is_signed))
        .unzip();
    let outcomes = approve_all(&parties, &steps).into_iter();
    assert_eq!(
        Vec::from_iter(outcomes.map(|outcome| outcome.unwrap() == Outcome::Signed)),
        expected
    );
}

#[test]
fn a_replacement_is_charged_its_increase_for_a_full_window() {
    let eth = |nonce, amount| vec![replaceable(nonce, amount, 10)];
    assert_signed(vec![
        (eth(0, 6), 0, true),
        (eth(0, 1), 0, true),
        (eth(1, 5), 0, false),
        (eth(0, 11), 0, false),
        (eth(0, 8), DAY_MS / 2, true),
        (eth(1, 3), DAY_MS - 1, false),
        // Only the increase of 2 is left, so the other 6 are charged again.
        (eth(1, 9), DAY_MS, false),
        (eth(0, 8), DAY_MS, true),
        (eth(1, 3), DAY_MS, false),
        (eth(1, 5), DAY_MS * 3 / 2, false),
        (eth(1, 4), DAY_MS * 3 / 2, true),
    ]);
}

#[test]
fn a_replacement_inherits_no_raised_limit() {
    assert_signed(vec![
        (vec![replaceable(0, 50, 100)], 0, true),
        (vec![replaceable(0, 11, 10)], 0, false),
        (vec![replaceable(0, 10, 10)], 0, true),
        (vec![replaceable(1, 1, 10)], 0, false),
        (vec![replaceable(1, 50, 100)], 0, true),
        // This batch and its mirror image would let 18 leave.
        (vec![replaceable(0, 9, 10), replaceable(1, 1, 10)], 0, false),
        (vec![replaceable(0, 50, 100)], 0, true),
    ]);
}

#[test]
fn a_replacement_has_no_credit_for_another_counter_or_an_unmarked_amount() {
    let usd =
        |amount, part| Charge::new("usd", amount, 10, DAY_MS).with_conflict_key([0; 32], part);
    assert_signed(vec![
        (vec![replaceable(0, 10, 10)], 0, true),
        (vec![usd(7, 4)], 0, true),
        (vec![usd(7, 4)], 0, true),
        (vec![usd(5, 4)], 0, false),
        (vec![usd(4, 4)], 0, true),
    ]);

    let (parties, _) = TwoParties::with_key(Purpose::Ed25519);
    let reserved = Charge::new("\0\x01", 1, 1, DAY_MS);
    assert_eq!(approve_all(&parties, &[(0, vec![reserved], 0)]), [None]);
}

#[test]
fn the_replacement_of_an_evicted_credit_is_charged_in_full() {
    let eth = |batch: u16| Vec::from_iter((0..64).map(|at| replaceable(batch * 64 + at, 1, 320)));
    let mut batches = Vec::from_iter((0..5).map(|batch| (eth(batch), batch.into(), true)));
    batches.extend([(vec![replaceable(63, 1, 320)], 5, false), (eth(1), 5, true)]);

    // Credits give way to the totals of counters.
    let counter = |number| Charge::new(format!("{number}"), 1, 1, DAY_MS);
    let counters = Vec::from_iter((0..1022).map(counter));
    batches.extend(counters.chunks(64).map(|charges| (charges.to_vec(), 5, true)));
    batches.push((eth(4), 5, false));
    assert_signed(batches);
}
