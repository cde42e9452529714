//! Scenarios for closing: one for each rule, the cases that must close, and the documented limits.

use quorate_proto::cause::Cause;
use quorate_proto::v1::FailureCode;

use super::requests::Transfer;
use super::rule::Rule;
use super::script::{ScriptedRun, assert_needed, assert_violates};
use super::setting::Setting;
use super::{DAY_MS, HOUR_MS};
use crate::simulator::state_node::UNLIMITED;
use crate::simulator::treasury::NOW;

const THREE_NODES: Setting = Setting::of(2, 3);
/// Node 3 is a member, but not yet a quota holder.
const SPARE_HOLDER: Setting = Setting { holders: 3, ..Setting::of(2, 4) };

#[test]
fn a_closed_transfer_is_not_signed() {
    assert_needed(Rule::ClosedTransferUnsigned, THREE_NODES, |run| {
        run.close(&[0, 1])?;
        run.pay(1, &[1, 2])
    });
}

#[test]
fn a_closed_transfer_gets_no_round_after_an_observed_one() {
    assert_needed(Rule::ClosedTransferUnsigned, THREE_NODES, |run| {
        run.pay(1, &[0, 1])?;
        run.observe(1);
        run.close(&[0, 1])?;
        run.pay(2, &[1, 2])
    });
}

#[test]
fn a_closing_survives_a_failed_write_and_a_restart() {
    assert_needed(Rule::DurableClosing, THREE_NODES, |run| {
        let _unwritten = run.cluster.begin_closing(1, &run.transfer).unwrap();
        run.close(&[0, 1])?;
        run.cluster.restart(1);
        run.pay(1, &[1, 2])
    });
}

#[test]
fn a_closing_survives_a_lost_store() {
    assert_needed(Rule::NothingAfterLoss, THREE_NODES, |run| {
        run.close(&[1])?;
        run.cluster.lose_store(1);
        run.close(&[0])?;
        run.pay(1, &[1, 2])
    });
}

#[test]
fn a_forward_dated_transfer_does_not_close() {
    assert_needed(Rule::NotForwardDated, THREE_NODES, |run| {
        run.transfer = Transfer::new(1, NOW + HOUR_MS);
        run.close(&[0, 1])?;
        run.cluster.lose_store(1);
        run.cluster.wait(HOUR_MS);
        run.pay(1, &[1, 2])
    });
}

#[test]
fn a_node_closes_nothing_from_before_its_store() {
    assert_needed(Rule::ClosingNeedsStore, THREE_NODES, |run| {
        run.pay(1, &[0, 1])?;
        run.cluster.lose_store(1);
        run.close(&[1, 2])
    });
}

#[test]
fn the_repetition_of_a_paid_transfer_does_not_close() {
    assert_needed(Rule::ClosingChecksKey, THREE_NODES, |run| {
        run.pay(1, &[0, 1])?;
        run.renew_transfer();
        run.close(&[1, 2])
    });
}

#[test]
fn a_request_that_takes_the_key_during_the_write_prevents_the_commitment() {
    let ScriptedRun { mut cluster, transfer, .. } = ScriptedRun::new(THREE_NODES);
    let other = Transfer::new(1, NOW - 1).signed;
    let closing = cluster.begin_closing(0, &transfer).unwrap();
    let (node, now) = cluster.node(0);
    let (_, _queued) = node.state.admit(&other, now, &UNLIMITED).unwrap();
    node.commit(closing);
    let refusal = node.state.closing_commitment(&*node.local, &transfer.signed, now).unwrap_err();
    assert_eq!(refusal.cause(), Cause::KeyTaken { holder: Some(other.digest()) });
}

#[test]
fn the_repetition_of_a_closed_transfer_is_not_signed_by_later_quota_holders() {
    assert_needed(Rule::ClosingBindsKey, SPARE_HOLDER, |run| {
        run.close(&[0, 1])?;
        run.cluster.set_holders(&[1, 2, 3]);
        run.renew_transfer();
        run.pay(1, &[2, 3])
    });
}

