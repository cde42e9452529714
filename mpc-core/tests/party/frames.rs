//! Repeated and withheld frames, declines and flushes.

use std::assert_matches;

use quorate_core::ecdsa::Payload;
use quorate_core::envelope::Kind;
use quorate_core::frost::{SigningRequest, Tweak};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{Epoch, NodeId, Purpose};
use quorate_core::party::{Party, PartyError, RecordStore, SignError};
use quorate_core::session::{Outbound, Recipient};
use quorate_core::{Error, Transport};

use super::cluster::{Cluster, KEY, TIMEOUT_MS, envelope_of, sign};

const BOTH: &[usize] = &[0, 1];

pub(super) async fn sign_tracked(
    party: &mut Party<
        impl RecordStore,
        impl Transport<Error: std::error::Error + Send + Sync + 'static>,
    >,
    purpose: Purpose,
    signers: &[NodeId],
    message: &[u8],
) -> Result<(), SignError> {
    if purpose == Purpose::Ecdsa {
        let (path, payload) = (DerivationPath::default(), Payload::Sha256(message));
        return party.sign_ecdsa_tracked(KEY, signers, &path, &payload).await.map(drop);
    }
    let tweak = if purpose == Purpose::Bip340 { Tweak::PlainBip340 } else { Tweak::None };
    let request = SigningRequest::new(purpose, message.to_vec(), tweak).unwrap();
    party.sign_tracked(KEY, signers, &request).await.map(drop)
}

#[test]
fn repeated_frames_fail_no_call() {
    for purpose in [Purpose::Bip340, Purpose::Ecdsa] {
        let (cluster, key) = Cluster::two_of_two(purpose);
        let signers = cluster.ids(BOTH);
        cluster.network.borrow_mut().sent.clear();
        cluster.network.borrow_mut().repeats = 12;
        cluster.agree(BOTH, async |party| {
            sign(party, KEY, &key, &signers).await?;
            party.sync(KEY).await?;
            party.refresh(KEY, Epoch(1)).await?;
            sign(party, KEY, &key, &signers).await
        });
        assert_eq!(cluster.network.borrow().now_ms, 0);
    }
}

#[test]
fn an_error_says_whether_the_peer_may_have_the_signature() {
    for (purpose, first, last) in [
        (Purpose::Ed25519, Kind::FrostCommitment, Kind::FrostShare),
        (Purpose::Ecdsa, Kind::EcdsaOpen, Kind::EcdsaRespond),
    ] {
        let (cluster, _) = Cluster::two_of_two(purpose);
        let (signers, device) = (cluster.ids(BOTH), cluster.id(1));
        for (withheld, is_released) in [(first, false), (last, true)] {
            cluster.network.borrow_mut().tamper = Some(Box::new(move |from, frame| {
                let is_kind = |kind: &Kind| envelope_of(frame, &kind.to_string()).is_some();
                if from == device && [withheld, last].iter().any(is_kind) {
                    frame.clear();
                }
            }));
            let results = cluster
                .call(BOTH, async |party| sign_tracked(party, purpose, &signers, b"a").await);
            let error = results[0].as_ref().unwrap_err();
            assert_matches!(error.cause, PartyError::Protocol(Error::TimedOut { .. }));
            assert_eq!((error.share_released, results[1].is_ok()), (is_released, is_released));
            assert_eq!(error.to_string().contains("may have the signature"), is_released);
        }
    }
}

#[test]
fn a_decline_ends_one_call_at_once_and_its_repeats_end_no_other() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ed25519);
    let signers = cluster.ids(BOTH);
    cluster.network.borrow_mut().sent.clear();
    cluster.network.borrow_mut().repeats = 12;
    cluster.agree(BOTH, async |party| {
        for code in [7, 8] {
            if party.node_id() == signers[0] {
                party.decline(KEY, signers[1], code).await?;
            } else {
                let result = sign(party, KEY, &key, &signers).await;
                let Err(PartyError::Declined { peer, reason }) = result else {
                    panic!("{result:?}")
                };
                assert_eq!((peer, reason), (signers[0], code));
            }
            sign(party, KEY, &key, &signers).await?;
        }
        Ok(())
    });
    assert_eq!(cluster.network.borrow().now_ms, 0);
}

