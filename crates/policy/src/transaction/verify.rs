//! Whether a finished signature is the one that a task asks for, by libraries that had no part in making it.

#[cfg(feature = "bitcoin")]
mod secp256k1;

use ed25519_dalek::{Signature, VerifyingKey};

use super::{Scheme, Task, WalletKeys};

impl Task {
    /// Whether `signature` is good for this task under the wallet's key: 64 bytes, or 65 with the recovery id for ECDSA, which
    /// must then lead back to the key. Strict: Ed25519 without points of small order, ECDSA with the smaller of the two values
    /// of s. Variable time on public values.
    #[must_use]
    pub fn is_signed_by(&self, keys: &dyn WalletKeys, signature: &[u8]) -> bool {
        if keys.scheme() != Some(self.scheme) {
            return false;
        }
        let Some(key) = keys.public_key_at(&self.path) else {
            return false;
        };
        let good = match self.scheme {
            #[cfg(feature = "bitcoin")]
            Scheme::Bip340 => self.bip340(&key, signature),
            #[cfg(feature = "bitcoin")]
            Scheme::Ecdsa => self.ecdsa(&key, signature),
            #[cfg(not(feature = "bitcoin"))]
            Scheme::Bip340 | Scheme::Ecdsa => None,
            Scheme::Ed25519 => self.ed25519(&key, signature),
        };
        good.is_some()
    }

    fn ed25519(&self, key: &[u8], signature: &[u8]) -> Option<()> {
        let key = VerifyingKey::from_bytes(key.try_into().ok()?).ok()?;
        let signature = Signature::from_bytes(signature.try_into().ok()?);
        key.verify_strict(&self.message, &signature).ok()
    }
}
