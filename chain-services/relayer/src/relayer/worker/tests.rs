//! The worker's state against a coordinator that lies.

use std::{
    assert_matches,
    sync::Arc,
    time::{Duration, Instant},
};

use quorate_chain_access::{
    driver::{AttemptState, Blocked, Draft, Inclusion, Job, Problem, Progress, SignedTransaction},
    rpc::{ErrorClass, RpcError},
    scripted_chain::rejection,
    time::MonotonicTime,
};
use quorate_chain_common::cluster::RefusalKind;
use quorate_policy::{
    amount::Amount,
    chain::Asset,
    payload::{MAX_ROUNDS, RoundEnd},
};
use quorate_proto::{states::TransferState, v1};

use super::{
    admission::keeps_permit,
    broadcast::BroadcastOutcome,
    report,
    round::{CommitmentRequest, Delivery, MAX_ATTEMPTS, Round},
    schedule::PollSchedule,
    state::AccountState,
    status::JobStatus,
    throttle::Throttle,
};
use crate::{
    feed::{ListedAttempt, TransferUpdate},
    fixtures::{EXPIRES_MS, attempt, payment, transfer},
    journal::StoredRound,
};

const NOW_MS: u64 = 10;

fn update(state: &str, ended: Vec<RoundEnd>) -> TransferUpdate {
    TransferUpdate {
        transfer: transfer(),
        payment: Arc::new(payment(Asset::Native)),
        fee_cap: Amount::from_u64(1),
        unit: None,
        state: TransferState::parse(state),
        may_attempt: true,
        is_stopped: false,
        has_lost_signature: false,
        awaits_repetition: false,
        round_ends: ended,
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

fn listed(key: u8, is_signed: bool) -> ListedAttempt {
    let hash = is_signed.then(String::new);
    ListedAttempt { attempt: attempt(Vec::new(), key), hash }
}

fn key_used() -> Progress {
    let at = Inclusion { hash: "0x02".to_owned(), block: 1, fee: Amount::ZERO };
    Progress::Unpaid(Problem::ConflictKeyUsed, at)
}

fn close(state: &mut AccountState, outcome: &str) {
    let waived = report::unsigned_round(transfer().digest(), 0);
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
        assert!(state.unsigned_rounds().is_empty() && !accepts(&state, 2, NOW_MS));
        assert_eq!(Vec::from_iter(state.jobs(NOW_MS).iter().map(|job| job.round)), [0]);
    }
}

#[test]
fn the_next_round_starts_only_after_the_earlier_one_is_unpaid() {
    for (outcome, is_started) in [("unpaid", true), ("final", false)] {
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
    let id = transfer().digest();
    let other = attempt(Vec::new(), 2);
    assert!(!state.should_adopt(&listed(2, false), id));
    assert!(state.should_adopt(&listed(2, true), id));
    state.add_attempt(other, signed());
    assert_eq!(state.jobs(NOW_MS).first().and_then(|job| job.conflict_key), Some([2; 32]));
    assert!(!accepts(&state, 1, NOW_MS) && !accepts(&state, 2, NOW_MS));
}

#[test]
fn an_empty_journal_takes_over_an_attempt_even_without_its_signature() {
    let mut state = AccountState::default();
    let id = transfer().digest();
    state.update(&update("signed", Vec::new()));
    assert!(state.should_adopt(&listed(1, true), id));
    assert!(state.should_adopt(&listed(1, false), id));
}

#[test]
fn granted_commitments_free_the_key_although_no_poll_shows_the_end() {
    let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
    assert!(state.unsigned_rounds().is_empty());
    state.round_mut(transfer().digest(), 0).expect("a round").commitments =
        CommitmentRequest::Granted;
    assert!(!accepts(&state, 1, NOW_MS));
    assert_eq!(state.close(&state.unsigned_rounds()).len(), 1);
    assert!(state.jobs(NOW_MS).is_empty());
}

#[test]
fn a_round_whose_key_is_used_stays_open_while_it_may_get_commitments() {
    let due = CommitmentRequest::DueAt(MonotonicTime::START);
    let refused = AttemptState::Refused { is_conflict: true };
    for (attempt_state, commitments, is_closed) in [
        (AttemptState::Signing, due, false),
        (refused.clone(), due, false),
        (refused, CommitmentRequest::Refused, true),
        (signed(), due, true),
    ] {
        let mut state = with_attempt(attempt_state.clone());
        state.round_mut(transfer().digest(), 0).expect("a round").commitments = commitments;
        let job = state.jobs(NOW_MS).pop().expect("a job");
        let closing = state.set_progress(job, key_used());
        assert_eq!(closing.is_some(), is_closed, "{attempt_state:?}, {commitments:?}");
    }
}

#[test]
fn a_round_whose_transaction_expires_before_its_refusal_is_waived() {
    let at = Inclusion { hash: String::new(), block: 1, fee: Amount::ZERO };
    let expired = Progress::Unpaid(Problem::Expired, at);
    let mut state = with_attempt(AttemptState::Signing);
    let job = state.jobs(NOW_MS).pop().expect("a job");
    assert_eq!(state.set_progress(job.clone(), expired.clone()), None);
    assert!(!state.can_end_unsigned(&job));

    state.set_state(job.attempts[0].id, AttemptState::Refused { is_conflict: false });
    assert_eq!(state.set_progress(job.clone(), expired), None);
    assert!(state.can_end_unsigned(&job));

    state.round_mut(job.id, 0).expect("a round").on_commitments(0, &Ok(true), false);
    assert_eq!(state.unsigned_rounds(), [report::unsigned_round(job.id, 0)]);
}

#[test]
fn an_ignored_waiver_frees_the_key_unless_the_round_can_be_reported_as_unpaid() {
    for (progress, may_cancel, is_freed) in [
        (Progress::Pending, false, true),
        (Progress::Used, false, true),
        (Progress::Pending, true, false),
        (key_used(), false, false),
    ] {
        let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
        let job = state.jobs(NOW_MS).pop().expect("a job");
        assert_eq!(state.set_progress(job.clone(), progress), None);
        let round = state.round_mut(job.id, 0).expect("a round");
        round.on_commitments(0, &Ok(false), may_cancel);

        assert_eq!(state.unsigned_rounds().len(), usize::from(is_freed));
        assert_eq!(state.set_progress(job, key_used()).is_none(), is_freed);
    }
}

#[test]
fn an_unsigned_round_is_reopened_if_the_coordinator_has_lost_its_end() {
    let id = transfer().digest();
    let idle = |state| TransferUpdate { may_attempt: false, ..update(state, Vec::new()) };
    for (outcome, update, may_cancel, reopened) in [
        ("", update("approved", Vec::new()), false, Some(0)),
        ("", idle("unknown"), true, Some(0)),
        ("", idle("unknown"), false, None),
        ("", idle("waiting"), true, None),
        ("", update("approved", vec![RoundEnd::Waived(Vec::new())]), true, None),
        ("unpaid", update("approved", Vec::new()), true, None),
        ("final", update("approved", Vec::new()), true, None),
    ] {
        let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
        close(&mut state, outcome);
        state.update(&update);
        assert_eq!(state.reopen_unsigned_round(id, may_cancel), reopened, "{outcome}");
    }
}

#[test]
fn a_reopened_round_keeps_its_key_and_hides_no_signed_one() {
    let id = transfer().digest();
    let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
    close(&mut state, "");
    assert_eq!(state.reopen_unsigned_round(id, true), Some(0));
    assert!(state.can_end_unsigned(&state.jobs(NOW_MS)[0]) && !accepts(&state, 2, NOW_MS));
    assert!(state.should_adopt(&listed(1, false), id));
    assert!(!state.should_adopt(&listed(2, false), id));

    state.round_mut(id, 0).expect("a round").commitments = CommitmentRequest::Refused;
    assert!(state.jobs(NOW_MS)[0].is_unsignable);

    close(&mut state, "");
    state.add_attempt(attempt(vec![RoundEnd::Waived(Vec::new())], 2), signed());
    assert_eq!(state.reopen_unsigned_round(id, true), None);
}

#[test]
fn a_refused_last_round_is_waived_once_its_transfer_expires() {
    let ended = Vec::from_iter((1..MAX_ROUNDS).map(|_| RoundEnd::Waived(Vec::new())));
    let mut state = AccountState::default();
    state.update(&update("unknown", ended.clone()));
    state.add_attempt(attempt(ended, 1), AttemptState::Refused { is_conflict: false });
    for (now_ms, can_end_unsigned) in [(NOW_MS, false), (EXPIRES_MS, true)] {
        let job = state.jobs(now_ms).pop().expect("a job");
        assert_eq!(state.can_end_unsigned(&job), can_end_unsigned, "{now_ms}");
    }
}

#[test]
fn a_retry_does_not_follow_a_round_that_was_said_to_be_unsigned() {
    for (end, is_started) in
        [(RoundEnd::Retry(transfer()), false), (RoundEnd::Waived(Vec::new()), true)]
    {
        let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
        close(&mut state, "");
        state.update(&update("approved", vec![end]));
        assert_eq!(accepts(&state, 2, NOW_MS), is_started);
    }
}

#[test]
fn a_failed_signature_is_repeated_before_its_round_is_waived() {
    for (kind, is_due) in [(RefusalKind::Failed, false), (RefusalKind::Denied, true)] {
        let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
        let round = state.round_mut(transfer().digest(), 0).expect("a round");
        round.on_refusal(kind, MonotonicTime::START);
        assert_eq!(
            matches!(round.commitments, CommitmentRequest::DueAt(at) if at <= round.resume_at),
            is_due
        );
    }
}

#[test]
fn the_pause_does_not_grow_during_an_outage() {
    let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
    let round = state.round_mut(transfer().digest(), 0).expect("a round");
    for _ in 0..20 {
        round.on_refusal(RefusalKind::Unavailable, MonotonicTime::START);
    }
    assert_eq!(round.resume_at, MonotonicTime::START.plus_ms(1_000));
}

#[test]
fn a_pause_after_a_refusal_ignores_the_wall_clock() {
    let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
    for (pause_ms, may_attempt) in [(600_000, false), (0, true)] {
        let round = state.round_mut(transfer().digest(), 0).expect("a round");
        round.resume_at = MonotonicTime::now().plus_ms(pause_ms);
        for now_ms in [0, EXPIRES_MS - 1] {
            assert_eq!(state.jobs(now_ms)[0].may_attempt, may_attempt);
        }
    }
}

#[test]
fn a_denied_fee_bump_waits_and_leaves_its_round_open() {
    let mut state = with_attempt(signed());
    let round = state.round_mut(transfer().digest(), 0).expect("a round");
    round.on_refusal(RefusalKind::Denied, MonotonicTime::now().plus_ms(600_000));

    let job = state.jobs(NOW_MS).pop().expect("a job");
    assert!(!job.may_attempt && !job.is_abandoned && !state.can_end_unsigned(&job));
    assert!(!state.is_unwanted(&job.attempts[0]));

    state.round_mut(transfer().digest(), 0).expect("a round").resume_at = MonotonicTime::START;
    assert!(accepts(&state, 1, NOW_MS));
}

#[test]
fn a_denied_fee_bump_explains_a_rejection_but_not_an_outage() {
    let job = with_attempt(signed()).jobs(NOW_MS).pop().expect("a job");
    for (other, shown) in [
        (None, Problem::LimitSpent),
        (Some(Problem::Rejected), Problem::LimitSpent),
        (Some(Problem::RpcUnavailable), Problem::RpcUnavailable),
    ] {
        let other = other.map(|problem| Blocked { id: job.id, problem, detail: String::new() });
        assert_eq!(report::why_blocked_by_limit(&job, other).expect("a problem").problem, shown);
    }
}

#[test]
fn a_month_of_denied_fee_bumps_leaves_attempts() {
    const MONTH_MS: u64 = 31 * 24 * 3_600_000;
    let mut round = Round::new([1; 32]);
    while round.resume_at < MonotonicTime::START.plus_ms(MONTH_MS) {
        round.attempts.push([2; 32]);
        round.on_refusal(RefusalKind::Denied, round.resume_at);
    }
    assert!(round.attempts.len() < MAX_ATTEMPTS);
}

#[test]
fn after_a_denial_rounds_start_one_at_a_time() {
    let at = |elapsed_ms| MonotonicTime::START.plus_ms(elapsed_ms);
    let mut throttle = Throttle::default();
    assert!(throttle.free_slots(64, at(0)) > 1_024);
    throttle.on_denied(at(0));
    assert_eq!(
        [
            throttle.free_slots(0, at(1)),
            throttle.free_slots(0, at(5_000)),
            throttle.free_slots(1, at(5_000))
        ],
        [0, 1, 0]
    );
    throttle.on_signed();
    assert_eq!(throttle.free_slots(0, at(5_000)), 2);
}

#[test]
fn an_obstacle_does_not_hide_a_broadcast_or_a_reorg() {
    let job = with_attempt(signed()).jobs(NOW_MS).pop().expect("a job");
    for (state, problem, outcome) in [
        ("signed", Problem::NonceGap, "sent"),
        ("included", Problem::FeeAboveCap, "sent"),
        ("included", Problem::RpcUnavailable, "blocked"),
        ("sent", Problem::FeeAboveCap, "blocked"),
    ] {
        let blocked = Blocked { id: job.id, problem, detail: String::new() };
        let report =
            report::open_round(&job, &Delivery::Sent, Some(&blocked), TransferState::parse(state));
        assert_eq!(report.expect("a report").outcome, outcome, "{state}");
    }
}

#[test]
fn a_stopped_transfer_is_tracked_and_gets_no_attempt() {
    let mut state = with_attempt(signed());
    assert!(!state.is_unwanted(&state.jobs(NOW_MS)[0].attempts[0]));
    state.update(&TransferUpdate { is_stopped: true, ..update("unknown", Vec::new()) });
    state.forget_idle(EXPIRES_MS);
    let job = state.jobs(NOW_MS).pop().expect("a job");
    assert!(job.is_abandoned && state.is_unwanted(&job.attempts[0]) && !accepts(&state, 1, NOW_MS));
}

#[test]
fn only_a_refusal_after_refused_commitments_makes_a_round_unsignable() {
    let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
    for is_unsignable in [false, true] {
        let round = state.round_mut(transfer().digest(), 0).expect("a round");
        round.on_refusal(RefusalKind::Failed, MonotonicTime::now());
        round.commitments = CommitmentRequest::Refused;
        assert_eq!(state.jobs(NOW_MS)[0].is_unsignable, is_unsignable);
    }
}

#[test]
fn a_payment_by_an_earlier_round_ends_a_round_before_its_first_attempt() {
    let mut state = with_attempt(signed());
    close(&mut state, "unpaid");
    let retried = update("approved", vec![RoundEnd::Retry(transfer())]);
    state.update(&TransferUpdate { attempts: vec![listed(1, true)], ..retried });
    let job = state.jobs(NOW_MS).pop().expect("a job");
    assert_eq!((job.round, job.attempts.len(), job.earlier_attempts.len()), (1, 0, 1));
    let at = Inclusion { hash: "0x01".to_owned(), block: 1, fee: Amount::ZERO };
    let funded = Progress::Unpaid(Problem::ConflictKeyUsed, at.clone());
    assert_eq!(state.set_progress(job.clone(), funded), None);
    assert_eq!(state.jobs(NOW_MS)[0].progress, Progress::Used);
    let paid = state.set_progress(job, Progress::Final(at)).expect("a report");
    state.close(std::slice::from_ref(&paid));
    assert_eq!(state.transfers[&transfer().digest()].settled_report(), Some(&paid));
    assert!(state.jobs(NOW_MS).is_empty());
}

#[test]
fn a_denied_cancellation_counts_only_for_transfers_that_are_already_stopped() {
    let mut state = with_attempt(signed());
    for expected in [false, true] {
        state.set_cancellation_denied(true);
        state.update(&TransferUpdate { is_stopped: true, ..update("unknown", Vec::new()) });
        assert_eq!(state.is_cancellation_denied(&state.jobs(NOW_MS)[0].attempts[0]), expected);
    }
}

#[test]
fn only_a_quorum_rejects_a_broadcast() {
    use BroadcastOutcome::{Accepted, Failed, Rejected};
    let low = rejection(ErrorClass::Underpriced);
    let rejects = || Err(low.clone());
    let down = || Err(RpcError::Unavailable(String::new()));
    let outcome = |answers: [_; 3], earlier| BroadcastOutcome::of(answers.into(), 2, earlier);
    assert_eq!(outcome([rejects(), Ok(()), down()], None), Accepted);
    assert_eq!(outcome([rejects(), Ok(()), rejects()], None), Rejected(low.clone()));
    assert_matches!(outcome([rejects(), down(), down()], None), Failed(_));
    let duplicates = || [(); 3].map(|()| Err(rejection(ErrorClass::Duplicate)));
    assert_eq!(outcome(duplicates(), None), Accepted);
    assert_eq!(outcome(duplicates(), Some(&low)), Rejected(low.clone()));
}

#[test]
fn a_rejection_or_rate_limit_is_not_an_outage_and_frees_no_key() {
    let mut state = with_attempt(signed());
    let problem = |state: &AccountState, delivery| {
        report::why_blocked(&state.jobs(NOW_MS)[0], &delivery, None).map(|blocked| blocked.problem)
    };
    let limited = Delivery::Failed(RpcError::RateLimited(String::new()));
    assert_eq!(problem(&state, limited), Some(Problem::RateLimited));
    let id = state.jobs(NOW_MS)[0].attempts[0].id;
    state.set_rejection(id, Some(rejection(ErrorClass::PoolLimit)));
    assert_eq!(problem(&state, Delivery::Sent), Some(Problem::Rejected));
    assert!(!accepts(&state, 2, NOW_MS) && !state.can_end_unsigned(&state.jobs(NOW_MS)[0]));
    state.set_rejection(id, None);
    assert_eq!(problem(&state, Delivery::Sent), None);
}

#[test]
fn polls_double_their_intervals_until_a_round_changes() {
    let start = Instant::now();
    let seconds = Duration::from_secs;
    let mut schedule = PollSchedule::new(seconds(2), seconds(60));
    let mut jobs = with_attempt(signed()).jobs(NOW_MS);
    let mut polls = Vec::new();
    for second in 0..310 {
        match second {
            150 => {
                Arc::make_mut(&mut jobs[0].attempts[0]).rejection =
                    Some(rejection(ErrorClass::PoolLimit));
            }
            300 => jobs[0].progress = Progress::Used,
            _ => {}
        }
        let now = start.checked_add(seconds(second)).expect("a time");
        schedule.note_work(&jobs, &[]);
        if schedule.is_due(now, Duration::ZERO) {
            schedule.note_poll(now, (second == 270).then(|| seconds(5)));
            polls.push(second);
        }
    }
    assert_eq!(polls, [0, 2, 6, 14, 30, 62, 122, 150, 210, 270, 275, 300, 302, 306]);
}

#[test]
fn a_stuck_or_mined_deposit_address_returns_its_permit() {
    let sent = with_attempt(signed()).jobs(NOW_MS).pop().expect("a job");
    let new = Job { attempts: Vec::new(), ..sent.clone() };
    let mined = Job { progress: Progress::Used, ..sent.clone() };
    for (job, problem, expects_top_up, seconds, is_kept) in [
        (&new, Some(Problem::NoGas), true, 90, true),
        (&new, Some(Problem::NoGas), false, 0, false),
        (&sent, Some(Problem::Rejected), false, 5, true),
        (&sent, Some(Problem::FeeAboveCap), false, 90, false),
        (&sent, Some(Problem::RateLimited), false, 90, true),
        (&sent, None, false, 600, false),
        (&mined, None, false, 0, false),
    ] {
        let jobs = [JobStatus { job: job.clone(), problem }];
        let held = Duration::from_secs(seconds);
        assert_eq!(keeps_permit(&jobs, expects_top_up, held), is_kept, "{problem:?} {seconds}");
    }
}

#[test]
fn a_lost_signature_keeps_its_key_while_approvals_are_missing() {
    let mut state = with_attempt(AttemptState::Refused { is_conflict: false });
    let signed = update("signed", Vec::new());
    state.update(&TransferUpdate { may_attempt: false, has_lost_signature: true, ..signed });

    assert!(state.jobs(NOW_MS)[0].is_on_hold);
    assert!(!state.jobs(EXPIRES_MS)[0].is_on_hold);
}

#[test]
fn an_unpaid_round_in_an_older_journal_is_reported_with_its_key() {
    let mut state = with_attempt(signed());
    let id = transfer().digest();
    let closing_report =
        Some(v1::ChainReport { outcome: "unpaid".into(), ..report::unsigned_round(id, 0) });
    state.restore_rounds(vec![StoredRound {
        transfer: id,
        round: 0,
        conflict_key: [1; 32],
        closing_report,
    }]);

    let mut sent = state.transfers[&id].settled_report().unwrap().clone();
    let mut additions = v1::RelayerReportAdditions::default();
    report::move_stored_detail(&mut sent, &mut additions);
    assert_eq!(additions.unpaid[0].conflict_key, [1; 32][..]);
    assert_eq!(sent.detail, "");
}
