//! Certificates forged with the identity keys of former holders, and an operator's recovery from
//! them.

use std::assert_matches;

use quorate_core::group::{Ed25519, Point, Scalar};
use quorate_core::id::{Attempt, Epoch, PartyIndex, RequestId, SharingId};
use quorate_core::keys::{KeyFacts, PublicKeyPackage, PublicPoints};
use quorate_core::reshare::{Certificate, Proposal, Request};
use quorate_core::roster::Roster;
use quorate_core::transcript::{self, Tag};
use quorate_proto::v1::FailureCode;
use signer_node::engine::retained::{self, ShareError, SharingSummary};
use signer_node::seal::{Kind, Label};
use signer_node::store::StoreError;
use signer_node::{OpenError, backup};

use super::{Wish, ready};
use crate::engine::cluster::*;

/// Nodes that hold the key's first sharing and are then removed.
const FORMER: [usize; 2] = [0, 1];

/// The nodes that hold the key afterwards.
const MEMBERS: [usize; 2] = [2, 3];

fn replacement() -> Wish {
    Wish { members: MEMBERS.into(), ..Wish::refresh(&FORMER) }
}

impl Cluster {
    /// Moves the key from [`FORMER`] to [`MEMBERS`] in attempt 1 of epoch 1, without proofs of
    /// possession. Returns the records before and after.
    async fn replace_holders(&mut self) -> (PublicKeyPackage, PublicKeyPackage) {
        let base = self.keys["hot"].clone();
        let certificate = self.prepare_without_proofs(&replacement()).await;
        for node in FORMER.into_iter().chain(MEMBERS) {
            self.activate(node, "hot", &certificate).await.unwrap();
        }
        (base, self.follow(MEMBERS[0], "hot").await)
    }

    /// A certificate for the epoch after `parent`, made without any share. Returns it with the
    /// record that it certifies.
    fn forge(&self, parent: &PublicKeyPackage, attempt: u32) -> (Vec<u8>, PublicKeyPackage) {
        let members = FORMER.map(|node| *self.roster.get(&self.id(node)).unwrap());
        let roster = Roster::new(members).unwrap();
        let request = Request::new(Proposal {
            active: parent.clone(),
            dealers: members.iter().map(|member| member.identity).collect(),
            roster: roster.clone(),
            threshold: 2,
            attempt: Attempt(attempt),
            fresh_pairs: false,
            request_id: RequestId::from_bytes([0xf0; 32]),
        })
        .unwrap();
        // Any line through the public key passes for verifying shares.
        let group_key = parent.view::<Ed25519>().unwrap().group_key;
        let on_line = |index: PartyIndex| {
            let offset = Scalar::<Ed25519>::from_u64(7 * u64::from(index.get()));
            (index, group_key + Point::mul_base(&offset))
        };
        let points = PublicPoints {
            group_key,
            verifying_shares: members.iter().map(|member| on_line(member.index)).collect(),
        };
        let shares = points.verifying_shares.values();
        let shares: Vec<_> = shares.map(|point| point.encode().as_slice().to_vec()).collect();
        let (old, epoch, messages) = (*parent.facts(), request.epoch().0, [0; 32]);
        let id = transcript::hash(Tag::DKG_TRANSCRIPT)
            .field("reshare")
            .field(old.key_id)
            .field(old.purpose.as_str())
            .u32(old.epoch.0)
            .u32(epoch)
            .u32(attempt)
            .field(old.sharing)
            .field(request.digest())
            .field(parent.public_key())
            .field(old.chain_code)
            .u16(2)
            .u16(2)
            .field(roster.params_hash(old.purpose, 2))
            .list(shares)
            .field(messages)
            .digest();
        let facts = KeyFacts {
            sharing: SharingId::from_bytes(id),
            epoch: Epoch(epoch),
            attempt: Attempt(attempt),
            ..old
        };
        let package = PublicKeyPackage::new(facts, roster.by_index().collect(), points).unwrap();
        let mut bytes = vec![1];
        for field in [request.encode(), package.encode()] {
            bytes.extend(u32::try_from(field.len()).unwrap().to_be_bytes());
            bytes.extend(field);
        }
        bytes.extend(messages);
        let vote = |role: &str| {
            let hash = transcript::hash(Tag::CERT).field(role).field(id);
            hash.u32(epoch).u32(attempt)
        };
        let no_pairs = Vec::<Vec<u8>>::new();
        let mut signers = FORMER.map(|node| self.identity(node));
        signers.sort_by_key(|identity| identity.public().node_id());
        for digest in [vote("reshare").list(no_pairs).digest(), vote("dealer").digest()] {
            bytes.extend(signers.iter().flat_map(|identity| identity.sign(&digest)));
        }
        Certificate::decode(&bytes).expect("the forgery is a valid certificate");
        (bytes, package)
    }

