//! Scenarios for a change of the quota holders under schema 5, which a coordinator hides from any
//! nodes that it likes.

use super::MINUTE_MS;
use super::requests::Transfer;
use super::rule::Rule;
use super::script::{ScriptedRun, assert_needed, assert_violates};
use super::setting::Setting;
use crate::simulator::subsets;

/// Returns a strict cluster in which one more node has a share, but is no quota holder yet.
const fn with_spare(threshold: u16, holders: usize) -> Setting {
    Setting { schema: 5, holders, ..Setting::strict(threshold, holders + 1) }
}

/// Changes the quota holders at all nodes but the `uninformed`. Every node gets every attestation.
fn hide_change(run: &mut ScriptedRun, holders: &[usize], uninformed: &[usize]) {
    uninformed.iter().for_each(|node| run.cluster.stop(*node));
    run.cluster.set_holders(holders);
    run.cluster.start_stopped_uninformed();
    run.cluster.exchange_attestations();
}

/// Has the hostile nodes pay with each node of a group as a signer. The others acknowledge.
fn pay_with_each(run: &mut ScriptedRun, coin: u64, group: &[usize]) -> Result<(), String> {
    let setting = run.cluster.setting;
    let mut group = group.to_vec();
    for _ in 0..group.len() {
        group.rotate_left(1);
        // Informed nodes refuse a retired signer, and uninformed ones count its acknowledgement.
        let mut nodes = Vec::from_iter((0..setting.hostile).chain(group.iter().copied()));
        nodes.sort_by_key(|node| Some(*node) == setting.retired);
        run.pay(coin, &nodes)?;
    }
    Ok(())
}

/// Splits the honest nodes in two. One group pays a transfer, and the other pays it again or closes it.
fn attack(run: &mut ScriptedRun, uninformed: &[usize]) -> Result<(), String> {
    let setting = run.cluster.setting;
    let honest = setting.hostile..setting.nodes;
    let informed = Vec::from_iter(honest.filter(|node| !uninformed.contains(node)));
    run.cluster.wait(11 * MINUTE_MS);

    let mut keys = 1..;
    for helper in informed.iter().map(Some).chain([None]) {
        let old_side = Vec::from_iter(uninformed.iter().chain(helper).copied());
        let new_side = Vec::from_iter(informed.iter().copied().filter(|it| Some(it) != helper));
        for (payers, others) in [(&old_side, &new_side), (&new_side, &old_side)] {
            let key: u8 = keys.next().expect("an unused key");
            let coin = u64::from(key) * 2;
            run.transfer = Transfer::new(key, run.cluster.now_ms);
            pay_with_each(run, coin, payers)?;
            pay_with_each(run, coin + 1, others)?;

            let key: u8 = keys.next().expect("an unused key");
            run.transfer = Transfer::new(key, run.cluster.now_ms);
            run.close(&Vec::from_iter((0..setting.hostile).chain(others.iter().copied())))?;
            pay_with_each(run, u64::from(key) * 2, payers)?;
        }
    }
    Ok(())
}

/// Attacks each change of a cluster's quota holders, hidden from each set of honest nodes.
fn attack_every_hidden_change(setting: Setting) {
    let spare = setting.holders;
    let without = |node: usize| Vec::from_iter((0..=spare).filter(|it| *it != node));
    let changes = [
        (without(spare - 1), None),
        (Vec::from_iter(0..=spare), None),
        // The version retires a hostile node, which goes on running.
        (without(0), Some(0)),
    ];

    for (holders, retired) in &changes {
        for uninformed in subsets(&Vec::from_iter(setting.hostile..setting.nodes)) {
            let mut run = ScriptedRun::new(setting);
            run.cluster.setting.retired = *retired;
            hide_change(&mut run, holders, &uninformed);
            assert_eq!(attack(&mut run, &uninformed), Ok(()), "{holders:?} without {uninformed:?}");
        }
    }
}

#[test]
fn a_hidden_change_pays_nothing_twice_or_after_its_closing_in_2_of_3() {
    attack_every_hidden_change(with_spare(2, 3));
}

#[test]
fn a_hidden_change_pays_nothing_twice_or_after_its_closing_in_2_of_4() {
    attack_every_hidden_change(with_spare(2, 4));
}

#[test]
#[ignore = "slow: attacks every set of four honest nodes"]
fn a_hidden_change_pays_nothing_twice_or_after_its_closing_in_3_of_5() {
    attack_every_hidden_change(with_spare(3, 5));
}

