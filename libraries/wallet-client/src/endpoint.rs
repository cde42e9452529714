//! HTTP/1.1 requests to one base URL, over pooled sockets.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use http_body_util::{BodyExt as _, Limited};
use hyper::body::{Body, Bytes};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{HeaderMap, Request, Uri};
use quorate_core::party::remote::MAX_HTTP_BODY;
use quorate_io::pool::{self, Pool, RequestError, Socket};
use quorate_io::tcp::connect_any;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::lookup_host;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::ConfigError;

/// The content type of requests and replies.
pub const OCTET_STREAM: HeaderValue = HeaderValue::from_static("application/octet-stream");
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_IDLE_SOCKETS: usize = 64;

/// A base URL and the idle sockets to it. `B` is the body of a request.
pub struct Endpoint<B> {
    authority: Authority,
    pub(crate) host: String,
    base_url: String,
    pool: Pool<B>,
}

/// A request that got no complete response.
#[derive(Debug)]
pub enum PostError {
    /// No connection was made, so nothing was sent.
    Unreachable(io::Error),
    /// The connection broke, or the response was oversized.
    Broken(io::Error),
}

impl PostError {
    fn broken(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Broken(io::Error::other(error))
    }
}

impl From<RequestError> for PostError {
    fn from(error: RequestError) -> Self {
        let cause = pool::cause(&error);
        let kind = cause.downcast_ref().map_or(io::ErrorKind::Other, io::Error::kind);
        let cause = io::Error::new(kind, cause.to_string());
        if error.is_connect() { Self::Unreachable(cause) } else { Self::Broken(cause) }
    }
}

impl<B> fmt::Debug for Endpoint<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint").field("host", &self.host).finish_non_exhaustive()
    }
}

impl<B: Body<Data = Bytes, Error = Infallible> + Send + Unpin + 'static> Endpoint<B> {
    /// Checks `url`, and opens no socket.
    ///
    /// # Errors
    /// An invalid URL, or one that gives no privacy unless `allows_http`.
    pub fn new(
        url: &str,
        tls: Option<Arc<ClientConfig>>,
        allows_http: bool,
    ) -> Result<Self, ConfigError> {
        const INVALID: &str = "the URL is invalid; use https://HOST[:PORT][/PATH]";
        let uri: Uri = url.parse().map_err(|_| ConfigError(INVALID))?;
        let is_valid = |authority: &&Authority| {
            let has_valid_port = authority.port().is_some() || **authority == authority.host();
            has_valid_port && !authority.as_str().contains('@') && uri.query().is_none()
        };
        let authority = uri.authority().filter(is_valid).ok_or(ConfigError(INVALID))?;

        let host = authority.host().trim_matches(['[', ']']);
        let (tls, default_port) = match uri.scheme_str() {
            Some("https") => (Some(tls.map_or_else(system_tls, Ok)?.into()), 443),
            Some("http") if allows_http || is_loopback(host) => (None, 80),
            Some("http") => return Err(ConfigError("the URL gives no privacy; use https")),
            _ => return Err(ConfigError(INVALID)),
        };

        let scheme = if tls.is_some() { "https" } else { "http" };
        let port = authority.port_u16().unwrap_or(default_port);
        let server = Server { host: host.to_owned(), port, tls };
        Ok(Self {
            authority: authority.clone(),
            host: host.to_owned(),
            base_url: format!("{scheme}://{authority}{}", uri.path().trim_end_matches('/')),
            pool: pool::new(MAX_IDLE_SOCKETS, move || server.clone().connect()),
        })
    }

    /// Returns the error of a call that has missed its deadline.
    pub(crate) fn timed_out(&self, limit: Duration) -> io::Error {
        let message = format!("{}: no answer within {limit:?}", self.authority);
        io::Error::new(io::ErrorKind::TimedOut, message)
    }

    /// Returns the status and body of the response.
    ///
    /// # Errors
    /// [`PostError`].
    pub async fn post(
        &self,
        path: &str,
        headers: HeaderMap,
        body: B,
    ) -> Result<(u16, Vec<u8>), PostError> {
        let mut request = Request::post(format!("{}{path}", self.base_url))
            .header(HOST, self.authority.as_str())
            .header(CONTENT_TYPE, OCTET_STREAM)
            .body(body)
            .map_err(PostError::broken)?;
        request.headers_mut().extend(headers);

        let (head, body) = self.pool.request(request).await?.into_parts();
        let body = Limited::new(body, MAX_HTTP_BODY).collect().await.map_err(PostError::broken)?;
        Ok((head.status.as_u16(), body.to_bytes().into()))
    }
}

/// The host to which an [`Endpoint`] connects.
#[derive(Clone)]
struct Server {
    host: String,
    port: u16,
    tls: Option<TlsConnector>,
}

impl Server {
    async fn connect(self) -> io::Result<Socket> {
        let socket = async {
            let addresses = lookup_host((self.host.as_str(), self.port)).await?;
            let stream = connect_any(addresses.collect()).await?;
            let Some(tls) = &self.tls else { return Ok(Socket::new(stream)) };
            let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
            tls.connect(name, stream).await.map(Socket::new)
        };
        timeout(CONNECT_TIMEOUT, socket).await.map_err(|_| {
            let message =
                format!("{}:{}: no answer within {CONNECT_TIMEOUT:?}", self.host, self.port);
            io::Error::new(io::ErrorKind::TimedOut, message)
        })?
    }
}

/// Returns whether `host` is this machine.
fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}

/// A TLS configuration that trusts the system's CAs.
fn system_tls() -> Result<Arc<ClientConfig>, ConfigError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err(ConfigError("the system has no CA certificates; pass a TLS configuration"));
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder =
        builder.map_err(|_| ConfigError("no TLS version is enabled; pass a TLS configuration"))?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
}
