//! Tests the invariants over sequences of events that come late, twice and out of order.

use std::collections::BTreeSet;

use quorate_policy::{evaluate::Reason, payload::MAX_ROUNDS};
use quorate_proto::{cause::Cause, v1};

use self::driver::{
    Driver,
    Step::{self, *},
};
use super::{
    TransferRecord,
    TransferState::{self, Approved, Failed, Final, Included, Sent, Unknown, Void, Waiting},
    TransitionError, UnknownReason,
    announcement::{AnnouncementOutcome, AnnouncementTally},
};
use crate::{
    state::{Event, State},
    store::transfers::encoding::{self, ClosingRow},
};

mod driver;
mod endings;

const CANCEL: Step = Stop(Event::Cancel);
const SIGNED: &[Step] = &[Announce, Attempt(1), Release];
const RETRIED: &[Step] = &[Announce, Attempt(1), Release, Report("unpaid", 1), ApproveRetry];

/// The steps that are messages, which can be delivered twice.
const MESSAGES: &[Step] = &[
    Announce,
    Report("sent", 2),
    Report("included", 3),
    Report("unpaid", 4),
    Report("final", 5),
    Observe("a"),
    Observe("b"),
    Unsigned(0),
    CANCEL,
    NodesRefuse,
    Close,
    KeyTaken,
];
const OTHER_STEPS: &[Step] = &[
    Attempt(1),
    Attempt(2),
    Release,
    FailSigning,
    ApproveRetry,
    ApproveEnding(0),
    CancelRetry,
    Timeout,
];

fn states(driver: &Driver) -> (TransferState, State) {
    (driver.transfer.state, driver.transfer.request.state)
}

fn issued_ms(transfer: &TransferRecord) -> Option<u64> {
    transfer.progress.report_origin.as_ref().map(|origin| origin.issued_ms)
}

/// Checks that the store reads back every fact that the machine has recorded.
fn check_round_trip(transfer: &TransferRecord, path: &[Step]) {
    let progress = encoding::decode_progress(encoding::encode_progress(&transfer.progress).into());
    assert_eq!(progress.as_ref(), Ok(&transfer.progress), "{path:?}");
    let closing = ClosingRow::encode(&transfer.closing).decode();
    assert_eq!(closing.as_ref(), Ok(&transfer.closing), "{path:?}");
}

/// Checks the numbered invariants of the module's documentation across the last step of `path`.
fn check_invariants(before: &TransferRecord, after: &TransferRecord, path: &[Step]) {
    let check = |number: u8, holds: bool| assert!(holds, "invariant {number} after {path:?}");
    let is_unpaid = |round| after.round_at(round).is_some_and(|it| it.is_unpaid);

    check(1, matches!(after.state, Void | Failed) == after.is_closed());
    if after.is_closed() && !before.is_closed() {
        check(1, path.last() == Some(&Close));
        check(2, !before.accepts_attempts() && !matches!(before.state, Included | Final));
        check(2, after.attempts.iter().all(|it| it.state == State::Failed || is_unpaid(it.round)));
    }
    if matches!(after.request.state, State::Denied | State::Cancelled | State::Expired) {
        check(3, after.state == Void);
    }
    check(4, !before.state.is_terminal() || after.state == before.state);
    if !before.accepts_attempts() {
        check(4, !after.accepts_attempts() && after.attempts.len() == before.attempts.len());
    }
    for (old, new) in before.progress.rounds.iter().zip(&after.progress.rounds) {
        check(5, old.conflict_key.is_none() || old.conflict_key == new.conflict_key);
    }
    for round in 0..after.round() {
        check(5, is_unpaid(round) || after.retries.iter().any(|retry| retry.round == round));
    }
    check(6, issued_ms(after) >= issued_ms(before));
    check(6, !after.state.is_broadcast() || after.has_signature());
    check(7, after.state != Approved || path.contains(&Announce));
}

