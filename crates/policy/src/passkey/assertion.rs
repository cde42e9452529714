//! A passkey's answer to a challenge.

use base64::Engine as _;

use super::authenticator_data::AuthenticatorData;
use super::{AssertionError, BASE64URL};

/// The longest authenticator data, extensions included, in bytes.
pub const MAX_AUTHENTICATOR_DATA: usize = 512;
/// The longest client data, in bytes.
pub const MAX_CLIENT_DATA: usize = 2048;
/// The longest signature, one of ES256 in DER, in bytes.
pub const MAX_SIGNATURE: usize = 72;

/// What the line of an assertion begins with.
const PREFIX: &str = "webauthn ";

/// What `navigator.credentials.get()` answers. Holding one says that it is within bounds, *not* that it was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assertion {
    pub(super) authenticator: AuthenticatorData,
    client_data_json: Vec<u8>,
    signature: Vec<u8>,
}

impl Assertion {
    /// From the bytes as a browser gives them. Both forms of an ECDSA signature make the same assertion.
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
        assertion.signature = super::es256::normalise(signature);
        Ok(assertion)
    }

    fn bounded(
        authenticator_data: &[u8],
        client_data_json: &[u8],
        signature: &[u8],
    ) -> Result<Self, AssertionError> {
        for (field, bytes, max) in [
            ("authenticator_data", authenticator_data, MAX_AUTHENTICATOR_DATA),
            ("client_data_json", client_data_json, MAX_CLIENT_DATA),
            ("signature", signature, MAX_SIGNATURE),
        ] {
            if bytes.len() > max {
                return Err(AssertionError::TooLong { field, max });
            }
        }
        Ok(Self {
            authenticator: AuthenticatorData::read(authenticator_data)
                .ok_or(AssertionError::AuthenticatorData)?,
            client_data_json: client_data_json.to_vec(),
            signature: signature.to_vec(),
        })
    }

    /// What the authenticator says.
    #[must_use]
    pub fn authenticator_data(&self) -> &[u8] {
        &self.authenticator.bytes
    }

    /// What the browser says.
    #[must_use]
    pub fn client_data_json(&self) -> &[u8] {
        &self.client_data_json
    }

    /// The signature over both.
    #[must_use]
    pub fn signature(&self) -> &[u8] {
        &self.signature
    }

    /// The sign counter; always zero where the authenticator keeps none.
    #[must_use]
    pub const fn sign_count(&self) -> u32 {
        self.authenticator.sign_count
    }

    /// Flag BE: the passkey can be copied to other devices, whether or not that has happened.
    #[must_use]
    pub const fn is_backup_eligible(&self) -> bool {
        self.authenticator.is_backup_eligible()
    }

    /// The line that a signed statement holds.
    pub(crate) fn to_line(&self) -> String {
        let parts = [self.authenticator_data(), self.client_data_json(), self.signature()];
        format!("{PREFIX}{}", parts.map(|part| BASE64URL.encode(part)).join(" "))
    }

    /// Reads that line. The decoder takes neither padding nor spare bits, so there is one spelling.
    pub(crate) fn from_line(line: &str) -> Option<Self> {
        let mut words = line.strip_prefix(PREFIX)?.splitn(3, ' ');
        let mut part = || BASE64URL.decode(words.next()?).ok();
        Self::bounded(&part()?, &part()?, &part()?).ok()
    }
}
