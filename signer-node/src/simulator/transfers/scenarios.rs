//! Sequences that random runs rarely or never reach.

use quorate_proto::internal::waivers::WaiverSubject;
use quorate_proto::v1::FailureCode;
use tonic::codegen::Bytes;

use super::cluster::{Cluster, SignCall};
use super::requests::{Request, Transfer};
use super::rule::Rule;
use super::setting::Setting;
use super::{DAY_MS, HOUR_MS, MINUTE_MS};
use crate::simulator::mutant::MutantGuard;
use crate::simulator::treasury::NOW;

fn attempt(cluster: &mut Cluster, transfer: &Transfer, coin: u64) -> Request {
    cluster.builder(2 * HOUR_MS).attempt(&[(transfer, coin)], &[coin])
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
