//! The key of an initiator, wherever it is kept: in this process, in a key service, in a device.

use core::{fmt, pin::Pin};

use ed25519_dalek::{Signer as _, SigningKey};

use crate::ed25519::verify_ed25519;

/// A signature that is being made: `Box::pin(async move { .. })`.
pub type Signing<'a> = Pin<Box<dyn Future<Output = Result<[u8; 64], KeyError>> + Send + 'a>>;

/// An Ed25519 key that signs when asked.
pub trait InitiatorKey: Send + Sync {
    /// The public half, as the policy has it.
    fn public_key(&self) -> [u8; 32];

    /// Signs these bytes as a whole message by RFC 8032. They are no digest for Ed25519ph.
    ///
    /// Callers wait for as long as this takes, whatever their patience: give up by yourself, with [`KeyError::Unavailable`].
    fn sign_message(&self, message: [u8; 32]) -> Signing<'_>;
}

/// Why a key gave no signature, by what the caller does next.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// Ask again later.
    #[error("the initiator's key cannot sign now: {0}")]
    Unavailable(String),
    /// Whoever keeps the key does not let this caller use it.
    #[error("the initiator's key refuses to sign: {0}")]
    Refused(String),
    /// What came back does not verify.
    #[error(
        "the initiator's signature does not verify: it is by another key, or not plain Ed25519"
    )]
    WrongSignature,
}

/// Why something was not signed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SignError<E> {
    /// It is not well formed.
    #[error(transparent)]
    Invalid(E),
    /// The key gave no signature.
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

/// A signature that verifies. A key service that is set up wrongly is found here, and not as a stranger by the cluster.
pub(crate) async fn sign(key: &dyn InitiatorKey, message: [u8; 32]) -> Result<[u8; 64], KeyError> {
    let signature = key.sign_message(message).await?;
    let holds = verify_ed25519(&key.public_key(), &message, &signature);
    holds.then_some(signature).ok_or(KeyError::WrongSignature)
}
