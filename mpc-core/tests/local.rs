//! The in-process committee. The README's examples cover the successful Ed25519 cases.

use std::assert_matches;

use quorate_core::ecdsa::Payload;
use quorate_core::frost::{SigningRequest, Tweak};
use quorate_core::hd::DerivationPath;
use quorate_core::id::Purpose;
use quorate_core::local::Committee;
use quorate_core::testing::rng;
use quorate_core::{Error, Misuse};
use secp256k1::{Message, PublicKey, ecdsa::Signature};

#[test]
fn an_ecdsa_key_signs_after_its_committee_has_grown_and_shrunk() {
    let rng = &mut rng(1);
    let mut committee = Committee::generate(Purpose::EcdsaRaw, 2, 2, rng).unwrap();
    let key = PublicKey::from_slice(&committee.public().public_key()).unwrap();
    for signers in [&[1, 2, 3][..], &[1, 2]] {
        let (before, size) = (committee.public().clone(), *signers.last().unwrap());
        let certificate = committee.reshare(size, size, rng).unwrap();
        assert_eq!(certificate.verify(&before).as_ref(), Ok(committee.public()));
        assert_eq!(committee.roster().len(), signers.len());
        let ahead = committee.preprocess(signers, rng).unwrap();
        let (path, payload) = (DerivationPath::default(), Payload::RawDigest([3; 32]));
        let signature = committee.sign_ecdsa(ahead, &path, &payload, rng).unwrap();
        let signature = Signature::from_compact(&signature.to_bytes()).unwrap();
        let verdict = signature.verify(Message::from_digest([3; 32]), &key);
        assert_eq!(verdict, Ok(()));
    }
}

#[test]
fn invalid_calls_are_refused_and_change_nothing() {
    let rng = &mut rng(2);
    let mut committee = Committee::generate(Purpose::Ed25519, 2, 3, rng).unwrap();
    let before = committee.public().clone();
    let request = SigningRequest::new(Purpose::Ed25519, vec![1], Tweak::None).unwrap();
    for signers in [&[][..], &[1], &[1, 1, 2], &[0, 1], &[1, 4]] {
        let end = committee.sign(signers, &request, rng);
        assert_matches!(end, Err(Error::Misuse(_)), "{signers:?}");
    }
    let end = committee.preprocess(&[1, 2], rng);
    assert_matches!(end, Err(Error::Misuse(Misuse::WrongPurpose { .. })));
    for (threshold, parties) in [(1, 3), (4, 3), (2, 33), (0, 0)] {
        let refusal = Misuse::InvalidParams { threshold, parties };
        assert_eq!(committee.reshare(threshold, parties, rng), Err(refusal.into()));
    }
    assert_eq!(*committee.public(), before);
    assert!(committee.sign(&[3, 1], &request, rng).is_ok());
}
