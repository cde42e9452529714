//! `ed25519_verify_strict`, `ed25519_verify_recurring` and ed25519-dalek's `verify_strict` give the same verdict: with and without a
//! table for the key, and again from the cache of valid signatures.
//!
//! Mutation alone never finds a valid signature, so the input can also describe one, with small-order components and second encodings.
#![no_main]

use std::sync::LazyLock;

use curve25519_dalek::constants::EIGHT_TORSION;
use curve25519_dalek::{EdwardsPoint, Scalar};
use ed25519_dalek::{Signature, VerifyingKey};
use libfuzzer_sys::fuzz_target;
use quorate_core::identity::IdentityPublic;
use quorate_core::verify::{
    ed25519_verify_recurring, ed25519_verify_strict, remember_valid_signatures,
};
use quorate_fuzz::script::Script;
use sha2::{Digest as _, Sha512};

/// More uses than a key needs to get a table.
const USES_FOR_TABLE: usize = 66;

/// Secrets and keys: one key and the identity, each plus every point of small order. All that may have a table get one here.
static KEYS: LazyLock<Vec<(Scalar, [u8; 32])>> = LazyLock::new(|| {
    remember_valid_signatures();
    let mut keys = Vec::new();
    for secret in [Scalar::from_bytes_mod_order([7; 32]), Scalar::ZERO] {
        for torsion in EIGHT_TORSION {
            let key = (EdwardsPoint::mul_base(&secret) + torsion).compress().0;
            build_table(&key);
            keys.push((secret, key));
        }
    }
    keys
});

fn build_table(key: &[u8; 32]) {
    for _ in 0..USES_FOR_TABLE {
        // The response is not canonical, so this costs no multiplication.
        assert!(!ed25519_verify_recurring(key, &[], &[0xFF; 64]));
    }
}

fuzz_target!(|bytes: &[u8]| {
    LazyLock::force(&KEYS);
    match bytes.split_first() {
        Some((0, raw)) => {
            if let Some((key, signature, message)) = split(raw) {
                compare(key, signature, message);
            }
        }
        Some((1, raw)) => {
            if let Some((key, signature, message)) = split(raw) {
                build_table(key);
                compare(key, signature, message);
            }
        }
        Some((_, script)) => constructed(&mut Script::new(script)),
        None => {}
    }
});

fn split(bytes: &[u8]) -> Option<(&[u8; 32], &[u8; 64], &[u8])> {
    let (key, rest) = bytes.split_first_chunk()?;
    let (signature, message) = rest.split_first_chunk()?;
    Some((key, signature, message))
}

fn compare(key: &[u8; 32], signature: &[u8; 64], message: &[u8]) {
    let expected = VerifyingKey::from_bytes(key)
        .and_then(|key| key.verify_strict(message, &Signature::from_bytes(signature)))
        .is_ok();
    assert_eq!(ed25519_verify_strict(key, message, signature), expected);
    for _ in 0..2 {
        assert_eq!(ed25519_verify_recurring(key, message, signature), expected);
    }
    if let (Ok(key), Ok(digest)) = (IdentityPublic::from_bytes(key), message.try_into()) {
        assert_eq!(key.verify(digest, signature), expected);
    }
}

/// Signs as the script says, compares, then changes the signed bytes and compares again.
fn constructed(script: &mut Script<'_>) {
    let (secret, key) = KEYS[script.below(KEYS.len())];
    let key = encode(key, script);
    let mut nonce = [0; 32];
    for (byte, given) in nonce.iter_mut().zip(script.bytes()) {
        *byte = *given;
    }
    let nonce = Scalar::from_bytes_mod_order(nonce);
    let point = EdwardsPoint::mul_base(&nonce) + EIGHT_TORSION[script.below(8)];
    let point = encode(point.compress().0, script);
    let message = script.bytes();
    let hash = Sha512::digest([&point, &key, message].concat());
    let mut response =
        (nonce + Scalar::from_bytes_mod_order_wide(&hash.into()) * secret).to_bytes();
    if script.byte() % 4 == 1 {
        for _ in 0..=script.below(15) {
            // The group order is one more than the scalar -1.
            add(&mut response, (-Scalar::ONE).to_bytes());
            add(&mut response, Scalar::ONE.to_bytes());
        }
    }
    let signed = [&key, &point, &response, message].concat();
    let (key, signature, message) = split(&signed).expect("a key and a signature");
    compare(key, signature, message);

    let mut changed = signed.clone();
    script.change(&mut changed);
    if let Some((key, signature, message)) = split(&changed) {
        compare(key, signature, message);
    }
}

/// The encoding of a point as it is, with the other sign, or with the field prime added to `y`.
fn encode(mut point: [u8; 32], script: &mut Script<'_>) -> [u8; 32] {
    match script.byte() % 8 {
        1 => point[31] ^= 0x80,
        2 => {
            // 2^255 - 19.
            let mut prime = [0xFF; 32];
            (prime[0], prime[31]) = (0xFF - 18, 0x7F);
            add(&mut point, prime);
        }
        _ => {}
    }
    point
}

/// Adds little-endian numbers modulo 2^256.
fn add(sum: &mut [u8; 32], term: [u8; 32]) {
    let mut carry = false;
    for (byte, term) in sum.iter_mut().zip(term) {
        (*byte, carry) = byte.carrying_add(term, carry);
    }
}
