//! Signs statements, with a key or a passkey.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64URL;
use ed25519_dalek::{Signer as _, SigningKey};

use super::batch::{PREFIX, approves, is_valid_size};
use super::{Signature, SignedStatement, Statement, StatementError, signed_hash};
use crate::base::initiator;
use crate::base::initiator::{InitiatorKey, SignError};
use crate::base::passkey::Assertion;

impl SignedStatement {
    /// Signs with an Ed25519 credential.
    ///
    /// # Errors
    /// [`StatementError`] if a field has an invalid value.
    pub fn sign(statement: &Statement, key: &SigningKey) -> Result<Self, StatementError> {
        let body = statement.render();
        let signature = key.sign(&signed_hash(&body)).to_bytes();
        Self::new(body, Signature::Ed25519(signature))
    }

    /// Like [`Self::sign`], with an external key.
    ///
    /// # Errors
    /// [`SignError`].
    pub async fn sign_with(
        statement: &Statement,
        key: &dyn InitiatorKey,
    ) -> Result<Self, SignError<StatementError>> {
        let body = statement.render();
        Statement::parse(&body).map_err(SignError::Invalid)?;
        let signature = initiator::sign(key, signed_hash(&body)).await?;
        Self::new(body, Signature::Ed25519(signature)).map_err(SignError::Invalid)
    }
}

impl SignedStatement {
    /// Combines a text with a passkey assertion over its [`signed_hash`].
    ///
    /// # Errors
    /// [`StatementError`] if the text is not a valid statement.
    pub fn with_assertion(body: Vec<u8>, assertion: &Assertion) -> Result<Self, StatementError> {
        Self::new(body, Signature::Passkey(assertion.to_line()))
    }
}

/// Combines the texts of approvals with an assertion over their `batch_challenge`.
///
/// # Errors
/// [`StatementError`] unless there are 2 to `MAX_BATCH` texts and each approves a request.
pub fn sign_batch(
    bodies: Vec<Vec<u8>>,
    assertion: &Assertion,
) -> Result<Vec<SignedStatement>, StatementError> {
    if !is_valid_size(bodies.len()) {
        return Err(StatementError::BadValue { key: "signature" });
    }
    let hashes: Vec<u8> = bodies.iter().flat_map(|body| signed_hash(body)).collect();
    let line = format!("{PREFIX}{} {}", BASE64URL.encode(hashes), assertion.to_words());
    let sign = |body| {
        let signed = SignedStatement::new(body, Signature::Passkey(line.clone()))?;
        approves(&signed).then_some(signed).ok_or(StatementError::BadValue { key: "decision" })
    };
    bodies.into_iter().map(sign).collect()
}
