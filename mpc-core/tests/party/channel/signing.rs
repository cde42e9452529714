//! Signatures that other libraries verify, and the number of requests that they take.

use std::assert_matches;
use std::cell::Cell;

use bitcoin::hashes::Hash as _;
use bitcoin::key::TapTweak as _;
use bitcoin::secp256k1::ecdsa::{RecoverableSignature, RecoveryId};
use bitcoin::secp256k1::{Message, PublicKey, Secp256k1, XOnlyPublicKey, schnorr};
use bitcoin::{TapNodeHash, TapSighash};
use quorate_core::Error;
use quorate_core::id::Purpose;
use quorate_core::keys::PublicKeyPackage;
use quorate_core::party::PartyError;
use quorate_core::party::channel::{Item, Scheme, Signed, example_key};
use sha2::{Digest as _, Sha256};

use super::loopback::{DEVICE, KEY, LoopbackParty, SERVER, TwoParties, deliver};
use super::{LEDGER, attempt, items, serve};
use crate::party::cluster::{Cluster, now};

pub(super) fn verify(key: &PublicKeyPackage, items: &[Item], signatures: &[Signed]) {
    assert_eq!(items.len(), signatures.len());
    let secp = Secp256k1::verification_only();
    for (Item { scheme, path, preimage, .. }, signed) in items.iter().zip(signatures) {
        let (child, bytes) = (key.derive(path).unwrap().public_key, signed.to_bytes());
        let ecdsa = |digest: [u8; 32]| {
            let id = RecoveryId::from_i32(signed.recovery_id().unwrap().into()).unwrap();
            let signature = RecoverableSignature::from_compact(&bytes, id).unwrap();
            let recovered = secp.recover_ecdsa(&Message::from_digest(digest), &signature);
            assert_eq!(recovered.unwrap().serialize()[..], child[..]);
        };
        let internal = || XOnlyPublicKey::from(PublicKey::from_slice(&child).unwrap());
        let taproot = |key: XOnlyPublicKey| {
            let signature = schnorr::Signature::from_slice(&bytes).unwrap();
            secp.verify_schnorr(&signature, &TapSighash::hash(preimage).into(), &key).unwrap();
        };
        match scheme {
            Scheme::EcdsaSha256 => ecdsa(Sha256::digest(preimage).into()),
            Scheme::EcdsaDoubleSha256 => ecdsa(Sha256::digest(Sha256::digest(preimage)).into()),
            Scheme::EcdsaKeccak256 => ecdsa(sha3::Keccak256::digest(preimage).into()),
            Scheme::TaprootScriptPath => taproot(internal()),
            Scheme::TaprootKeyPath { merkle_root } => {
                let root = merkle_root.map(TapNodeHash::from_byte_array);
                taproot(internal().tap_tweak(&secp, root).0.into());
            }
            _ => {
                let child = ed25519_dalek::VerifyingKey::try_from(&child[..]).unwrap();
                child.verify_strict(preimage, &(&bytes).into()).unwrap();
            }
        }
    }
}

/// Returns the requests for a batch on a new channel, on an open one, to prepare, and if prepared.
fn count_requests(purpose: Purpose, items: &[Item]) -> [usize; 4] {
    let (parties, key) = TwoParties::with_key(purpose);
    let before = parties.copy();
    let (requests, mut last) = (Cell::new(0), SERVER);
    let count = |side, frame| {
        requests.set(requests.get() + usize::from((last, side) == (SERVER, DEVICE)));
        last = side;
        vec![frame]
    };
    let device = async |party: &mut LoopbackParty| {
        let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        // The largest possible request.
        let context = vec![0; (1 << 18) - 16 * 40];
        verify(&key, items, &channel.sign_with_context("new", items, &context).await.unwrap());
        let new = requests.take();
        channel.prepare(1).await.unwrap();
        requests.take();
        verify(&key, items, &channel.sign("open", items).await.unwrap());
        let open = requests.take();
        channel.prepare(16).await.unwrap();
        channel.prepare(16).await.unwrap();
        let preparing = requests.take();
        verify(&key, items, &channel.sign("prepared", items).await.unwrap());
        assert_eq!(channel.prepared(), 0);
        [new, open, preparing, requests.take()]
    };
    let (counts, outcomes) = parties.run(count, device, serve);
    assert_eq!(outcomes.unwrap().len(), 3);
    let changed = |side| {
        let (mut disk, before) = (parties.disk(side), before.disk(side));
        disk.retain(|key, value| before.get(key) != Some(value));
        disk.into_keys().collect::<Vec<_>>()
    };
    assert_eq!(changed(DEVICE), ["channels.wallet"]);
    // No protocol rows remain: only the idempotency keys of the two earlier batches.
    let (keys, others): (Vec<_>, Vec<_>) =
        changed(SERVER).into_iter().partition(|key| key.starts_with("ledger.wallet."));
    assert_eq!(keys.len(), 2);
    assert_eq!(others, ["channels.wallet", LEDGER]);
    counts
}

