//! The configuration file.

mod login;
mod services;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hyper::Uri;
use quorate_file_guard::disk::folder_of;
use quorate_host::settings::value::{
    DAY, Text, converted, duration, integer, list, listen, optional, optional_listen,
};
use quorate_host::settings::{self, ConfigError, Tables};
use quorate_io::{bounded, text};
use quorate_keystore::{DEVICE_KINDS, Device, Places, UntrustedPath};
use quorate_wallet_server::ServerConfig;
use quorate_wallet_server::review::{
    AssetSettings, LimitSettings, ReviewSettings, Reviewer, ReviewerBuilder,
};
use serde::{Deserialize, Deserializer, de::Error as _};
use tracing::Level;

pub(crate) use self::services::{DatabaseSettings, HookSettings};
use crate::failure::{Failure, Result};
use crate::keys::KeyFolder;
use crate::login::LoginSettings;
use crate::webhook::WebhookSettings;

pub(crate) const DEFAULT_FILE: &str = "wallet-server.toml";
pub(crate) const DEFAULT_LISTEN: SocketAddr =
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8080);
pub(crate) const WALLETS_PATH: &str = "/v1/wallets";
const MAX_SEALS: usize = 8;

pub(crate) struct Config {
    pub(crate) listen: SocketAddr,
    pub(crate) metrics_listen: Option<SocketAddr>,
    /// The certificate's file and the key's.
    pub(crate) tls: Option<(PathBuf, PathBuf)>,
    pub(crate) origins: Vec<String>,
    pub(crate) allow_copies: bool,
    pub(crate) log: Level,
    pub(crate) login: LoginSettings,
    pub(crate) reviewer: ReviewerBuilder,
    pub(crate) events: WebhookSettings,
    pub(crate) hook: Option<HookSettings>,
    pub(crate) rates: Rates,
    pub(crate) database: DatabaseSettings,
    pub(crate) vault: DatabaseSettings,
    pub(crate) backup_folder: Option<PathBuf>,
    pub(crate) keys: KeyFolder,
    /// Without `replica_tls`, which is loaded from `replica_ca`.
    pub(crate) replica: ServerConfig,
    pub(crate) replica_ca: Option<PathBuf>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(default)]
pub(crate) struct Rates {
    #[serde(deserialize_with = "rate")]
    pub(crate) connections_per_minute: NonZeroU32,
    #[serde(deserialize_with = "rate")]
    pub(crate) unknown_devices_per_hour: NonZeroU32,
    #[serde(deserialize_with = "rate")]
    pub(crate) batches_per_minute: NonZeroU32,
    #[serde(deserialize_with = "rate")]
    pub(crate) batches_per_day: NonZeroU32,
}

impl Default for Rates {
    fn default() -> Self {
        const USUAL: NonZeroU32 = NonZeroU32::new(60).unwrap();
        const DAILY: NonZeroU32 = NonZeroU32::new(1000).unwrap();
        Self {
            connections_per_minute: USUAL,
            unknown_devices_per_hour: USUAL,
            batches_per_minute: USUAL,
            batches_per_day: DAILY,
        }
    }
}

impl Config {
    /// Reads a file. It names programs to run and files to write, so root refuses one that another
    /// user controls.
    pub(crate) fn load(path: &Path) -> Result<Self> {
        let invalid = |problem: String| Failure::Invalid(format!("{}: {problem}", path.display()));
        let opened = UntrustedPath::open(path);
        let (file, untrusted) =
            opened.map_err(|error| invalid(format!("{error}; pass --config, or run `init`")))?;
        if let Some(untrusted) = untrusted.filter(|_| rustix::process::geteuid().is_root()) {
            return Err(Failure::Invalid(format!("{untrusted}; {}", untrusted.remedy())));
        }

        let bytes = bounded::read_open(&file, bounded::CONFIG_FILE);
        let text = text::decode(&bytes.map_err(|error| invalid(error.to_string()))?);
        Self::from_text(path, &text.ok_or_else(|| invalid("not text; save it as UTF-8".into()))?)
    }

    /// Checks the text of the file at `path`, and reads no other file.
    pub(crate) fn from_text(path: &Path, text: &str) -> Result<Self> {
        let base = folder_of(path);
        let (config, problems) = settings::parse(text, base, |tables| Self::read(tables, base));
        config.ok_or_else(|| Failure::Invalid(ConfigError::new(path, problems).to_string()))
    }

