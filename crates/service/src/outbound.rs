//! Calls to other services: webhooks, risk gates, transit engines, collectors.
//!
//! A call goes to the address that a configuration names and nowhere else: no redirect is followed, no proxy is used, and nothing in
//! an entry, a request or an answer becomes part of an address. It has a deadline, and its answer a size.

mod dial;
mod target;

use core::{fmt, time::Duration};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use http_body_util::{BodyExt as _, Full};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
    client::conn::http1::{Builder, SendRequest},
    header::{CONTENT_TYPE, HOST, HeaderName, HeaderValue, RETRY_AFTER, USER_AGENT},
};
use hyper_util::rt::TokioIo;
use tokio::task::AbortHandle;
use zeroize::Zeroizing;

pub(crate) use self::dial::{Dialer, Identity, Stream};
pub(crate) use self::target::Host;
pub use self::target::{Target, TargetError};

/// The largest body of an answer, and the largest head, in bytes.
pub const MAX_ANSWER: usize = 64 << 10;

/// Connections that are kept for later calls.
const KEPT: usize = 8;

/// Why a call has no answer. It may have arrived all the same.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// A header of the call cannot be sent; the same call will fail again.
    #[error("the header {0} holds what a header cannot")]
    Header(String),
    /// No connection was made.
    #[error("cannot connect: {0}")]
    Connect(std::io::Error),
    /// The other side is not who the configuration says, or does not speak TLS.
    #[error("TLS failed: {0}; look at the other side's certificate, and at `ca`")]
    Tls(std::io::Error),
    /// The connection broke, or what came was not HTTP.
    #[error("no answer in HTTP: {0}")]
    Broken(String),
    /// The answer is larger than [`MAX_ANSWER`].
    #[error("the answer has more than {MAX_ANSWER} bytes")]
    TooLarge,
    /// The whole answer was not there in time.
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
}

impl From<hyper::Error> for CallError {
    fn from(error: hyper::Error) -> Self {
        Self::Broken(error.to_string())
    }
}

/// What the other service said, whatever its status.
#[non_exhaustive]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// How long it wants to be left alone, if it said so in seconds.
    pub retry_after: Option<Duration>,
    /// The body; it may hold a key.
    pub body: Zeroizing<Vec<u8>>,
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Answer").field("status", &self.status).finish_non_exhaustive()
    }
}

/// Calls one [`Target`]; cheap to clone. Calls run side by side, each on a connection of its own: whoever calls bounds their number.
#[derive(Clone, Debug)]
pub struct Caller(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    target: Target,
    dialer: Dialer,
    timeout: Duration,
    kept: Mutex<Vec<Connection>>,
}

/// Closed when dropped, so that a call that is given up leaves nothing behind.
#[derive(Debug)]
struct Connection {
    sender: SendRequest<Full<Bytes>>,
    driver: AbortHandle,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Caller {
    /// Reads the authority's certificates. `timeout` is for a whole call, from finding the host to the last byte of the answer.
    ///
    /// # Errors
    /// [`TargetError::Certificates`].
    pub fn new(target: Target, timeout: Duration) -> Result<Self, TargetError> {
        let dialer = Dialer::new(target.host().clone(), None)?;
        Ok(Self(Arc::new(Shared { target, dialer, timeout, kept: Mutex::default() })))
    }

    /// Posts a body, as JSON unless the headers name another type. If a kept connection turns out to be dead the body is sent again,
    /// so it must be one that may arrive twice.
    ///
    /// # Errors
    /// [`CallError`] if there is no whole answer.
    pub async fn post(&self, headers: &[(&str, &str)], body: Vec<u8>) -> Result<Answer, CallError> {
        let body = Bytes::from_owner(Zeroizing::new(body));
        let timeout = self.0.timeout;
        tokio::time::timeout(timeout, self.exchange(headers, body))
            .await
            .map_err(|_| CallError::TimedOut(timeout))?
    }

    async fn exchange(&self, headers: &[(&str, &str)], body: Bytes) -> Result<Answer, CallError> {
        let request = self.request(headers, body)?;
        let kept = self.kept().pop();
        if let Some(mut connection) = kept
            && let Ok(response) = connection.send(request.clone()).await
        {
            return self.finish(connection, response).await;
        }
        let mut connection = self.connect().await?;
        let response = connection.send(request).await?;
        self.finish(connection, response).await
    }

    fn request(
        &self,
        headers: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Request<Full<Bytes>>, CallError> {
        let target = &self.0.target;
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = hyper::Method::POST;
        *request.uri_mut() = target.path().clone().into();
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

    async fn connect(&self) -> Result<Connection, CallError> {
        let stream = TokioIo::new(self.0.dialer.dial().await?);
        let mut builder = Builder::new();
        let (sender, driver) = builder.max_buf_size(MAX_ANSWER).handshake(stream).await?;
        let driver = tokio::spawn(driver).abort_handle();
        Ok(Connection { sender, driver })
    }

    async fn finish(
        &self,
        connection: Connection,
        response: Response<Incoming>,
    ) -> Result<Answer, CallError> {
        let (head, mut incoming) = response.into_parts();
        // Never grown, which would leave copies behind.
        let mut body = Zeroizing::new(Vec::with_capacity(MAX_ANSWER));
        while let Some(frame) = incoming.frame().await {
            let data = frame?.into_data().unwrap_or_default();
            if body.len().saturating_add(data.len()) > MAX_ANSWER {
                return Err(CallError::TooLarge);
            }
            body.extend_from_slice(&data);
        }
        let mut kept = self.kept();
        if kept.len() < KEPT {
            kept.push(connection);
        }
        let seconds = head.headers.get(RETRY_AFTER);
        let seconds = seconds.and_then(|value| value.to_str().ok()?.parse().ok());
        Ok(Answer {
            status: head.status.as_u16(),
            retry_after: seconds.map(Duration::from_secs),
            body,
        })
    }

    fn kept(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.0.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection {
    async fn send(&mut self, request: Request<Full<Bytes>>) -> hyper::Result<Response<Incoming>> {
        self.sender.ready().await?;
        self.sender.send_request(request).await
    }
}
