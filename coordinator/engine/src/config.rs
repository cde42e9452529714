//! The coordinator's configuration file, `coordinator.toml`.
//!
//! Unknown keys are refused and every problem of a file is reported at once with its line. Relative
//! paths are relative to the file that names them.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_coordinator_store::store::{books::BookChoice, postgres::Address};
pub use quorate_host::settings::{ConfigError, Problem, Tls};
use quorate_host::{
    secrets::{SecretOwner, check_secret},
    settings::{
        self, Tables, check_public_file, check_readable, public_file, read_text,
        value::{
            DAY, HOUR, MINUTE, Text, converted, duration, integer, listen, millis, size, text,
        },
    },
};
use quorate_policy::time::parse_utc;
use quorate_proto::limits::ANSWER;
use quorate_tls::{config::Files, web::WebAcceptor};
use serde::{Deserialize, Deserializer};

pub(crate) use self::books::is_book_id;
pub use self::http::{Http, HttpTls, Origin, Proxies, is_this_machine};

mod books;
mod explorers;
mod http;

const DEFAULT_RETENTION_MS: u64 = 400 * DAY;
const MAX_RETENTION_MS: u64 = 36_500 * DAY;
/// A limit on unread responses must fit the largest response.
const MIN_UNREAD: u64 = ANSWER as u64;

/// A database URL. It may contain a password, so its debug output is redacted.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct DatabaseUrl {
    text: String,
    /// The folder at which its relative paths start.
    base: PathBuf,
}

impl DatabaseUrl {
    /// Returns the URL.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns whether no URL is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.text.is_empty()
    }
}

impl core::fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("…")
    }
}

/// Limits on the load that callers can cause.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
#[non_exhaustive]
pub struct Limits {
    /// Calls per second and client certificate, sustained.
    #[serde(deserialize_with = "integer::<1, 1_000_000, _, _>")]
    pub requests_per_second: u32,
    /// Burst of calls per client certificate.
    #[serde(deserialize_with = "integer::<1, 1_000_000, _, _>")]
    pub burst: u32,
    /// Maximum number of unfinished requests, without transfers.
    #[serde(deserialize_with = "integer::<1, 1_000_000, _, _>")]
    pub live_requests: usize,
    /// Maximum number of transfers that accept attempts.
    #[serde(deserialize_with = "integer::<1, 1_000_000, _, _>")]
    pub(crate) open_transfers: usize,
    /// Maximum number of requests that are being signed.
    #[serde(deserialize_with = "integer::<1, 65_536, _, _>")]
    pub(crate) signing_requests: usize,
    /// Maximum number of concurrent calls.
    #[serde(deserialize_with = "integer::<1, 65_536, _, _>")]
    pub concurrent_calls: usize,
    /// Open connections, nodes included.
    #[serde(deserialize_with = "integer::<4, 65_536, _, _>")]
    pub connections: usize,
    /// Open `WatchRequest` streams.
    #[serde(deserialize_with = "integer::<1, 65_536, _, _>")]
    pub watchers: usize,
    /// Maximum bytes of unread responses per client certificate.
    #[serde(deserialize_with = "size::<MIN_UNREAD, { 1 << 40 }, _, _>")]
    pub unread: usize,
    /// Maximum bytes of unread responses over all client certificates.
    #[serde(deserialize_with = "size::<MIN_UNREAD, { 1 << 40 }, _, _>")]
    pub unread_total: usize,
    /// Time that `Submit` waits for a signature that needs no approval.
    #[serde(deserialize_with = "duration::<0, MINUTE, _, _>")]
    pub submit_wait: Duration,
    /// The longest time one call may take.
    #[serde(deserialize_with = "duration::<1_000, 600_000, _, _>")]
    pub call_timeout: Duration,
    /// Time allowed at shutdown for signatures in progress.
    #[serde(deserialize_with = "duration::<0, 600_000, _, _>")]
    pub drain: Duration,
}

