//! Turns a browser's response into an assertion, and encodes it.

use base64::Engine as _;

use super::{Assertion, PREFIX};
#[cfg(feature = "passkey")]
use crate::base::passkey::AssertionError;
use crate::base::passkey::BASE64URL;

impl Assertion {
    /// Creates an assertion from the bytes that a browser returns. High-S and low-S ECDSA
    /// signatures yield the same assertion.
    ///
    /// # Errors
    /// [`AssertionError::TooLong`], [`AssertionError::AuthenticatorData`].
    #[cfg(feature = "passkey")]
    pub fn new(
        authenticator_data: &[u8],
        client_data_json: &[u8],
        signature: &[u8],
    ) -> Result<Self, AssertionError> {
        let mut assertion = Self::bounded(authenticator_data, client_data_json, signature)?;
        assertion.signature = crate::base::passkey::es256::normalise(signature);
        Ok(assertion)
    }

    /// Encodes the assertion as one line for a signed statement.
    pub(crate) fn to_line(&self) -> String {
        format!("{PREFIX}{}", self.to_words())
    }

    /// Encodes the three parts, separated by spaces.
    pub(crate) fn to_words(&self) -> String {
        let parts = [self.authenticator_data(), self.client_data_json(), self.signature()];
        parts.map(|part| BASE64URL.encode(part)).join(" ")
    }
}