    fn read(tables: &mut Tables<'_>, base: &Path) -> Option<Self> {
        let top: TopKeys = tables.read("")?;
        let metrics: MetricsTable = tables.read("metrics")?;
        let backup: BackupTable = tables.read("backup")?;
        let replica: ReplicaKeys = tables.read("replica")?;
        let rates = tables.read("rate")?;
        let tls = read_tls(tables);
        let login = login::read(tables);
        let events = services::read_webhook(tables, "events");
        let database = services::read_database(tables, "database", "wallets.db");
        let vault = services::read_database(tables, "vault", "vault.db");
        let seals = read_seals(tables, base);

        let mut review = ReviewSettings::default();
        review.limits = top.limit;
        review.assets = top.asset;
        review.bitcoin_path = top.bitcoin_path;
        review.texts = top.texts;
        let hook = services::read_hook(tables, &mut review);
        // The message names the setting, so the problem needs no line.
        let reviewer =
            Reviewer::builder(&review).map_err(|error| tables.complain("", "", error.to_string()));

        let mut server = read_replica(tables)?;
        server.recovery_delay = top.recovery_delay.unwrap_or(Duration::from_hours(48));
        server.allow_http_replicas = replica.allow_http;
        let keys = tables.optional_path(top.keys).unwrap_or_else(|| tables.path("keys"));
        Some(Self {
            listen: top.listen.unwrap_or(DEFAULT_LISTEN),
            metrics_listen: metrics.listen,
            tls,
            origins: top.origins,
            allow_copies: top.allow_copies,
            log: top.log.unwrap_or(Level::INFO),
            login: login?,
            reviewer: reviewer.ok()?,
            events: events?,
            hook,
            rates,
            database: database?,
            vault: vault?,
            backup_folder: tables.optional_path(backup.folder),
            keys: KeyFolder { path: keys, seals: seals.into_iter().collect() },
            replica: server,
            replica_ca: tables.optional_path(replica.ca),
        })
    }
}

/// The keys at the top of the file.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TopKeys {
    #[serde(deserialize_with = "listen")]
    listen: Option<SocketAddr>,
    #[serde(deserialize_with = "origins")]
    origins: Vec<String>,
    allow_copies: bool,
    #[serde(deserialize_with = "level")]
    log: Option<Level>,
    keys: Option<PathBuf>,
    #[serde(deserialize_with = "duration::<0, { 365 * DAY }, _, _>")]
    recovery_delay: Option<Duration>,
    #[serde(deserialize_with = "optional")]
    bitcoin_path: Option<String>,
    texts: bool,
    limit: Vec<LimitSettings>,
    asset: Vec<AssetSettings>,
}

#[derive(Deserialize)]
struct MetricsTable {
    #[serde(default, deserialize_with = "optional_listen")]
    listen: Option<SocketAddr>,
}

#[derive(Deserialize)]
struct BackupTable {
    folder: Option<PathBuf>,
}

/// The optional keys of `[replica]`.
#[derive(Deserialize)]
struct ReplicaKeys {
    ca: Option<PathBuf>,
    #[serde(default)]
    allow_http: bool,
}

fn read_replica(tables: &mut Tables<'_>) -> Option<ServerConfig> {
    if !tables.has("replica") {
        return Some(ServerConfig::default());
    }
    let [name, url] = ["name", "url"].map(|key| tables.read_key::<Text>("replica", key));
    Some(ServerConfig::replica(name?.0, [url?.0.trim_end_matches('/'), WALLETS_PATH].concat()))
}

fn read_tls(tables: &mut Tables<'_>) -> Option<(PathBuf, PathBuf)> {
    if !tables.has("tls") {
        return None;
    }
    let [cert, key] = ["cert", "key"].map(|key| tables.read_key::<Text>("tls", key));
    Some((tables.path(cert?), tables.path(key?)))
}

fn read_seals(tables: &mut Tables<'_>, base: &Path) -> Vec<(String, Device)> {
    let names = tables.names_below("seal", MAX_SEALS);
    let seal = |name: String| {
        let table = format!("seal.{name}");
        let kind = tables.read_choice(&table, "kind", &DEVICE_KINDS)?;
        Some((name, Device::read(tables, &table, kind, Places::new(base, base))?))
    };
    names.into_iter().filter_map(seal).collect()
}

fn level<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Level>, D::Error> {
    converted(input, |text| {
        text.parse().map(Some).map_err(|_| "must be error, warn, info, debug or trace")
    })
}

fn rate<'de, D: Deserializer<'de>>(input: D) -> Result<NonZeroU32, D::Error> {
    NonZeroU32::try_from(integer::<1, 1_000_000, u32, _>(input)?).map_err(D::Error::custom)
}

fn origins<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    let expected = "origins as a browser sends them, such as \"https://app.example\": in lower case, \
        without a path or a default port";
    list(input, expected, |text| is_origin(text).then(|| text.to_owned()))
}

/// Origins are compared as text, so any other spelling would never match.
fn is_origin(text: &str) -> bool {
    let Ok(uri) = text.parse::<Uri>() else { return false };
    let (Some(scheme), Some(host)) = (uri.scheme_str(), uri.host()) else { return false };
    let port = match (scheme, uri.port_u16()) {
        (_, None) | ("http", Some(80)) | ("https", Some(443)) => String::new(),
        (_, Some(port)) => format!(":{port}"),
    };
    !host.contains('*') && text == format!("{scheme}://{host}{port}").to_ascii_lowercase()
}
