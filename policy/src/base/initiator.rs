//! An initiator's signing key, held in this process, a key service or a device.

use core::fmt;
use core::pin::Pin;

use ed25519_dalek::{Signer as _, SigningKey};

use crate::base::ed25519::verify_ed25519;

/// A pending signature: `Box::pin(async move { .. })`.
pub type Signing<'a> = Pin<Box<dyn Future<Output = Result<[u8; 64], KeyError>> + Send + 'a>>;

/// An Ed25519 signing key.
pub trait InitiatorKey: Send + Sync {
    /// The public key, as enrolled in the policy.
    fn public_key(&self) -> [u8; 32];

    /// Signs these bytes as a complete RFC 8032 message, not as an Ed25519ph digest.
    ///
    /// Callers apply no timeout. An implementation must time out itself and return
    /// [`KeyError::Unavailable`].
    fn sign_message(&self, message: [u8; 32]) -> Signing<'_>;
}

/// Error of an initiator key. Each variant calls for a different reaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The key is temporarily unavailable; retry later.
    #[error("the initiator's key cannot sign now: {0}")]
    Unavailable(String),
    /// The key's custodian denies this caller access.
    #[error("the initiator's key refuses to sign: {0}")]
    Refused(String),
    /// The returned signature does not verify.
    #[error(
        "the initiator's signature does not verify: it is by another key, or not plain Ed25519"
    )]
    WrongSignature,
}

/// Error signing an intent or statement.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SignError<E> {
    /// The input is malformed.
    #[error(transparent)]
    Invalid(E),
    /// The key failed to sign.
    #[error(transparent)]
    Key(#[from] KeyError),
}

impl InitiatorKey for SigningKey {
    fn public_key(&self) -> [u8; 32] {
        self.verifying_key().to_bytes()
    }

    fn sign_message(&self, message: [u8; 32]) -> Signing<'_> {
        Box::pin(async move { Ok(self.sign(&message).to_bytes()) })
    }
}

impl fmt::Debug for dyn InitiatorKey + '_ {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InitiatorKey({})", hex::encode(self.public_key()))
    }
}

/// Signs and verifies the result, so that a misconfigured key service is reported here and not as
/// an unknown initiator by the cluster.
pub(crate) async fn sign(key: &dyn InitiatorKey, message: [u8; 32]) -> Result<[u8; 64], KeyError> {
    let signature = key.sign_message(message).await?;
    if !verify_ed25519(&key.public_key(), &message, &signature) {
        return Err(KeyError::WrongSignature);
    }
    Ok(signature)
}