    /// Returns the positions of the shares that a node retains.
    fn retained(&self, node: usize) -> Vec<(u32, u32)> {
        let key = retained::list(&self.config(node)).unwrap().remove(0);
        let place = |it: &SharingSummary| (it.sharing.epoch.0, it.sharing.attempt.0);
        key.sharings.iter().filter(|it| !it.is_active).map(place).collect()
    }

    /// Returns whether a node's store has a share for this position, under either label.
    fn stores_share(&self, node: usize, (epoch, attempt): (u32, u32)) -> bool {
        let (contents, _) = self.steal(node);
        let label = |kind| Label::new(kind, self.key_id("hot"), epoch, attempt);
        [Kind::Share, Kind::Prepared]
            .into_iter()
            .any(|kind| contents.sealed(&label(kind)).is_some())
    }

    async fn resume(&mut self, node: usize, sharing: &PublicKeyPackage) {
        self.stop(node).await;
        let config = self.config(node);
        let resumed = retained::resume(&config, sharing.sharing().as_bytes()).await;
        assert_eq!(resumed.unwrap().unrecorded, None);
        self.start(node).await.unwrap();
        assert_eq!(self.key_state(node, "hot").state, "active");
    }
}

#[tokio::test]
async fn a_forged_certificate_erases_no_share_and_the_resumed_key_signs_and_refreshes() {
    let (mut cluster, policy) = ready(4).await;
    let (base, genuine) = cluster.replace_holders().await;
    let (sibling, forged) = cluster.forge(&base, 2);
    // It takes the place of the refresh that follows the recovery.
    let (successor, _) = cluster.forge(&forged, 1);
    for node in MEMBERS {
        for certificate in [&sibling, &successor] {
            cluster.activate(node, "hot", certificate).await.unwrap();
            cluster.restart(node).await;
            assert_eq!(cluster.key_state(node, "hot").state, "left");
            assert!(cluster.stores_share(node, (1, 1)));
            assert_eq!(cluster.retained(node), [(1, 1)]);
        }
        assert!(backup::export(&cluster.config(node)).unwrap().keys.is_empty());
        let running = retained::resume(&cluster.config(node), genuine.sharing().as_bytes()).await;
        assert_matches!(running, Err(ShareError::Open(OpenError::Store(StoreError::Busy(_)))));
        cluster.resume(node, &genuine).await;
        let again = cluster.activate(node, "hot", &sibling).await;
        assert_eq!(code(again), FailureCode::SecurityAbort);
        assert_eq!(cluster.place(node, "hot"), (1, 1));
    }
    cluster.every_quorum_signs(&policy, &MEMBERS, 2).await;

    cluster.reshare("hot", &Wish::refresh(&MEMBERS)).await;
    for node in MEMBERS {
        cluster.restart(node).await;
        assert_eq!(cluster.place(node, "hot"), (2, 1));
        assert!(!cluster.stores_share(node, (1, 1)));
    }
    cluster.every_quorum_signs(&policy, &MEMBERS, 2).await;
}

