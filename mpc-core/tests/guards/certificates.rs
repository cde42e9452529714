//! Certificates and requests that are wrong in one respect.

use quorate_core::Rejection;
use quorate_core::codec::{DecodeError, Problem, Writer};
use quorate_core::dkg::DkgCertificate;
use quorate_core::envelope::Envelope;
use quorate_core::id::{KeyId, MAX_PARTIES, Purpose, SharingId};
use quorate_core::keys::{KeyFacts, PublicKeyPackage};
use quorate_core::reshare::{Certificate, Prepared, Request};
use quorate_core::testing::{Committee, Simulator};

use super::with_facts;
use crate::reshare::world::World;

/// `bytes` with other facts in the place where `key` is encoded.
fn changed(bytes: &[u8], key: &PublicKeyPackage, change: fn(&mut KeyFacts)) -> Vec<u8> {
    let (old, new) = (key.encode(), with_facts(key, change).encode());
    let at = bytes.windows(old.len()).position(|part| part == old).unwrap();
    [&bytes[..at], &new, &bytes[at + old.len()..]].concat()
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
        assert_eq!(stage.sessions[&world.id(1)].name(), Some(envelope.header().session));
        let missing = Rejection::InvalidCertificate("a part is missing");
        assert_eq!(prepared(1).finish([part]).unwrap_err(), missing.into());
    }
    assert!(prepared(1).finish(parts).is_ok());
}
