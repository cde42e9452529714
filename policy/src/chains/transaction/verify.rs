//! Verifies a finished signature against its task, with libraries that had no part in making it.

#[cfg(feature = "bitcoin")]
mod secp256k1;

use ed25519_dalek::{Signature, VerifyingKey};

use super::{Scheme, Task, WalletKeys};

impl Task {
    /// Returns whether `signature` is valid for this task under the wallet's key. It has 64 bytes,
    /// or 65 for ECDSA with a recovery id, which must then recover the key.
    ///
    /// Verification is strict: no small-order points for Ed25519, and only low s for ECDSA. It runs
    /// in variable time on public values.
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
            Scheme::Bip340 => self.verify_bip340(&key, signature),
            #[cfg(feature = "bitcoin")]
            Scheme::Ecdsa => self.verify_ecdsa(&key, signature),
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
