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
pub use quorate_host::settings::{ConfigError, Problem};
use quorate_host::{
    secrets::{SecretOwner, check_secret},
    settings::{Reader, check_public_file, check_readable, public_file, read_text},
};
use quorate_policy::time::parse_utc;
use quorate_proto::limits::ANSWER;
use quorate_tls::{config::Files, web::WebAcceptor};

pub(crate) use self::books::is_book_id;
pub use self::http::{Http, HttpTls, Origin, Proxies, is_this_machine};

mod books;
mod explorers;
mod http;

const DEFAULT_RETENTION_MS: u64 = 400 * 86_400_000;
const MAX_RETENTION_MS: u64 = 36_500 * 86_400_000;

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

/// Certificates for the cluster's mutual TLS, all PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tls {
    /// Certificate authority of the cluster.
    pub ca: PathBuf,
    /// Revocation list of that authority.
    pub crl: PathBuf,
    /// This coordinator's certificate chain.
    pub cert: PathBuf,
    /// Its private key; mode 0600.
    pub key: PathBuf,
}

/// Limits on the load that callers can cause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// Calls per second and client certificate, sustained.
    pub requests_per_second: u32,
    /// Burst of calls per client certificate.
    pub burst: u32,
    /// Maximum number of unfinished requests, without transfers.
    pub live_requests: usize,
    /// Maximum number of transfers that accept attempts.
    pub(crate) open_transfers: usize,
    /// Maximum number of requests that are being signed.
    pub(crate) signing_requests: usize,
    /// Maximum number of concurrent calls.
    pub concurrent_calls: usize,
    /// Open connections, nodes included.
    pub connections: usize,
    /// Open `WatchRequest` streams.
    pub watchers: usize,
    /// Maximum bytes of unread responses per client certificate.
    pub unread: usize,
    /// Maximum bytes of unread responses over all client certificates.
    pub unread_total: usize,
    /// Time that `Submit` waits for a signature that needs no approval.
    pub submit_wait: Duration,
    /// The longest time one call may take.
    pub call_timeout: Duration,
    /// Time allowed at shutdown for signatures in progress.
    pub drain: Duration,
}

/// Timing of signatures and of nonce pools.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Signing {
    /// Time after which a node that has not responded is skipped.
    pub answer_timeout: Duration,
    /// Time after which a second signer set is tried in parallel with a slow one.
    pub late_after: Duration,
    /// Initial retry delay, in milliseconds.
    pub retry_first_ms: u64,
    /// Maximum retry delay, in milliseconds.
    pub retry_max_ms: u64,
    /// Unused commitments below which more are fetched, per key and node.
    pub nonces_low: usize,
    /// Unused commitments kept, per key and node.
    pub nonces_high: usize,
    /// A signer set's invalid signatures are ignored if the last one predates this time, in Unix
    /// milliseconds. An operator sets it after investigating, to try the set again.
    pub forgive_failures_before_ms: u64,
}