#[tokio::test]
async fn a_share_that_was_only_prepared_is_retained_and_can_be_resumed() {
    resume_prepared_share(2).await;
}

#[tokio::test]
async fn a_sharing_whose_place_a_forgery_took_first_can_be_resumed() {
    resume_prepared_share(1).await;
}

/// The genuine sharing is attempt 1, and its certificate reaches one member after the forgery.
async fn resume_prepared_share(forged_attempt: u32) {
    let (mut cluster, policy) = ready(4).await;
    let base = cluster.keys["hot"].clone();
    // Both members sign the genuine sharing, and only one gets its certificate.
    let certificate = cluster.prepare_without_proofs(&replacement()).await;
    cluster.activate(3, "hot", &certificate).await.unwrap();
    let genuine = cluster.follow(3, "hot").await;
    cluster.activate(2, "hot", &cluster.forge(&base, forged_attempt).0).await.unwrap();
    cluster.restart(2).await;
    assert_eq!(cluster.retained(2), [(1, 1)]);
    assert!(cluster.key_state(2, "hot").prepared.is_empty());
    for node in 0..3 {
        let shown = cluster.activate(node, "hot", &certificate).await;
        assert_eq!(shown.is_err(), node == 2 && forged_attempt == 1);
    }
    cluster.resume(2, &genuine).await;
    cluster.every_quorum_signs(&policy, &MEMBERS, 2).await;
}

#[tokio::test]
async fn a_key_reshared_with_proofs_refuses_forged_certificates_and_keeps_signing() {
    let (mut cluster, policy) = ready(4).await;
    let base = cluster.keys["hot"].clone();
    cluster.reshare("hot", &replacement()).await;
    // The same position as the genuine sharing, and a higher one.
    for attempt in [1, 2] {
        let (forged, _) = cluster.forge(&base, attempt);
        for node in MEMBERS {
            let shown = cluster.activate(node, "hot", &forged).await;
            assert_eq!(code(shown), FailureCode::SecurityAbort);
            cluster.restart(node).await;
            assert_eq!(cluster.key_state(node, "hot").state, "active");
            assert_eq!(cluster.place(node, "hot"), (1, 1));
        }
    }
    cluster.every_quorum_signs(&policy, &MEMBERS, 2).await;
}

#[tokio::test]
async fn resuming_lifts_a_conflict_with_a_forged_certificate() {
    let (mut cluster, policy) = ready(4).await;
    let (base, genuine) = cluster.replace_holders().await;
    let (forged, _) = cluster.forge(&base, 1);
    let shown = cluster.activate(2, "hot", &forged).await;
    assert_eq!(code(shown), FailureCode::SecurityAbort);
    assert_eq!(cluster.key_state(2, "hot").state, "conflict");
    cluster.resume(2, &genuine).await;
    let again = cluster.activate(2, "hot", &forged).await;
    assert_eq!(code(again), FailureCode::SecurityAbort);
    cluster.every_quorum_signs(&policy, &MEMBERS, 2).await;
}

#[tokio::test]
async fn only_a_retained_share_can_be_erased() {
    let (mut cluster, _) = ready(4).await;
    let (base, genuine) = cluster.replace_holders().await;
    let (config, id) = (cluster.config(2), *genuine.sharing().as_bytes());
    cluster.stop(2).await;
    let active = retained::erase(&config, &id).await;
    assert_matches!(active, Err(ShareError::NotRetained(_)));
    cluster.start(2).await.unwrap();

    let (forged, _) = cluster.forge(&base, 2);
    cluster.activate(2, "hot", &forged).await.unwrap();
    cluster.stop(2).await;
    retained::erase(&config, &id).await.unwrap();
    let gone = retained::resume(&config, &id).await;
    assert_matches!(gone, Err(ShareError::NotHeld(_)));
    cluster.start(2).await.unwrap();
    assert!(!cluster.stores_share(2, (1, 1)));
    assert_eq!(cluster.retained(2), []);
}
