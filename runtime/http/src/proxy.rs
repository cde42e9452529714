//! Forward proxies, through HTTP's `CONNECT` (RFC 9110, section 9.3.6).
//!
//! TLS runs through the tunnel to the target, so a proxy learns the host and port, and can read
//! or change nothing.

use std::{io, path::PathBuf};

use http_body_util::Empty;
use hyper::{
    Request, StatusCode,
    body::Bytes,
    client::conn::http1::Builder,
    header::{HOST, PROXY_AUTHORIZATION},
};
use hyper_util::rt::TokioIo;
use quorate_host::{secrets::read_basic_auth, settings::Tables};
use quorate_io::tcp::connect_any;
use serde::Deserialize;
use tokio::net::{TcpStream, lookup_host};
use zeroize::Zeroizing;

use super::{Host, MAX_ANSWER, Target, TargetError};

/// A configured proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proxy {
    host: Host,
    auth_file: Option<PathBuf>,
}

#[derive(Deserialize)]
struct ProxyKeys {
    #[serde(default)]
    proxy: String,
    proxy_auth_file: Option<PathBuf>,
}

impl Proxy {
    /// Reads the optional keys `proxy` and `proxy_auth_file` of a table, without accessing the file
    /// system.
    pub fn read(tables: &mut Tables<'_>, table: &str) -> Option<Self> {
        let ProxyKeys { proxy, proxy_auth_file } = tables.read(table)?;
        let auth_file = tables.optional_path(proxy_auth_file);
        if proxy.is_empty() {
            if auth_file.is_some() {
                tables.refuse(
                    table,
                    "proxy_auth_file",
                    format_args!("does nothing without {table}.proxy"),
                );
            }
            return None;
        }

        let authority = proxy.trim().trim_end_matches('/').strip_prefix("http://");
        let Some(host) = authority.and_then(|authority| Host::new(authority, 80, None).ok()) else {
            let rule =
                "must be like http://host:port; a user name and password go into proxy_auth_file";
            tables.refuse(table, "proxy", rule);
            return None;
        };
        Some(Self { host, auth_file })
    }

    /// Reads the value of the header `Proxy-Authorization`.
    pub(super) fn authorization(&self) -> Result<Option<Zeroizing<String>>, String> {
        self.auth_file.as_deref().map(read_basic_auth).transpose()
    }

    /// Opens a tunnel to a host, whose name the proxy resolves. The caller must apply a timeout.
    pub(super) async fn tunnel(&self, to: &Host) -> io::Result<TcpStream> {
        self.request_tunnel(to).await.map_err(|error| {
            io::Error::new(error.kind(), format!("proxy {}: {error}", self.host.authority()))
        })
    }

    async fn request_tunnel(&self, to: &Host) -> io::Result<TcpStream> {
        let destination = to.host_and_port();
        let mut request = Request::connect(&destination).header(HOST, &destination);
        // Read for each connection, so that a changed password needs no restart.
        if let Some(value) = self.authorization().map_err(io::Error::other)? {
            request = request.header(PROXY_AUTHORIZATION, value.as_str());
        }
        let request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;

        let addresses = lookup_host(self.host.host_and_port()).await?.collect();
        let stream = TokioIo::new(connect_any(addresses).await?);
        let handshake = Builder::new().max_buf_size(MAX_ANSWER).handshake(stream);
        let (mut sender, connection) = handshake.await.map_err(io::Error::other)?;

        // Polling the connection drives the request. It then returns the socket, which has become
        // the tunnel.
        let accepted = async {
            let response = sender.send_request(request).await.map_err(io::Error::other)?;
            check_status(response.status())
        };
        let released = async { Ok(connection.without_shutdown().await) };
        let ((), released) = tokio::try_join!(accepted, released)?;
        Ok(released.map_err(io::Error::other)?.io.into_inner())
    }
}

/// Returns a target that is reached through the proxy, if there is one.
///
/// # Errors
/// [`TargetError::Address`] for a target without TLS, whose calls must not leave this machine.
pub fn with_proxy(mut target: Target, proxy: Option<Proxy>) -> Result<Target, TargetError> {
    if proxy.is_some() && !target.host.tls {
        return Err(TargetError::Address(
            "only https:// addresses can use a proxy; remove `proxy` from this table",
        ));
    }
    target.host.proxy = proxy.map(Box::new);
    Ok(target)
}

fn check_status(status: StatusCode) -> io::Result<()> {
    let remedy = match status {
        _ if status.is_success() => return Ok(()),
        StatusCode::PROXY_AUTHENTICATION_REQUIRED | StatusCode::UNAUTHORIZED => {
            "check `proxy_auth_file`"
        }
        _ => "check that it allows and reaches this host and port",
    };
    Err(io::Error::other(format!("the tunnel was refused with {status}; {remedy}")))
}