/// Timing and bounds of the links to nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Links {
    /// Time after which an unauthenticated link is dropped.
    pub hello_timeout: Duration,
    /// Interval between status requests.
    pub heartbeat: Duration,
    /// Time after which an unresponsive node is disconnected.
    pub heartbeat_timeout: Duration,
    /// Time for which transfers wait for a quota holder that has disconnected.
    pub restart_grace: Duration,
    /// Maximum number of frames queued for one node.
    pub queue: usize,
    /// Maximum duration of a key generation.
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
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Retention {
    /// Finished requests, in milliseconds after their last change.
    pub requests_ms: u64,
    /// Rows of the event table, in milliseconds.
    pub events_ms: u64,
    /// The folder for archived rows.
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
        let mut reader = Reader::new(text);
        let config = read(&mut reader, base);
        let problems = reader.finish();
        if problems.is_empty() { (config, problems) } else { (None, problems) }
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

fn read(reader: &mut Reader<'_>, base: &Path) -> Option<Config> {
    let path = |text: String| base.join(text);

    let schema = reader.integer("", "schema", None, 1, 1);
    let cluster = reader.text("", "cluster", None).map(path);
    let listen = read_listen(reader, "", Some("127.0.0.1:7443"));
    let store = reader.text("", "store", Some("coordinator.db")).map(path);
    let postgres = reader.text("", "postgres", Some(""));
    let authority = reader.text("", "postgres_ca", Some(""));
    let log = reader.text("", "log", Some("info"));

    let ca = reader.text("tls", "ca", None).map(path);
    let crl = reader.text("tls", "crl", None).map(path);
    let cert = reader.text("tls", "cert", None).map(path);
    let key = reader.text("tls", "key", None).map(path);

    let limits = read_limits(reader);
    let signing = read_signing(reader);
    let links = read_links(reader);
    let retention = read_retention(reader, base);
    let audit = quorate_service::record::Settings::read(reader, base);
    let http = http::read(reader, base);
    let metrics = quorate_service::metrics::Settings::read(reader, base);
    let gate = if reader.has_table("gate") {
        quorate_http::Target::read(reader, "gate", base)
    } else {
        None
    };
    let explorers = explorers::read(reader);
    let books = books::read(reader);

    schema?;
    Some(Config {
        cluster: cluster?,
        listen: listen?,
        store: store?,
        postgres: DatabaseUrl { text: postgres?, base: base.to_owned() },
        postgres_ca: match authority? {
            none if none.is_empty() => PathBuf::new(),
            file => path(file),
        },
        log: log?,
        tls: Tls { ca: ca?, crl: crl?, cert: cert?, key: key? },
        limits: limits?,
        signing: signing?,
        links: links?,
        retention: retention?,
        audit: audit?,
        http,
        metrics,
        gate,
        explorers,
        books,
    })
}

fn read_retention(reader: &mut Reader<'_>, base: &Path) -> Option<Retention> {
    let defaults = Retention::default();
    let mut period =
        |key, default| reader.duration("retention", key, default, 3_600_000, MAX_RETENTION_MS);
    let requests_ms = period("requests", defaults.requests_ms);
    let events_ms = period("events", defaults.events_ms);
    let archive = reader.text("retention", "archive", defaults.archive.to_str());
    Some(Retention {
        requests_ms: requests_ms?,
        events_ms: events_ms?,
        archive: base.join(archive?),
    })
}

fn read_listen(reader: &mut Reader<'_>, table: &str, default: Option<&str>) -> Option<SocketAddr> {
    let text = reader.text(table, "listen", default)?;
    reader.listen_address(table, &text, "127.0.0.1:7443")
}

fn count(
    reader: &mut Reader<'_>,
    table: &str,
    key: &str,
    default: usize,
    min: u64,
    max: u64,
) -> Option<usize> {
    let default = u64::try_from(default).ok();
    let value = reader.integer(table, key, default, min, max)?;
    usize::try_from(value).ok()
}

fn rate(reader: &mut Reader<'_>, key: &str, default: u32) -> Option<u32> {
    let value = reader.integer("limits", key, Some(u64::from(default)), 1, 1_000_000)?;
    u32::try_from(value).ok()
}

fn millis(
    reader: &mut Reader<'_>,
    (table, key): (&str, &str),
    default: Duration,
    min: u64,
    max: u64,
) -> Option<Duration> {
    let default = u64::try_from(default.as_millis()).ok()?;
    let value = reader.duration(table, key, default, min, max)?;
    Some(Duration::from_millis(value))
}

/// Reads a limit on unread responses, which must fit the largest response.
fn unread_limit(reader: &mut Reader<'_>, key: &str, default: usize) -> Option<usize> {
    let value = reader.size("limits", key, u64::try_from(default).ok()?, 1 << 40)?;
    let value = usize::try_from(value).ok()?;
    if value < ANSWER {
        let message = format!("limits.{key} must be at least {}MiB", ANSWER >> 20);
        reader.complain("limits", key, message);
    }
    Some(value)
}

fn read_limits(reader: &mut Reader<'_>) -> Option<Limits> {
    let base = Limits::default();
    let requests_per_second = rate(reader, "requests_per_second", base.requests_per_second);
    let burst = rate(reader, "burst", base.burst);
    let live = count(reader, "limits", "live_requests", base.live_requests, 1, 1_000_000);
    let transfers = count(reader, "limits", "open_transfers", base.open_transfers, 1, 1_000_000);
    let signing = count(reader, "limits", "signing_requests", base.signing_requests, 1, 65_536);
    let calls = count(reader, "limits", "concurrent_calls", base.concurrent_calls, 1, 65_536);
    let connections = count(reader, "limits", "connections", base.connections, 4, 65_536);
    let watchers = count(reader, "limits", "watchers", base.watchers, 1, 65_536);

    let unread = unread_limit(reader, "unread", base.unread);
    let unread_total = unread_limit(reader, "unread_total", base.unread_total);
    let wait = millis(reader, ("limits", "submit_wait"), base.submit_wait, 0, 60_000);
    let call = millis(reader, ("limits", "call_timeout"), base.call_timeout, 1_000, 600_000);
    let drain = millis(reader, ("limits", "drain"), base.drain, 0, 600_000);

    Some(Limits {
        requests_per_second: requests_per_second?,
        burst: burst?,
        live_requests: live?,
        open_transfers: transfers?,
        signing_requests: signing?,
        concurrent_calls: calls?,
        connections: connections?,
        watchers: watchers?,
        unread: unread?,
        unread_total: unread_total?,
        submit_wait: wait?,
        call_timeout: call?,
        drain: drain?,
    })
}

fn read_signing(reader: &mut Reader<'_>) -> Option<Signing> {
    let base = Signing::default();
    let answer = millis(reader, ("signing", "answer_timeout"), base.answer_timeout, 50, 60_000);
    let late = millis(reader, ("signing", "late_after"), base.late_after, 10, 60_000);
    let first = reader.duration("signing", "retry_first", base.retry_first_ms, 10, 60_000);
    let max = reader.duration("signing", "retry_max", base.retry_max_ms, 10, 600_000);
    let low = count(reader, "signing", "nonces_low", base.nonces_low, 1, 4_096);
    let high = count(reader, "signing", "nonces_high", base.nonces_high, 2, 8_192);

    let forgive = reader.text("signing", "forgive_failures_before", Some("1970-01-01T00:00:00Z"));
    let forgive_failures_before_ms = match parse_utc(&forgive?) {
        Ok(instant_ms) => instant_ms,
        Err(error) => {
            let message = format!("signing.forgive_failures_before: {error}");
            reader.complain("signing", "forgive_failures_before", message);
            0
        }
    };

    let signing = Signing {
        forgive_failures_before_ms,
        answer_timeout: answer?,
        late_after: late?,
        retry_first_ms: first?,
        retry_max_ms: max?,
        nonces_low: low?,
        nonces_high: high?,
    };

    if signing.late_after > signing.answer_timeout {
        let message = "signing.late_after must not be above signing.answer_timeout";
        reader.complain("signing", "late_after", message);
    }
    if signing.retry_max_ms < signing.retry_first_ms {
        let message = "signing.retry_max must not be below signing.retry_first";
        reader.complain("signing", "retry_max", message);
    }
    if signing.nonces_high <= signing.nonces_low {
        let message = "signing.nonces_high must be above signing.nonces_low";
        reader.complain("signing", "nonces_high", message);
    }

    Some(signing)
}

fn read_links(reader: &mut Reader<'_>) -> Option<Links> {
    let base = Links::default();
    let hello = millis(reader, ("links", "hello_timeout"), base.hello_timeout, 100, 60_000);
    let beat = millis(reader, ("links", "heartbeat"), base.heartbeat, 100, 60_000);
    let name = ("links", "heartbeat_timeout");
    let timeout = millis(reader, name, base.heartbeat_timeout, 100, 300_000);
    let grace = millis(reader, ("links", "restart_grace"), base.restart_grace, 0, 600_000);
    let queue = count(reader, "links", "queue", base.queue, 16, 65_536);
    let dkg = millis(reader, ("links", "dkg_timeout"), base.dkg_timeout, 1_000, 3_600_000);
    Some(Links {
        hello_timeout: hello?,
        heartbeat: beat?,
        heartbeat_timeout: timeout?,
        restart_grace: grace?,
        queue: queue?,
        dkg_timeout: dkg?,
    })
}