/// Timing of signatures and of nonce pools.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
#[non_exhaustive]
pub struct Signing {
    /// Time after which a node that has not responded is skipped.
    #[serde(deserialize_with = "duration::<50, MINUTE, _, _>")]
    pub answer_timeout: Duration,
    /// Time after which a second signer set is tried in parallel with a slow one.
    #[serde(deserialize_with = "duration::<10, MINUTE, _, _>")]
    pub late_after: Duration,
    /// Initial retry delay, in milliseconds.
    #[serde(rename = "retry_first", deserialize_with = "millis::<10, MINUTE, _, _>")]
    pub retry_first_ms: u64,
    /// Maximum retry delay, in milliseconds.
    #[serde(rename = "retry_max", deserialize_with = "millis::<10, 600_000, _, _>")]
    pub retry_max_ms: u64,
    /// Unused commitments below which more are fetched, per key and node.
    #[serde(deserialize_with = "integer::<1, 4_096, _, _>")]
    pub nonces_low: usize,
    /// Unused commitments kept, per key and node.
    #[serde(deserialize_with = "integer::<2, 8_192, _, _>")]
    pub nonces_high: usize,
    /// A signer set's invalid signatures are ignored if the last one predates this time, in Unix
    /// milliseconds. An operator sets it after investigating, to try the set again.
    #[serde(rename = "forgive_failures_before", deserialize_with = "utc")]
    pub forgive_failures_before_ms: u64,
}

/// Timing and bounds of the links to nodes.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
#[non_exhaustive]
pub struct Links {
    /// Time after which an unauthenticated link is dropped.
    #[serde(deserialize_with = "duration::<100, MINUTE, _, _>")]
    pub hello_timeout: Duration,
    /// Interval between status requests.
    #[serde(deserialize_with = "duration::<100, MINUTE, _, _>")]
    pub heartbeat: Duration,
    /// Time after which an unresponsive node is disconnected.
    #[serde(deserialize_with = "duration::<100, 300_000, _, _>")]
    pub heartbeat_timeout: Duration,
    /// Time for which transfers wait for a quota holder that has disconnected.
    #[serde(deserialize_with = "duration::<0, 600_000, _, _>")]
    pub restart_grace: Duration,
    /// Maximum number of frames queued for one node.
    #[serde(deserialize_with = "integer::<16, 65_536, _, _>")]
    pub queue: usize,
    /// Maximum duration of a key generation.
    #[serde(deserialize_with = "duration::<1_000, HOUR, _, _>")]
    pub dkg_timeout: Duration,
}

impl Links {
    /// The time that nodes get for one round of a key generation or reshare. It ends before
    /// `dkg_timeout`: only the nodes know which peer a stalled session waits for.
    pub(crate) fn round_timeout_ms(&self) -> u64 {
        let total_ms = u64::try_from(self.dkg_timeout.as_millis()).unwrap_or(u64::MAX);
        total_ms.saturating_sub(total_ms / 4)
    }
}

/// Retention periods and the archive location.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(default)]
#[non_exhaustive]
pub struct Retention {
    /// Finished requests, in milliseconds after their last change.
    #[serde(rename = "requests", deserialize_with = "millis::<HOUR, MAX_RETENTION_MS, _, _>")]
    pub requests_ms: u64,
    /// Rows of the event table, in milliseconds.
    #[serde(rename = "events", deserialize_with = "millis::<HOUR, MAX_RETENTION_MS, _, _>")]
    pub events_ms: u64,
    /// The folder for archived rows.
    #[serde(deserialize_with = "text")]
    pub archive: PathBuf,
}

