//! The signer node's configuration file, `node.toml`.
//!
//! Unknown keys are refused, every problem of a file is reported at once with its line, and the
//! files that hold a secret must not be readable by other users. Relative paths are relative to
//! the file that names them.

pub mod backup;

use std::path::{Path, PathBuf};

use quorate_core::identity::IdentityPublic;
use quorate_host::{
    secrets::{SecretOwner, check_secret},
    settings::{Reader, check_public_file, check_readable, public_file, read_text},
};

use self::backup::BackupSettings;
use crate::seal::Seals;

pub use quorate_clock::ClockLimits;
pub use quorate_host::settings::{ConfigError, Problem};

/// The annotated file that is shipped: every option, its unit, its bounds and its default.
pub const FULL_EXAMPLE: &str = include_str!("../node.full.toml");

/// The secret that unlocks the store's data key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unlock {
    /// A file of 32 random bytes in hexadecimal.
    KeyFile(PathBuf),
    /// A file that holds a passphrase, for instance a credential handed over by systemd.
    Passphrase(PathBuf),
    /// There is no `[unlock]`: only [`Config::seals`] open the store.
    Seals,
}

impl Unlock {
    /// The file that holds the secret; empty if there is none.
    #[must_use]
    pub fn path(&self) -> &Path {
        match self {
            Self::KeyFile(path) | Self::Passphrase(path) => path,
            Self::Seals => Path::new(""),
        }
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
    /// This node's certificate chain.
    pub cert: PathBuf,
    /// This node's private key; mode 0600.
    pub key: PathBuf,
}

/// Limits on the load that the coordinator can cause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// Intents that may be announced and not yet expired.
    pub live_intents: u64,
    /// Nonce pairs kept per key.
    pub nonces_per_key: u64,
    /// Keys, pending ones included.
    pub keys: u64,
    /// Concurrent key generations.
    pub dkg_sessions: u64,
    /// Concurrent reshares.
    pub reshare_sessions: u64,
    /// Whether reshares of many keys share their signatures.
    pub reshare_batches: bool,
    /// Concurrent calls; further calls fail with `unavailable`.
    pub concurrent_calls: u64,
    /// Maximum duration of a call, in milliseconds.
    pub call_deadline_ms: u64,
    /// Maximum duration of a key generation, in milliseconds.
    pub dkg_deadline_ms: u64,
    /// Single-use presignatures that are kept ready for every set of ECDSA signers with this node;
    /// 0 makes them on demand only.
    pub pool_entries: u64,
    /// Minimum free bytes on the store's file system; below this, nothing new is reserved.
    pub free_bytes: u64,
}

/// Reconnect and heartbeat timing of the link to the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkTimes {
    /// Initial reconnect delay, in milliseconds.
    pub retry_first_ms: u64,
    /// Maximum reconnect delay, in milliseconds.
    pub retry_max_ms: u64,
    /// Interval between unsolicited status frames, in milliseconds.
    pub heartbeat_ms: u64,
}

/// Settings for detecting that the node was resumed from a VM snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshots {
    /// Number of other nodes that must confirm every use of a nonce. With 0, they are asked only
    /// after a pause and need not respond.
    pub confirmations: u16,
    /// Timeout for their responses, in milliseconds.
    pub patience_ms: u64,
    /// The device with the hypervisor's generation counter, which must then work. With `None`, the
    /// node uses `/dev/vmclock0` if it can.
    pub vmclock: Option<PathBuf>,
    /// The kernel log device, which reports a new VM generation ID.
    pub kernel_log: Option<PathBuf>,
}

/// A validated `node.toml`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// Party index of this node, 1..=32.
    pub index: u16,
    /// The cluster file.
    pub cluster: PathBuf,
    /// The store.
    pub store: PathBuf,
    /// Filter for the log, `info` by default.
    pub log: String,
    /// The one key that this node agrees to import: its name, a space, and its public key in
    /// hexadecimal; empty for none. Only the node's operator can set this. Otherwise an attacker
    /// who controls the coordinator could pass off a known key as a new one.
    pub import: String,
    /// The Ed25519 keys of this node's operators, two of whom must consent before a share is
    /// exported; empty disables export. They can be set only in this file.
    pub export_operators: Vec<IdentityPublic>,
    /// The folder with their consents.
    pub export_consents: PathBuf,
    /// The `[unlock]` seal.
    pub unlock: Unlock,
    /// The store's other seals.
    pub seals: Seals,
    /// Certificates for the cluster's mutual TLS.
    pub tls: Tls,
    /// Resource limits.
    pub limits: Limits,
    /// Clock bounds.
    pub clock: ClockLimits,
    /// Connection timing.
    pub link: LinkTimes,
    /// VM snapshot detection.
    pub snapshots: Snapshots,
    /// Metrics export.
    pub metrics: quorate_service::metrics::Settings,
    /// The audit log.
    pub audit: quorate_service::record::Settings,
    /// The automatic backup. Its folder is not checked here: a failed volume must not stop a node.
    pub backup: Option<BackupSettings>,
}