/// Tries every sequence of up to `depth` steps, and collects the states that they reach.
fn explore(before: &Driver, path: &[Step], depth: u8, reached: &mut BTreeSet<TransferState>) {
    let Some(depth) = depth.checked_sub(1) else { return };
    for &step in MESSAGES.iter().chain(OTHER_STEPS) {
        let (after, path) = (before.then(&[step]), [path, &[step]].concat());
        check_invariants(&before.transfer, &after.transfer, &path);
        reached.insert(after.transfer.state);
        if after.writes == before.writes {
            assert_eq!(states(&after), states(before), "not stored: {path:?}");
            assert_eq!(after.transfer.progress, before.transfer.progress, "not stored: {path:?}");
            continue;
        }
        check_round_trip(&after.transfer, &path);
        if MESSAGES.contains(&step) {
            let twice = after.then(&[step]);
            assert_eq!((states(&twice), &twice.log), (states(&after), &after.log), "{path:?}");
        }
        explore(&after, &path, depth, reached);
    }
}

#[test]
fn every_short_sequence_keeps_the_invariants() {
    let mut reached = BTreeSet::new();
    for start in [&[], SIGNED, RETRIED] {
        explore(&Driver::after(start), start, 4, &mut reached);
    }
    assert_eq!(reached, BTreeSet::from(TransferState::ALL));
}

#[test]
fn a_stopped_request_gets_its_first_cause_only_once_the_nodes_have_closed_it() {
    for cause in [Event::Deny, Event::Cancel, Event::Expire] {
        let stopped = Driver::after(&[Announce, Stop(cause), Stop(Event::Expire)]);
        assert_eq!(states(&stopped), (Waiting, State::Announced));
        assert_eq!(states(&stopped.then(&[Timeout])), (Unknown, State::Failed));
        let end = State::Announced.after(cause).unwrap();
        assert_eq!(states(&stopped.then(&[Close])), (Void, end));
        assert_eq!(states(&stopped.then(&[Timeout, Close])), (Void, end));
    }
}

#[test]
fn an_attempt_that_is_released_after_a_cancellation_prevents_closing() {
    let signing = Driver::after(&[Announce, Attempt(1), CANCEL, Close]);
    assert_eq!(signing.refusal, Some(TransitionError::NotClosable));
    let unpaid = signing.then(&[Release, Report("unpaid", 1), Observe("a"), Observe("a"), Close]);
    assert_eq!(unpaid.transfer.unknown_reason(), Some(UnknownReason::AttemptPayable));
    assert_eq!(states(&unpaid.then(&[Observe("b"), Close])), (Failed, State::Released));
}

#[test]
fn an_inclusion_that_is_reported_while_the_nodes_are_asked_prevents_closing() {
    let observed = Driver::after(SIGNED).then(&[CANCEL, Observe("a"), Observe("b")]);
    assert!(observed.transfer.needs_closing());
    let paid = observed.then(&[Report("included", 1), Close]);
    assert_eq!((paid.transfer.state, paid.refusal), (Included, Some(TransitionError::NotClosable)));
}

#[test]
fn a_transfer_whose_key_is_taken_never_becomes_void() {
    let taken = Driver::after(&[NodesRefuse, KeyTaken, Timeout, Close]);
    assert_eq!(taken.transfer.unknown_reason(), Some(UnknownReason::KeyTaken));
    assert_eq!(taken.transfer.closing.due_ms, None);
}

#[test]
fn the_latest_issued_report_decides_in_every_order_of_arrival() {
    let signed = Driver::after(SIGNED);
    // A reorg takes the inclusion back.
    let [a, b, c] = [Report("sent", 1), Report("included", 2), Report("sent", 3)];
    for order in [[a, b, c], [a, c, b], [b, a, c], [b, c, a], [c, a, b], [c, b, a]] {
        assert_eq!(signed.then(&order).transfer.state, Sent, "{order:?}");
    }
    assert_eq!(signed.then(&[c, b]).refusal, Some(TransitionError::StaleReport));
    assert_eq!(signed.then(&[b, Report("blocked", 3)]).transfer.state, Included);
    assert_eq!(Driver::after(&[Announce, a]).refusal, Some(TransitionError::UnsupportedReport));
}

