//! The routes for devices and web pages.

use std::sync::Arc;

use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_MAX_AGE, AUTHORIZATION, HeaderValue, ORIGIN, VARY,
};
use hyper::{Method, StatusCode};
use quorate_core::party::PartyError;
use quorate_wallet_server::{ServerError, Storage, WalletServer};
use serde_json::{Value, json};

use crate::backend::ConfiguredBackend;
use crate::config::WALLETS_PATH;
use crate::http::{Request, Response, response};
use crate::token::{Account, LoginError};

const JSON: &str = "application/json";

#[derive(Clone)]
pub(crate) struct Routes {
    pub(crate) server: WalletServer<ConfiguredBackend>,
    pub(crate) backend: ConfiguredBackend,
    pub(crate) storage: Storage,
    pub(crate) origins: Arc<[String]>,
}

#[derive(Debug, thiserror::Error)]
enum RouteError {
    #[error("{0}; sign in again")]
    Login(LoginError),
    #[error("the wallet belongs to another account; use a name from /v1/account")]
    OtherAccount,
    #[error("no such route; a device's URL ends with {WALLETS_PATH}")]
    NotFound,
    #[error("the wallet is frozen after a restore; contact the operator")]
    Frozen,
    #[error("too many requests; retry later")]
    RateLimited,
    #[error("the token's key was not available from the login provider; retry")]
    KeyUnavailable,
    #[error("the server cannot read the wallet; retry later")]
    Storage,
}

impl RouteError {
    fn response(&self) -> Response {
        let (status, code) = match self {
            Self::Login(_) | Self::OtherAccount => (StatusCode::UNAUTHORIZED, "login-required"),
            Self::NotFound => (StatusCode::NOT_FOUND, "not-found"),
            Self::Frozen => (StatusCode::LOCKED, "frozen"),
            Self::RateLimited => (StatusCode::TOO_MANY_REQUESTS, "rate-limited"),
            Self::KeyUnavailable | Self::Storage => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable")
            }
        };
        let body = json!({"error": {"code": code, "message": self.to_string()}});
        response(status, JSON, body.to_string())
    }
}

impl Routes {
    pub(crate) async fn handle(self, request: Request) -> Response {
        let is_listed = |origin: &&HeaderValue| self.origins.iter().any(|it| it == *origin);
        let origin = request.headers().get(ORIGIN).filter(is_listed).cloned();
        let is_preflight = request.method() == Method::OPTIONS;

        let mut response = self.route(request).await.unwrap_or_else(|error| error.response());
        self.backend.metrics.responses.count(response.status().as_u16() / 100);

        let headers = response.headers_mut();
        headers.insert(VARY, HeaderValue::from_static("origin"));
        if origin.is_some() && is_preflight {
            let allowed = [
                (ACCESS_CONTROL_ALLOW_METHODS, "GET, POST"),
                (ACCESS_CONTROL_ALLOW_HEADERS, "authorization, content-type"),
                (ACCESS_CONTROL_MAX_AGE, "7200"),
            ];
            headers.extend(allowed.map(|(name, value)| (name, HeaderValue::from_static(value))));
        }
        headers.extend(origin.map(|origin| (ACCESS_CONTROL_ALLOW_ORIGIN, origin)));
        response
    }

    async fn route(&self, request: Request) -> Result<Response, RouteError> {
        let (method, path) = (request.method().clone(), request.uri().path().to_owned());
        let authorization = request.headers().get(AUTHORIZATION).cloned();
        let authorization = authorization.as_ref();

        let body = match (method, path.split('/').collect::<Vec<_>>().as_slice()) {
            (Method::POST, ["", "v1", "wallets", _, _]) => {
                return self.serve_device(request, authorization).await;
            }
            (Method::GET, ["", "v1", "account"]) => {
                json!({"wallets": self.account(authorization).await?.wallets})
            }
            (Method::GET, ["", "v1", "limits", wallet]) => {
                json!({"limits": self.limits(&self.account(authorization).await?, wallet).await?})
            }
            (Method::GET, ["", "health"]) | (Method::OPTIONS, _) => json!({}),
            _ => return Err(RouteError::NotFound),
        };
        Ok(response(StatusCode::OK, JSON, body.to_string()))
    }

    /// The library answers first, from cached keys. A veto needs no login and is never refused for
    /// one, so only other requests can wait for the provider.
    async fn serve_device(
        &self,
        request: Request,
        authorization: Option<&HeaderValue>,
    ) -> Result<Response, RouteError> {
        let tokens = &self.backend.tokens;
        let was_key_unknown = tokens.has_unknown_key(authorization);
        let response = self.server.handle(request).await;
        if response.status() != StatusCode::UNAUTHORIZED || !was_key_unknown {
            return Ok(response);
        }

        match self.account(authorization).await {
            // The body is consumed, but a device repeats a request that gets 503.
            Ok(_) | Err(RouteError::KeyUnavailable) => Err(RouteError::KeyUnavailable),
            Err(_) => Ok(response),
        }
    }

    /// Checks a token, and fetches the provider's keys if it has an unknown one.
    async fn account(&self, authorization: Option<&HeaderValue>) -> Result<Account, RouteError> {
        let tokens = &self.backend.tokens;
        if tokens.has_unknown_key(authorization) && !tokens.issuer.refresh().await {
            return Err(RouteError::KeyUnavailable);
        }
        tokens.verify(authorization).map_err(RouteError::Login)
    }

    async fn limits(&self, account: &Account, wallet: &str) -> Result<Vec<Value>, RouteError> {
        if !account.owns(wallet) {
            return Err(RouteError::OtherAccount);
        }
        let allowed = self.backend.rates.reads.check_key(&wallet.to_owned());
        allowed.map_err(|_| RouteError::RateLimited)?;

        let mut limits = Vec::new();
        for limit in self.backend.reviewer.limits().iter().filter(|limit| limit.is_in_force()) {
            let read = self.storage.remaining_limit(wallet, &limit.counter, limit.amount).await;
            let remaining = match read {
                Ok(remaining) => remaining,
                Err(ServerError::Party(PartyError::UnknownKey(_))) => limit.amount,
                Err(ServerError::Frozen) => return Err(RouteError::Frozen),
                Err(error) => {
                    tracing::warn!(wallet, %error, "cannot read a limit; check the databases");
                    return Err(RouteError::Storage);
                }
            };
            limits.push(json!({
                "chain": limit.chain,
                "asset": limit.asset,
                "symbol": limit.symbol,
                "decimals": limit.decimals,
                "amount": limit.amount.to_string(),
                "window": limit.window,
                "window_seconds": limit.window_ms / 1000,
                "remaining": remaining.to_string(),
            }));
        }
        Ok(limits)
    }
}
