//! Parses a connection string in either of libpq's forms: a URL, or `key=value` pairs.
//!
//! The driver knows only some of libpq's TLS parameters, so they are all read here. It parses the
//! rest and refuses unknown ones, so no parameter is ignored. Errors never quote a value that could
//! be a password.

use std::{net::IpAddr, path::PathBuf};

use tokio_postgres::{Config, config::Host};
use zeroize::Zeroizing;

use super::{TlsRules, describe};

/// The value of `sslmode`, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The source of the trusted certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Roots {
    File(PathBuf),
    System,
}

/// The parameters of a connection string that the driver does not know, or reads unlike libpq.
#[derive(Debug)]
pub(super) struct Parameters {
    pub(super) rules: TlsRules,
    pub(super) mode: Option<Mode>,
    pub(super) roots: Option<Roots>,
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
    keepalives_count: u32,
    last_lengths: ListLengths,
}

/// The number of entries in the last parameter of each list, if there is one.
#[derive(Debug, Default)]
struct ListLengths {
    host: Option<usize>,
    hostaddr: Option<usize>,
    port: Option<usize>,
}

/// The driver appends a parameter's entries to the earlier ones. In libpq, they replace them.
fn last_entries<T>(all: &[T], length: Option<usize>) -> &[T] {
    let replaced = length.map_or(0, |length| all.len().saturating_sub(length));
    all.get(replaced..).unwrap_or_default()
}

