//! Certificates and requests that are wrong in one respect.

use quorate_core::Rejection;
use quorate_core::codec::{DecodeError, Problem, Writer};
use quorate_core::dkg::{DkgCertificate, Pending};
use quorate_core::envelope::Envelope;
use quorate_core::group::Secp256k1;
use quorate_core::id::{KeyId, MAX_PARTIES, Purpose, SharingId};
use quorate_core::keys::{KeyFacts, PublicKeyPackage};
use quorate_core::reshare::{Certificate, Prepared, Request};
use quorate_core::testing::{Committee, Simulator};
use quorate_core::transcript::{self, Tag};

use super::with_facts;
use crate::reshare::world::World;

/// `bytes` with other facts in the place where `key` is encoded.
fn changed(bytes: &[u8], key: &PublicKeyPackage, change: fn(&mut KeyFacts)) -> Vec<u8> {
    replaced(bytes, &key.encode(), &with_facts(key, change).encode())
}

fn replaced(bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
    let at = bytes.windows(old.len()).position(|part| part == old).unwrap();
    [&bytes[..at], new, &bytes[at + old.len()..]].concat()
}

#[test]
fn a_new_key_is_certified_by_signatures_inside_the_envelopes_of_its_roster() {
    let mut run = Simulator::start(Purpose::Ed25519, 2, 2, 1);
    run.run();
    let (roster, certificate) = (&run.committee.roster, &run.output(1).certificate);
    assert_eq!(DkgCertificate::decode(roster, &certificate.encode()).as_ref(), Ok(certificate));
    let strangers = Committee::new(2, 2).roster;
    assert_eq!(certificate.verify(&strangers), Err(Rejection::UnknownSender));
    let mut parts: Vec<_> = certificate.parts().values().cloned().collect();
    parts[0] = run.committee.reseal(&parts[0], |_, body| *body.last_mut().unwrap() ^= 1);
    assert_eq!(DkgCertificate::from_parts(roster, parts), Err(Rejection::BadSignature));
}

#[test]
fn parts_for_another_key_finish_no_certificate_and_no_stored_share() {
    let [run, other] = [1, 2].map(|seed| {
        let mut run = Simulator::start_with(Committee::new(2, 1), Purpose::Ed25519, 2, seed);
        run.run();
        run
    });
    let committee = &run.committee;
    let part =
        |run: &Simulator, index| run.output(1).certificate.parts()[&committee.node(index)].clone();

    // Member 2 signs another transcript in this session.
    let other_body = Envelope::open(&committee.roster, &part(&other, 2)).unwrap().body().to_vec();
    let mixed = [part(&run, 1), committee.reseal(&part(&run, 2), |_, body| *body = other_body)];
    assert_eq!(
        DkgCertificate::from_parts(&committee.roster, mixed),
        Err(Rejection::InvalidCertificate("two parts certify different transcripts"))
    );

    let record = &run.stores[&committee.node(1)][1].bytes;
    let record = replaced(record, &part(&run, 1), &part(&other, 1));
    let finished = Pending::dangerous_from_bytes(&record).unwrap().finish([part(&other, 2)]);
    let other_key = Rejection::InvalidCertificate("the certificate is for another key");
    assert_eq!(finished.unwrap_err(), other_key.into());
}

#[test]
fn counts_and_lengths_are_refused_above_their_bound_only() {
    let world = World::new(Purpose::Ed25519, 2, 2, 2);
    let too_long = |field| DecodeError::new(field, Problem::Length);
    for above in [false, true] {
        let count = MAX_PARTIES + u16::from(above);
        let bytes = [&[1; 33][..], &count.to_be_bytes()].concat();
        let refusal = DkgCertificate::decode(&world.roster(&[1, 2]), &bytes).unwrap_err();
        assert_eq!(refusal == Rejection::Malformed(too_long("parts")), above);

        let mut request = Writer::default();
        request.u8(1).var(&world.base.encode()).u16(count);
        assert_eq!(Request::decode(&request.finish()) == Err(too_long("dealers")), above);

        let refusal = Certificate::decode(&vec![0; (1 << 18) + usize::from(above)]).unwrap_err();
        assert_eq!(refusal == Rejection::Malformed(too_long("certificate")), above);
    }
}

#[test]
fn an_impossible_request_names_its_field() {
    let mut world = World::new(Purpose::Ed25519, 2, 3, 3);
    let bytes = world.request(&[1, 2], &[1, 2], 2, 0).encode();
    let decode = |change| Request::decode(&changed(&bytes, &world.base, change));
    let refused = |field| Err(DecodeError::new(field, Problem::Unknown));
    assert_eq!(decode(|facts| facts.epoch.0 = u32::MAX), refused("package"));
    assert_eq!(decode(|facts| facts.threshold = 3), refused("dealers"));
}