impl Default for Snapshots {
    fn default() -> Self {
        Self { confirmations: 0, patience_ms: 300, vmclock: None, kernel_log: None }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            live_intents: 100_000,
            nonces_per_key: 1_024,
            keys: 2_000,
            dkg_sessions: 4,
            reshare_sessions: 32,
            reshare_batches: true,
            concurrent_calls: 256,
            call_deadline_ms: 10_000,
            dkg_deadline_ms: 600_000,
            pool_entries: 32,
            free_bytes: 64 << 20,
        }
    }
}

impl Default for LinkTimes {
    fn default() -> Self {
        Self { retry_first_ms: 200, retry_max_ms: 1_000, heartbeat_ms: 5_000 }
    }
}

/// The message for an invalid `export_operators`.
const INVALID_OPERATORS: &str = "export_operators must be empty, or at least two different Ed25519 public keys of 64 hexadecimal digits with spaces between them";

/// Parses either no keys or at least two distinct keys.
fn read_operators(text: &str) -> Option<Vec<IdentityPublic>> {
    let read = |word: &str| {
        let mut bytes = [0; 32];
        hex::decode_to_slice(word, &mut bytes).ok()?;
        IdentityPublic::from_bytes(&bytes).ok()
    };
    let keys: Vec<IdentityPublic> =
        text.split_whitespace().map(read).collect::<Option<Vec<_>>>()?;

    let different: std::collections::BTreeSet<&[u8; 32]> =
        keys.iter().map(IdentityPublic::as_bytes).collect();
    if different.len() != keys.len() || keys.len() == 1 {
        return None;
    }
    Some(keys)
}