#[test]
fn a_decline_skips_an_abandoned_call() {
    let (cluster, _) = Cluster::two_of_two(Purpose::Ed25519);
    let server = std::cell::RefCell::new(Some(cluster.open(0)));
    cluster.call(&[1], async |party| party.sync(KEY).await.unwrap_err());
    let results = cluster.run(&[1, 0], async |node| match node {
        1 => cluster.open(1).sync(KEY).await.map(drop),
        _ => server.take().unwrap().decline(KEY, cluster.id(1), 7).await,
    });
    assert_matches!(results[..], [Err(PartyError::Declined { .. }), Ok(())]);
}

#[test]
fn only_a_participant_can_decline() {
    let (cluster, key) = Cluster::with_key(3, Purpose::Ed25519);
    let signers = cluster.ids(BOTH);
    cluster.run(&[0, 2, 1], async |node| {
        let mut party = cluster.open(node);
        if node != 2 {
            return sign(&mut party, KEY, &key, &signers).await.unwrap();
        }
        let hello = cluster.network.borrow().sent.last().unwrap().bytes.clone();
        let nonce = &hello[38 + KEY.len()..][..32];
        for bytes in [[&[1, 4], nonce, &[0, 7]].concat(), [&[1, 5], nonce].concat()] {
            let to = Recipient::One(signers[0]);
            party.transport_mut().send(Outbound { to, bytes }).await.unwrap();
        }
    });
}

#[test]
fn other_arguments_end_both_calls_at_once_if_one_party_asks_for_that() {
    let (cluster, key) = Cluster::two_of_two(Purpose::Ed25519);
    let signers = cluster.ids(BOTH);
    for (order, repeats) in [([0, 1], 0), ([1, 0], 0), ([0, 1], 12)] {
        cluster.network.borrow_mut().sent.clear();
        cluster.network.borrow_mut().repeats = repeats;
        cluster.run(&order, async |node| {
            let party = cluster.open(node);
            let party = &mut if node == 0 { party.declining_mismatches() } else { party };
            let result = sign_tracked(party, key.purpose(), &signers, &node.to_be_bytes()).await;
            assert_matches!(result.unwrap_err().cause, PartyError::OperationMismatch(_));
            sign(party, KEY, &key, &signers).await.unwrap();
        });
    }
    assert!(cluster.network.borrow().now_ms < TIMEOUT_MS);
}

#[test]
fn every_operation_flushes_its_last_frame() {
    for purpose in [Purpose::Ed25519, Purpose::Ecdsa] {
        let (cluster, key) = Cluster::two_of_two(purpose);
        let signers = cluster.ids(BOTH);
        let assert_flushed = || {
            let network = cluster.network.borrow();
            assert!(
                network.sent.iter().enumerate().all(|(at, sent)| at < network.flushed[&sent.from])
            );
        };
        assert_flushed();
        cluster.agree(BOTH, async |party| sign(party, KEY, &key, &signers).await);
        assert_flushed();
        cluster.agree(BOTH, async |party| party.refresh(KEY, Epoch(1)).await);
        assert_flushed();
        cluster.agree(BOTH, async |party| party.sync(KEY).await);
        assert_flushed();
    }
}

#[test]
fn an_outsider_that_repeats_a_members_hello_gets_no_answer() {
    let (cluster, _) = Cluster::with_key(4, Purpose::Ed25519);
    cluster.call(&[1], async |party| party.refresh(KEY, Epoch(1)).await.unwrap_err());
    let hello = cluster.network.borrow_mut().sent.pop().unwrap().bytes;
    let frames_sent = |sender: Option<usize>| {
        cluster.call(&[0], async |party| {
            if let Some(sender) = sender {
                cluster.inject(cluster.id(sender), 0, hello.clone());
            }
            cluster.network.borrow_mut().sent.clear();
            party.refresh(KEY, Epoch(1)).await.unwrap_err()
        });
        cluster.network.borrow().sent.len()
    };
    assert_eq!(frames_sent(Some(3)), frames_sent(None));
    assert!(frames_sent(Some(1)) > frames_sent(None));
}
