//! Endings, and the transactions that are shown for an unpaid round.

use std::collections::BTreeSet;

use quorate_proto::v1;

use super::{
    CANCEL, RETRIED, SIGNED,
    driver::{
        Driver,
        Step::{
            Announce, ApproveEnding, ApproveRetry, Attempt, CancelRetry, Close, ExpireRetry,
            FailSigning, Relearn, Release, Report, RoundOpen, Unpaid, Unsigned,
        },
    },
    explore, states,
};
use crate::{
    state::State,
    transfer_machine::{
        NewReport, Source, StoreWrite, TransferEvent, TransferRecord, TransferState, Transition,
        TransitionError, UnknownReason,
        admission::{self, AdmissionRefusal, NewLink},
        apply,
    },
};

/// Returns a signed transfer that was cancelled, and is reported as unpaid.
fn stopped() -> Driver {
    Driver::after(SIGNED).then(&[CANCEL, Report("unpaid", 1)])
}

fn state_of_ending(driver: &Driver) -> State {
    driver.transfer.retries.last().unwrap().state
}

fn report_unpaid(transfer: TransferRecord, problem: &str, hash: &str) -> Transition {
    let report = NewReport { wallets: ["hot".into()].into(), issued_ms: 1, ..Default::default() };
    let entry = v1::ChainReport {
        outcome: "unpaid".into(),
        problem: problem.into(),
        transaction_hash: hash.into(),
        block: 7,
        ..Default::default()
    };
    apply(transfer, TransferEvent::Reported(&report, &entry), 2_000).unwrap()
}

#[test]
fn an_ending_is_admitted_only_for_an_unpaid_round_of_a_stopped_transfer() {
    let refusal = |driver: &Driver, round, conflict_key| {
        let ending = driver.ending(round, conflict_key);
        admission::check(Some(&driver.transfer), NewLink::Retry(&ending)).err()
    };
    assert_eq!(refusal(&stopped(), 0, 1), None);

    let signed = Driver::after(SIGNED);
    let not_reported = AdmissionRefusal::NotReportedUnpaid;
    for (driver, round, conflict_key, expected) in [
        (signed.then(&[Report("unpaid", 1)]), 0, 1, AdmissionRefusal::NotStopped),
        (signed.then(&[CANCEL]), 0, 1, not_reported(TransferState::Signed)),
        (stopped().then(&[Report("included", 2)]), 0, 1, not_reported(TransferState::Included)),
        (stopped(), 0, 2, AdmissionRefusal::RetryOfOtherConflictKey { round: 0 }),
        (stopped(), 1, 1, AdmissionRefusal::NothingToEnd { named: 1 }),
        (stopped().then(&[ApproveEnding(0)]), 0, 1, AdmissionRefusal::NothingToEnd { named: 0 }),
    ] {
        assert_eq!(refusal(&driver, round, conflict_key), Some(expected));
    }
}

#[test]
fn an_approved_ending_fails_the_transfer_once_the_nodes_have_closed_it() {
    // In the second, a retry has ended round 0 without proof.
    for stopped in [stopped(), Driver::after(RETRIED).then(&[CANCEL])] {
        assert_eq!(
            (stopped.transfer.closing.due_ms, stopped.transfer.round_in_question()),
            (None, 0)
        );
        assert!(stopped.transfer.next_step().contains("`quorate transfer end "));

        let approved = stopped.then(&[ApproveEnding(0)]);
        let transfer = &approved.transfer;
        assert_eq!(transfer.unknown_reason(), Some(UnknownReason::Closing));
        assert!(transfer.closing.due_ms.is_some());
        assert_eq!(Vec::from_iter(transfer.round_evidence().into_keys()), [0]);
        assert_eq!(transfer.approved_ending_ids(), [transfer.retries.last().unwrap().id]);

        let closed = approved.then(&[Close]);
        assert_eq!(states(&closed), (TransferState::Failed, State::Released));
        assert_eq!(closed.transfer.vouched_by(), Source::Approvers);
        assert!(closed.transfer.detail().starts_with("Approvers have confirmed"));
        assert_eq!(state_of_ending(&closed), State::Released);
        assert_eq!(closed.transfer.payable().count(), 0);
    }
}

/// Returns a cancelled transfer whose unsigned round a restored node keeps the others from ending.
fn unsignable() -> Driver {
    Driver::after(&[Announce, Relearn(0, false), CANCEL, RoundOpen])
}