impl Parameters {
    pub(super) fn hosts<'c>(&self, config: &'c Config) -> &'c [Host] {
        last_entries(config.get_hosts(), self.last_lengths.host)
    }

    pub(super) fn addresses<'c>(&self, config: &'c Config) -> &'c [IpAddr] {
        last_entries(config.get_hostaddrs(), self.last_lengths.hostaddr)
    }

    pub(super) fn ports<'c>(&self, config: &'c Config) -> &'c [u16] {
        last_entries(config.get_ports(), self.last_lengths.port)
    }

    /// Reads a parameter. Returns `false` if it is left to the driver.
    fn read(&mut self, key: &str, value: &str) -> Result<bool, String> {
        let path = || (!value.is_empty()).then(|| PathBuf::from(value));
        match (key, value) {
            ("sslmode", "disable") => self.mode = Some(Mode::Disable),
            ("sslmode", "allow" | "prefer") => self.mode = Some(Mode::Prefer),
            ("sslmode", "require") => self.mode = Some(Mode::Require),
            ("sslmode", "verify-ca") => self.mode = Some(Mode::VerifyCa),
            ("sslmode", "verify-full") => self.mode = Some(Mode::VerifyFull),
            ("sslmode", _) => {
                return Err("sslmode must be one of: disable, allow, prefer, require, verify-ca, verify-full".to_owned());
            }
            ("sslrootcert", "system") => self.roots = Some(Roots::System),
            ("sslrootcert", _) => self.roots = path().map(Roots::File),
            ("sslcert", _) => self.cert = path(),
            ("sslkey", _) => self.key = path(),
            // A service always connects to a writable primary, and never uses GSSAPI.
            ("target_session_attrs", "any" | "primary" | "read-write")
            | ("gssencmode", "disable" | "prefer") => {}
            // Released wallet servers accepted this value, and ignored it.
            ("target_session_attrs", "read-only") if self.rules == TlsRules::WalletServer => {}
            ("target_session_attrs", _) => {
                return Err("target_session_attrs must be primary, read-write or any, because the service writes".to_owned());
            }
            ("keepalives_count", _) => {
                self.keepalives_count =
                    value.parse().map_err(|_| "keepalives_count must be a number")?;
            }
            _ => {
                let length = Some(value.split(',').count());
                match key {
                    "host" => self.last_lengths.host = length,
                    "hostaddr" => self.last_lengths.hostaddr = length,
                    "port" => self.last_lengths.port = length,
                    _ => {}
                }
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn check(&self) -> Result<(), String> {
        // Anyone can get a certificate from a public CA, so only the host name identifies the server.
        if self.roots == Some(Roots::System) && self.mode.is_some_and(|it| it < Mode::VerifyFull) {
            return Err("sslrootcert=system needs sslmode=verify-full".to_owned());
        }
        if self.cert.is_some() != self.key.is_some() {
            return Err("sslcert and sslkey must be given together".to_owned());
        }
        Ok(())
    }
}

/// Returns the driver's settings and the other parameters. It reads no file.
pub(super) fn parse(text: &str, rules: TlsRules) -> Result<(Config, Parameters), String> {
    let mut parameters = Parameters {
        rules,
        mode: None,
        roots: None,
        cert: None,
        key: None,
        keepalives_count: 0,
        last_lengths: ListLengths::default(),
    };
    let mut rest = Zeroizing::new(String::with_capacity(text.len().saturating_add(1)));
    if text.starts_with("postgres://") || text.starts_with("postgresql://") {
        split_url(text, &mut parameters, &mut rest)?;
    } else {
        split_pairs(text, &mut parameters, &mut rest)?;
    }
    parameters.check()?;

    let mut config: Config = rest.parse().map_err(|error| describe(&error))?;
    // Zero selects the system's default.
    if parameters.keepalives_count > 0 {
        config.keepalives_retries(parameters.keepalives_count);
    }
    Ok((config, parameters))
}

/// Reads a URL's TLS parameters, and copies everything else to `rest`.
fn split_url(url: &str, parameters: &mut Parameters, rest: &mut String) -> Result<(), String> {
    // As in the driver, the credentials end at the first `@` and may contain a `?`.
    let (credentials, location) = url.split_at(url.find('@').unwrap_or_default());
    // libpq leaves an `@` in the query alone. The driver would take the host from the text after it,
    // and send the parameters before it to that host as the user name.
    let early_query = credentials.split_once('?').map_or("", |(_, query)| query);
    let mut keys = early_query.split('&').filter_map(|pair| Some(pair.split_once('=')?.0));
    if keys.any(|key| {
        let names = "user password dbname host hostaddr port options application_name";
        key.starts_with("ssl") || names.split(' ').any(|name| name == key)
    }) {
        return Err("the URL has an `@` in its parameters; write it as %40".to_owned());
    }
    let (location, query) = location.split_once('?').unwrap_or((location, ""));
    rest.extend([credentials, location, "?"]);
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        // Unlike in a form, `+` is not a space.
        let escaped = Zeroizing::new(pair.replace('+', "%2B"));
        let (key, value) = form_urlencoded::parse(escaped.as_bytes()).next().unwrap_or_default();
        if parameters.read(&key, &Zeroizing::new(value.into_owned()))? {
            continue;
        }

        if key == "host" {
            // In a URL, the driver would take a list for one name.
            let list = pair.replace("%2C", ",").replace("%2c", ",");
            rest.extend([&list.replace(',', "&host="), "&"]);
        } else {
            rest.extend([pair, "&"]);
        }
    }
    Ok(())
}

/// Reads the TLS parameters among `key=value` pairs, and copies the other pairs to `rest`.
fn split_pairs(
    mut text: &str,
    parameters: &mut Parameters,
    rest: &mut String,
) -> Result<(), String> {
    let malformed = || "expected postgres://USER:PASSWORD@HOST/NAME, or key=value pairs".to_owned();
    let is_name = |key: &str| {
        !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
    };
    while !text.trim_start().is_empty() {
        let (key, after) = text.split_once('=').ok_or_else(malformed)?;
        let key = Some(key.trim()).filter(|key| is_name(key)).ok_or_else(malformed)?;
        let (value, after) = take_value(after.trim_start()).ok_or_else(malformed)?;
        if !parameters.read(key, &value)? {
            rest.push_str(text.strip_suffix(after).unwrap_or_default());
        }
        text = after;
    }
    Ok(())
}

/// Returns the value at the start of `text`, without quotes and escapes, and the text after it.
fn take_value(text: &str) -> Option<(Zeroizing<String>, &str)> {
    let quoted = text.strip_prefix('\'');
    let mut letters = quoted.unwrap_or(text).chars();
    let mut value = Zeroizing::new(String::new());
    loop {
        match letters.next() {
            Some('\\') => value.extend(letters.next()),
            Some('\'') if quoted.is_some() => break,
            Some(letter) if quoted.is_some() || !letter.is_whitespace() => value.push(letter),
            None if quoted.is_some() => return None,
            _ => break,
        }
    }
    Some((value, letters.as_str()))
}
