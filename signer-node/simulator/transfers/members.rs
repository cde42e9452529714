//! Scenarios for changes of a key's members, in which two sharings can sign at the same time.

use quorate_proto::non_signing::NonSigningSubject;

use super::rule::Rule;
use super::script::{ScriptedRun, assert_needed, assert_violates};
use super::setting::Setting;

const ALL: [usize; 5] = [0, 1, 2, 3, 4];

/// Nodes 2 to 4 reshare among themselves. Nodes 0 and 1 never learn of it, and sign round 0. Then
/// every node is asked not to sign that round.
fn sign_with_removed_members(run: &mut ScriptedRun) -> Result<(), String> {
    let old = run.cluster.reshare(&[2, 3, 4], &[2, 3, 4]);
    run.renew_transfer();
    let new = core::mem::replace(&mut run.cluster.sharing, old);
    run.pay(1, &ALL)?;
    run.cluster.sharing = new;
    run.end_round_unsigned(&ALL);
    Ok(())
}

#[test]
fn a_removed_member_gets_no_transfer_paid_twice_under_a_strict_rule() {
    assert_needed(Rule::CommitmentsOfFormerMembers, Setting::strict(2, 5), |run| {
        sign_with_removed_members(run)?;
        run.pay(2, &[2, 3, 4, 0])
    });
}

#[test]
fn a_round_that_removed_members_have_signed_prevents_closing() {
    for setting in [Setting::strict(2, 5), Setting::of(2, 5)] {
        assert_needed(Rule::CommitmentsOfFormerMembers, setting, |run| {
            sign_with_removed_members(run)?;
            run.close(&ALL)
        });
    }
}

/// Dealers 0 and 2 move the key to nodes 3 and 4, and a refresh supersedes that. Node 1, the honest
/// signer of round 1, has never seen other members.
#[test]
fn a_superseded_reshare_gets_no_transfer_paid_twice_under_a_strict_rule() {
    let setting = Setting { members: 3, ..Setting::strict(2, 5) };
    assert_needed(Rule::CommitmentsOfFormerMembers, setting, |run| {
        run.cluster.reshare(&[3, 4], &[3, 4]);
        run.cluster.prepare_sharing(2);
        let superseded = run.cluster.reshare(&[0, 1, 2], &[0, 1, 2]);
        run.renew_transfer();
        let refreshed = core::mem::replace(&mut run.cluster.sharing, superseded);
        run.pay(1, &[3, 4, 0, 1])?;
        run.cluster.sharing = refreshed;
        run.end_round_unsigned(&ALL);
        run.pay(2, &ALL)
    });
}

#[test]
fn nodes_without_a_share_help_to_end_an_unsigned_round_under_a_strict_rule() {
    let mut run = ScriptedRun::new(Setting { members: 3, is_strict: true, ..Setting::of(2, 5) });
    run.cluster.reshare(&[1, 2, 3], &[1, 2, 3]);
    run.renew_transfer();
    run.announce(1, &ALL);
    run.end_round_unsigned(&ALL);
    run.pay(2, &[1, 2, 3, 4]).unwrap();
    assert!(run.refusals.is_empty(), "{:#?}", run.refusals);
}

/// The last two nodes join the key's committee and sign round 0. Nodes 0 and 1 have left it, but
/// never get the certificate. They commit not to sign that round, and sign the next one.
#[test]
fn a_withheld_reshare_does_not_end_a_signed_round() {
    let honest = Setting { members: 3, ..Setting::of(2, 5) };
    // Node 2 is the honest dealer. In the second cluster it stays a member and knows the new sharing.
    for (setting, dealer, members, rule) in [
        (honest, 2, &ALL[3..], Rule::NoCommitmentDuringReshare),
        (Setting { hostile: 1, ..honest }, 0, &ALL[2..], Rule::CommitmentForKnownSharing),
    ] {
        assert_needed(rule, setting, |run| {
            let old = run.cluster.reshare(members, members);
            run.cluster.prepare_sharing(dealer);
            run.renew_transfer();
            run.pay(1, &[3, 4, 2])?;
            run.cluster.sharing = old;
            run.end_round_unsigned(&[0, 1, 2]);
            run.pay(2, &ALL)
        });
    }
}

#[test]
fn a_pending_refresh_does_not_prevent_non_signing_commitments() {
    let ScriptedRun { mut cluster, transfer, .. } = ScriptedRun::new(Setting::of(2, 3));
    cluster.reshare(&[0, 1, 2], &[]);
    cluster.prepare_sharing(0);
    cluster
        .commit_not_to_sign(0, &NonSigningSubject { signed: transfer.signed, round: None })
        .unwrap();
}

#[test]
fn limit_removed_members_get_a_transfer_paid_twice_under_a_majority_rule() {
    assert_violates(Setting::of(2, 5), |run| {
        sign_with_removed_members(run)?;
        run.pay(2, &[2, 3, 4])
    });
}

/// Node 1 learns of neither its retirement nor the reshare, and signs with the hostile node 0.
#[test]
fn limit_a_retired_node_that_keeps_its_share_counts_as_hostile() {
    assert_violates(Setting::strict(2, 5), |run| {
        run.cluster.stop(1);
        run.cluster.setting.retired = Some(1);
        run.cluster.set_holders(&[0, 2, 3, 4]);
        run.cluster.start_stopped_uninformed();
        sign_with_removed_members(run)?;
        run.pay(2, &[2, 3, 4])
    });
}
