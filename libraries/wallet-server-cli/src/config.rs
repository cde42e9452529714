//! The configuration file.

mod limits;
mod login;
mod services;

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hyper::Uri;
use quorate_file_guard::disk::folder_of;
use quorate_host::settings::{ConfigError, Reader};
use quorate_io::{bounded, text};
use quorate_keystore::{DEVICE_KINDS, Device, Places, UntrustedPath};
use quorate_wallet_server::ServerConfig;
use quorate_wallet_server::review::ReviewerBuilder;
use tracing::Level;

pub(crate) use self::services::{DatabaseSettings, HookSettings};
use crate::failure::{Failure, Result};
use crate::keys::KeyFolder;
use crate::login::LoginSettings;
use crate::webhook::WebhookSettings;

pub(crate) const DEFAULT_FILE: &str = "wallet-server.toml";
pub(crate) const DEFAULT_LISTEN: &str = "127.0.0.1:8080";
pub(crate) const WALLETS_PATH: &str = "/v1/wallets";
const DAY_MS: u64 = 86_400_000;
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

#[derive(Clone, Copy)]
pub(crate) struct Rates {
    pub(crate) connections_per_minute: NonZeroU32,
    pub(crate) unknown_devices_per_hour: NonZeroU32,
    pub(crate) batches_per_minute: NonZeroU32,
    pub(crate) batches_per_day: NonZeroU32,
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
        let invalid = |problems| Failure::Invalid(ConfigError::new(path, problems).to_string());
        let lists = limits::Lists::read(text).map_err(|problem| invalid(vec![problem]))?;

        let mut tables = Tables { reader: Reader::new(text), text, base: folder_of(path) };
        let config = tables.config(&lists);
        let mut problems = tables.reader.finish();
        problems.retain(|problem| !lists.first_lines.contains(&problem.line));
        config.filter(|_| problems.is_empty()).ok_or_else(|| invalid(problems))
    }
}

/// The file's tables. A method returns `None` after it has reported a problem, and reads all its
/// keys first, so that none of them counts as unknown.
struct Tables<'a> {
    reader: Reader<'a>,
    text: &'a str,
    base: &'a Path,
}

impl Tables<'_> {
    fn config(&mut self, lists: &limits::Lists) -> Option<Config> {
        let listen = self.reader.text("", "listen", Some(DEFAULT_LISTEN));
        let listen = listen.and_then(|text| self.reader.listen_address("", &text, DEFAULT_LISTEN));
        let metrics_listen = self.optional("metrics", "listen");
        let metrics_listen = metrics_listen
            .and_then(|text| self.reader.listen_address("metrics", &text, "127.0.0.1:9464"));

        let allow_copies = self.reader.flag("", "allow_copies", false);
        let (origins, log, keys) = (self.origins(), self.log(), self.keys());
        let (login, events, reviewer) = (self.login(), self.webhook("events"), self.review(lists));
        let (rates, replica) = (self.rates(), self.replica());

        Some(Config {
            metrics_listen,
            tls: self.tls(),
            hook: self.hook(),
            database: self.database("database", "wallets.db"),
            vault: self.database("vault", "vault.db"),
            backup_folder: self.path("backup", "folder"),
            replica_ca: self.path("replica", "ca"),
            listen: listen?,
            origins: origins?,
            allow_copies: allow_copies?,
            log: log?,
            login: login?,
            reviewer: reviewer?,
            events: events?,
            rates: rates?,
            keys,
            replica: replica?,
        })
    }

    fn optional(&mut self, table: &str, key: &str) -> Option<String> {
        self.reader.text(table, key, Some("")).filter(|text| !text.is_empty())
    }

    /// Reads a required string, or a non-empty list of them.
    fn one_or_more(&mut self, table: &str, key: &str) -> Option<Vec<String>> {
        // A reader records a wrong type as a problem, so a second one finds the type.
        let list = Reader::new(self.text).texts(table, key).unwrap_or_default();
        if list.is_empty() || list.iter().any(String::is_empty) {
            return self.reader.text(table, key, None).map(|text| vec![text]);
        }
        self.reader.texts(table, key)
    }

    fn path(&mut self, table: &str, key: &str) -> Option<PathBuf> {
        self.optional(table, key).map(|path| self.base.join(path))
    }

    fn log(&mut self) -> Option<Level> {
        let level = self.reader.text("", "log", Some("info"))?.parse().ok();
        if level.is_none() {
            self.reader.complain("", "log", "log must be error, warn, info, debug or trace");
        }
        level
    }

    fn origins(&mut self) -> Option<Vec<String>> {
        let origins = self.reader.texts("", "origins")?;
        for origin in origins.iter().filter(|origin| !is_origin(origin)) {
            let message = format!(
                "origins: {origin:?} is not an origin; write it as a browser sends it, such as \
                \"https://app.example\": in lower case, without a path or a default port"
            );
            self.reader.complain("", "origins", message);
        }
        Some(origins)
    }

    fn tls(&mut self) -> Option<(PathBuf, PathBuf)> {
        let (cert, key) = (self.path("tls", "cert"), self.path("tls", "key"));
        if self.reader.has_table("tls") && (cert.is_none() || key.is_none()) {
            self.reader.complain("tls", "cert", "[tls] needs both cert and key");
        }
        cert.zip(key)
    }

    fn rates(&mut self) -> Option<Rates> {
        let mut rate = |key, default| {
            let rate = self.reader.integer("rate", key, Some(default), 1, 1_000_000)?;
            NonZeroU32::new(rate.try_into().ok()?)
        };
        let connections = rate("connections_per_minute", 60);
        let unknown_devices = rate("unknown_devices_per_hour", 60);
        let reviews = rate("batches_per_minute", 60);
        let batches = rate("batches_per_day", 1000);

        Some(Rates {
            connections_per_minute: connections?,
            unknown_devices_per_hour: unknown_devices?,
            batches_per_minute: reviews?,
            batches_per_day: batches?,
        })
    }

    fn replica(&mut self) -> Option<ServerConfig> {
        let delay_ms = self.reader.duration("", "recovery_delay", 2 * DAY_MS, 0, 365 * DAY_MS);
        let allow_http = self.reader.flag("replica", "allow_http", false);

        let mut config = ServerConfig::default();
        if self.reader.has_table("replica") {
            let [name, url] = ["name", "url"].map(|key| self.reader.text("replica", key, None));
            config =
                ServerConfig::replica(name?, [url?.trim_end_matches('/'), WALLETS_PATH].concat());
        }
        config.recovery_delay = Duration::from_millis(delay_ms?);
        config.allow_http_replicas = allow_http?;
        Some(config)
    }

    fn keys(&mut self) -> KeyFolder {
        let names = self.reader.tables_below("seal", MAX_SEALS);
        let seal = |name: String| {
            let table = format!("seal.{name}");
            let kind = self.reader.choice(&table, "kind", &DEVICE_KINDS)?;
            let places = Places::new(self.base, self.base);
            Some((name, Device::read(&mut self.reader, &table, &kind, places)?))
        };
        let seals = names.into_iter().filter_map(seal).collect();

        KeyFolder { path: self.path("", "keys").unwrap_or_else(|| self.base.join("keys")), seals }
    }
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
