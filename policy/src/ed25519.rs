//! Ed25519 signatures of people and machines, each verified once.
//!
//! A request is judged anew at every step and for each of its signatures, an order for each of its keys. Whether a key counts is asked
//! every time; only the equation, which depends on nothing but its three inputs, is remembered.

use std::sync::{Mutex, PoisonError};

use ed25519_dalek::{Signature, VerifyingKey};

use crate::digest::{self, Tag};

/// How many signatures are remembered at most.
const SLOTS: usize = 4_096;

/// Digests of key, message and signature that have verified, each in the slot that its first bytes name.
static VERIFIED: [Mutex<Option<[u8; 32]>>; SLOTS] = [const { Mutex::new(None) }; SLOTS];

/// Strict Ed25519: a canonical signature, no small-order key or nonce point, cofactorless. Whether the key is in its one encoding is checked
/// where it is read, see [`CredentialKey::parse`](crate::credential::CredentialKey::parse).
pub(crate) fn verify_ed25519(key: &[u8; 32], message: &[u8], signature: &[u8; 64]) -> bool {
    let holds = || {
        VerifyingKey::from_bytes(key)
            .and_then(|key| key.verify_strict(message, &Signature::from_bytes(signature)))
            .is_ok()
    };
    let name = digest::hash(Tag::VERIFIED, &[key, message, signature]);
    let [high, low, ..] = name;
    let Some(slot) = VERIFIED.get(usize::from(u16::from_be_bytes([high, low])) % SLOTS) else {
        return holds();
    };
    let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
    let is_valid = *slot == Some(name) || holds();
    if is_valid {
        *slot = Some(name);
    }
    is_valid
}

#[cfg(test)]
mod tests {
    use ed25519_dalek::{Signer as _, SigningKey};

    use super::*;

    #[test]
    fn what_has_verified_vouches_for_nothing_else() {
        let signer = SigningKey::from_bytes(&[1; 32]);
        let key = signer.verifying_key().to_bytes();
        let other = SigningKey::from_bytes(&[2; 32]).verifying_key().to_bytes();
        // So many that forgeries meet slots that are taken.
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
