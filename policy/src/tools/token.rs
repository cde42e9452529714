//! Tokens that authenticate one HTTP call with a policy key, for deployments in which client
//! certificates do not reach the coordinator.
//!
//! ```text
//! <name>.<expires_ms>.<SHA-256 of the body>.<signature>
//! signature = Ed25519(H("http-token"; cluster, name, u64be(expires_ms), method, target, SHA-256 of the body))
//! ```
//!
//! Like a certificate, a token grants access but authorises no action. It carries the body's digest
//! so that it can be verified before an unauthenticated body is read.

use core::fmt;
use core::str::FromStr;

use ed25519_dalek::{Signer as _, SigningKey};

use crate::base::codec::is_identifier;
use crate::base::digest::{Hasher, Tag, sha256};
use crate::base::ed25519::verify_uncached;

/// The scheme in the header `Authorization`.
pub const SCHEME: &str = "Quorate";
/// The maximum remaining lifetime of a token, in milliseconds. A token issued for half of it
/// tolerates one minute of clock skew.
pub const MAX_LIFETIME_MS: u64 = 120_000;

/// The call that a token is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call<'a> {
    /// The target cluster.
    pub cluster_id: &'a str,
    /// The HTTP method, in upper case.
    pub method: &'a str,
    /// Path and query, exactly as sent.
    pub target: &'a str,
}

/// Error for an invalid token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The token is malformed.
    #[error(
        "a token is <name>.<expires_ms>.<SHA-256 of the body>.<signature>, the last two hexadecimal"
    )]
    Form,
    /// It has expired, or lives too long.
    #[error(
        "the token expires at {expires_ms} ms, which is not within {MAX_LIFETIME_MS} ms after now, {now_ms} ms"
    )]
    Time {
        /// The token's expiry, in Unix milliseconds.
        expires_ms: u64,
        /// The current time, in Unix milliseconds.
        now_ms: u64,
    },
    /// The name is unknown, or the key or the call does not match. One error covers all three, so
    /// that it does not reveal which names exist.
    #[error("the token is not signed for this call by a valid key of the named caller")]
    Signature,
}

/// An HTTP authentication token, not necessarily verified.
pub struct Token {
    name: String,
    expires_ms: u64,
    body: [u8; 32],
    signature: [u8; 64],
}

impl Token {
    /// Signs for one call with this body.
    #[must_use]
    pub fn sign(
        name: &str,
        expires_ms: u64,
        call: &Call<'_>,
        body: &[u8],
        key: &SigningKey,
    ) -> Self {
        let mut token =
            Self { name: name.to_owned(), expires_ms, body: sha256(body), signature: [0; 64] };
        token.signature = key.sign(&token.signed_hash(call)).to_bytes();
        token
    }

    /// The machine or person that it names.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Checks the expiry and returns the key among `keys` that signed the token for this call.
    /// [`Self::covers`] checks the body.
    ///
    /// # Errors
    /// [`TokenError::Time`], [`TokenError::Signature`].
    pub fn verify(
        &self,
        call: &Call<'_>,
        keys: &[[u8; 32]],
        now_ms: u64,
    ) -> Result<[u8; 32], TokenError> {
        let expires_ms = self.expires_ms;
        if !(1..=MAX_LIFETIME_MS).contains(&expires_ms.saturating_sub(now_ms)) {
            return Err(TokenError::Time { expires_ms, now_ms });
        }
        let message = self.signed_hash(call);
        let signer = keys.iter().find(|key| verify_uncached(key, &message, &self.signature));
        signer.copied().ok_or(TokenError::Signature)
    }

    /// Returns whether the token was made for this body.
    #[must_use]
    pub fn covers(&self, body: &[u8]) -> bool {
        self.body == sha256(body)
    }

    fn signed_hash(&self, call: &Call<'_>) -> [u8; 32] {
        Hasher::new(Tag::HTTP_TOKEN)
            .field(call.cluster_id.as_bytes())
            .field(self.name.as_bytes())
            .number(self.expires_ms)
            .field(call.method.as_bytes())
            .field(call.target.as_bytes())
            .field(&self.body)
            .finish()
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        // From the end, because a name may have dots.
        let mut parts = text.rsplitn(4, '.');
        let mut next = || parts.next().ok_or(TokenError::Form);
        let mut signature = [0; 64];
        let mut body = [0; 32];
        hex::decode_to_slice(next()?, &mut signature).map_err(|_| TokenError::Form)?;
        hex::decode_to_slice(next()?, &mut body).map_err(|_| TokenError::Form)?;
        let expires_ms = next()?.parse().map_err(|_| TokenError::Form)?;
        let name = next()?;
        if !is_identifier(name) {
            return Err(TokenError::Form);
        }
        Ok(Self { name: name.to_owned(), expires_ms, body, signature })
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = hex::encode(self.body);
        let signature = hex::encode(self.signature);
        write!(f, "{}.{}.{body}.{signature}", self.name, self.expires_ms)
    }
}

impl fmt::Debug for Token {
    /// Omits the signature, because anyone who reads it in a log could replay the call.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.name)
    }
}