#[test]
fn a_node_closes_nothing_while_it_copies_idempotency_keys() {
    assert_needed(Rule::ClosingKnowsAllKeys, THREE_NODES, |run| {
        run.pay(1, &[0, 1])?;
        run.cluster.stop(0);
        run.cluster.lose_store(1);
        run.renew_transfer();
        run.close(&[1, 2])
    });
}

/// Node 2, the only honest node in both quorums, has released no share.
#[test]
fn an_acknowledged_round_prevents_closing() {
    assert_needed(Rule::BoundRoundsEnded, Setting::strict(2, 4), |run| {
        run.pay(1, &[0, 1, 2])?;
        run.close(&[0, 2, 3])
    });
}

#[test]
fn a_later_round_prevents_closing_at_a_node_that_never_bound_the_first() {
    assert_needed(Rule::BoundRoundsEnded, THREE_NODES, |run| {
        run.end_round_unsigned(&[0, 1, 2]);
        run.pay(1, &[0, 1])?;
        run.close(&[1, 2])
    });
}

#[test]
fn the_observation_of_another_coin_closes_nothing() {
    assert_needed(Rule::ObservedSameConflictKey, THREE_NODES, |run| {
        run.pay(1, &[0, 1])?;
        run.observe(2);
        run.close(&[1, 2])
    });
}

#[test]
fn a_forged_observation_closes_nothing() {
    assert_needed(Rule::ObservationsVerified, THREE_NODES, |run| {
        run.pay(1, &[0, 1])?;
        run.transfer.ended = vec![run.transfer.forged_observation(0, 1)];
        run.close(&[1, 2])
    });
}

#[test]
fn a_retry_closes_nothing() {
    assert_needed(Rule::RetryIsNoProof, THREE_NODES, |run| {
        run.pay(1, &[0, 1])?;
        run.transfer.ended = vec![run.transfer.retry(0, Some(1))];
        run.close(&[1, 2])
    });
}

#[test]
fn incomplete_non_signing_commitments_close_nothing() {
    assert_needed(Rule::CommitmentsOfAllMembers, Setting::strict(2, 3), |run| {
        run.pay(1, &[0, 1, 2])?;
        run.end_round_unsigned(&[0, 1, 2]);
        run.close(&[0, 1, 2])
    });
}

#[test]
fn a_signer_remembers_its_round_after_a_long_absence() {
    for days in [7, 364] {
        assert_needed(Rule::BindingsOutliveExpiry, THREE_NODES, |run| {
            run.pay(1, &[0, 1])?;
            run.cluster.stop(1);
            run.cluster.wait(days * DAY_MS);
            run.cluster.start_stopped();
            run.close(&[1, 2])
        });
    }
}

#[test]
fn a_forgotten_transfer_does_not_close_even_if_the_retention_is_raised() {
    let mut run = ScriptedRun::new(Setting { key_retention_days: 40, ..THREE_NODES });
    run.pay(1, &[0, 1]).unwrap();
    run.cluster.wait(41 * DAY_MS);
    assert_eq!(run.cluster.close(1, &run.transfer).unwrap_err().cause(), Cause::HistoryLost);
    run.cluster.setting.key_retention_days = 365;
    run.cluster.set_holders(&[0, 1, 2]);
    run.cluster.restart(1);
    assert_eq!(run.cluster.close(1, &run.transfer).unwrap_err().cause(), Cause::HistoryLost);
}

#[test]
fn new_quota_holders_do_not_close_what_earlier_ones_acknowledged() {
    assert_needed(Rule::ClosingEarlierHolders, SPARE_HOLDER, |run| {
        run.pay(1, &[0, 1])?;
        run.cluster.set_holders(&[1, 2, 3]);
        run.cluster.wait(7 * DAY_MS);
        run.cluster.restart(2);
        run.close(&[2, 3])
    });
}

#[test]
fn new_quota_holders_do_not_sign_what_earlier_ones_closed() {
    assert_needed(Rule::EarlierHolders, SPARE_HOLDER, |run| {
        run.close(&[0, 1])?;
        run.cluster.set_holders(&[1, 2, 3]);
        run.pay(1, &[2, 3])
    });
}

