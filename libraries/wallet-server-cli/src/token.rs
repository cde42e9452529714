//! Checks a JWT, and derives the names of the account's wallets.
//!
//! The fuzz target `login_token` includes this file, so it uses no other module of the crate.

use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{Jwk, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, Header, Validation};
use quorate_core::id::Purpose;
use quorate_core::party::remote::is_valid_name;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

const MAX_TOKEN: usize = 8 << 10;
/// The bound of OpenID Connect.
const MAX_SUBJECT: usize = 255;
const MAX_NAMES: usize = 8;
const CLOCK_SKEW_SECONDS: u64 = 30;
const ACCOUNT_ID_BYTES: usize = 20;
/// Marks a logout token or another security event (RFC 8417), which has a login's other claims.
const EVENTS_CLAIM: &str = "events";

/// The result of a valid token.
pub(crate) struct Account {
    pub(crate) subject: String,
    pub(crate) wallets: Vec<String>,
}

impl Account {
    pub(crate) fn owns(&self, wallet: &str) -> bool {
        self.wallets.iter().any(|own| own == wallet)
    }
}

/// The reason for a refusal. It is constant text, so a log cannot get any part of a token from it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct LoginError(pub(crate) &'static str);

impl From<Error> for LoginError {
    fn from(error: Error) -> Self {
        Self(match error.kind() {
            ErrorKind::InvalidSignature => "the token's signature is invalid",
            ErrorKind::ExpiredSignature => "the token has expired",
            ErrorKind::ImmatureSignature => "the token is not valid yet",
            ErrorKind::InvalidIssuer => "the token's `iss` is not in login.issuer",
            ErrorKind::InvalidAudience => "the token's `aud` is not in login.audience",
            ErrorKind::MissingRequiredClaim(_) => "the token lacks `aud`, `exp`, `iss` or `sub`",
            _ => "the token is not a well-formed, signed JWT",
        })
    }
}

pub(crate) struct SigningKey {
    pub(crate) id: Option<String>,
    algorithm: Option<KeyAlgorithm>,
    key: DecodingKey,
}

impl SigningKey {
    /// Returns `None` unless this is a public key for signatures. Accepts base64 padding and RSA
    /// integers with leading zeros, which RFC 7518 forbids but some providers publish.
    pub(crate) fn from_json(mut value: Value) -> Option<Self> {
        for field in ["n", "e", "x", "y"] {
            if let Some(Value::String(text)) = value.get_mut(field) {
                text.truncate(text.trim_end_matches('=').len());
            }
        }

        let jwk: Jwk = serde_json::from_value(value).ok()?;
        let mut key = DecodingKey::from_jwk(&jwk).ok()?;
        if let DecodingKeyKind::RsaModulusExponent { n, e } = key.kind() {
            key = DecodingKey::from_rsa_raw_components(trim_zeros(n)?, trim_zeros(e)?);
        }

        let signs = jwk.common.public_key_use.is_none_or(|usage| usage == PublicKeyUse::Signature);
        let is_usable = signs && key.family() != AlgorithmFamily::Hmac;
        is_usable.then_some(Self {
            id: jwk.common.key_id,
            algorithm: jwk.common.key_algorithm,
            key,
        })
    }
}

/// The settings that decide whether a token is valid, and which wallets it names.
#[derive(Clone)]
pub(crate) struct TokenRules {
    /// The names of one provider.
    pub(crate) issuers: Vec<String>,
    pub(crate) audiences: Vec<String>,
    /// None of them is symmetric.
    pub(crate) algorithms: Vec<Algorithm>,
    /// Has no zero byte, so the input of a name's hash is unambiguous.
    pub(crate) namespace: String,
    pub(crate) name_claim: Option<String>,
}

impl TokenRules {
    /// Returns the token in the value of `Authorization`, and its unverified header.
    pub(crate) fn read_header<'a>(
        &self,
        authorization: &'a [u8],
    ) -> Result<(&'a str, Header), LoginError> {
        let token = bearer_token(authorization).ok_or(LoginError(
            "the request has no header `Authorization: Bearer JWT` of at most 8 KiB",
        ))?;
        let header = jsonwebtoken::decode_header(token)?;
        if !self.algorithms.contains(&header.alg) {
            return Err(LoginError("the token's algorithm is not in login.algorithms"));
        }
        Ok((token, header))
    }

    /// Checks the result of [`Self::read_header`] under a key of the provider.
    pub(crate) fn verify(
        &self,
        token: &str,
        header: &Header,
        key: &SigningKey,
    ) -> Result<Account, LoginError> {
        let is_for_algorithm = key.key.family() == header.alg.family()
            && key.algorithm.is_none_or(|algorithm| algorithm == header.alg.into());
        if !is_for_algorithm {
            return Err(LoginError("the token's key is for another algorithm"));
        }

        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["aud", "exp", "iss", "sub"]);
        validation.set_issuer(&self.issuers);
        validation.set_audience(&self.audiences);
        validation.leeway = CLOCK_SKEW_SECONDS;
        validation.validate_nbf = true;
        self.account(&jsonwebtoken::decode(token, &key.key, &validation)?.claims)
    }

    fn account(&self, claims: &Map<String, Value>) -> Result<Account, LoginError> {
        if claims.contains_key(EVENTS_CLAIM) || !claims.get("iss").is_some_and(Value::is_string) {
            return Err(LoginError("the token is no ID token or access token"));
        }

        let subject = claims.get("sub").and_then(Value::as_str);
        let subject = subject.filter(|subject| (1..=MAX_SUBJECT).contains(&subject.len()));
        let subject = subject.ok_or(LoginError("`sub` must have 1 to 255 bytes"))?;

        let wallets = match &self.name_claim {
            None => self.derived_names(subject),
            Some(claim) => claims.get(claim).and_then(claimed_names).ok_or(LoginError(
                "the claim of login.name_claim is not a wallet's name or a list of up to 8",
            ))?,
        };
        Ok(Account { subject: subject.to_owned(), wallets })
    }

    /// Returns one name for each type of key.
    pub(crate) fn derived_names(&self, subject: &str) -> Vec<String> {
        let digest = Sha256::digest(format!("{}\0{subject}", self.namespace));
        let id = hex::encode(digest.split_at(ACCOUNT_ID_BYTES).0);
        let purposes = [Purpose::Ecdsa, Purpose::Ed25519, Purpose::Bip340];
        purposes.iter().map(|purpose| format!("{id}-{}", purpose.as_str())).collect()
    }
}

fn claimed_names(claim: &Value) -> Option<Vec<String>> {
    let values = claim.as_array().map_or_else(|| std::slice::from_ref(claim), Vec::as_slice);
    let name = |value: &Value| value.as_str().filter(|name| is_valid_name(name)).map(str::to_owned);
    (values.len() <= MAX_NAMES).then(|| values.iter().map(name).collect())?
}

fn bearer_token(authorization: &[u8]) -> Option<&str> {
    let (scheme, token) = str::from_utf8(authorization).ok()?.split_once(' ')?;
    (scheme.eq_ignore_ascii_case("bearer") && token.len() <= MAX_TOKEN).then(|| token.trim_ascii())
}

/// Returns a big-endian integer without its leading zeros, unless it is zero.
fn trim_zeros(integer: &[u8]) -> Option<&[u8]> {
    integer.get(integer.iter().position(|byte| *byte != 0)?..)
}
