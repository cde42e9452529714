//! Sequences that random runs rarely or never reach.

use quorate_cluster_testkit::people::person_key;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::requests::sync::wire::{KeyPage, KeyQuery};
use quorate_node_state::requests::sync::{decode_bindings, merge_keys};
use quorate_policy::intent::{Intent, SignedIntent};
use quorate_proto::cause::Cause;
use quorate_proto::non_signing::NonSigningSubject;
use quorate_proto::v1::FailureCode;
use tonic::codegen::Bytes;

use super::cluster::{Cluster, SignCall};
use super::requests::{Request, Transfer};
use super::rule::Rule;
use super::script::assert_needed;
use super::setting::Setting;
use super::{DAY_MS, HOUR_MS, MINUTE_MS};
use crate::simulator::idempotency::calls::key_page;
use crate::simulator::mutant::{IS_WOVEN, MutantGuard};
use crate::simulator::state_node::UNLIMITED;
use crate::simulator::treasury::{INITIATOR, NOW};

fn attempt(cluster: &mut Cluster, transfer: &Transfer, coin: u64) -> Request {
    cluster.builder(2 * HOUR_MS).attempt(&[(transfer, coin)], &[coin])
}

/// Announces an attempt to every node, and has it signed.
fn sign(
    cluster: &mut Cluster,
    (transfer, coin): (&Transfer, u64),
    signers: &[usize],
) -> Result<(), NodeRefusal> {
    let request = &attempt(cluster, transfer, coin);
    let nodes = 0..cluster.setting.nodes;
    let acknowledgements: Vec<Bytes> =
        nodes.filter_map(|node| cluster.announce(node, request).ok()).collect();
    cluster.sign(&SignCall { request, signers, acknowledgements: &acknowledgements })
}

/// Each honest node acknowledges one conflict key early, loses its store, and signs the other.
#[test]
fn a_forward_dated_transfer_does_not_outlast_lost_stores() {
    let signed_with = |broken: Option<Rule>| {
        let _mutant = MutantGuard::new(broken);
        let mut cluster = Cluster::new(Setting::strict(2, 3));
        let transfer = Transfer::new(1, NOW + HOUR_MS);
        let early = [1, 2].map(|node| {
            let request = attempt(&mut cluster, &transfer, node as u64);
            let acknowledgements: Vec<Bytes> =
                cluster.announce(node, &request).into_iter().collect();
            cluster.lose_store(node);
            (request, acknowledgements, 3 - node)
        });
        cluster.wait(HOUR_MS);
        early.map(|(request, acknowledgements, signer)| {
            let signers = &[0, signer];
            cluster
                .sign(&SignCall { request: &request, signers, acknowledgements: &acknowledgements })
                .is_ok()
        })
    };
    assert_eq!(signed_with(None), [false, false]);
    if IS_WOVEN {
        assert_eq!(signed_with(Some(Rule::NotForwardDated)), [true, true]);
    }
}

#[test]
fn a_share_prevents_non_signing_commitments_for_as_long_as_they_can_be_given() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let transfer = Transfer::new(1, NOW);
    let request = &attempt(&mut cluster, &transfer, 1);
    cluster.sign(&SignCall { request, signers: &[0, 1], acknowledgements: &[] }).unwrap();
    // The attempt has left the ledger, and the transfer expired 23 hours ago.
    cluster.wait(2 * DAY_MS - HOUR_MS);
    cluster.restart(0);
    let subject = |round| NonSigningSubject { signed: transfer.signed.clone(), round };
    for (node, round) in [(0, None), (0, Some(0)), (1, None), (1, Some(0))] {
        assert_eq!(
            cluster.commit_not_to_sign(node, &subject(round)).unwrap_err().cause(),
            Cause::MayBeSigned
        );
    }
    cluster.commit_not_to_sign(0, &subject(Some(1))).unwrap();
    cluster.commit_not_to_sign(2, &subject(None)).unwrap();
    // Rounds can get non-signing commitments for as long as idempotency keys are kept.
    cluster.wait(300 * DAY_MS);
    cluster.restart(0);
    assert_eq!(
        cluster.commit_not_to_sign(0, &subject(Some(0))).unwrap_err().cause(),
        Cause::MayBeSigned
    );
    cluster.commit_not_to_sign(2, &subject(Some(0))).unwrap();
}

#[test]
fn new_quota_holders_give_a_round_no_second_conflict_key() {
    assert_needed(Rule::EarlierHolders, Setting { holders: 3, ..Setting::of(2, 4) }, |run| {
        run.pay(1, &[0, 1])?;
        run.cluster.set_holders(&[1, 2, 3]);
        run.pay(2, &[2, 3])
    });
}