/// Node 4 replaces node 3, which is not told.
fn attack_a_replacement(run: &mut ScriptedRun) -> Result<(), String> {
    hide_change(run, &[0, 1, 2, 4], &[3]);
    attack(run, &[3])
}

#[test]
fn a_list_stays_open_until_every_member_has_attested_its_successor() {
    assert_needed(Rule::AllMembersAttest, with_spare(2, 4), attack_a_replacement);
    assert_needed(Rule::SuccessorAttested, with_spare(2, 4), attack_a_replacement);
}

#[test]
fn limit_a_hidden_change_pays_twice_below_schema_5() {
    assert_violates(Setting { schema: 4, ..with_spare(2, 4) }, attack_a_replacement);
}

#[test]
fn limit_a_retired_node_that_still_runs_helps_a_hostile_one_to_pay_twice() {
    assert_violates(with_spare(2, 4), |run| {
        run.cluster.setting.retired = Some(3);
        hide_change(run, &[0, 1, 2, 4], &[3]);
        run.renew_transfer();
        run.pay(1, &[0, 3, 1])?;
        run.pay(2, &[0, 2, 4])
    });
}

#[test]
fn a_node_outside_the_list_does_not_sign_under_it() {
    let setting = Setting { holders: 2, ..with_spare(2, 4) };
    assert_needed(Rule::OnlyHoldersSign, setting, |run| {
        hide_change(run, &[0, 1, 2, 3], &[4]);
        run.renew_transfer();
        run.pay(1, &[0, 4, 1])?;
        run.pay(2, &[0, 2, 3])
    });
}

/// Pays the current transfer, and fails if a node refuses.
fn pay_in_full(run: &mut ScriptedRun, nodes: &[usize]) -> Result<(), String> {
    run.refusals.clear();
    run.pay(1, nodes)?;
    run.refusals.first().map_or(Ok(()), |refusal| Err(format!("a transfer waits: {refusal}")))
}

#[test]
fn transfers_go_on_while_a_running_holder_is_replaced() {
    assert_needed(Rule::FormerHolderAcknowledges, with_spare(2, 3), |run| {
        hide_change(run, &[0, 1, 3], &[]);
        pay_in_full(run, &[0, 1, 2, 3])
    });
}

#[test]
fn a_former_holder_acknowledges_no_transfer_from_long_after_its_removal() {
    let mut run = ScriptedRun::new(with_spare(2, 3));
    run.cluster.set_holders(&[0, 1, 3]);
    run.cluster.wait(5 * MINUTE_MS);
    run.renew_transfer();
    run.cluster.exchange_attestations();
    assert!(pay_in_full(&mut run, &[0, 1, 2, 3]).is_err());
}

/// Replaces node 2, which is down, and goes on with a later transfer.
fn replace_lost_node(run: &mut ScriptedRun, retired: Option<usize>) {
    run.cluster.stop(2);
    run.cluster.setting.retired = retired;
    run.cluster.set_holders(&[0, 1, 3]);
    run.cluster.exchange_attestations();
    run.renew_transfer();
}

#[test]
fn transfers_resume_after_ten_minutes_if_the_version_retires_a_lost_holder() {
    assert_needed(Rule::RetiredNotAwaited, with_spare(2, 3), |run| {
        replace_lost_node(run, Some(2));
        pay_in_full(run, &[0, 1, 3])
    });

    let mut run = ScriptedRun::new(with_spare(2, 3));
    replace_lost_node(&mut run, None);
    assert!(pay_in_full(&mut run, &[0, 1, 3]).is_err());
    let (node, now) = run.cluster.node(1);
    assert_eq!(node.state.limits.awaited_holders(&node.state.governance, now), [3].into());
}

#[test]
fn a_closed_list_stays_closed_after_a_restart() {
    assert_needed(Rule::DurableListClosing, with_spare(2, 3), |run| {
        replace_lost_node(run, Some(2));
        run.cluster.restart(1);
        pay_in_full(run, &[0, 1, 3])
    });
}

#[test]
fn a_node_that_lost_its_store_collects_the_attestations_again() {
    let mut run = ScriptedRun::new(with_spare(2, 3));
    replace_lost_node(&mut run, Some(2));
    run.cluster.lose_store(3);
    let (node, now) = run.cluster.node(3);
    assert_eq!(node.state.limits.awaited_holders(&node.state.governance, now), [1, 2].into());

    run.cluster.exchange_attestations();
    run.renew_transfer();
    assert_eq!(pay_in_full(&mut run, &[0, 1, 3]), Ok(()));
}
