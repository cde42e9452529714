//! Sequences that random runs rarely or never reach.

use std::rc::Rc;

use quorate_policy::intent::{Intent, SignedIntent};
use quorate_policy::internal::transfers::RoundEnd;
use quorate_proto::internal::waivers::WaiverSubject;
use quorate_proto::v1::FailureCode;
use tonic::codegen::Bytes;

use super::cluster::{Cluster, SignCall};
use super::requests::{Request, Transfer};
use super::rule::Rule;
use super::setting::Setting;
use super::{DAY_MS, HOUR_MS, MINUTE_MS};
use crate::engine::state::requests::sync::wire::{KeyPage, KeyQuery};
use crate::engine::state::requests::sync::{decode_bindings, merge_keys};
use crate::failure::Refusal;
use crate::simulator::dealer::DealtSharing;
use crate::simulator::idempotency::calls::key_page;
use crate::simulator::mutant::MutantGuard;
use crate::simulator::state_node::UNLIMITED;
use crate::simulator::treasury::{self, INITIATOR, NOW};

fn attempt(cluster: &mut Cluster, transfer: &Transfer, coin: u64) -> Request {
    cluster.builder(2 * HOUR_MS).attempt(&[(transfer, coin)], &[coin])
}

/// Announces an attempt to every node, and has it signed.
fn sign(
    cluster: &mut Cluster,
    (transfer, coin): (&Transfer, u64),
    signers: &[usize],
) -> Result<(), Refusal> {
    let request = &attempt(cluster, transfer, coin);
    let nodes = 0..cluster.setting.nodes;
    let receipts: Vec<Bytes> =
        nodes.filter_map(|node| cluster.announce(node, request).ok()).collect();
    cluster.sign(&SignCall { request, signers, receipts: &receipts })
}

/// Each honest node acknowledges one conflict key early, loses its store, and signs the other.
#[test]
fn a_forward_dated_transfer_does_not_outlast_lost_stores() {
    let signed_with = |broken: Option<Rule>| {
        let _mutant = MutantGuard::new(broken);
        let mut cluster =
            Cluster::new(Setting { hostile: 1, is_strict: true, ..Setting::of(2, 3) });
        let transfer = Transfer::new(1, NOW + HOUR_MS);
        let early = [1, 2].map(|node| {
            let request = attempt(&mut cluster, &transfer, node as u64);
            let receipts: Vec<Bytes> = cluster.announce(node, &request).into_iter().collect();
            cluster.lose_store(node);
            (request, receipts, 3 - node)
        });
        cluster.wait(HOUR_MS);
        early.map(|(request, receipts, signer)| {
            let signers = &[0, signer];
            cluster.sign(&SignCall { request: &request, signers, receipts: &receipts }).is_ok()
        })
    };
    assert_eq!(signed_with(None), [false, false]);
    assert_eq!(signed_with(Some(Rule::NotForwardDated)), [true, true]);
}

#[test]
fn a_share_prevents_waivers_for_as_long_as_they_can_be_given() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let transfer = Transfer::new(1, NOW);
    let request = &attempt(&mut cluster, &transfer, 1);
    cluster.sign(&SignCall { request, signers: &[0, 1], receipts: &[] }).unwrap();
    // The attempt has left the ledger, and the transfer expired 23 hours ago.
    cluster.wait(2 * DAY_MS - HOUR_MS);
    cluster.restart(0);
    let subject = |round| WaiverSubject { signed: transfer.signed.clone(), round };
    for (node, round) in [(0, None), (0, Some(0)), (1, None), (1, Some(0))] {
        assert_eq!(cluster.waive(node, &subject(round)).unwrap_err().code(), FailureCode::Conflict);
    }
    cluster.waive(0, &subject(Some(1))).unwrap();
    cluster.waive(2, &subject(None)).unwrap();
}

#[test]
fn a_back_dated_transfer_needs_the_present_quota_holders_too() {
    let mut cluster = Cluster::new(Setting { holders: 3, ..Setting::of(2, 4) });
    cluster.set_holders(&[1, 2, 3]);
    cluster.wait(20 * MINUTE_MS);
    let request = &attempt(&mut cluster, &Transfer::new(1, NOW - HOUR_MS), 1);
    for signers in [&[0, 1], &[2, 3]] {
        let refusal = cluster.sign(&SignCall { request, signers, receipts: &[] }).unwrap_err();
        assert_eq!(refusal.code(), FailureCode::NotYet, "{signers:?}");
    }
    cluster.sign(&SignCall { request, signers: &[1, 2], receipts: &[] }).unwrap();
}

