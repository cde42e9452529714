//! The table `[endpoint.NAME]`. Its URL and header are secrets, so logs show only the name.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use quorate_host::{
    secrets::{read_basic_auth, read_secret_line},
    settings::{
        Tables,
        value::{integer, optional},
    },
};
use quorate_http::{
    Target,
    proxy::{Proxy, with_proxy},
};
use quorate_policy::chain::Chain;
use serde::{Deserialize, Deserializer};
use zeroize::Zeroizing;

use super::defaults::{ChainDefaults, MAX_CALLS_PER_SECOND};

/// A part of a URL or header with this many characters is assumed to be a key.
const MIN_KEY_LENGTH: usize = 12;

/// The address and credentials of an RPC endpoint.
pub struct EndpointSettings {
    pub(crate) name: String,
    pub(crate) target: Target,
    /// Its secrets.
    pub credentials: Arc<Credentials>,
    /// `None` for the chain's default.
    pub calls_per_second: Option<u32>,
}

/// The name and the secret value of an HTTP header.
type SecretHeader = (String, Zeroizing<String>);

/// The secrets of an endpoint.
pub struct Credentials {
    url: Zeroizing<String>,
    header: Mutex<Option<Arc<SecretHeader>>>,
    basic_auth_file: Option<PathBuf>,
}

impl std::fmt::Debug for EndpointSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "EndpointSettings({})", self.name)
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct EndpointKeys {
    #[serde(deserialize_with = "optional")]
    url: Option<String>,
    url_file: Option<PathBuf>,
    ca: Option<PathBuf>,
    basic_auth_file: Option<PathBuf>,
    #[serde(deserialize_with = "optional")]
    header: Option<String>,
    header_file: Option<PathBuf>,
    #[serde(deserialize_with = "rate")]
    calls_per_second: Option<u32>,
}

fn rate<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u32>, D::Error> {
    integer::<1, { MAX_CALLS_PER_SECOND as u64 }, _, _>(input).map(Some)
}

impl EndpointSettings {
    /// Takes a URL from a command line. No flag sets its rate, so only refusals limit it.
    pub(super) fn from_url(name: String, url: &str) -> Result<Self, String> {
        let url = Zeroizing::new(url.to_owned());
        let credentials = Credentials { url, header: Mutex::default(), basic_auth_file: None };
        Ok(Self {
            calls_per_second: Some(MAX_CALLS_PER_SECOND),
            ..Self::new(name, credentials, None)?
        })
    }

    fn new(name: String, credentials: Credentials, ca: Option<&Path>) -> Result<Self, String> {
        let target = Target::new(&credentials.url, ca).map_err(|error| error.to_string())?;
        Ok(Self { name, target, credentials: Arc::new(credentials), calls_per_second: None })
    }

    /// Returns whether it is on this machine, the only one to which `http://` may lead.
    pub(super) fn is_local(&self) -> bool {
        self.credentials.url.starts_with("http://")
    }

    /// Returns the most calls a second.
    pub fn call_ceiling(&self, chain: Chain) -> u32 {
        let defaults = ChainDefaults::of(chain);
        let default = if self.is_local() {
            defaults.local_calls_per_second
        } else {
            defaults.calls_per_second
        };
        self.calls_per_second.unwrap_or(default)
    }

    pub(super) fn read(tables: &mut Tables<'_>, name: String) -> Option<Self> {
        let table = format!("endpoint.{name}");
        let proxy = Proxy::read(tables, &table);
        let keys: EndpointKeys = tables.read(&table)?;
        let EndpointKeys { url, header, calls_per_second, .. } = keys;
        let [url_file, ca, basic_auth_file, header_file] =
            [keys.url_file, keys.ca, keys.basic_auth_file, keys.header_file]
                .map(|path| tables.optional_path(path));

        let read = || {
            let url = match (url, url_file) {
                (Some(url), None) => Zeroizing::new(url),
                (None, Some(file)) => read_secret_line(&file)?,
                _ => return Err("set either url or url_file".to_owned()),
            };
            let header = match (&basic_auth_file, header, header_file) {
                (None, None, None) => None,
                (Some(file), None, None) => Some(basic_auth(file)?),
                (None, Some(name), Some(file)) => {
                    Some((header_name(name)?, read_secret_line(&file)?))
                }
                _ => return Err("set either basic_auth_file, or header and header_file".to_owned()),
            };

            let credentials =
                Credentials { url, header: Mutex::new(header.map(Arc::new)), basic_auth_file };
            let settings = Self::new(name, credentials, ca.as_deref())?;
            let target = with_proxy(settings.target, proxy).map_err(|error| error.to_string())?;
            Ok(Self { target, calls_per_second, ..settings })
        };

        read().map_err(|error| tables.complain(&table, "url", format!("{table}: {error}"))).ok()
    }
}

impl Credentials {
    pub(crate) fn header(&self) -> Option<Arc<SecretHeader>> {
        self.header.lock().clone()
    }

    /// Reads `basic_auth_file` again and returns the header. An unusable file changes nothing.
    pub(crate) fn reload(&self) -> Option<Arc<SecretHeader>> {
        if let Some(Ok(header)) = self.basic_auth_file.as_deref().map(basic_auth) {
            *self.header.lock() = Some(Arc::new(header));
        }
        self.header()
    }

    /// Removes everything that looks like one of these secrets from a text.
    pub fn redact(&self, text: &str) -> String {
        let header = self.header();
        let secrets = [&self.url].into_iter().chain(header.as_deref().map(|(_, value)| value));
        let parts = secrets.flat_map(|secret| secret.split(['/', '.', ':', '?', '&', '=', ' ']));
        let keys = parts.filter(|part| part.len() >= MIN_KEY_LENGTH);
        keys.fold(text.to_owned(), |text, key| text.replace(key, "(withheld)"))
    }
}

fn basic_auth(file: &Path) -> Result<SecretHeader, String> {
    Ok(("authorization".to_owned(), read_basic_auth(file)?))
}

fn header_name(name: String) -> Result<String, String> {
    match hyper::header::HeaderName::try_from(name.as_str()) {
        Ok(_) => Ok(name),
        Err(_) => Err("header must be a header name, such as \"x-api-key\"".into()),
    }
}
