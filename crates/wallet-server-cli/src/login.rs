//! Checks a request's JWT, and derives the names of the account's wallets.

use hyper::header::HeaderValue;
use jsonwebtoken::{Algorithm, Header, Validation};
use quorate_core::id::Purpose;
use quorate_core::party::remote::is_valid_name;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

use crate::issuer::{Issuer, IssuerSettings};

const MAX_TOKEN: usize = 8 << 10;
/// The bound of OpenID Connect.
const MAX_SUBJECT: usize = 255;
const MAX_NAMES: usize = 8;
const CLOCK_SKEW_SECONDS: u64 = 30;
const ACCOUNT_ID_BYTES: usize = 20;
/// Marks a logout token or another security event (RFC 8417), which has a login's other claims.
const EVENTS_CLAIM: &str = "events";

/// The table `[login]`.
#[derive(Clone)]
pub(crate) struct LoginSettings {
    pub(crate) issuer: IssuerSettings,
    pub(crate) audience: String,
    /// None of them is symmetric.
    pub(crate) algorithms: Vec<Algorithm>,
    pub(crate) name_claim: Option<String>,
}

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

#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginError {
    #[error("the token was refused ({0})")]
    Token(#[from] jsonwebtoken::errors::Error),
    #[error("{0}")]
    Invalid(&'static str),
}

pub(crate) struct TokenVerifier {
    settings: LoginSettings,
    pub(crate) issuer: Issuer,
}

impl TokenVerifier {
    pub(crate) fn new(settings: LoginSettings) -> Self {
        Self { issuer: Issuer::new(settings.issuer.clone()), settings }
    }

    /// Returns whether a fetch of the provider's keys could make the token valid.
    pub(crate) fn has_unknown_key(&self, authorization: Option<&HeaderValue>) -> bool {
        let header = self.read_header(authorization);
        header.is_ok_and(|(_, header)| self.issuer.key(header.kid.as_deref()).is_none())
    }

    /// Uses only cached keys, because every request passes here, including a veto.
    pub(crate) fn verify(
        &self,
        authorization: Option<&HeaderValue>,
    ) -> Result<Account, LoginError> {
        let (token, header) = self.read_header(authorization)?;
        let key = self.issuer.key(header.kid.as_deref());
        let key = key.ok_or(LoginError::Invalid("the token's key is not among the provider's"))?;
        let is_for_algorithm = key.key.family() == header.alg.family()
            && key.algorithm.is_none_or(|it| it == header.alg.into());
        if !is_for_algorithm {
            return Err(LoginError::Invalid("the token's key is for another algorithm"));
        }

        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["aud", "exp", "iss", "sub"]);
        validation.set_issuer(&[&self.settings.issuer.name]);
        validation.set_audience(&[&self.settings.audience]);
        validation.leeway = CLOCK_SKEW_SECONDS;
        validation.validate_nbf = true;
        self.account(&jsonwebtoken::decode(token, &key.key, &validation)?.claims)
    }

    fn read_header<'a>(
        &self,
        authorization: Option<&'a HeaderValue>,
    ) -> Result<(&'a str, Header), LoginError> {
        let token = authorization.and_then(bearer_token).ok_or(LoginError::Invalid(
            "the request has no header `Authorization: Bearer JWT` of at most 8 KiB",
        ))?;
        let header = jsonwebtoken::decode_header(token)?;
        if !self.settings.algorithms.contains(&header.alg) {
            return Err(LoginError::Invalid("the token's algorithm is not in login.algorithms"));
        }
        Ok((token, header))
    }

    fn account(&self, claims: &Map<String, Value>) -> Result<Account, LoginError> {
        if claims.contains_key(EVENTS_CLAIM) || !claims.get("iss").is_some_and(Value::is_string) {
            return Err(LoginError::Invalid("the token is no ID token or access token"));
        }

        let subject = claims.get("sub").and_then(Value::as_str);
        let subject = subject.filter(|it| (1..=MAX_SUBJECT).contains(&it.len()));
        let subject = subject.ok_or(LoginError::Invalid("`sub` must have 1 to 255 bytes"))?;

        let wallets = match &self.settings.name_claim {
            None => derived_names(&self.settings.issuer.name, subject),
            Some(claim) => claims.get(claim).and_then(claimed_names).ok_or(LoginError::Invalid(
                "the claim of login.name_claim is not a wallet's name or a list of up to 8",
            ))?,
        };
        Ok(Account { subject: subject.to_owned(), wallets })
    }
}

/// One name for each type of key. An issuer has no zero byte, so the hash's input is unambiguous.
pub(crate) fn derived_names(issuer: &str, subject: &str) -> Vec<String> {
    let digest = Sha256::digest(format!("{issuer}\0{subject}"));
    let id = hex::encode(digest.split_at(ACCOUNT_ID_BYTES).0);
    let purposes = [Purpose::Ecdsa, Purpose::Ed25519, Purpose::Bip340];
    purposes.iter().map(|purpose| format!("{id}-{}", purpose.as_str())).collect()
}

fn claimed_names(claim: &Value) -> Option<Vec<String>> {
    let values = claim.as_array().map_or_else(|| std::slice::from_ref(claim), Vec::as_slice);
    let name = |value: &Value| value.as_str().filter(|it| is_valid_name(it)).map(str::to_owned);
    (values.len() <= MAX_NAMES).then(|| values.iter().map(name).collect())?
}

fn bearer_token(authorization: &HeaderValue) -> Option<&str> {
    let (scheme, token) = authorization.to_str().ok()?.split_once(' ')?;
    (scheme.eq_ignore_ascii_case("bearer") && token.len() <= MAX_TOKEN).then(|| token.trim())
}