/// A validated `coordinator.toml`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// The cluster file.
    pub cluster: PathBuf,
    /// The listen address; port 0 picks a free port.
    pub listen: SocketAddr,
    /// The SQLite file. With PostgreSQL, only its folder is used.
    pub store: PathBuf,
    /// The PostgreSQL database that several coordinators share; empty for none.
    pub postgres: DatabaseUrl,
    /// The CA of the database server's certificate; empty for a local server.
    pub postgres_ca: PathBuf,
    /// Filter for the log.
    pub log: String,
    /// Certificates.
    pub tls: Tls,
    /// Bounds for callers.
    pub limits: Limits,
    /// Signatures.
    pub signing: Signing,
    /// Links to nodes.
    pub links: Links,
    /// Retention periods.
    pub retention: Retention,
    /// The audit log.
    pub audit: quorate_service::record::Settings,
    /// The HTTP API and the console, if they are served.
    pub http: Option<Http>,
    /// Metrics export.
    pub metrics: quorate_service::metrics::Settings,
    /// The endpoint of the policy's risk gate.
    pub(crate) gate: Option<quorate_http::Target>,
    /// The URL templates of block explorers, by chain.
    pub(crate) explorers: BTreeMap<String, String>,
    /// The watcher and the book whose pages are stored.
    pub(crate) books: BookChoice,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            requests_per_second: 200,
            burst: 400,
            live_requests: 10_000,
            open_transfers: 50_000,
            signing_requests: 512,
            concurrent_calls: 1_024,
            connections: 256,
            watchers: 1_024,
            unread: 32 << 20,
            unread_total: 256 << 20,
            submit_wait: Duration::from_secs(5),
            call_timeout: Duration::from_secs(30),
            drain: Duration::from_secs(10),
        }
    }
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            requests_ms: DEFAULT_RETENTION_MS,
            events_ms: DEFAULT_RETENTION_MS,
            archive: "archive".into(),
        }
    }
}

impl Default for Signing {
    fn default() -> Self {
        Self {
            answer_timeout: Duration::from_secs(2),
            late_after: Duration::from_millis(400),
            retry_first_ms: 250,
            retry_max_ms: 10_000,
            nonces_low: 16,
            nonces_high: 64,
            forgive_failures_before_ms: 0,
        }
    }
}

impl Default for Links {
    fn default() -> Self {
        Self {
            hello_timeout: Duration::from_secs(5),
            heartbeat: Duration::from_secs(2),
            heartbeat_timeout: Duration::from_secs(5),
            restart_grace: Duration::from_secs(10),
            queue: 1_024,
            dkg_timeout: Duration::from_secs(120),
        }
    }
}

impl Config {
    /// Reads and validates a configuration file, and checks that the files it names are usable.
    ///
    /// # Errors
    /// [`ConfigError`] with every problem found.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        match Self::examine(path) {
            (Some(config), problems) if problems.is_empty() => Ok(config),
            (_, problems) => Err(ConfigError::new(path, problems)),
        }
    }

    /// Like [`Self::load`], but also returns the configuration if the only problems are with the
    /// files that it names.
    #[must_use]
    pub fn examine(path: &Path) -> (Option<Self>, Vec<Problem>) {
        match read_text(path) {
            Ok(text) => Self::examine_text(path, &text),
            Err(problem) => (None, vec![problem]),
        }
    }

    /// Like [`Self::examine`], for a text that the caller has already read from `path`.
    #[must_use]
    pub fn examine_text(path: &Path, text: &str) -> (Option<Self>, Vec<Problem>) {
        let base = path.parent().unwrap_or_else(|| Path::new(""));
        let (config, mut problems) = Self::parse(text, base);
        let config = config.map(|config| config.find_files(path));
        if let Some(config) = &config {
            config.check_files(&mut problems);
            if !config.postgres.is_empty()
                && let Err(message) = check_secret(path, SecretOwner::RootOrSelf)
            {
                problems.push(Problem::of_file(message));
            }
        }
        (config, problems)
    }

    /// Resolves the location of each public file.
    fn find_files(mut self, settings: &Path) -> Self {
        for path in [&mut self.cluster, &mut self.tls.ca, &mut self.tls.crl] {
            *path = public_file(settings, std::mem::take(path));
        }
        self
    }

    /// Reads the text of a configuration without looking at the file system; `base` is where
    /// relative paths start.
    ///
    /// A configuration is returned only if the list of problems is empty.
    #[must_use]
    pub fn parse(text: &str, base: &Path) -> (Option<Self>, Vec<Problem>) {
        settings::parse(text, base, |tables| read(tables, base))
    }

    /// Returns the TLS files of the HTTP listener, if it terminates TLS itself.
    #[must_use]
    pub fn http_files(&self) -> Option<Files> {
        let HttpTls::Files { cert, key, .. } = &self.http.as_ref()?.tls else {
            return None;
        };
        Some(Files {
            ca: self.tls.ca.clone(),
            crl: self.tls.crl.clone(),
            cert: cert.clone(),
            key: key.clone(),
        })
    }

    /// Parses the database URL and loads its certificates. Returns `None` for SQLite.
    #[doc(hidden)]
    pub fn database(&self) -> Result<Option<Address>, String> {
        let DatabaseUrl { text, base } = &self.postgres;
        if text.is_empty() {
            return Ok(None);
        }

        let ca = self.postgres_ca.as_path();
        let ca = if ca.as_os_str().is_empty() { None } else { Some(ca) };
        Address::load(text, ca, base).map(Some).map_err(|message| format!("postgres: {message}"))
    }

    fn check_files(&self, problems: &mut Vec<Problem>) {
        if let Err(message) = self.database() {
            problems.push(Problem::of_file(message));
        }
        problems.extend(self.audit.sinks.check_files());
        problems.extend(self.metrics.check_files());
        if let Some(files) = self.http_files()
            && let Err(error) = WebAcceptor::load(files, None)
        {
            problems.push(Problem::of_file(format!("http: {error}")));
        }

        if let Err(message) = check_secret(&self.tls.key, SecretOwner::RootOrSelf) {
            problems.push(Problem::of_file(message));
        }
        let public =
            [&self.cluster, &self.tls.ca, &self.tls.crl].map(|path| check_public_file(path));
        for checked in public.into_iter().chain([check_readable(&self.tls.cert)]) {
            if let Err(message) = checked {
                problems.push(Problem::of_file(message));
            }
        }
    }
}

