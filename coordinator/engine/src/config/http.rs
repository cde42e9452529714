//! The table `[http]`: the listener of the HTTP API and the console.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use hyper::http::uri::Authority;
use ipnet::IpNet;
use quorate_host::settings::{
    Tables,
    value::{HOUR, Text, duration, integer, list, listen},
};
use quorate_policy::codec::is_identifier;
use serde::{Deserialize, Deserializer};

const TABLE: &str = "http";

/// The default idle timeout behind a proxy. The proxy must close an idle connection first, or it
/// may send a call on one that is being closed; Google's load balancers wait ten minutes.
const PROXY_IDLE: Duration = Duration::from_secs(11 * 60);

/// The listener of the HTTP API and the console.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Http {
    /// The listen address.
    pub listen: SocketAddr,
    /// The origin at which browsers and clients reach the listener.
    pub origin: Origin,
    /// The TLS mode.
    pub tls: HttpTls,
    /// Whether the console is served beside the API.
    pub console: bool,
    /// Names in the policy whose tokens may make operator calls.
    pub operators: Vec<String>,
    /// Other origins whose pages may call the API.
    pub cors_origins: Vec<Origin>,
    /// Open connections.
    pub connections: usize,
    /// Time allowed to a client for each of: handshake, headers, body, and reading a response.
    pub client_timeout: Duration,
    /// Time for which a connection stays open between calls.
    #[doc(hidden)]
    pub idle_timeout: Duration,
}

/// The TLS mode of the HTTP listener.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HttpTls {
    /// The coordinator terminates TLS itself.
    #[non_exhaustive]
    Files {
        /// The certificate chain of the origin, PEM.
        cert: PathBuf,
        /// Its private key; mode 0600.
        key: PathBuf,
        /// Whether clients are asked for a certificate of the cluster.
        client_certificates: bool,
    },
    /// A proxy terminates TLS.
    Proxy(Proxies),
    /// No TLS: the listener is on a loopback address.
    None,
}

/// The networks that proxies connect from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proxies(Vec<IpNet>);

impl Proxies {
    /// Returns whether an address belongs to a proxy.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address.to_canonical()))
    }
}

/// Scheme, host and port as a browser writes them. Plain HTTP is allowed only for the local
/// machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    text: String,
    authority: Authority,
}

impl Origin {
    fn parse(text: &str) -> Option<Self> {
        let text = text.strip_suffix('/').unwrap_or(text).to_ascii_lowercase();
        let (scheme, rest) = text.split_once("://")?;
        let usual_port = match scheme {
            "https" => ":443",
            "http" => ":80",
            _ => return None,
        };
        let rest = rest.strip_suffix(usual_port).unwrap_or(rest);
        let authority: Authority = rest.parse().ok()?;

        let host = authority.host();
        let is_plain =
            rest.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte));
        let has_good_port = host == rest || authority.port_u16().is_some_and(|port| port > 0);
        let is_protected = scheme == "https" || is_this_machine(host);
        if !is_plain || host.is_empty() || !has_good_port || !is_protected {
            return None;
        }
        Some(Self { text: format!("{scheme}://{rest}"), authority })
    }

    /// As in the header `Origin`: `https://pay.example.com`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The host without the port.
    #[must_use]
    pub fn host(&self) -> &str {
        self.authority.host()
    }

    /// The host, with the port unless it is the default.
    #[must_use]
    pub fn authority(&self) -> &str {
        self.authority.as_str()
    }

    /// Returns whether the origin uses TLS.
    #[must_use]
    pub fn is_https(&self) -> bool {
        self.text.starts_with("https:")
    }
}

/// Returns whether a host is the local machine regardless of DNS (RFC 6761, section 6.3).
#[must_use]
pub fn is_this_machine(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost"
        || host.ends_with(".localhost")
        || address.is_ok_and(|address| address.is_loopback())
}

/// The keys of the listener, apart from TLS.
#[derive(Deserialize)]
struct ListenerKeys {
    #[serde(deserialize_with = "listen")]
    listen: SocketAddr,
    origin: Option<Text>,
    console: Option<bool>,
    #[serde(default, deserialize_with = "operators")]
    operators: Vec<String>,
    #[serde(default, deserialize_with = "origins")]
    cors_origins: Vec<Origin>,
    #[serde(default = "default_connections", deserialize_with = "integer::<4, 65_536, _, _>")]
    connections: usize,
    #[serde(default, deserialize_with = "duration::<100, 600_000, _, _>")]
    client_timeout: Option<Duration>,
    #[serde(default, deserialize_with = "duration::<100, { 2 * HOUR }, _, _>")]
    idle_timeout: Option<Duration>,
}

