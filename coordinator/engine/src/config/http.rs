//! The table `[http]`: the listener of the HTTP API and the console.

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use hyper::http::uri::Authority;
use ipnet::IpNet;
use quorate_host::settings::Reader;
use quorate_policy::codec::is_identifier;

use super::{count, millis, read_listen};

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

/// Returns `None` if the table is absent, or invalid; problems are reported to the reader.
pub(super) fn read(reader: &mut Reader<'_>, base: &Path) -> Option<Http> {
    if !reader.has_table(TABLE) {
        return None;
    }

    let listen = read_listen(reader, TABLE, None);
    let tls = read_tls(reader, base);
    let is_plain = tls == Some(HttpTls::None);
    if is_plain && listen.is_some_and(|listen| !listen.ip().is_loopback()) {
        let message = "with http.tls = \"none\", http.listen must be a loopback address; other machines need \"files\" or \"proxy\"";
        reader.complain(TABLE, "listen", message);
    }
    if listen.is_some_and(|listen| listen.port() == 0) {
        reader.complain(TABLE, "listen", "http.listen needs a port other than 0");
    }

    let origin = read_origin(reader, listen, tls.as_ref());

    let console = reader.flag(TABLE, "console", true);
    let operators = list(reader, "operators", "a name of the policy", |name| {
        is_identifier(name).then(|| name.to_owned())
    });
    let cors_origins = list(
        reader,
        "cors_origins",
        "an origin such as \"https://app.example.com\"",
        Origin::parse,
    );

    let connections = count(reader, TABLE, "connections", 512, 4, 65_536);
    let client_timeout =
        millis(reader, (TABLE, "client_timeout"), Duration::from_secs(20), 100, 600_000);
    let idle = match tls {
        Some(HttpTls::Proxy(_)) => PROXY_IDLE,
        _ => client_timeout.unwrap_or(PROXY_IDLE),
    };
    let idle_timeout = millis(reader, (TABLE, "idle_timeout"), idle, 100, 7_200_000);

    Some(Http {
        listen: listen?,
        origin: origin?,
        tls: tls?,
        console: console?,
        operators,
        cors_origins,
        connections: connections?,
        client_timeout: client_timeout?,
        idle_timeout: idle_timeout?,
    })
}

/// Reads the origin, whose scheme must match the TLS mode. `listen` and `tls` are `None` if
/// invalid.
fn read_origin(
    reader: &mut Reader<'_>,
    listen: Option<SocketAddr>,
    tls: Option<&HttpTls>,
) -> Option<Origin> {
    let is_plain = tls == Some(&HttpTls::None);
    let local = format!("http://localhost:{}", listen.map_or(80, |listen| listen.port().max(1)));
    let default = if is_plain { Some(local.as_str()) } else { None };
    let text = reader.text(TABLE, "origin", default)?;
    if let Some(origin) = Origin::parse(&text)
        && (tls.is_none() || origin.is_https() != is_plain)
    {
        return Some(origin);
    }

    let like = default.unwrap_or("https://pay.example.com");
    let message =
        format!("with this http.tls, http.origin must be like \"{like}\", without a path");
    reader.complain(TABLE, "origin", message);
    None
}

fn read_tls(reader: &mut Reader<'_>, base: &Path) -> Option<HttpTls> {
    let choice = reader.choice(TABLE, "tls", &["files", "proxy", "none"]);
    let uses_files = choice.as_deref() == Some("files");
    let default_path = if uses_files { None } else { Some("") };
    let cert = reader.text(TABLE, "cert", default_path);
    let key = reader.text(TABLE, "key", default_path);
    let client_certificates = reader.flag(TABLE, "client_certificates", uses_files);
    let proxies =
        list(reader, "proxies", "an address, or a network such as \"10.0.0.0/24\"", |text| {
            text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
        });
    let choice = choice?;
    let cert = cert?;
    let key = key?;
    let client_certificates = client_certificates?;

    // Refuse options without effect: they would suggest a protection that does not exist.
    for (name, is_given, needs) in [
        ("cert", !cert.is_empty(), "files"),
        ("key", !key.is_empty(), "files"),
        ("client_certificates", client_certificates, "files"),
        ("proxies", !proxies.is_empty(), "proxy"),
    ] {
        if is_given && choice != needs {
            reader.complain(TABLE, name, format!("http.{name} needs http.tls = \"{needs}\""));
        }
    }
    if choice == "proxy" && proxies.is_empty() {
        reader.complain(
            TABLE,
            "proxies",
            "http.proxies must name the addresses that the proxy connects from",
        );
    }

    Some(match choice.as_str() {
        "files" => {
            HttpTls::Files { cert: base.join(cert), key: base.join(key), client_certificates }
        }
        "proxy" => HttpTls::Proxy(Proxies(proxies)),
        _ => HttpTls::None,
    })
}

fn list<T>(reader: &mut Reader<'_>, key: &str, what: &str, parse: fn(&str) -> Option<T>) -> Vec<T> {
    let mut items = Vec::new();
    for text in reader.texts(TABLE, key).unwrap_or_default() {
        match parse(&text) {
            Some(item) => items.push(item),
            None => reader.complain(TABLE, key, format!("http.{key}: {text:?} is not {what}")),
        }
    }
    items
}
