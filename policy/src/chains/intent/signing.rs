//! Signs an intent as its initiator.

use ed25519_dalek::{Signer as _, SigningKey};

use super::{Intent, IntentError, SignedIntent, signed_hash};
use crate::base::initiator;
use crate::base::initiator::{InitiatorKey, SignError};

impl SignedIntent {
    /// Signs as the initiator.
    ///
    /// # Errors
    /// [`IntentError`] if a field is out of its bounds.
    pub fn sign(intent: Intent, key: &SigningKey) -> Result<Self, IntentError> {
        intent.check()?;
        let digest = intent.digest();
        let signature = key.sign(&signed_hash(&digest)).to_bytes();
        Ok(Self { intent, digest, signature })
    }

    /// Like [`Self::sign`], with an external key.
    ///
    /// # Errors
    /// [`SignError`].
    pub async fn sign_with(
        intent: Intent,
        key: &dyn InitiatorKey,
    ) -> Result<Self, SignError<IntentError>> {
        intent.check().map_err(SignError::Invalid)?;
        let digest = intent.digest();
        let signature = initiator::sign(key, signed_hash(&digest)).await?;
        Ok(Self { intent, digest, signature })
    }
}