#[test]
fn approvers_can_end_an_unsigned_round_once_it_is_reported_as_unpaid() {
    let unreported = unsignable().then(&[Unpaid(2), ApproveEnding(0)]).transfer;
    assert!(unreported.retries.is_empty());
    assert!(!unreported.next_step().contains("`quorate transfer end "));

    let reported = unsignable().then(&[Unpaid(1)]);
    assert!(reported.transfer.next_step().contains("`quorate transfer end "));

    let approved = reported.then(&[ApproveEnding(0)]).transfer;
    assert_eq!(Vec::from_iter(approved.round_evidence().into_keys()), [0]);
    assert!(!approved.next_step().contains("`quorate transfer end "));
}

#[test]
fn an_approved_ending_makes_a_postponed_closing_due() {
    let postponed = Driver::after(&[Announce, Attempt(1), FailSigning, CANCEL, RoundOpen]);
    let approved = postponed.then(&[Unpaid(1), ApproveEnding(0)]).transfer;
    assert_eq!(approved.approved_ending_ids().len(), 1);
    assert!(postponed.transfer.closing.due_ms > Some(approved.updated_ms));
    assert_eq!(approved.closing.due_ms, Some(approved.updated_ms));
}

#[test]
fn a_round_that_the_nodes_have_ended_needs_no_ending() {
    let waived = Driver::after(&[Announce, Relearn(0, false), Unsigned(0), Attempt(2), Release]);
    assert_eq!(waived.then(&[CANCEL]).transfer.round_in_question(), 1);
}

#[test]
fn an_unsigned_round_whose_nonce_was_cancelled_can_be_retried() {
    let reported = Driver::after(&[Announce, Relearn(0, false), Unpaid(1)]);
    assert_eq!(reported.transfer.unknown_reason(), Some(UnknownReason::ReportedUnpaid));
    assert_eq!(reported.then(&[ApproveRetry]).transfer.round(), 1);
}

#[test]
fn a_withdrawn_or_expired_ending_proves_nothing() {
    for end in [CancelRetry, ExpireRetry] {
        let ended = stopped().then(&[ApproveEnding(0), end, Close]);
        assert_eq!(ended.refusal, Some(TransitionError::NotClosable));
        assert_eq!(ended.transfer.unknown_reason(), Some(UnknownReason::AttemptPayable));
        assert_eq!(ended.transfer.closing.due_ms, None);
        assert_eq!(ended.then(&[ApproveEnding(0), Close]).transfer.state, TransferState::Failed);
    }
}

#[test]
fn a_later_inclusion_outranks_an_approved_ending() {
    let included = stopped().then(&[ApproveEnding(0), Report("included", 2), Close]);
    assert_eq!(included.refusal, Some(TransitionError::NotClosable));
    assert_eq!(included.transfer.state, TransferState::Included);

    let paid = included.then(&[Report("final", 3)]);
    assert_eq!(
        (paid.transfer.state, state_of_ending(&paid)),
        (TransferState::Final, State::Denied)
    );
}

#[test]
fn every_short_sequence_after_an_ending_keeps_the_invariants() {
    let start = [SIGNED, &[CANCEL, Report("unpaid", 1), ApproveEnding(0)]].concat();
    let mut reached = BTreeSet::new();
    explore(&Driver::after(&start), &start, 3, &mut reached);
    assert!(reached.contains(&TransferState::Failed) && !reached.contains(&TransferState::Void));
}

#[test]
fn a_reverted_attempt_is_shown_instead_of_its_later_bump() {
    let mut bumped = Driver::after(SIGNED).then(&[Attempt(1), Release]).transfer;
    bumped.attempts.last_mut().unwrap().transaction_hash = Some("bump".into());
    assert_eq!((bumped.attempts.len(), bumped.transaction_hash()), (2, Some("bump")));

    let reverted = report_unpaid(bumped, "reverted", "hash0").transfer;
    assert_eq!(reverted.transaction_hash(), Some("hash0"));
    assert!(!reverted.detail().contains("cancellation"));
}

#[test]
fn a_cancellation_is_shown_with_its_own_hash() {
    let signed = Driver::after(SIGNED).then(&[CANCEL]).transfer;
    let Transition { transfer, writes, .. } = report_unpaid(signed, "cancelled", "cancel0");
    assert_eq!(transfer.transaction_hash(), Some("hash0"));
    assert!(transfer.detail().contains("cancellation cancel0 took its place"));

    let event = writes.into_iter().find_map(|write| match write {
        StoreWrite::Log(entry) if entry.kind == "payment-unknown" => Some(entry.detail),
        _ => None,
    });
    let event = event.unwrap();
    let shown = ["transaction_hash", "cancellation_hash"].map(|name| event.get(name)?.as_str());
    assert_eq!(shown, [Some("hash0"), Some("cancel0")]);
    assert_eq!(event.get("block"), None);
}
