//! Ed25519 signatures of people and machines.

use std::sync::OnceLock;

use ed25519_dalek::{Signature, VerifyingKey};

use crate::base::verified;

/// Verifies a signature, given the key, the message and the signature.
type Ed25519Verifier = fn(&[u8; 32], &[u8], &[u8; 64]) -> bool;

static VERIFIER: OnceLock<Ed25519Verifier> = OnceLock::new();

/// Verifies strict Ed25519: canonical signature, no small-order key or nonce point, cofactorless
/// equation. The key's canonical encoding is checked when it is parsed, see
/// [`CredentialKey::parse`](crate::credential::CredentialKey::parse).
pub(crate) fn verify_ed25519(key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> bool {
    let verify = VERIFIER.get().copied().unwrap_or(verify_uncached);
    // `once` skips the verification if these three inputs are cached as valid.
    verified::once(key, message, signature, || verify(key, message, signature))
}

/// Sets the function with which this process verifies the Ed25519 signatures of initiators and
/// approvers. The first call counts. Services pass one that precomputes tables for frequent keys.
///
/// For canonical keys, `verify` must give exactly the results of ed25519-dalek's `verify_strict`.
pub fn use_ed25519_verifier(verify: Ed25519Verifier) {
    VERIFIER.get_or_init(|| verify);
}

/// Verifies without the cache, for a one-time signature that would only evict a useful entry.
pub(crate) fn verify_uncached(key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> bool {
    VerifyingKey::from_bytes(key)
        .and_then(|key| key.verify_strict(message, &Signature::from_bytes(signature)))
        .is_ok()
}

#[cfg(test)]
mod tests {
    use ed25519_dalek::{Signer as _, SigningKey};

    use super::*;

    #[test]
    fn a_cached_signature_validates_no_other_input() {
        let signer = SigningKey::from_bytes(&[1; 32]);
        let key = signer.verifying_key().to_bytes();
        let other = SigningKey::from_bytes(&[2; 32]).verifying_key().to_bytes();
        // Enough signatures that forgeries hit occupied cache slots.
        for number in 0..256_u32 {
            let message = number.to_be_bytes();
            let signature = signer.sign(&message).to_bytes();
            let mut changed = signature;
            changed[32] ^= 1;
            for _ in 0..2 {
                assert!(verify_ed25519(&key, &message, &signature));
                assert!(!verify_ed25519(&other, &message, &signature));
                assert!(!verify_ed25519(&key, &message[1..], &signature));
                assert!(!verify_ed25519(&key, &message, &changed));
            }
        }
    }
}