#[derive(Deserialize)]
struct TlsKeys {
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
    client_certificates: Option<bool>,
    #[serde(default, deserialize_with = "networks")]
    proxies: Vec<IpNet>,
}

const fn default_connections() -> usize {
    512
}

fn operators<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    list(input, "names of the policy", |name| is_identifier(name).then(|| name.to_owned()))
}

fn origins<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Origin>, D::Error> {
    list(input, "origins such as \"https://app.example.com\"", Origin::parse)
}

fn networks<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<IpNet>, D::Error> {
    list(input, "addresses, or networks such as \"10.0.0.0/24\"", |text| {
        text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
    })
}

/// Returns `None` if the table is absent or invalid.
pub(super) fn read(tables: &mut Tables<'_>) -> Option<Http> {
    if !tables.has(TABLE) {
        return None;
    }

    let tls = read_tls(tables);
    let keys: ListenerKeys = tables.read(TABLE)?;
    let listen = keys.listen;
    if tls == Some(HttpTls::None) && !listen.ip().is_loopback() {
        let message = "with http.tls = \"none\", http.listen must be a loopback address; other machines need \"files\" or \"proxy\"";
        tables.complain(TABLE, "listen", message);
    }
    if listen.port() == 0 {
        tables.refuse(TABLE, "listen", "needs a port other than 0");
    }

    let origin = check_origin(tables, keys.origin, listen, tls.as_ref())?;
    let tls = tls?;
    let client_timeout = keys.client_timeout.unwrap_or(Duration::from_secs(20));
    let default_idle = if matches!(tls, HttpTls::Proxy(_)) { PROXY_IDLE } else { client_timeout };
    Some(Http {
        listen,
        origin,
        tls,
        console: keys.console.unwrap_or(true),
        operators: keys.operators,
        cors_origins: keys.cors_origins,
        connections: keys.connections,
        client_timeout,
        idle_timeout: keys.idle_timeout.unwrap_or(default_idle),
    })
}

/// Parses the origin, whose scheme must match the TLS mode. `tls` is `None` if it is invalid.
fn check_origin(
    tables: &mut Tables<'_>,
    text: Option<Text>,
    listen: SocketAddr,
    tls: Option<&HttpTls>,
) -> Option<Origin> {
    let is_plain = tls == Some(&HttpTls::None);
    if text.is_none() && !is_plain {
        tables.refuse(TABLE, "origin", "is missing");
        return None;
    }

    let local = format!("http://localhost:{}", listen.port().max(1));
    if let Some(origin) = Origin::parse(&Text::or(text, &local))
        && (tls.is_none() || origin.is_https() != is_plain)
    {
        return Some(origin);
    }

    let like = if is_plain { &local } else { "https://pay.example.com" };
    let message =
        format!("with this http.tls, http.origin must be like \"{like}\", without a path");
    tables.complain(TABLE, "origin", message);
    None
}

fn read_tls(tables: &mut Tables<'_>) -> Option<HttpTls> {
    let choice = tables.read_choice(TABLE, "tls", &["files", "proxy", "none"]);
    let TlsKeys { cert, key, client_certificates, proxies } = tables.read(TABLE)?;
    let choice = choice?;
    let [cert, key] = [cert, key].map(|path| tables.optional_path(path));
    let client_certificates = client_certificates.unwrap_or(choice == "files");

    // Refuse options without effect: they would suggest a protection that does not exist.
    for (name, is_given, needs) in [
        ("cert", cert.is_some(), "files"),
        ("key", key.is_some(), "files"),
        ("client_certificates", client_certificates, "files"),
        ("proxies", !proxies.is_empty(), "proxy"),
    ] {
        if is_given && choice != needs {
            tables.refuse(TABLE, name, format_args!("needs http.tls = \"{needs}\""));
        }
    }

    match choice {
        "files" => {
            for (name, _) in
                [("cert", &cert), ("key", &key)].iter().filter(|(_, path)| path.is_none())
            {
                tables.refuse(TABLE, name, "is missing");
            }
            Some(HttpTls::Files { cert: cert?, key: key?, client_certificates })
        }
        "proxy" => {
            if proxies.is_empty() {
                tables.refuse(
                    TABLE,
                    "proxies",
                    "must name the addresses that the proxy connects from",
                );
            }
            Some(HttpTls::Proxy(Proxies(proxies)))
        }
        _ => Some(HttpTls::None),
    }
}