#[test]
fn sixteen_ecdsa_signatures_take_three_two_or_one_requests() {
    let mut items = items(Purpose::Ecdsa, 16);
    (items[1].scheme, items[2].scheme) = (Scheme::EcdsaSha256, Scheme::EcdsaDoubleSha256);
    assert_eq!(count_requests(Purpose::Ecdsa, &items), [3, 2, 2, 1]);
}

#[test]
fn sixteen_schnorr_signatures_take_one_request_on_an_open_channel() {
    assert_eq!(count_requests(Purpose::Ed25519, &items(Purpose::Ed25519, 16)), [2, 1, 0, 1]);
    let mut items = items(Purpose::Bip340, 16);
    items[1].scheme = Scheme::TaprootKeyPath { merkle_root: None };
    items[2].scheme = Scheme::TaprootKeyPath { merkle_root: Some([9; 32]) };
    assert_eq!(count_requests(Purpose::Bip340, &items), [2, 1, 0, 1]);
}

#[test]
fn invalid_arguments_leave_the_channel_open() {
    let (parties, _) = TwoParties::with_key(Purpose::Ecdsa);
    let one = |scheme, len| vec![Item::new(scheme, "m/0".parse().unwrap(), vec![0; len])];
    let cases = [
        (0, items(Purpose::Ecdsa, 1)),
        (65, items(Purpose::Ecdsa, 1)),
        (1, items(Purpose::Ecdsa, 0)),
        (1, items(Purpose::Ecdsa, 17)),
        (1, items(Purpose::Bip340, 1)),
        (1, one(Scheme::EcdsaSha256, 32)),
        (1, one(Scheme::EcdsaDoubleSha256, 32)),
        (1, one(Scheme::EcdsaKeccak256, (1 << 18) + 1)),
    ];
    let device = async |party: &mut LoopbackParty| {
        let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        for (key_len, items) in cases {
            let error = channel.sign(&"k".repeat(key_len), &items).await.unwrap_err();
            assert_matches!(error.cause, PartyError::Protocol(Error::Misuse(_)), "{error}");
            assert!(!error.share_released);
        }
        assert!(channel.prepare(17).await.is_err() && channel.is_open());
    };
    assert_eq!(parties.run(deliver, device, serve).1.unwrap(), []);
}

#[test]
fn taproot_refuses_a_digest_as_its_preimage() {
    let (parties, _) = TwoParties::with_key(Purpose::Bip340);
    let device = async |party: &mut LoopbackParty| {
        let mut channel = party.connect(KEY, parties.id(SERVER)).await.unwrap();
        for scheme in [Scheme::TaprootKeyPath { merkle_root: None }, Scheme::TaprootScriptPath] {
            let items = [Item::new(scheme, "m/0".parse().unwrap(), [0; 32])];
            let error = channel.sign("a", &items).await.unwrap_err();
            assert_matches!(error.cause, PartyError::Protocol(Error::Misuse(_)), "{error}");
        }
    };
    assert_eq!(parties.run(deliver, device, serve).1.unwrap(), []);
}

#[test]
fn the_example_key_is_the_generator_and_has_children() {
    let one =
        bitcoin::secp256k1::SecretKey::from_slice(&bitcoin::secp256k1::constants::ONE).unwrap();
    let generator = one.public_key(&Secp256k1::new()).serialize();
    assert_eq!(example_key(Purpose::Ecdsa).unwrap().public_key(), generator);

    for purpose in [Purpose::Ecdsa, Purpose::Ed25519, Purpose::Bip340] {
        example_key(purpose).unwrap().derive(&"m/0/0".parse().unwrap()).unwrap();
    }
}

#[test]
fn a_key_for_raw_digests_has_no_channel() {
    let (parties, _) = TwoParties::with_key(Purpose::EcdsaRaw);
    let result = attempt(&parties, "a", &items(Purpose::Ecdsa, 1), &mut deliver);
    assert_matches!(result.device, Err(PartyError::Protocol(Error::Misuse(_))));
}

#[test]
fn a_key_with_three_members_has_no_channel() {
    let (cluster, _) = Cluster::with_key(3, Purpose::Ed25519);
    let result = now(cluster.open(0).connect(KEY, cluster.id(1))).map(drop);
    assert_matches!(result, Err(PartyError::Protocol(Error::Misuse(_))));
}