#[test]
fn a_reshare_certifies_the_sharing_that_was_asked_for() {
    let mut world = World::new(Purpose::Ed25519, 2, 2, 2);
    world.reshare(&[1, 2], &[1, 2], 2);
    let bytes = world.node(1).lineage.as_ref().unwrap().chain()[0].encode();
    let decode = |change| Certificate::decode(&changed(&bytes, &world.active(), change));
    let [other_key, not_asked, misnamed] = [
        "it is for another key",
        "the sharing does not match the request",
        "the sharing id is not the hash of its content",
    ]
    .map(|why| Err(Rejection::InvalidCertificate(why)));
    assert_eq!(decode(|facts| facts.key_id = KeyId::from_bytes([1; 32])), other_key);
    assert_eq!(decode(|facts| facts.chain_code[0] ^= 1), other_key);
    assert_eq!(decode(|facts| facts.epoch.0 += 1), not_asked);
    assert_eq!(decode(|facts| facts.attempt.0 += 1), not_asked);
    assert_eq!(decode(|facts| facts.sharing = SharingId::from_bytes([1; 32])), misnamed);
    for signature in 1..=4 {
        let mut forged = bytes.clone();
        forged[bytes.len() - 64 * signature] ^= 1;
        assert_eq!(Certificate::decode(&forged), Err(Rejection::BadSignature));
    }
}

/// Its signers could agree on any content, so these checks must not rely on the signatures.
#[test]
fn a_reshare_certifies_no_other_key_purpose_threshold_or_committee() {
    let mut world = World::new(Purpose::Bip340, 2, 3, 3);
    world.reshare(&[1, 2], &[1, 2, 3], 2);
    let bytes = world.node(1).lineage.as_ref().unwrap().chain()[0].encode();
    let new = world.active();
    let (facts, nodes) = (*new.facts(), new.nodes());
    let decode = |facts, nodes: &PublicKeyPackage, points: &PublicKeyPackage| {
        let points = points.view::<Secp256k1>().unwrap().clone();
        let package = PublicKeyPackage::new(facts, nodes.nodes().clone(), points).unwrap();
        Certificate::decode(&replaced(&bytes, &new.encode(), &package.encode()))
    };
    let mut unrelated = Simulator::start(Purpose::Bip340, 2, 3, 5);
    unrelated.run();
    let unrelated = unrelated.output(1).share.public();
    assert_ne!(unrelated.nodes(), nodes);

    let other_key = Err(Rejection::InvalidCertificate("it is for another key"));
    assert_eq!(decode(facts, &new, unrelated), other_key);
    assert_eq!(decode(KeyFacts { purpose: Purpose::Ecdsa, ..facts }, &new, &new), other_key);

    let not_asked = Err(Rejection::InvalidCertificate("the sharing does not match the request"));
    assert_eq!(decode(KeyFacts { threshold: 3, ..facts }, &new, &new), not_asked);
    assert_eq!(decode(facts, unrelated, &new), not_asked);
}

#[test]
fn no_certificate_names_two_setups_for_one_pair() {
    let mut world = World::new(Purpose::Ecdsa, 2, 2, 2);
    world.reshare(&[1, 2], &[1, 2], 2);
    let certificate = &world.node(1).lineage.as_ref().unwrap().chain()[0];
    let sharing = certificate.sharing();
    let peer = world.id(2);
    let signed = |pair: &[u8]| {
        let hash = transcript::hash(Tag::CERT).field("reshare").field(sharing.id.as_bytes());
        let hash = hash.u32(sharing.epoch.0).u32(sharing.attempt.0);
        let digest = hash.list([[peer.as_bytes(), pair].concat()]).digest();
        [pair, &world.node(1).identity.sign(&digest)].concat()
    };

    let pair = certificate.pair(&world.id(1), &peer).unwrap();
    let bytes = replaced(&certificate.encode(), &signed(pair.as_bytes()), &signed(&[7; 32]));
    let differ = Rejection::InvalidCertificate("two members name different setups for their pair");
    assert_eq!(Certificate::decode(&bytes), Err(differ));
}

#[test]
fn a_prepared_record_with_a_share_of_another_sharing_is_refused() {
    let mut world = World::new(Purpose::Ed25519, 2, 2, 2);
    let request = world.request(&[1, 2], &[1, 2], 2, 0);
    let mut stage = world.start(&request);
    stage.run();

    let me = world.id(1);
    let new = stage.results[&me].as_ref().unwrap().share.as_ref().unwrap().dangerous_to_bytes();
    let old = world.node(1).share.as_ref().unwrap().dangerous_to_bytes();
    let record = replaced(&stage.stores[&me][1].bytes, &new, &old);
    let refusal = Prepared::dangerous_from_bytes(&record).unwrap_err();
    assert_eq!(refusal, DecodeError::new("share", Problem::Unknown));
}

#[test]
fn a_certificate_needs_leaving_dealers_and_joining_members() {
    let mut world = World::new(Purpose::Ed25519, 2, 2, 3);
    let request = world.request(&[1, 2], &[1, 3], 2, 0);
    let mut stage = world.start(&request);
    stage.run();
    let prepared =
        |number| Prepared::dangerous_from_bytes(&stage.stores[&world.id(number)][1].bytes).unwrap();
    let parts = [2, 3].map(|number| prepared(number).own_part().to_vec());
    for part in &parts {
        let envelope = Envelope::open(&world.roster(&[2, 3]), part).unwrap();
        assert_eq!(stage.sessions[&world.id(1)].session_id(), Some(envelope.header().session));
        let missing = Rejection::InvalidCertificate("a part is missing");
        assert_eq!(prepared(1).finish([part]).unwrap_err(), missing.into());
    }
    assert!(prepared(1).finish(parts).is_ok());
}
