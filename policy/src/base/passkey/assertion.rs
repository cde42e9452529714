//! WebAuthn assertions: a passkey's signature, with the authenticator data and the client data that
//! it covers.

#[cfg(not(quorate_node_only))]
mod encoding;

use base64::Engine as _;

use super::authenticator_data::AuthenticatorData;
use super::{AssertionError, BASE64URL};

/// The longest authenticator data, extensions included, in bytes.
pub const MAX_AUTHENTICATOR_DATA: usize = 512;
/// The longest client data, in bytes.
pub const MAX_CLIENT_DATA: usize = 2048;
/// The maximum signature length in bytes, that of DER-encoded ES256.
pub const MAX_SIGNATURE: usize = 72;

/// The prefix of an encoded assertion.
const PREFIX: &str = "webauthn ";

/// The result of `navigator.credentials.get()`. Its sizes are checked, but it is *not* verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assertion {
    pub(super) authenticator: AuthenticatorData,
    client_data_json: Vec<u8>,
    signature: Vec<u8>,
}

impl Assertion {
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

    /// The raw authenticator data.
    #[must_use]
    pub fn authenticator_data(&self) -> &[u8] {
        &self.authenticator.bytes
    }

    /// The raw client data JSON.
    #[must_use]
    pub fn client_data_json(&self) -> &[u8] {
        &self.client_data_json
    }

    /// The signature over the authenticator data and the client data.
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

    /// Parses the output of [`Self::to_line`]. Padding and non-zero spare bits are rejected, so the
    /// encoding is canonical.
    pub(crate) fn from_line(line: &str) -> Option<Self> {
        Self::from_words(line.strip_prefix(PREFIX)?)
    }

    /// Parses the output of [`Self::to_words`].
    pub(crate) fn from_words(words: &str) -> Option<Self> {
        let mut words = words.splitn(3, ' ');
        let mut part = || BASE64URL.decode(words.next()?).ok();
        Self::bounded(&part()?, &part()?, &part()?).ok()
    }
}
