//! Checks a request's token under the provider's cached keys, and logs refusals.

use std::num::NonZeroU32;

use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use hyper::header::HeaderValue;

use crate::issuer::{Issuer, IssuerSettings};
use crate::token::{Account, LoginError, TokenRules};

/// The table `[login]`.
#[derive(Clone)]
pub(crate) struct LoginSettings {
    pub(crate) issuer: IssuerSettings,
    pub(crate) rules: TokenRules,
}

pub(crate) struct TokenVerifier {
    rules: TokenRules,
    pub(crate) issuer: Issuer,
    /// Per reason, so that a flood of malformed tokens cannot hide a wrong setting.
    log_rate: DefaultKeyedRateLimiter<&'static str>,
}

impl TokenVerifier {
    pub(crate) fn new(settings: LoginSettings) -> Self {
        let log_rate = RateLimiter::keyed(Quota::per_minute(NonZeroU32::MIN));
        Self { rules: settings.rules, issuer: Issuer::new(settings.issuer), log_rate }
    }

    /// Returns whether a fetch of the provider's keys could make the token valid.
    pub(crate) fn has_unknown_key(&self, authorization: Option<&HeaderValue>) -> bool {
        let header = authorization.and_then(|value| self.rules.read_header(value.as_bytes()).ok());
        header.is_some_and(|(_, header)| self.issuer.key(header.kid.as_deref()).is_none())
    }

    /// Uses only cached keys, because every request passes here, including a veto.
    pub(crate) fn verify(
        &self,
        authorization: Option<&HeaderValue>,
    ) -> Result<Account, LoginError> {
        let account = self.account(authorization.map(HeaderValue::as_bytes).unwrap_or_default());
        account.inspect_err(|LoginError(reason)| {
            if authorization.is_some() && self.log_rate.check_key(reason).is_ok() {
                tracing::info!(reason, "a token was refused; if no user can log in, check [login]");
            }
        })
    }

    fn account(&self, authorization: &[u8]) -> Result<Account, LoginError> {
        let (token, header) = self.rules.read_header(authorization)?;
        let key = self.issuer.key(header.kid.as_deref());
        let key = key.ok_or(LoginError("the token's key is not among the provider's"))?;
        self.rules.verify(token, &header, &key)
    }
}
