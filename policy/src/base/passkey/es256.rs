//! ECDSA on P-256 with SHA-256, with DER signatures.
//!
//! A signature is two scalars. Anyone can turn a valid `(r, s)` into the valid `(r, -s)`, and
//! authenticators return either form. Only the low-S form, whose `s` is at most half the group
//! order, is stored and accepted, so that an assertion has one encoding.

use p256::ecdsa::signature::Verifier as _;
use p256::ecdsa::{Signature, VerifyingKey};

use crate::base::verified;

pub(super) fn is_point(point: &[u8; 65]) -> bool {
    VerifyingKey::from_sec1_bytes(point).is_ok()
}

/// Normalises a signature to low-S. Anything other than an ES256 signature is returned unchanged.
#[cfg(not(quorate_node_only))]
pub(super) fn normalise(signature: &[u8]) -> Vec<u8> {
    match Signature::from_der(signature) {
        // An Ed25519 signature may happen to parse as DER.
        Ok(read) if signature.len() != ed25519_dalek::SIGNATURE_LENGTH => low_der(&read),
        _ => signature.to_vec(),
    }
}

fn low_der(signature: &Signature) -> Vec<u8> {
    signature.normalize_s().to_der().as_bytes().to_vec()
}

/// Returns whether `der` is the canonical low-S encoding of a valid signature under the public key
/// `point` (uncompressed SEC 1). `verified::once` caches successes.
pub(super) fn verify(point: &[u8; 65], message: &[u8], der: &[u8]) -> bool {
    verified::once(point, message, der, || {
        let (Ok(key), Ok(signature)) =
            (VerifyingKey::from_sec1_bytes(point), Signature::from_der(der))
        else {
            return false;
        };
        low_der(&signature) == der && key.verify(message, &signature).is_ok()
    })
}