impl Config {
    /// Reads and validates a configuration file, including the permissions of the files it names.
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
        let config = Self::read(&mut reader, base);
        let problems = reader.finish();
        if problems.is_empty() { (config, problems) } else { (None, problems) }
    }

    fn read(reader: &mut Reader<'_>, base: &Path) -> Option<Self> {
        let path = |text: String| base.join(text);
        let schema = reader.integer("", "schema", None, 1, 1);
        let index = reader.integer("", "index", None, 1, 32);
        let cluster = reader.text("", "cluster", None).map(path);
        let store = reader.text("", "store", Some("node.db")).map(path);
        let log = reader.text("", "log", Some("info"));
        let import = reader.text("", "import", Some(""));

        let operators = reader.text("", "export_operators", Some(""));
        let operators = operators.and_then(|text| {
            let read = read_operators(&text);
            if read.is_none() {
                reader.complain("", "export_operators", INVALID_OPERATORS);
            }
            read
        });
        let consents = reader.text("", "export_consents", Some("consents")).map(path);

        let seals = Seals::read(reader, base, store.as_deref());
        let ca = reader.text("tls", "ca", None).map(path);
        let crl = reader.text("tls", "crl", None).map(path);
        let cert = reader.text("tls", "cert", None).map(path);
        let key = reader.text("tls", "key", None).map(path);

        let limits = Self::read_limits(reader);
        let clock = Self::read_clock(reader);
        let link = Self::read_link(reader);
        let snapshots = Self::read_snapshots(reader, base);
        let metrics = quorate_service::metrics::Settings::read(reader, base);
        let audit = quorate_service::record::Settings::read(reader, base);
        let backup = BackupSettings::read(reader, base);

        // Every key has been read before the first `?`, so that all problems are reported at once.
        schema?;
        let (unlock, seals) = seals?;
        Some(Self {
            index: u16::try_from(index?).ok()?,
            cluster: cluster?,
            store: store?,
            log: log?,
            import: import?,
            export_operators: operators?,
            export_consents: consents?,
            unlock,
            seals,
            tls: Tls { ca: ca?, crl: crl?, cert: cert?, key: key? },
            limits: limits?,
            clock: clock?,
            link: link?,
            snapshots: snapshots?,
            metrics,
            audit: audit?,
            backup,
        })
    }

    fn read_limits(reader: &mut Reader<'_>) -> Option<Limits> {
        let default = Limits::default();
        let mut count = |key, default, max| reader.integer("limits", key, Some(default), 1, max);
        let live_intents = count("live_intents", default.live_intents, 10_000_000);
        let nonces_per_key = count("nonces_per_key", default.nonces_per_key, 65_536);
        let keys = count("keys", default.keys, 4_000);
        let dkg_sessions = count("dkg_sessions", default.dkg_sessions, 64);
        let reshare_sessions = count("reshare_sessions", default.reshare_sessions, 256);
        let concurrent_calls = count("concurrent_calls", default.concurrent_calls, 65_536);

        let call =
            reader.duration("limits", "call_deadline", default.call_deadline_ms, 100, 600_000);
        let dkg =
            reader.duration("limits", "dkg_deadline", default.dkg_deadline_ms, 1_000, 86_400_000);
        let pool_entries =
            reader.integer("limits", "pool_entries", Some(default.pool_entries), 0, 1_024);
        let reshare_batches = reader.flag("limits", "reshare_batches", default.reshare_batches);
        let free_bytes = reader.size("limits", "free_space", default.free_bytes, 1 << 50);

        Some(Limits {
            live_intents: live_intents?,
            nonces_per_key: nonces_per_key?,
            keys: keys?,
            dkg_sessions: dkg_sessions?,
            reshare_sessions: reshare_sessions?,
            reshare_batches: reshare_batches?,
            concurrent_calls: concurrent_calls?,
            call_deadline_ms: call?,
            dkg_deadline_ms: dkg?,
            pool_entries: pool_entries?,
            free_bytes: free_bytes?,
        })
    }

    fn read_clock(reader: &mut Reader<'_>) -> Option<ClockLimits> {
        let default = ClockLimits::default();
        let backward =
            reader.duration("clock", "backward_tolerance", default.backward_ms, 0, 60_000);
        let forward =
            reader.duration("clock", "forward_jump", default.forward_ms, 1_000, 86_400_000);
        Some(ClockLimits::new(backward?, forward?))
    }

    fn read_link(reader: &mut Reader<'_>) -> Option<LinkTimes> {
        let default = LinkTimes::default();
        let first = reader.duration("link", "retry_first", default.retry_first_ms, 10, 60_000);
        let max = reader.duration("link", "retry_max", default.retry_max_ms, 10, 600_000);
        let heartbeat = reader.duration("link", "heartbeat", default.heartbeat_ms, 100, 600_000);
        let times =
            LinkTimes { retry_first_ms: first?, retry_max_ms: max?, heartbeat_ms: heartbeat? };

        if times.retry_max_ms < times.retry_first_ms {
            reader.complain(
                "link",
                "retry_max",
                "link.retry_max must not be below link.retry_first",
            );
        }
        Some(times)
    }

    fn read_snapshots(reader: &mut Reader<'_>, base: &Path) -> Option<Snapshots> {
        let table = "snapshots";
        let default = Snapshots::default();
        let confirmations = Some(default.confirmations.into());
        let confirmations = reader.integer(table, "confirmations", confirmations, 0, 31);
        let patience = reader.duration(table, "patience", default.patience_ms, 10, 600_000);
        let [vmclock, kernel_log] = ["vmclock", "kernel_log"].map(|key| {
            let text = reader.text(table, key, Some(""))?;
            Some((!text.is_empty()).then(|| base.join(text)))
        });

        Some(Snapshots {
            confirmations: u16::try_from(confirmations?).ok()?,
            patience_ms: patience?,
            vmclock: vmclock?,
            kernel_log: kernel_log?,
        })
    }

    fn check_files(&self, problems: &mut Vec<Problem>) {
        problems.extend(self.audit.sinks.check_files());
        problems.extend(self.metrics.check_files());

        // With several seals, any one is enough to start, so none is required here.
        let unlock = self.seals.is_empty().then(|| self.unlock.path());
        for path in unlock.into_iter().chain([self.tls.key.as_path()]) {
            if let Err(message) = check_secret(path, SecretOwner::RootOrSelf) {
                problems.push(Problem::of_file(message));
            }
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
