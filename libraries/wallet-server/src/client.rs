//! The client of `quorate-wallet-client`, with this crate's error type.

use std::io;
use std::sync::Arc;

use hyper::HeaderMap;
use quorate_core::party::remote::HttpPost;
use quorate_wallet_client::ConfigError;
use rustls::ClientConfig;

use crate::error::{Result, ServerError};

/// A [`quorate_wallet_client::HttpClient`], for a program that also runs a server. A device should
/// use that crate, which needs no database.
#[derive(Clone, Debug)]
pub struct HttpClient(quorate_wallet_client::HttpClient);

impl HttpClient {
    /// Creates a client for the server at `url`, trusting the system's CAs.
    ///
    /// # Errors
    /// [`ServerError::Config`] unless the URL is `https`, or `http` to this machine.
    pub fn new(url: &str) -> Result<Self> {
        Ok(Self(quorate_wallet_client::HttpClient::new(url)?))
    }

    /// Creates a client with its own TLS configuration, for example for a private CA.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn with_tls(url: &str, tls: Arc<ClientConfig>) -> Result<Self> {
        Ok(Self(quorate_wallet_client::HttpClient::with_tls(url, tls)?))
    }

    /// Sends `Authorization: Bearer <token>` with every request.
    ///
    /// # Errors
    /// [`ServerError::Config`] if the token has a control character.
    pub fn with_bearer_token(self, token: &str) -> Result<Self> {
        Ok(Self(self.0.with_bearer_token(token)?))
    }

    /// The headers of every request, for other kinds of login.
    pub const fn headers_mut(&mut self) -> &mut HeaderMap {
        self.0.headers_mut()
    }
}

impl HttpPost for HttpClient {
    fn now_ms(&self) -> u64 {
        self.0.now_ms()
    }

    async fn sleep(&mut self, duration_ms: u64) {
        self.0.sleep(duration_ms).await;
    }

    async fn post(
        &mut self,
        path: &str,
        body: &[u8],
        timeout_ms: u64,
    ) -> io::Result<(u16, Vec<u8>)> {
        self.0.post(path, body, timeout_ms).await
    }
}

impl From<ConfigError> for ServerError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error.0)
    }
}
