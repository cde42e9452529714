//! Errors of passkey enrolment and assertion verification.

use super::{MAX_CREDENTIAL_ID, MAX_ORIGINS};

/// Error for an invalid passkey.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PasskeyError {
    /// The credential id is empty or too long.
    #[error("a credential id has 1 to {MAX_CREDENTIAL_ID} bytes")]
    CredentialId,
    /// An origin is outside the relying party's domain, so no browser would let it use the passkey.
    #[error("the host of each origin must be the rp_id or a subdomain of it")]
    ForeignOrigin,
    /// The key is not of an accepted algorithm.
    #[error(
        "the key must be the SubjectPublicKeyInfo of an ES256 or Ed25519 key; RS256 and others are not accepted"
    )]
    Key,
    /// An origin that is not secure, or not spelled as browsers report it.
    #[error(
        "an origin is https://host or https://host:port, in lower case, without a path or the default port; http is for localhost alone"
    )]
    Origin,
    /// No origin, or too many.
    #[error("a passkey has 1 to {MAX_ORIGINS} origins")]
    OriginCount,
    /// A point that is not on its curve, or a weak one.
    #[error("the key is not a usable curve point")]
    Point,
    /// The relying party id is not a domain.
    #[error(
        "the rp_id must be a domain in lower-case ASCII, such as console.example.com: no scheme, port or IP address"
    )]
    RpId,
}

impl PasskeyError {
    /// Returns the name of the invalid key in the credential's table.
    #[must_use]
    pub const fn field(&self) -> &'static str {
        match self {
            Self::CredentialId => "credential_id",
            Self::ForeignOrigin | Self::Origin | Self::OriginCount => "origins",
            Self::Key | Self::Point => "key",
            Self::RpId => "rp_id",
        }
    }
}

/// Error verifying a WebAuthn assertion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AssertionError {
    /// The data is too short, contains attested credential data, or has extensions that disagree
    /// with its flags.
    #[error("the authenticator data is not that of an assertion")]
    AuthenticatorData,
    /// The flag "backed up" (BS) is set without "backup eligible" (BE).
    #[error("the passkey reports that it is backed up but not eligible for backup")]
    BackupState,
    /// The assertion is for a different challenge.
    #[error("the assertion is for a different challenge; sign again")]
    Challenge,
    /// The client data is malformed.
    #[error("the client data must be one UTF-8 JSON object without duplicate keys")]
    ClientData,
    /// `crossOrigin` is not false, or there is a `topOrigin`.
    #[error("the assertion was made in a frame of another site; open the page directly")]
    CrossOrigin,
    /// The flag "user present" (UP) is not set.
    #[error("the passkey did not report user presence; sign again and confirm on the device")]
    NotPresent,
    /// The flag "user verified" (UV) is not set.
    #[error("the passkey did not verify its user; sign again with a PIN, fingerprint or face")]
    NotVerified,
    /// The origin is not enrolled.
    #[error(
        "the assertion's origin is not listed in the policy for this passkey; check the page's address"
    )]
    Origin,
    /// The assertion is for another relying party.
    #[error("the assertion's rp_id is not the enrolled one")]
    RpId,
    /// The signature does not verify.
    #[error("the signature does not verify under the enrolled key")]
    Signature,
    /// A part is longer than its bound.
    #[error("{field} has more than {max} bytes")]
    TooLong {
        /// The part.
        field: &'static str,
        /// Its bound.
        max: usize,
    },
    /// The client data is from another ceremony, such as a registration.
    #[error("the type of the client data is not webauthn.get")]
    Type,
}

impl AssertionError {
    /// The part that is wrong: `authenticator_data`, `client_data_json` or `signature`.
    #[must_use]
    pub const fn field(&self) -> &'static str {
        match self {
            Self::AuthenticatorData
            | Self::BackupState
            | Self::NotPresent
            | Self::NotVerified
            | Self::RpId => "authenticator_data",
            Self::Challenge | Self::ClientData | Self::CrossOrigin | Self::Origin | Self::Type => {
                "client_data_json"
            }
            Self::Signature => "signature",
            Self::TooLong { field, .. } => field,
        }
    }
}