#[test]
fn a_retry_ends_a_round_only_if_it_names_its_conflict_key() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let mut transfer = Transfer::new(1, NOW);
    sign(&mut cluster, (&transfer, 1), &[0, 1]).unwrap();
    transfer.ended = vec![transfer.retry(0, Some(2))];
    let refusal = sign(&mut cluster, (&transfer, 3), &[1, 2]).unwrap_err();
    assert_eq!(refusal.code(), FailureCode::Conflict);
    transfer.ended = vec![transfer.retry(0, None)];
    let refusal = sign(&mut cluster, (&transfer, 3), &[1, 2]).unwrap_err();
    assert_eq!(refusal.code(), FailureCode::Denied);
    transfer.ended = vec![transfer.retry(0, Some(1))];
    sign(&mut cluster, (&transfer, 3), &[1, 2]).unwrap();
}

#[test]
fn a_retry_without_a_conflict_key_continues_only_a_round_that_is_signed() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let mut transfer = Transfer::new(1, NOW);
    transfer.ended = vec![transfer.retry(0, Some(1))];
    sign(&mut cluster, (&transfer, 2), &[0, 1]).unwrap();

    transfer.ended = vec![transfer.retry(0, None)];
    sign(&mut cluster, (&transfer, 2), &[0, 1]).unwrap();
    let refusal = sign(&mut cluster, (&transfer, 3), &[0, 1]).unwrap_err();
    assert_eq!(refusal.code(), FailureCode::Conflict);

    transfer.ended.push(transfer.retry(1, Some(2)));
    let refusal = sign(&mut cluster, (&transfer, 3), &[0, 1]).unwrap_err();
    assert_eq!(refusal.code(), FailureCode::Denied);
}

#[test]
fn a_back_dated_transfer_needs_the_present_quota_holders_too() {
    let mut cluster = Cluster::new(Setting { holders: 3, ..Setting::of(2, 4) });
    cluster.set_holders(&[1, 2, 3]);
    cluster.wait(20 * MINUTE_MS);
    let request = &attempt(&mut cluster, &Transfer::new(1, NOW - HOUR_MS), 1);
    for signers in [&[0, 1], &[2, 3]] {
        let refusal =
            cluster.sign(&SignCall { request, signers, acknowledgements: &[] }).unwrap_err();
        assert_eq!(refusal.code(), FailureCode::NotYet, "{signers:?}");
    }
    cluster.sign(&SignCall { request, signers: &[1, 2], acknowledgements: &[] }).unwrap();
}

/// A backend repeats its call after the coordinator has lost its store.
#[test]
fn a_repeated_transfer_is_told_which_request_has_its_key_and_is_not_void() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let first = Transfer::new(1, NOW);
    sign(&mut cluster, (&first, 1), &[0, 1]).unwrap();
    let repeated = Transfer::new(1, NOW - 1);
    let request = attempt(&mut cluster, &repeated, 2);
    let subject = NonSigningSubject { signed: repeated.signed, round: None };
    for refusal in [
        cluster.announce(0, &request).unwrap_err(),
        cluster.commit_not_to_sign(0, &subject).unwrap_err(),
    ] {
        assert_eq!(refusal.code(), FailureCode::Conflict);
        assert_eq!(refusal.cause(), Cause::KeyTaken { holder: Some(first.signed.digest()) });
    }
}

#[test]
fn a_copied_idempotency_key_does_not_replace_a_failed_write_of_the_conflict_key() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let transfer = Transfer::new(1, NOW);
    let [first, second] = [1, 2].map(|coin| attempt(&mut cluster, &transfer, coin));
    cluster.announce(1, &first).unwrap();
    let (peer, now) = cluster.node(1);
    let page = key_page(peer, KeyQuery { bucket: 0, cutoff_ms: 0 }, now);
    let keys = decode_bindings(&KeyPage::decode(&page).unwrap().entries).unwrap();
    let (node, now) = cluster.node(0);
    node.commit(merge_keys(&keys, &*node.store).unwrap());
    let (_, _unwritten) = node.state.admit(&first.signed, now, &UNLIMITED).unwrap();
    cluster.announce(0, &first).unwrap();
    cluster.restart(0);
    assert_eq!(cluster.announce(0, &second).unwrap_err().code(), FailureCode::Conflict);
}

#[test]
fn an_attempt_binds_no_transfer_of_another_wallet() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let mut transfer = Transfer::new(1, NOW);
    let intent = Intent { wallet: "cold".to_owned(), ..transfer.signed.intent().clone() };
    transfer.signed = SignedIntent::sign(intent, &person_key(INITIATOR)).unwrap();
    let request = attempt(&mut cluster, &transfer, 1);
    assert_eq!(cluster.announce(0, &request).unwrap_err().code(), FailureCode::Denied);
}

#[test]
fn repeating_a_transfer_does_not_repeat_the_verification_of_its_acknowledgements() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let transfer = Transfer::new(1, NOW);
    let acknowledgements = [1, 2].map(|node| {
        let (real, now) = cluster.node(node);
        real.announce(&transfer.signed, now).unwrap()
    });
    let request = &cluster.builder(HOUR_MS).attempt(&[(&transfer, 1); 20], &[1]);
    cluster
        .share(0, &SignCall { request, signers: &[0, 1], acknowledgements: &acknowledgements })
        .unwrap_err();
    assert_eq!(cluster.verified_times, acknowledgements.len());
}
