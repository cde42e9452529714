//! Verifies a statement's signature and determines its assurance level.
//!
//! A *statement* is a signed text, such as an approval. Its *assurance* is the kind of credential
//! that signed it, which a group of the policy may restrict. An *assertion* is a passkey's WebAuthn
//! signature.

use super::{Signature, SignatureError, SignedStatement, batch, signed_hash};
use crate::base::assurance::Assurance;
use crate::base::credential::CredentialKey;
use crate::base::ed25519::verify_ed25519;
use crate::base::passkey::{Assertion, AssertionError};
use crate::base::sshsig::{self, SshSigError};

/// Error authenticating a statement.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthenticationError {
    /// The credential is a passkey, and its assertion is invalid.
    #[error("invalid passkey assertion ({field}): {0}", field = .0.field())]
    Passkey(#[from] AssertionError),
    /// Any other signature is invalid.
    #[error(transparent)]
    Signature(#[from] SignatureError),
}

impl SignedStatement {
    /// Returns the unverified passkey assertion, if the signature is one. One assertion may cover
    /// several approvals, so verify it with [`Self::authenticate`].
    #[must_use]
    pub fn assertion(&self) -> Option<Assertion> {
        match &self.signature {
            Signature::Ed25519(_) | Signature::Ssh(_) => None,
            Signature::Passkey(line) => Assertion::from_line(line)
                .or_else(|| batch::parse(line).map(|(_, assertion)| assertion)),
        }
    }

    /// Verifies that this enrolled key signed exactly this text. The caller looks the key up under
    /// [`SignedStatement::person`] and [`SignedStatement::credential`].
    ///
    /// # Errors
    /// [`AuthenticationError`].
    ///
    /// # Timing
    /// Variable, on public values.
    pub fn authenticate(&self, key: &CredentialKey) -> Result<Assurance, AuthenticationError> {
        match (key.passkey(), self.assertion()) {
            (Some(passkey), Some(assertion)) => {
                let challenge = batch::challenge_of(self).ok_or(AssertionError::Challenge)?;
                passkey.verify(&challenge, &assertion)?;
                let synced = passkey.is_synced() || assertion.is_backup_eligible();
                Ok(Assurance::Passkey { synced })
            }
            (None, None) => Ok(self.authenticate_key(key)?),
            _ => Err(SignatureError::WrongKind.into()),
        }
    }

    fn authenticate_key(&self, key: &CredentialKey) -> Result<Assurance, SignatureError> {
        match (&self.signature, key) {
            (Signature::Ed25519(signature), CredentialKey::Ed25519(key)) => {
                if !verify_ed25519(key, &signed_hash(&self.body), signature) {
                    return Err(SignatureError::Ed25519);
                }
                Ok(Assurance::PlainKey)
            }
            (Signature::Ssh(pem), CredentialKey::Ssh(key)) => {
                Ok(sshsig::authenticate(key, &self.body, pem)?)
            }
            _ => Err(SignatureError::WrongKind),
        }
    }

    /// Like [`Self::authenticate`], without the assurance level.
    ///
    /// # Errors
    /// [`SignatureError`]; any invalid passkey assertion is reported as [`SshSigError::Invalid`].
    ///
    /// # Timing
    /// Variable, on public values.
    pub fn verify(&self, key: &CredentialKey) -> Result<(), SignatureError> {
        match self.authenticate(key) {
            Ok(_) => Ok(()),
            Err(AuthenticationError::Passkey(_)) => Err(SshSigError::Invalid.into()),
            Err(AuthenticationError::Signature(error)) => Err(error),
        }
    }
}
