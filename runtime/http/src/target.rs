//! Validated target addresses from a configuration.

use core::{fmt, net::IpAddr};
use std::path::{Path, PathBuf};

use hyper::{
    Uri,
    http::uri::{Authority, PathAndQuery},
};
use quorate_host::settings::{Tables, value::Text};
use rustls::pki_types::ServerName;
use serde::Deserialize;

use super::CallError;
use super::proxy::{Proxy, with_proxy};

/// The longest address, in bytes.
const MAX_URL: usize = 2048;

/// A configuration error in a target.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TargetError {
    /// The address is invalid.
    #[error("{0}")]
    Address(&'static str),
    /// Certificates, their key or the password of a proxy cannot be read.
    #[error("{0}")]
    Certificates(String),
}

/// A host and port, with the CA that authenticates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    authority: Authority,
    pub(super) name: ServerName<'static>,
    pub(super) port: u16,
    pub(super) tls: bool,
    /// The CA file; `None` for the system's CAs.
    pub(super) ca: Option<PathBuf>,
    pub(super) proxy: Option<Box<Proxy>>,
}

impl Host {
    /// Reads `host` or `host:port`, to be reached over TLS. `port` is the default.
    ///
    /// # Errors
    /// [`TargetError::Address`].
    pub fn new(text: &str, port: u16, ca: Option<&Path>) -> Result<Self, TargetError> {
        const FORM: TargetError = TargetError::Address(
            "the host must be a name or an IP address, with a port from 1 to 65535 or without one",
        );
        if text.contains('@') {
            return Err(TargetError::Address(
                "a user name or password does not belong in the address",
            ));
        }

        let authority: Authority = text.parse().map_err(|_| FORM)?;
        let host = authority.host();
        let port = match authority.port_u16() {
            None if host == text => port,
            Some(port) if port > 0 => port,
            _ => return Err(FORM),
        };

        let name = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(name.to_owned()).map_err(|_| FORM)?;
        Ok(Self { authority, name, port, tls: true, ca: ca.map(Path::to_path_buf), proxy: None })
    }

    /// Returns the host and port, as they were configured.
    pub fn authority(&self) -> &str {
        self.authority.as_str()
    }

    /// Returns `host:port`, also if the port is the default.
    pub(super) fn host_and_port(&self) -> String {
        format!("{}:{}", self.authority.host(), self.port)
    }

    fn is_this_machine(&self) -> bool {
        match &self.name {
            ServerName::IpAddress(address) => IpAddr::from(*address).is_loopback(),
            name => name.to_str().eq_ignore_ascii_case("localhost"),
        }
    }
}

/// A configured URL: `https://`, or `http://` to this machine. It is displayed without its path,
/// which may contain a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Target {
    pub(super) host: Host,
    path: PathAndQuery,
}

#[derive(Deserialize)]
struct TargetKeys {
    url: Text,
    ca: Option<PathBuf>,
}

impl Target {
    /// Parses a URL without reading any file. `ca` is a PEM file with the server's CAs; without it,
    /// the system's CAs are used.
    ///
    /// # Errors
    /// [`TargetError::Address`].
    pub fn new(url: &str, ca: Option<&Path>) -> Result<Self, TargetError> {
        const FORM: TargetError = TargetError::Address(
            "the address must be like https://host:port/path, of at most 2048 ASCII characters, without spaces and without #",
        );
        let url = url.trim();
        if url.len() > MAX_URL || url.contains('#') || !url.is_ascii() {
            return Err(FORM);
        }

        let uri: Uri = url.parse().map_err(|_| FORM)?;
        let (tls, port) = match uri.scheme_str() {
            Some("https") => (true, 443),
            Some("http") => (false, 80),
            _ => return Err(FORM),
        };

        let mut host = Host::new(uri.authority().ok_or(FORM)?.as_str(), port, ca)?;
        host.tls = tls;
        if !tls && !host.is_this_machine() {
            return Err(TargetError::Address(
                "http:// is for this machine only (localhost, 127.0.0.1, [::1]); use https://",
            ));
        }

        let path = path_of(uri.path(), uri.query())?;
        Ok(Self { host, path })
    }

    /// Reads the keys `url`, `ca`, `proxy` and `proxy_auth_file` of a table.
    pub fn read(tables: &mut Tables<'_>, table: &str) -> Option<Self> {
        let proxy = Proxy::read(tables, table);
        let TargetKeys { url, ca } = tables.read(table)?;
        let target = Self::new(&url.0, tables.optional_path(ca).as_deref());
        tables.check(table, "url", target.and_then(|target| with_proxy(target, proxy)))
    }

    /// The same host, with segments added to the path.
    ///
    /// # Errors
    /// [`TargetError::Address`] for a segment that is not a plain name.
    pub fn below(&self, path: &str) -> Result<Self, TargetError> {
        let path = path.trim_matches('/');
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
        let named =
            |segment: &str| !matches!(segment, "" | "." | "..") && segment.bytes().all(plain);
        if path.len() > MAX_URL || !path.split('/').all(named) {
            return Err(TargetError::Address(
                "a path segment may contain only letters, digits and - _ . ~",
            ));
        }

        let path = format!("{}/{path}", self.path.path().trim_end_matches('/'));
        Ok(Self { host: self.host.clone(), path: path_of(&path, self.path.query())? })
    }

    /// Returns the host of the URL.
    pub const fn host(&self) -> &Host {
        &self.host
    }

    pub(super) fn uri(&self) -> Result<Uri, CallError> {
        Uri::builder()
            .scheme(self.scheme())
            .authority(self.host.authority.clone())
            .path_and_query(self.path.clone())
            .build()
            .map_err(|_| CallError::Header(":path".to_owned()))
    }

    const fn scheme(&self) -> &'static str {
        if self.host.tls { "https" } else { "http" }
    }
}

fn path_of(path: &str, query: Option<&str>) -> Result<PathAndQuery, TargetError> {
    let text = query.map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"));
    text.parse().map_err(|_| TargetError::Address("the path contains invalid characters"))
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme(), self.host.authority)
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Target({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_called_without_tls() {
        for url in [
            "http://localhost:8200",
            "http://127.0.0.1/a?b",
            "http://[::1]:9/",
            " https://siem.example/in ",
        ] {
            assert!(Target::new(url, None).is_ok(), "{url}");
        }
        for url in [
            "http://siem.example",
            "http://localhost.siem.example",
            "http://192.0.2.1",
            "http://localhost@siem.example",
            "https://user:word@siem.example",
            "https://siem.example:0",
            "https://siem.example:65536",
            "https://siem.example:",
            "https://siem.example/a b",
            "https://siem.example/#a",
            "file:///etc/hosts",
            "siem.example",
            "",
        ] {
            assert!(Target::new(url, None).is_err(), "{url}");
        }
    }

    #[test]
    fn added_segments_stay_below_and_paths_are_not_shown() {
        let target = Target::new("https://bao.example:8200/secret/?a=b", None).unwrap();
        let below = target.below("/v1/transit").unwrap();
        assert_eq!(below.path, "/secret/v1/transit?a=b");
        assert_eq!(format!("{below:?}"), "Target(https://bao.example:8200)");
        for path in ["..", "a/../b", "a//b", "a?b", "a%2fb", ""] {
            assert!(target.below(path).is_err(), "{path}");
        }
    }
}
