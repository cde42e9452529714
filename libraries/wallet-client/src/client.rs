//! A device's implementation of [`HttpPost`].

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, io};

use http_body_util::Full;
use hyper::HeaderMap;
use hyper::body::Bytes;
use hyper::header::{AUTHORIZATION, HeaderValue};
use quorate_core::party::remote::HttpPost;
use rustls::ClientConfig;
use tokio::time::timeout;

use crate::ConfigError;
use crate::endpoint::{Endpoint, PostError};

/// An HTTP/1.1 client for a [`RemoteTransport`](quorate_core::party::remote::RemoteTransport).
/// Clones share their sockets, but not their headers.
#[derive(Clone)]
pub struct HttpClient {
    endpoint: Arc<Endpoint<Full<Bytes>>>,
    headers: HeaderMap,
    started: Instant,
}

impl fmt::Debug for HttpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpClient").field("host", &self.endpoint.host).finish_non_exhaustive()
    }
}

impl HttpClient {
    /// Creates a client for the server at `url`, trusting the system's CAs.
    ///
    /// # Errors
    /// [`ConfigError`] unless the URL is `https`, or `http` to this machine.
    pub fn new(url: &str) -> Result<Self, ConfigError> {
        Endpoint::new(url, None, false).map(Self::from_endpoint)
    }

    /// Creates a client with its own TLS configuration, for example for a private CA.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn with_tls(url: &str, tls: Arc<ClientConfig>) -> Result<Self, ConfigError> {
        Endpoint::new(url, Some(tls), false).map(Self::from_endpoint)
    }

    /// Sends `Authorization: Bearer <token>` with every request.
    ///
    /// # Errors
    /// [`ConfigError`] if the token has a control character.
    pub fn with_bearer_token(mut self, token: &str) -> Result<Self, ConfigError> {
        let mut value = HeaderValue::try_from(format!("Bearer {token}"))
            .map_err(|_| ConfigError("the token has a control character; remove it"))?;
        value.set_sensitive(true);
        self.headers.insert(AUTHORIZATION, value);
        Ok(self)
    }

    /// The headers of every request, for other kinds of login.
    pub const fn headers_mut(&mut self) -> &mut HeaderMap {
        &mut self.headers
    }

    fn from_endpoint(endpoint: Endpoint<Full<Bytes>>) -> Self {
        Self { endpoint: Arc::new(endpoint), headers: HeaderMap::new(), started: Instant::now() }
    }
}

impl HttpPost for HttpClient {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    async fn sleep(&mut self, duration_ms: u64) {
        tokio::time::sleep(Duration::from_millis(duration_ms)).await;
    }

    async fn post(
        &mut self,
        path: &str,
        body: &[u8],
        timeout_ms: u64,
    ) -> io::Result<(u16, Vec<u8>)> {
        let response = self.endpoint.post(path, self.headers.clone(), body.to_vec().into());
        let limit = Duration::from_millis(timeout_ms);
        let response =
            timeout(limit, response).await.map_err(|_| self.endpoint.timed_out(limit))?;
        response.map_err(|(PostError::Unreachable(error) | PostError::Broken(error))| error)
    }
}
