//! ECDSA on P-256 with SHA-256, with DER signatures.
//!
//! Anyone can turn `(r, s)` into `(r, -s)`, and authenticators return either form. Only the low-S
//! form is stored and accepted, so that an assertion has one encoding.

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
