//! Verification of finished signatures. Uses only the curve libraries, except for
//! [`ed25519_verify_recurring`].

use k256::ecdsa::signature::hazmat::PrehashVerifier;
use k256::ecdsa::{Signature as EcdsaSignature, VerifyingKey as EcdsaKey};
use k256::schnorr::{Signature as Bip340Signature, VerifyingKey as Bip340Key};

use crate::identity::IdentityPublic;
use crate::identity::recurring::{self, Signed};

/// Whether `signature` is a valid Ed25519 signature (RFC 8032) of `message`, by the strict rules:
/// canonical values, no point of small order, no cofactor.
#[must_use]
pub fn ed25519_verify_strict(public_key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> bool {
    IdentityPublic::from_bytes(public_key).is_ok_and(|key| key.verify_uncached(message, signature))
}

/// As [`ed25519_verify_strict`], but faster for a key that this process sees often.
///
/// After 64 uses a key gets a table of 640 KiB. The process keeps the last 48 tables.
#[must_use]
pub fn ed25519_verify_recurring(
    public_key: &[u8; 32],
    message: &[u8],
    signature: &[u8; 64],
) -> bool {
    let signed = Signed { key: public_key, message, signature };
    signed.verify(|| IdentityPublic::from_bytes(public_key).ok())
}

/// Enables a process-wide cache of the last 8,192 signatures that [`ed25519_verify_recurring`] or
/// `IdentityPublic::verify` found valid, so that they are not verified again. Results do not
/// change.
///
/// Intended for a process that runs one party. A benchmark of several parties in one process would
/// charge the verification to only one of them.
///
/// # Timing
/// Anyone with a valid signature can tell from the response time whether the process has seen it
/// recently.
pub fn remember_valid_signatures() {
    recurring::enable_cache();
}

/// Whether `signature` is a valid BIP 340 signature of `message`, whose length is not limited,
/// under the 32-byte x-only key.
#[must_use]
pub fn bip340_verify(public_key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> bool {
    let (Ok(key), Ok(signature)) =
        (Bip340Key::from_bytes(public_key.into()), Bip340Signature::try_from(signature.as_slice()))
    else {
        return false;
    };
    key.verify_raw(message, &signature).is_ok()
}

/// Whether `signature`, 64 bytes `r || s`, is a valid ECDSA signature over secp256k1 of `digest`,
/// with the lower of the two possible `s`. The key is in SEC1 form, compressed or not.
#[must_use]
pub fn ecdsa_verify(public_key: &[u8], digest: &[u8; 32], signature: &[u8; 64]) -> bool {
    let (Ok(key), Ok(signature)) =
        (EcdsaKey::from_sec1_bytes(public_key), EcdsaSignature::from_slice(signature))
    else {
        return false;
    };
    signature.normalize_s() == signature && key.verify_prehash(digest, &signature).is_ok()
}