/// The keys at the top of the file.
#[derive(Deserialize)]
struct TopKeys {
    #[serde(rename = "schema", deserialize_with = "integer::<1, 1, _, _>")]
    _schema: u8,
    cluster: Text,
    #[serde(default, deserialize_with = "listen")]
    listen: Option<SocketAddr>,
    store: Option<Text>,
    #[serde(default)]
    postgres: String,
    postgres_ca: Option<PathBuf>,
    log: Option<Text>,
}

fn read(tables: &mut Tables<'_>, base: &Path) -> Option<Config> {
    let top: Option<TopKeys> = tables.read("");
    let tls = Tls::read(tables);
    let limits = tables.read("limits");
    let signing = read_signing(tables);
    let links = tables.read("links");
    let retention: Option<Retention> = tables.read("retention");
    let audit = quorate_service::record::Settings::read(tables);
    let http = http::read(tables);
    let metrics = quorate_service::metrics::Settings::read(tables);
    let gate = if tables.has("gate") { quorate_http::Target::read(tables, "gate") } else { None };
    let explorers = explorers::read(tables);
    let books = books::read(tables);

    let (top, retention) = (top?, retention?);
    Some(Config {
        cluster: tables.path(top.cluster),
        listen: top.listen.unwrap_or_else(|| ([127, 0, 0, 1], 7443).into()),
        store: tables.path(Text::or(top.store, "coordinator.db")),
        postgres: DatabaseUrl { text: top.postgres, base: base.to_owned() },
        postgres_ca: tables.optional_path(top.postgres_ca).unwrap_or_default(),
        log: Text::or(top.log, "info"),
        tls: tls?,
        limits: limits?,
        signing: signing?,
        links: links?,
        retention: Retention { archive: tables.path(retention.archive), ..retention },
        audit: audit?,
        http,
        metrics: metrics?,
        gate,
        explorers,
        books: books?,
    })
}

fn read_signing(tables: &mut Tables<'_>) -> Option<Signing> {
    let signing: Signing = tables.read("signing")?;
    if signing.late_after > signing.answer_timeout {
        tables.refuse("signing", "late_after", "must not be above signing.answer_timeout");
    }
    if signing.retry_max_ms < signing.retry_first_ms {
        tables.refuse("signing", "retry_max", "must not be below signing.retry_first");
    }
    if signing.nonces_high <= signing.nonces_low {
        tables.refuse("signing", "nonces_high", "must be above signing.nonces_low");
    }
    Some(signing)
}

fn utc<'de, D: Deserializer<'de>>(input: D) -> Result<u64, D::Error> {
    converted(input, parse_utc)
}
