//! Why a passkey is not enrolled, and why its answer is refused.

use super::{MAX_CREDENTIAL_ID, MAX_ORIGINS};

/// Why something is no passkey.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PasskeyError {
    /// The credential id is empty or too long.
    #[error("a credential id has 1 to {MAX_CREDENTIAL_ID} bytes")]
    CredentialId,
    /// An origin whose pages no browser would let use the passkey.
    #[error("the host of each origin must be the rp_id or lie below it")]
    ForeignOrigin,
    /// No key of an accepted algorithm.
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
    /// The relying party's id is no domain.
    #[error(
        "the rp_id must be a domain in lower-case ASCII, such as console.example.com: no scheme, port or IP address"
    )]
    RpId,
}

impl PasskeyError {
    /// The key of the credential's table that is wrong.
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

/// Why a passkey's answer is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AssertionError {
    /// Too short, with a new credential in it, or with extensions that its flags do not announce.
    #[error("the authenticator data is not that of an assertion")]
    AuthenticatorData,
    /// Flag BS without flag BE.
    #[error("the passkey says that it is backed up and that it cannot be")]
    BackupState,
    /// Made for something else.
    #[error("it answers another challenge; sign again")]
    Challenge,
    /// The client data does not read.
    #[error("the client data is not one JSON object in UTF-8 with each key once")]
    ClientData,
    /// `crossOrigin` is not false, or there is a `topOrigin`.
    #[error("it was made in a frame of another site; open the page itself")]
    CrossOrigin,
    /// Flag UP is not set.
    #[error("the passkey says that nobody was present; sign again and confirm on the device")]
    NotPresent,
    /// Flag UV is not set.
    #[error("the passkey did not verify its user; sign again with a PIN, fingerprint or face")]
    NotVerified,
    /// Made on a page that is not enrolled.
    #[error(
        "it was made at an origin that the policy does not list for this passkey; check the page's address"
    )]
    Origin,
    /// Made for another relying party.
    #[error("it was made for another rp_id than the enrolled one")]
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
    /// Made in another ceremony, such as a registration.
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
