//! Checks Schnorr keys and signatures with third-party libraries: ed25519-dalek and libsecp256k1.

use std::collections::BTreeMap;

use quorate_core::frost::{self, Package, Signature, SigningRequest, Tweak};
use quorate_core::id::Purpose;
use quorate_core::keys::{KeyShare, PublicKeyPackage};
use quorate_core::testing::rng;
use secp256k1::{PublicKey, XOnlyPublicKey};
use sha2::{Digest as _, Sha256};

/// Checks a signature for a request without a derivation path.
///
/// # Panics
/// If the signature is invalid under the key and the request's tweak.
pub fn assert_valid(key: &PublicKeyPackage, request: &SigningRequest, signature: &Signature) {
    let public_key = key.public_key();
    if key.purpose() == Purpose::Ed25519 {
        let key = ed25519_dalek::VerifyingKey::try_from(&public_key[..]).expect("a public key");
        let signature = ed25519_dalek::Signature::from_bytes(signature.as_bytes());
        key.verify_strict(request.message(), &signature).expect("a valid signature");
        return;
    }

    let (internal, _) = PublicKey::from_slice(&public_key).expect("a key").x_only_public_key();
    let key = match request.tweak() {
        Tweak::TaprootKeyPath { merkle_root } => taproot_output_key(internal, merkle_root),
        Tweak::None | Tweak::PlainBip340 => internal,
    };
    let signature = secp256k1::schnorr::Signature::from_byte_array(*signature.as_bytes());
    signature.verify(request.message(), &key).expect("a valid signature");
}

/// Computes the output key of BIP 341.
fn taproot_output_key(internal: XOnlyPublicKey, merkle_root: Option<[u8; 32]>) -> XOnlyPublicKey {
    let tag = Sha256::digest("TapTweak");
    let mut hash = Sha256::new().chain_update(tag).chain_update(tag);
    hash.update(internal.to_byte_array());
    if let Some(root) = merkle_root {
        hash.update(root);
    }

    let tweak = secp256k1::Scalar::from_be_bytes(hash.finalize().into()).expect("a scalar");
    internal.add_tweak(&tweak).expect("an output key").0
}

/// Checks that these shares together sign for `key`, which may be of an earlier sharing.
///
/// # Panics
/// If they give no valid signature.
pub fn assert_shares_sign(key: &PublicKeyPackage, shares: &[KeyShare]) {
    let tweak = if key.purpose() == Purpose::Ed25519 { Tweak::None } else { Tweak::PlainBip340 };
    let request = SigningRequest::new(key.purpose(), b"a message".into(), tweak);
    let request = request.expect("a Schnorr key");

    let mut rng = rng(1);
    let mut nonces = Vec::new();
    let mut commitments = BTreeMap::new();
    for share in shares {
        let (secret, commitment) = frost::commit(share, &mut rng).expect("round one");
        nonces.push((secret, share));
        commitments.insert(share.index(), commitment);
    }

    let package = Package::new(shares[0].public(), commitments, &request).expect("enough shares");
    let responses = nonces.into_iter().map(|(secret, share)| {
        (share.index(), frost::sign(secret, share, &package).expect("round two"))
    });
    let signature = frost::aggregate(&package, &responses.collect()).expect("valid shares");
    assert_valid(key, &request, &signature);
}
