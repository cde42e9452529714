//! The worker's state against a coordinator that lies.

use std::sync::Arc;

use quorate_policy::{amount::Amount, chain::Asset, internal::transfers::RoundEnd};
use quorate_proto::v1;

use super::{report, state::AccountState};
use crate::{
    driver::{AttemptState, Draft, SignedTransaction},
    feed::TransferUpdate,
    fixtures::{EXPIRES_MS, attempt, payment, transfer},
};

const NOW_MS: u64 = 10;

fn update(state: &str, ended: Vec<RoundEnd>) -> TransferUpdate {
    TransferUpdate {
        transfer: transfer(),
        payment: Arc::new(payment(Asset::Native)),
        fee_cap: Amount::from_u64(1),
        state: state.to_owned(),
        may_attempt: true,
        ended,
        attempts: Vec::new(),
        report: None,
    }
}

fn signed() -> AttemptState {
    AttemptState::Signed(SignedTransaction { bytes: vec![1], hash: "0x01".to_owned() })
}

fn with_attempt(attempt_state: AttemptState) -> AccountState {
    let mut state = AccountState::default();
    state.update(&update("approved", Vec::new()));
    state.add_attempt(attempt(Vec::new(), 1), attempt_state);
    state
}

fn accepts(state: &AccountState, key: u8, now_ms: u64) -> bool {
    let claims = vec![(transfer().digest(), [key; 32])];
    state.claims(&Draft { transaction: vec![2], number: 0, claims }, now_ms).is_some()
}

fn close(state: &mut AccountState, outcome: &str) {
    let waived = report::waived(transfer().digest(), 0);
    state.close(&[v1::ChainReport { outcome: outcome.to_owned(), ..waived }]);
}

#[test]
fn a_refusal_does_not_free_the_round_for_another_key() {
    let mut state = with_attempt(AttemptState::Refused { is_conflict: true });
    state.update(&update("approved", Vec::new()));
    assert!(accepts(&state, 1, NOW_MS) && !accepts(&state, 2, NOW_MS));
    assert!(!accepts(&state, 1, EXPIRES_MS));
}

#[test]
fn a_signed_round_is_tracked_whatever_the_coordinator_says() {
    let waived = vec![RoundEnd::Waived(Vec::new())];
    for lie in [update("void", Vec::new()), update("final", Vec::new()), update("approved", waived)]
    {
        let mut state = with_attempt(signed());
        state.update(&lie);
        state.forget_idle(EXPIRES_MS);
        assert!(state.waived_rounds().is_empty() && !accepts(&state, 2, NOW_MS));
        assert_eq!(Vec::from_iter(state.jobs(NOW_MS).iter().map(|job| job.round)), [0]);
    }
}

#[test]
fn the_next_round_starts_only_after_the_earlier_one_is_unpaid() {
    for (outcome, is_started) in [(report::UNPAID, true), (report::FINAL, false)] {
        let mut state = with_attempt(signed());
        state.update(&update("approved", vec![RoundEnd::Observed(Vec::new())]));
        assert!(!accepts(&state, 2, NOW_MS));
        close(&mut state, outcome);
        assert_eq!(accepts(&state, 2, NOW_MS), is_started, "{outcome}");
        state.update(&update("approved", Vec::new()));
        assert!(!accepts(&state, 1, NOW_MS), "a closed round is never reopened");
    }
}

#[test]
fn a_key_that_another_instance_got_signed_is_tracked_but_not_extended() {
    let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
    let (id, other) = (transfer().digest(), attempt(Vec::new(), 2));
    assert!(!state.should_adopt(&other, id, false) && state.should_adopt(&other, id, true));
    state.add_attempt(other, signed());
    assert_eq!(state.jobs(NOW_MS).first().and_then(|job| job.conflict_key), Some([2; 32]));
    assert!(!accepts(&state, 1, NOW_MS) && !accepts(&state, 2, NOW_MS));
}
