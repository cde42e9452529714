//! Passkeys: WebAuthn credentials and the verification of their assertions.
//!
//! An [`Assertion`] is verified as in section 7.2 of Web Authentication Level 3. User presence and
//! user verification are always required, and assertions from cross-origin frames are rejected.
//! Checking the signature counter needs state and is left to the party that receives new
//! assertions.

mod assertion;
pub(crate) mod authenticator_data;
#[cfg(feature = "passkey")]
mod client_data;
mod error;
#[cfg(feature = "passkey")]
mod es256;
mod key;
mod origin;
#[cfg(feature = "passkey")]
#[cfg(not(quorate_node_only))]
mod software;
pub(crate) mod table;

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64URL;

pub use self::assertion::{Assertion, MAX_AUTHENTICATOR_DATA, MAX_CLIENT_DATA, MAX_SIGNATURE};
pub use self::error::{AssertionError, PasskeyError};
use self::key::PublicKey;
#[cfg(not(quorate_node_only))]
pub(crate) use self::origin::is_within;
#[cfg(not(quorate_node_only))]
#[cfg(feature = "passkey")]
pub use self::software::SoftwareAuthenticator;

/// The COSE numbers of the accepted algorithms, ES256 and EdDSA, for a browser's
/// `pubKeyCredParams`.
pub const ALGORITHMS: [i32; 2] = [-7, -8];
/// The maximum number of origins of one passkey.
pub const MAX_ORIGINS: usize = 8;
/// The longest credential id that WebAuthn allows, in bytes.
pub const MAX_CREDENTIAL_ID: usize = 1023;

/// The credential kind in a document, and the first word of an encoded passkey.
pub(crate) const KIND: &str = "passkey";

/// A passkey as enrolled in a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Passkey {
    key: PublicKey,
    rp_id: String,
    origins: BTreeSet<String>,
    credential_id: Option<Vec<u8>>,
    synced: bool,
}

impl Passkey {
    /// Creates a passkey from the `SubjectPublicKeyInfo` returned by a browser's `getPublicKey()`,
    /// its relying party id, and the origins that may use it.
    ///
    /// # Errors
    /// [`PasskeyError`].
    pub fn new(spki: &[u8], rp_id: &str, origins: &[&str]) -> Result<Self, PasskeyError> {
        let key = PublicKey::from_spki(spki)?;
        origin::check_rp_id(rp_id)?;
        if !(1..=MAX_ORIGINS).contains(&origins.len()) {
            return Err(PasskeyError::OriginCount);
        }
        for origin in origins {
            origin::check(origin, rp_id)?;
        }

        Ok(Self {
            key,
            rp_id: rp_id.to_owned(),
            origins: origins.iter().copied().map(str::to_owned).collect(),
            credential_id: None,
            synced: false,
        })
    }

    /// Sets the credential id that a browser uses to find the passkey. The id is not signed and
    /// affects no verdict.
    ///
    /// # Errors
    /// [`PasskeyError::CredentialId`].
    pub fn with_credential_id(mut self, raw_id: &[u8]) -> Result<Self, PasskeyError> {
        if !(1..=MAX_CREDENTIAL_ID).contains(&raw_id.len()) {
            return Err(PasskeyError::CredentialId);
        }
        self.credential_id = Some(raw_id.to_vec());
        Ok(self)
    }

    /// Sets the backup eligibility (BE) flag from registration. A passkey counts as synced if this
    /// flag or that of its assertion is set.
    #[must_use]
    pub const fn with_synced(mut self, synced: bool) -> Self {
        self.synced = synced;
        self
    }

    /// The relying party id: the domain that the passkey was created for.
    #[must_use]
    pub fn rp_id(&self) -> &str {
        &self.rp_id
    }

    /// The origins of the pages that may use it.
    #[must_use]
    pub const fn origins(&self) -> &BTreeSet<String> {
        &self.origins
    }

    /// The id for a browser's `allowCredentials`, if it was enrolled.
    #[must_use]
    pub fn credential_id(&self) -> Option<&[u8]> {
        self.credential_id.as_deref()
    }

    /// Returns whether the passkey was enrolled as one that can be copied to other devices.
    #[must_use]
    pub const fn is_synced(&self) -> bool {
        self.synced
    }

    /// Verifies that this passkey signed the challenge, at an enrolled origin and with user
    /// verification.
    ///
    /// # Errors
    /// [`AssertionError`]. The signature is checked first, so any other error concerns a genuine
    /// assertion of this passkey.
    ///
    /// # Timing
    /// Variable, on public values.
    #[cfg(feature = "passkey")]
    pub fn verify(
        &self,
        challenge: &[u8; 32],
        assertion: &Assertion,
    ) -> Result<(), AssertionError> {
        let message = authenticator_data::signed_with(
            assertion.authenticator_data(),
            assertion.client_data_json(),
        );
        if !self.key.verify(&message, assertion.signature()) {
            return Err(AssertionError::Signature);
        }
        client_data::check(assertion.client_data_json(), challenge, &self.origins)?;
        assertion.authenticator.check(&self.rp_id)
    }

    /// Without the feature `passkey` no assertion counts.
    #[cfg(not(feature = "passkey"))]
    pub(crate) const fn verify(&self, _: &[u8; 32], _: &Assertion) -> Result<(), AssertionError> {
        Err(AssertionError::Signature)
    }

    /// Returns the curve and point as text, which is equal for one key in any credential format.
    pub(crate) fn material(&self) -> String {
        self.key.material()
    }

    /// Parses the one-line encoding stored in a
    /// [`CredentialKey`](crate::credential::CredentialKey).
    pub(crate) fn from_line(line: &str) -> Option<Self> {
        let words: Vec<&str> = line.splitn(6, ' ').collect();
        let [KIND, key, rp_id, origins, synced, id @ ..] = words.as_slice() else {
            return None;
        };

        let origins: Vec<&str> = origins.split(',').collect();
        let passkey = Self::new(&BASE64URL.decode(key).ok()?, rp_id, &origins).ok()?;
        let passkey = passkey.with_synced(synced.strip_prefix("synced=")?.parse().ok()?);
        match id.first() {
            Some(id) => passkey.with_credential_id(&BASE64URL.decode(id).ok()?).ok(),
            None => Some(passkey),
        }
    }

    /// Returns the one-line encoding of all enrolled fields.
    pub(crate) fn to_line(&self) -> String {
        let origins: Vec<&str> = self.origins.iter().map(String::as_str).collect();
        let mut words = vec![
            KIND.to_owned(),
            BASE64URL.encode(self.key.to_spki()),
            self.rp_id.clone(),
            origins.join(","),
            format!("synced={}", self.synced),
        ];
        words.extend(self.credential_id().map(|id| BASE64URL.encode(id)));
        words.join(" ")
    }
}