#[test]
fn a_signed_attempt_outdates_the_obstacle_that_was_reported_before_it() {
    let is_blocked = |driver: &Driver| driver.transfer.detail().contains("holds too little");
    let unfunded = Driver::after(&[Announce, Report("blocked", 1)]);
    assert!(is_blocked(&unfunded));

    let signed = unfunded.then(&[Attempt(1), Release]);
    assert_eq!(signed.transfer.detail(), "Signed, and not reported as sent yet.");
    assert_eq!(
        (signed.transfer.next_step().as_str(), &signed.transfer.progress.report),
        ("", &None)
    );
    assert!(is_blocked(&signed.then(&[Report("blocked", 2)])));

    let bumped = signed.then(&[Report("sent", 2), Report("blocked", 3), Attempt(1), Release]);
    assert_eq!((bumped.transfer.state, is_blocked(&bumped)), (Sent, false));
}

#[test]
fn a_retry_begins_a_round_but_does_not_prove_the_earlier_one_unpaid() {
    let retried = Driver::after(RETRIED);
    assert_eq!((retried.transfer.state, retried.transfer.round()), (Approved, 1));
    assert_eq!(retried.then(&[CANCEL, Close]).refusal, Some(TransitionError::NotClosable));
    let paid = retried.then(&[Report("included", 2), Attempt(2)]).transfer;
    assert_eq!((paid.state, paid.attempts.len()), (Included, 1));
}