#[test]
fn a_majority_does_not_close_a_transfer_under_a_present_or_former_strict_rule() {
    for stays_strict in [true, false] {
        assert_needed(Rule::StrictClosing, Setting::strict(3, 5), |run| {
            run.pay(1, &[0, 1, 2, 3])?;
            run.cluster.setting.is_strict = stays_strict;
            run.cluster.set_holders(&[0, 1, 2, 3, 4]);
            run.cluster.wait(7 * DAY_MS);
            run.close(&[0, 1, 4])
        });
    }
}

#[test]
fn a_denied_transfer_closes_with_one_node_down() {
    let mut run = ScriptedRun::new(THREE_NODES);
    run.transfer = Transfer::denied(1, NOW);
    run.cluster.stop(2);
    run.pay(1, &[0, 1]).unwrap();
    assert_eq!(run.refusals[0].code(), FailureCode::Denied);
    run.close(&[0, 2]).unwrap();
    assert!(!run.is_closed());
    run.close(&[1]).unwrap();
    assert!(run.is_closed(), "{:#?}", run.refusals);
}

#[test]
fn ended_rounds_close_months_after_a_change_of_quota_holders() {
    let mut run = ScriptedRun::new(SPARE_HOLDER);
    run.pay(1, &[0, 1, 2]).unwrap();
    run.observe(1);
    run.announce(2, &[0, 1, 2]);
    run.cluster.set_holders(&[1, 2, 3]);
    run.cluster.wait(100 * DAY_MS);
    let refusal = run.cluster.close(1, &run.transfer).unwrap_err();
    assert_eq!(refusal.cause(), Cause::RoundOpen { round: 1 });
    run.end_round_unsigned(&[0, 1, 2, 3]);
    run.close(&[1, 2]).unwrap();
    assert!(run.is_closed() && run.refusals.is_empty(), "{:#?}", run.refusals);
}

#[test]
fn limit_one_hostile_node_fakes_a_closing_under_a_majority_rule() {
    assert_violates(Setting { hostile: 1, ..THREE_NODES }, |run| {
        run.pay(1, &[0, 1])?;
        run.close(&[0, 2])
    });
}

#[test]
fn limit_a_hostile_majority_deceives_a_client_that_requires_only_a_majority() {
    assert_violates(Setting::strict(3, 3), |run| {
        run.pay(1, &[0, 1, 2])?;
        run.close(&[0, 1])
    });
}

#[test]
fn limit_a_quorum_that_never_learns_of_new_quota_holders_signs_a_closed_transfer() {
    assert_violates(SPARE_HOLDER, |run| {
        run.cluster.stop(0);
        run.cluster.stop(1);
        run.cluster.set_holders(&[1, 2, 3]);
        run.cluster.start_stopped_uninformed();
        run.renew_transfer();
        run.close(&[2, 3])?;
        run.pay(1, &[0, 1])
    });
}

#[test]
fn limit_removing_two_quota_holders_frees_a_closed_idempotency_key() {
    assert_violates(Setting::of(2, 5), |run| {
        run.close(&[0, 1, 2])?;
        run.cluster.set_holders(&[2, 3, 4]);
        run.renew_transfer();
        run.pay(1, &[3, 4])
    });
}

#[test]
fn limit_copying_from_a_hostile_node_frees_a_closed_idempotency_key() {
    assert_violates(Setting::strict(2, 4), |run| {
        run.close(&[0, 1, 2])?;
        run.cluster.stop(2);
        run.cluster.lose_store(1);
        run.renew_transfer();
        run.pay(1, &[0, 1, 3])
    });
}

#[test]
fn limit_a_store_that_is_lost_during_a_closing_frees_its_idempotency_key() {
    assert_violates(THREE_NODES, |run| {
        run.close(&[1])?;
        run.cluster.lose_store(1);
        let first = run.renew_transfer();
        run.pay(1, &[1, 2])?;
        run.transfer = first;
        run.close(&[0])
    });
}
