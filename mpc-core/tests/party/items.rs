//! `Party::sign_item`, verified by libsecp256k1 and dalek.

use std::assert_matches;

use bitcoin::hashes::Hash as _;
use quorate_core::Error;
use quorate_core::id::Purpose;
use quorate_core::party::PartyError;
use quorate_core::party::channel::{Item, Scheme, Signed};
use secp256k1::{Message, PublicKey, ecdsa, schnorr};
use serde_json::json;
use sha3::{Digest as _, Keccak256};

use super::cluster::{Cluster, KEY, now};

/// Returns the child key and its signature of `hello`.
fn sign(purpose: Purpose, scheme: Scheme) -> (Vec<u8>, Signed) {
    let (cluster, key) = Cluster::with_key(3, purpose);
    let signers = cluster.ids(&[0, 2]);
    let item = Item::new(scheme, "m/0/7".parse().unwrap(), "hello");
    let signed = cluster.agree(&[0, 2], async |party| {
        party.sign_item(KEY, &signers, &item).await.map_err(|error| error.cause)
    });
    (key.derive(&item.path).unwrap().public_key, signed)
}

#[test]
fn an_ecdsa_item_verifies_in_der_form() {
    let (key, signed) = sign(Purpose::Ecdsa, Scheme::EcdsaKeccak256);
    let Signed::Ecdsa(signature) = signed else { panic!("not ECDSA") };
    assert_eq!(json!(signed), json!(hex::encode(signature.to_recoverable_bytes())));

    let signature = ecdsa::Signature::from_der(&signature.to_der()).unwrap();
    let digest = Message::from_digest(Keccak256::digest("hello").into());
    let key = PublicKey::from_slice(&key).unwrap();
    signature.verify(digest, &key).unwrap();
}

#[test]
fn schnorr_items_verify() {
    let (key, signed) = sign(Purpose::Ed25519, Scheme::Ed25519);
    let key = ed25519_dalek::VerifyingKey::try_from(&key[..]).unwrap();
    key.verify_strict(b"hello", &signed.to_bytes().into()).unwrap();
    assert_eq!(json!(signed), json!(hex::encode(signed.to_bytes())));

    let (key, signed) = sign(Purpose::Bip340, Scheme::TaprootScriptPath);
    let key = PublicKey::from_slice(&key).unwrap().into();
    let signature = schnorr::Signature::from_byte_array(signed.to_bytes());
    let sighash = bitcoin::TapSighash::hash(b"hello").to_byte_array();
    signature.verify(&sighash, &key).unwrap();
}

#[test]
fn a_digest_or_another_scheme_is_refused_without_waiting_for_a_peer() {
    let (cluster, key) = Cluster::with_key(3, Purpose::Bip340);
    for scheme in [Scheme::TaprootScriptPath, Scheme::EcdsaKeccak256, Scheme::Ed25519] {
        let item = Item::new(scheme, "m".parse().unwrap(), [7; 32]);
        assert!(item.check(&key).is_err());
        let error = now(cluster.open(0).sign_item(KEY, &cluster.ids(&[0, 1]), &item)).unwrap_err();
        assert_matches!(error.cause, PartyError::Protocol(Error::Misuse(_)), "{error}");
        assert!(!error.share_released);
    }
}