#[test]
fn a_delay_is_logged_once_but_not_the_wait_for_a_risk_gate() {
    let wait = |driver: &Driver, message: &str, groups: Vec<v1::GroupNeed>| {
        let mut driver = driver.clone();
        let status = &mut driver.transfer.request.status;
        status.needs = Some(v1::Needs { groups, not_before_ms: 900_000, expires_ms: 0 });
        status.reasons = vec![v1::Reason {
            code: "delay".into(),
            message: message.into(),
            ..Default::default()
        }];
        let applied = super::apply(driver.transfer, super::TransferEvent::RequestChanged, 1_000);
        let transition = applied.unwrap();
        let events = transition.writes.iter().filter_map(|write| match write {
            super::StoreWrite::Log(entry) => Some(entry.detail["not_before"].to_string()),
            _ => None,
        });
        let events = Vec::from_iter(events);
        driver.transfer = transition.transfer;
        (driver, events)
    };
    let end = [r#""1970-01-01T00:15:00Z""#];

    let (screened, events) = wait(&Driver::after(&[]), Reason::AWAITS_GATE, Vec::new());
    assert!(events.is_empty(), "{events:?}");
    let (delayed, events) = wait(&screened, "a delay applies", Vec::new());
    assert_eq!(events, end);
    assert!(wait(&delayed, "a delay applies", Vec::new()).1.is_empty());
    // Approvers must still hear that they are needed.
    assert_eq!(wait(&delayed, "a delay applies", vec![v1::GroupNeed::default()]).1, end);
}

#[test]
fn the_wait_for_a_retry_is_logged_once_whatever_the_relayer_reports() {
    let mut waiting = Driver::after(RETRIED);
    let status = &mut waiting.transfer.retries.last_mut().unwrap().status;
    let group = v1::GroupNeed { group: "treasury".to_owned(), min: 1, ..v1::GroupNeed::default() };
    status.needs = Some(v1::Needs { groups: vec![group], ..v1::Needs::default() });
    status.reasons = vec![v1::Reason::default()];
    let count = |driver: &Driver| {
        driver.log.iter().filter(|event| *event == "payment-needs-approval").count()
    };

    let included = waiting.then(&[Report("included", 2)]);
    assert_eq!((included.transfer.state, count(&included)), (Included, 0));

    let unpaid = included.then(&[Report("unpaid", 3), Report("included", 4), Report("unpaid", 5)]);
    assert_eq!((unpaid.refusal.is_none(), count(&unpaid)), (true, 1));
}

#[test]
fn a_cancelled_retry_reopens_its_round_unless_it_was_used_or_the_round_was_observed() {
    let retried = Driver::after(RETRIED);
    assert_eq!(retried.then(&[CancelRetry]).transfer.round(), 0);
    assert_eq!(retried.then(&[Attempt(2), CancelRetry]).transfer.round(), 1);
    assert_eq!(retried.then(&[Observe("a"), Observe("b"), CancelRetry]).transfer.round(), 1);
}

#[test]
fn a_transfer_stops_after_its_last_round() {
    let rounds: Vec<Step> = (0..MAX_ROUNDS).map(Unsigned).collect();
    let exhausted = Driver::after(&[Announce]).then(&rounds);
    assert!(!exhausted.transfer.accepts_attempts());
    assert_eq!(states(&exhausted.then(&[Close])), (Void, State::Denied));
}

#[test]
fn an_announcement_is_decided_only_by_a_majority_of_quota_holders() {
    let outcome = |nodes: [u16; 2], answer| {
        let mut tally = AnnouncementTally::new([1, 2, 3].into());
        nodes.into_iter().for_each(|node| tally.add(node, answer));
        tally.outcome()
    };
    for (answer, expected) in [
        (Ok(()), Some(AnnouncementOutcome::Bound)),
        (Err(Cause::TransferStopped), Some(AnnouncementOutcome::Refused)),
        (Err(Cause::Unspecified), None),
    ] {
        assert_eq!(outcome([1, 2], answer), expected);
        assert_eq!(outcome([1, 1], answer), None);
        assert_eq!(outcome([1, 4], answer), None);
    }
}

#[test]
fn a_signer_that_answers_after_another_node_still_shows_the_lost_signature() {
    let unsigned = Driver::after(&[Announce, Relearn(0, false), Report("final", 1)]);
    assert_eq!(unsigned.refusal, Some(TransitionError::UnsupportedReport));
    assert_eq!(unsigned.then(&[Relearn(0, true), Report("final", 2)]).transfer.state, Final);
}

#[test]
fn an_unverified_end_in_a_relearnt_attempt_closes_no_signed_transfer() {
    for signed in [SIGNED, &[Announce, Relearn(0, true)]] {
        let stopped = Driver::after(signed).then(&[Relearn(1, false), CANCEL, Close]);
        assert_eq!(stopped.refusal, Some(TransitionError::NotClosable));
    }
    assert_eq!(Driver::after(SIGNED).then(&[Relearn(1, false)]).transfer.round(), 0);
}

#[test]
fn evidence_about_another_conflict_key_advises_no_retry() {
    let relearnt: &[Step] = &[Announce, Relearn(0, true)];
    for (history, report, expected) in [
        (relearnt, Unpaid(1), Unknown),
        (relearnt, Unpaid(2), TransferState::Signed),
        (relearnt, Report("unpaid", 1), TransferState::Signed),
        (SIGNED, Unpaid(2), TransferState::Signed),
        (SIGNED, Report("unpaid", 1), Unknown),
    ] {
        let transfer = Driver::after(history).then(&[report]).transfer;
        assert_eq!(transfer.state, expected, "{history:?}, {report:?}");
        assert_eq!(transfer.next_step().contains("retry"), expected == Unknown);
    }
}

#[test]
fn a_transfer_that_was_relearnt_unasked_gets_no_attempt_until_it_is_repeated() {
    let tracked = Driver::after(&[RelearnUnrepeated, Announce, Attempt(1)]);
    assert_eq!((tracked.transfer.state, tracked.transfer.attempts.len()), (Waiting, 0));

    let paid = tracked.then(&[Relearn(0, true), Report("final", 1)]).transfer;
    assert_eq!((paid.state, paid.reasons()), (Final, Vec::new()));

    let repeated = tracked.then(&[Repeat, Attempt(1)]).transfer;
    assert_eq!((repeated.state, repeated.attempts.len()), (Approved, 1));
}

#[test]
fn a_relearnt_transfer_invites_no_repetition_by_another_initiator() {
    let mut transfer = Driver::after(&[RelearnUnrepeated, Announce, Relearn(0, true)]).transfer;
    let step = transfer.next_step();
    assert!(step.contains("repeat it with the same initiator"), "{step}");

    let refusal = v1::Reason { code: "initiator".to_owned(), ..v1::Reason::default() };
    transfer.request.status.reasons = vec![refusal];
    let step = transfer.next_step();
    assert!(!step.contains("repeat") && step.contains("do not refund"), "{step}");
}

#[test]
fn a_transfer_that_lacks_a_node_has_a_next_step() {
    let mut transfer = Driver::after(&[]).transfer;
    let missing = v1::Reason { code: "too_few_holders".to_owned(), ..v1::Reason::default() };
    transfer.request.status.reasons = vec![missing];
    let step = transfer.next_step();
    assert!(step.contains("if one is lost or restored, cancel it"), "{step}");
    assert!(step.contains("do not refund"), "{step}");
}
