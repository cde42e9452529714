//! A share of another sharing of the same key is refused before any message is produced.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::ecdsa::{self, Payload};
use quorate_core::frost::{self, Package, Tweak};
use quorate_core::group::Secp256k1;
use quorate_core::hd::DerivationPath;
use quorate_core::id::{Attempt, Epoch, NodeId, Purpose, RequestId, SharingId};
use quorate_core::keys::{KeyFacts, KeyShare, PublicKeyPackage};
use quorate_core::lineage::Sharing;
use quorate_core::reshare::{self, Proposal, Resharing};
use quorate_core::testing::{Signers, rng};
use quorate_core::{Error, Misuse};

const REQUEST_ID: RequestId = RequestId::from_bytes([1; 32]);

/// Member 1 of a 2-of-2 key, which has missed a refresh.
struct StaleMember {
    signers: Signers,
    me: NodeId,
    share: Arc<KeyShare>,
    refreshed: PublicKeyPackage,
}

impl StaleMember {
    fn new(purpose: Purpose) -> Self {
        let [signers, other] = [1, 2].map(|seed| Signers::deal(purpose, 2, 2, seed));
        let facts = KeyFacts {
            epoch: Epoch(1),
            sharing: SharingId::from_bytes([1; 32]),
            ..*signers.public.facts()
        };
        let points = other.public.view::<Secp256k1>().unwrap().clone();
        let refreshed = PublicKeyPackage::new(facts, signers.public.nodes().clone(), points);
        let me = signers.committee.node(1);
        let share = KeyShare::dangerous_from_bytes(&signers.share(&me).dangerous_to_bytes());
        Self { signers, me, share: Arc::new(share.unwrap()), refreshed: refreshed.unwrap() }
    }

    fn ecdsa_request(&self) -> ecdsa::SigningRequest {
        let (set, path) = (self.signers.set(&[1, 2]), DerivationPath::default());
        let payload = Payload::Sha256(b"m");
        ecdsa::SigningRequest::new(&self.refreshed, &set, &path, &payload, REQUEST_ID).unwrap()
    }

    fn assert_refused<T>(&self, result: Result<T, Error>) {
        let [local, remote] = [self.share.public(), &self.refreshed].map(Sharing::of);
        let expected = Misuse::SharingMismatch { local, remote };
        assert_eq!(result.err(), Some(expected.into()));
    }
}

#[test]
fn sharings_match_only_in_all_three_fields() {
    let local =
        Sharing { epoch: Epoch(1), attempt: Attempt(0), id: SharingId::from_bytes([1; 32]) };
    assert_eq!(local.ensure_matches(local), Ok(()));
    let (epoch, attempt, id) = (Epoch(2), Attempt(1), SharingId::from_bytes([2; 32]));
    for remote in
        [Sharing { epoch, ..local }, Sharing { attempt, ..local }, Sharing { id, ..local }]
    {
        let error = local.ensure_matches(remote).unwrap_err();
        assert_eq!(error, Misuse::SharingMismatch { local, remote });
        let message = error.to_string();
        assert!(message.contains(&local.to_string()) && message.contains(&remote.to_string()));
    }
}

#[test]
fn frost_signing_names_both_sharings() {
    let member = StaleMember::new(Purpose::Bip340);
    let (nonces, own) = frost::commit(&member.share, &mut rng(1)).unwrap();
    let peer = member.signers.share(&member.signers.committee.node(2));
    let (_, other) = frost::commit(peer, &mut rng(2)).unwrap();
    let commitments = BTreeMap::from([(member.share.index(), own), (peer.index(), other)]);
    let request = frost::SigningRequest::new(Purpose::Bip340, b"m".to_vec(), Tweak::PlainBip340);
    let package = Package::new(&member.refreshed, commitments, &request.unwrap()).unwrap();
    member.assert_refused(frost::sign(nonces, &member.share, &package));
}

#[test]
fn ecdsa_opening_names_both_sharings() {
    let member = StaleMember::new(Purpose::Ecdsa);
    let signers = &member.signers;
    let mut entries = signers.preprocess(&signers.set(&[1, 2]), 1);
    let (entry, request) = (entries.remove(&member.me).unwrap(), member.ecdsa_request());
    let (share, identity) = (&member.share, signers.committee.identity(1));
    member.assert_refused(ecdsa::open(entry, share, request, identity, &mut rng(1)));
}

#[test]
fn a_dealer_of_a_reshare_names_both_sharings() {
    let member = StaleMember::new(Purpose::Bip340);
    let committee = &member.signers.committee;
    let dealers = [1, 2].map(|number| committee.identity(number).public());
    let request = reshare::Request::new(Proposal {
        active: member.refreshed.clone(),
        dealers: dealers.into_iter().collect(),
        roster: committee.roster.clone(),
        threshold: 2,
        attempt: Attempt(0),
        fresh_pairs: false,
        request_id: REQUEST_ID,
    });
    let setup = reshare::Setup {
        request: request.unwrap(),
        me: member.me,
        share: Some(Arc::clone(&member.share)),
        pairs: BTreeMap::new(),
    };
    let identity = Arc::clone(committee.identity_of(&member.me));
    member.assert_refused(Resharing::start(setup, identity, &mut rng(1), 0, 1));
}
