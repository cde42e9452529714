//! HTTP calls to other services: webhooks, risk gates, transit engines, collectors.
//!
//! A call goes only to the configured address. Redirects are not followed, only a configured proxy
//! is used, and nothing from an entry, request or response becomes part of a URL. Every call has a
//! timeout and a response size limit.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

mod dial;
pub mod large;
pub mod pem;
pub mod proxy;
mod target;

use core::{fmt, time::Duration};
use std::{io, sync::Arc, time::Instant};

use http_body_util::{BodyExt as _, Full};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
    header::{CONTENT_TYPE, HOST, HeaderName, HeaderValue, RETRY_AFTER, USER_AGENT},
};
use quorate_io::pool::{self, Pool, RequestError, Socket};
use zeroize::Zeroizing;

pub use self::dial::{Dialer, Identity, Stream};
pub use self::target::Host;
pub use self::target::{Target, TargetError};

/// The maximum size of a response's body, and of its head, in bytes.
pub const MAX_ANSWER: usize = 64 << 10;

/// The maximum number of idle connections kept for reuse.
const MAX_IDLE: usize = 8;

/// A failed call. The request may still have reached the server.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// A header is invalid. Retrying will not help.
    #[error("the header {0} contains invalid characters")]
    Header(String),
    /// No connection was made.
    #[error("cannot connect: {0}")]
    Connect(Arc<io::Error>),
    /// The server's certificate was rejected, or it does not support TLS.
    #[error("TLS failed: {0}; check the server's certificate and `ca`")]
    Tls(Arc<io::Error>),
    /// The connection broke, or the response was not HTTP.
    #[error("no valid HTTP response: {0}")]
    Broken(String),
    /// The answer is larger than the client's limit, by default [`MAX_ANSWER`].
    #[error("the response exceeds the size limit; check the URL and the server")]
    TooLarge,
    /// The complete response did not arrive in time.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
}

impl From<hyper::Error> for CallError {
    fn from(error: hyper::Error) -> Self {
        Self::Broken(error.to_string())
    }
}

impl From<RequestError> for CallError {
    fn from(error: RequestError) -> Self {
        let cause = pool::cause(&error);
        cause.downcast_ref().cloned().unwrap_or_else(|| Self::Broken(cause.to_string()))
    }
}

/// An HTTP response with any status.
#[non_exhaustive]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// The `Retry-After` header, if given in seconds.
    pub retry_after: Option<Duration>,
    /// The body; it may hold a key.
    pub body: Zeroizing<Vec<u8>>,
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answer").field("status", &self.status).finish_non_exhaustive()
    }
}

/// An HTTP client for one [`Target`]. Cheap to clone. Concurrent calls each use their own
/// connection, so the caller must limit their number.
#[derive(Clone, Debug)]
pub struct Caller(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    target: Target,
    timeout: Duration,
    max_answer: usize,
    pool: Pool<Full<Bytes>>,
}

impl Caller {
    /// Loads the CA certificates. `timeout` covers a whole call, from the DNS lookup to the last
    /// byte of the response.
    ///
    /// # Errors
    /// [`TargetError::Certificates`].
    pub fn new(target: Target, timeout: Duration) -> Result<Self, TargetError> {
        large::caller_with_limit(target, timeout, MAX_ANSWER)
    }

    /// Posts a body, as JSON unless the headers set another type. If a reused connection turns out
    /// to be dead, the body is resent, so it must be safe to deliver twice.
    ///
    /// # Errors
    /// [`CallError`] if there is no complete response.
    pub async fn post(&self, headers: &[(&str, &str)], body: Vec<u8>) -> Result<Answer, CallError> {
        self.post_to(&self.0.target, headers, body).await
    }

    /// Returns the address that it calls.
    #[must_use]
    pub fn target(&self) -> &Target {
        &self.0.target
    }

    async fn post_to(
        &self,
        target: &Target,
        headers: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Result<Answer, CallError> {
        let request = Self::request(target, headers, Bytes::from_owner(Zeroizing::new(body)))?;
        let timeout = self.0.timeout;
        tokio::time::timeout(timeout, self.exchange(request))
            .await
            .map_err(|_| CallError::TimedOut(timeout))?
    }

    async fn exchange(&self, request: Request<Full<Bytes>>) -> Result<Answer, CallError> {
        let started = Instant::now();
        loop {
            match self.0.pool.request(request.clone()).await {
                Ok(response) => return self.read(response).await,
                // The server or a firewall had dropped this connection while it was idle.
                Err(error) if pool::opened_at(&error).is_some_and(|at| at < started) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn request(
        target: &Target,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Request<Full<Bytes>>, CallError> {
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = hyper::Method::POST;
        *request.uri_mut() = target.uri()?;

        let ours = [
            (HOST.as_str(), target.host().authority()),
            (USER_AGENT.as_str(), "quorate"),
            (CONTENT_TYPE.as_str(), "application/json"),
        ];
        for (name, value) in ours.iter().chain(headers) {
            let wrong = || CallError::Header((*name).to_owned());
            let value = HeaderValue::from_str(value).map_err(|_| wrong())?;
            let name = HeaderName::try_from(*name).map_err(|_| wrong())?;
            request.headers_mut().insert(name, value);
        }
        Ok(request)
    }

    async fn read(&self, response: Response<Incoming>) -> Result<Answer, CallError> {
        let (head, mut incoming) = response.into_parts();
        // Allocate the default limit, because reallocation would leave copies of secrets behind.
        let mut body = Zeroizing::new(Vec::with_capacity(MAX_ANSWER));
        while let Some(frame) = incoming.frame().await {
            let data = frame?.into_data().unwrap_or_default();
            if body.len().saturating_add(data.len()) > self.0.max_answer {
                return Err(CallError::TooLarge);
            }
            body.extend_from_slice(&data);
        }

        let seconds = head.headers.get(RETRY_AFTER);
        let seconds = seconds.and_then(|value| value.to_str().ok()?.parse().ok());
        Ok(Answer {
            status: head.status.as_u16(),
            retry_after: seconds.map(Duration::from_secs),
            body,
        })
    }
}

/// Creates the pool of connections to a target's host.
fn pool_for(target: &Target, timeout: Duration) -> Result<Pool<Full<Bytes>>, TargetError> {
    let dialer = Arc::new(Dialer::new(target.host().clone(), None)?);
    Ok(pool::new(MAX_IDLE, move || {
        let dialer = Arc::clone(&dialer);
        async move {
            let stream = tokio::time::timeout(timeout, dialer.dial()).await;
            stream.map_err(|_| CallError::TimedOut(timeout))?.map(Socket::new)
        }
    }))
}