/// The last two nodes join the key's committee and sign round 0. Nodes 0 and 1 have left it, but
/// never get the certificate. They waive that round and sign the next one.
#[test]
fn a_withheld_reshare_does_not_end_a_signed_round() {
    let strict = Setting { is_strict: true, members: 3, ..Setting::of(2, 5) };
    // Node 2 is the honest dealer. In the second cluster it stays a member and knows the new sharing.
    for (setting, dealer, first_member, rule) in [
        (strict, 2, 3, Rule::NoWaiverDuringReshare),
        (Setting { hostile: 1, ..strict }, 0, 2, Rule::KnownSharingWaives),
    ] {
        let is_paid_twice = |broken: Option<Rule>| {
            let _mutant = MutantGuard::new(broken);
            let mut cluster = Cluster::new(setting);
            let members = Vec::from_iter(first_member..setting.nodes);
            let (old, new) = (Rc::clone(&cluster.sharing), DealtSharing::of(0, 2, 1, &members));
            cluster.sharing = Rc::clone(&new);
            cluster.prepare_sharing(dealer);
            members.iter().for_each(|node| cluster.activate_sharing(*node));
            cluster.wait(11 * MINUTE_MS);
            let mut transfer = Transfer::new(1, cluster.now_ms);
            sign(&mut cluster, (&transfer, 1), &[setting.nodes - 2, setting.nodes - 1]).unwrap();

            let subject = WaiverSubject { signed: transfer.signed.clone(), round: Some(0) };
            let waivers = old.members.iter().filter_map(|node| {
                cluster.sharing = Rc::clone(if members.contains(node) { &new } else { &old });
                cluster.waive(*node, &subject).ok()
            });
            transfer.ended.push(RoundEnd::Waived(waivers.collect()));
            cluster.sharing = old;
            sign(&mut cluster, (&transfer, 2), &[0, 1]).is_ok()
        };
        assert!(!is_paid_twice(None), "{rule:?}");
        assert!(is_paid_twice(Some(rule)), "{rule:?}");
    }
}

#[test]
fn a_pending_refresh_does_not_prevent_waivers() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let active = core::mem::replace(&mut cluster.sharing, DealtSharing::of(0, 2, 1, &[0, 1, 2]));
    cluster.prepare_sharing(0);
    cluster.sharing = active;
    cluster.waive(0, &WaiverSubject { signed: Transfer::new(1, NOW).signed, round: None }).unwrap();
}

/// A backend repeats its call after the coordinator has lost its store.
#[test]
fn a_repeated_transfer_is_told_that_the_first_may_be_signed_and_is_not_void() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    sign(&mut cluster, (&Transfer::new(1, NOW), 1), &[0, 1]).unwrap();
    let repeated = Transfer::new(1, NOW - 1);
    let request = attempt(&mut cluster, &repeated, 2);
    let subject = WaiverSubject { signed: repeated.signed, round: None };
    for refusal in
        [cluster.announce(0, &request).unwrap_err(), cluster.waive(0, &subject).unwrap_err()]
    {
        assert_eq!(refusal.code(), FailureCode::Conflict);
        assert!(refusal.0.message.ends_with("may have left"), "{refusal:?}");
    }
}

#[test]
fn a_copied_idempotency_key_does_not_replace_a_failed_write_of_the_conflict_key() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let transfer = Transfer::new(1, NOW);
    let [first, second] = [1, 2].map(|coin| attempt(&mut cluster, &transfer, coin));
    cluster.announce(1, &first).unwrap();
    let (peer, now) = cluster.node(1);
    let page = key_page(peer, KeyQuery { bucket: 0, before_ms: None }, now);
    let keys = decode_bindings(&KeyPage::decode(&page).unwrap().names).unwrap();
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
    transfer.signed = SignedIntent::sign(intent, &treasury::key(INITIATOR)).unwrap();
    let request = attempt(&mut cluster, &transfer, 1);
    assert_eq!(cluster.announce(0, &request).unwrap_err().code(), FailureCode::Denied);
}

#[test]
fn repeating_a_transfer_does_not_repeat_the_verification_of_its_acknowledgements() {
    let mut cluster = Cluster::new(Setting::of(2, 3));
    let transfer = Transfer::new(1, NOW);
    let receipts = [1, 2].map(|node| {
        let (real, now) = cluster.node(node);
        real.announce(&transfer.signed, now).unwrap()
    });
    let request = &cluster.builder(HOUR_MS).attempt(&[(&transfer, 1); 20], &[1]);
    cluster.share(0, &SignCall { request, signers: &[0, 1], receipts: &receipts }).unwrap_err();
    assert_eq!(cluster.verified_times, receipts.len());
}
